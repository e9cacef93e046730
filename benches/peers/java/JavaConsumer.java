import java.io.IOException;
import java.time.Duration;
import java.util.HashMap;
import java.util.Map;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/** Kafka's Java consumer, with assigned partitions and no commits. */
final class JavaConsumer {
    public static void main(String[] arguments) throws IOException {
        Tally tally = new Tally(arguments);
        Map<String, Object> properties = new HashMap<>(
            Map.of("bootstrap.servers", tally.text("bootstrap"), "auto.offset.reset", "earliest"));
        if (tally.text("fetch") != null) {
            properties.put("max.partition.fetch.bytes", tally.text("fetch"));
            properties.put("max.poll.records", "10000");
            // lets the kernel size the socket's buffer, as the other clients do; the default is 64 KiB
            properties.put("receive.buffer.bytes", "-1");
        }
        ByteArrayDeserializer bytes = new ByteArrayDeserializer();
        KafkaConsumer<byte[], byte[]> consumer = new KafkaConsumer<>(properties, bytes, bytes);
        consumer.assign(IntStream.range(0, (int) tally.number("partitions"))
            .mapToObj(partition -> new TopicPartition(tally.text("topic"), partition))
            .collect(Collectors.toList()));
        while (true) {
            for (ConsumerRecord<byte[], byte[]> record : consumer.poll(Duration.ofSeconds(1))) {
                tally.add(record.value());
            }
        }
    }
}
