import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.stream.Collectors;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/** Takes BOOTSTRAP and TOPIC, and prints how many records of each partition a read_committed consumer receives. */
final class CountCommitted {
    public static void main(String[] arguments) {
        Map<String, Object> properties = Map.of(
            "bootstrap.servers", arguments[0],
            "auto.offset.reset", "earliest",
            "isolation.level", "read_committed",
            "max.poll.records", "100000",
            "receive.buffer.bytes", "-1");
        ByteArrayDeserializer bytes = new ByteArrayDeserializer();
        KafkaConsumer<byte[], byte[]> consumer = new KafkaConsumer<>(properties, bytes, bytes);
        List<TopicPartition> partitions = consumer.partitionsFor(arguments[1]).stream()
            .map(it -> new TopicPartition(it.topic(), it.partition()))
            .collect(Collectors.toList());
        consumer.assign(partitions);
        long[] counts = new long[partitions.size()];
        // the last stable offsets, which exclude an open transaction
        Map<TopicPartition, Long> ends = consumer.endOffsets(partitions);
        while (partitions.stream().anyMatch(it -> consumer.position(it) < ends.get(it))) {
            consumer.poll(Duration.ofMillis(100)).forEach(record -> counts[record.partition()]++);
        }
        Arrays.stream(counts).forEach(System.out::println);
    }
}
