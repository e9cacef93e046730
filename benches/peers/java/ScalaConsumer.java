import java.io.IOException;
import java.util.Map;
import java.util.Properties;
import kafka.consumer.Consumer;
import kafka.consumer.ConsumerConfig;
import kafka.consumer.ConsumerIterator;

/** The old Scala consumer: one stream, in a ZooKeeper group. */
@SuppressWarnings("deprecation")
final class ScalaConsumer {
    public static void main(String[] arguments) throws IOException {
        Tally tally = new Tally(arguments);
        Properties properties = new Properties();
        properties.put("zookeeper.connect", tally.text("zookeeper"));
        properties.put("group.id", "bench-" + System.currentTimeMillis());
        properties.put("auto.offset.reset", "smallest");
        if (tally.text("fetch") != null) {
            properties.put("fetch.message.max.bytes", tally.text("fetch"));
            properties.put("queued.max.message.chunks", "16");
            properties.put("socket.receive.buffer.bytes", "-1");
        }
        String topic = tally.text("topic");
        ConsumerIterator<byte[], byte[]> records = Consumer.createJavaConsumerConnector(new ConsumerConfig(properties))
            .createMessageStreams(Map.of(topic, 1)).get(topic).get(0).iterator();
        while (records.hasNext()) {
            tally.add(records.next().message());
        }
    }
}
