import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.errors.WakeupException;
import org.apache.kafka.common.serialization.StringDeserializer;

/** Kafka's Java consumer as a {@link Warm} member. */
final class JavaMember {
    /** Short, so that a member without records never waits in a poll while its assignment changes. */
    private static final Duration POLL = Duration.ofMillis(10);

    public static void main(String[] arguments) throws Exception {
        Warm.run(arguments, (properties, out) -> {
            StringDeserializer text = new StringDeserializer();
            KafkaConsumer<String, String> consumer = new KafkaConsumer<>(properties, text, text);
            Runnable read = () -> {
                try (consumer) {
                    consumer.subscribe(List.of(arguments[0]));
                    while (true) {
                        consumer.poll(POLL).forEach(record -> out.println(record.value()));
                    }
                } catch (WakeupException expected) {
                    // the member has left
                }
            };
            CompletableFuture<Void> left = CompletableFuture.runAsync(read, task -> new Thread(task).start());
            return () -> {
                consumer.wakeup();
                left.join();
            };
        });
    }
}
