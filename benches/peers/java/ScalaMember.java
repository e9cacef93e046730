import java.nio.charset.StandardCharsets;
import java.util.Map;
import kafka.consumer.Consumer;
import kafka.consumer.ConsumerConfig;
import kafka.consumer.ConsumerIterator;
import kafka.javaapi.consumer.ConsumerConnector;

/** The old Scala consumer as a {@link Warm} member. */
@SuppressWarnings("deprecation")
final class ScalaMember {
    public static void main(String[] arguments) throws Exception {
        Warm.run(arguments, (properties, out) -> {
            ConsumerConnector connector = Consumer.createJavaConsumerConnector(new ConsumerConfig(properties));
            ConsumerIterator<byte[], byte[]> records =
                connector.createMessageStreams(Map.of(arguments[0], 1)).get(arguments[0]).get(0).iterator();
            new Thread(() -> {
                while (records.hasNext()) {
                    out.println(new String(records.next().message(), StandardCharsets.UTF_8));
                }
            }).start();
            return connector::shutdown;
        });
    }
}
