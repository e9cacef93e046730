import java.io.IOException;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** Kafka's Java clients in a consume-transform-produce loop, with transactions of 100 ms. */
final class JavaPipeline {
    private static final Duration INTERVAL = Duration.ofMillis(100);

    public static void main(String[] arguments) throws IOException {
        Tally tally = new Tally(arguments);
        // unique to the run
        String output = tally.text("output");
        Map<String, Object> reading = new HashMap<>(Map.of(
            "bootstrap.servers", tally.text("bootstrap"),
            "group.id", output,
            "auto.offset.reset", "earliest",
            "enable.auto.commit", "false",
            "isolation.level", "read_committed"));
        Map<String, Object> writing = new HashMap<>(
            Map.of("bootstrap.servers", tally.text("bootstrap"), "transactional.id", output));
        if (tally.text("fetch") != null) {
            reading.putAll(Map.of(
                "max.poll.records", "10000",
                "max.partition.fetch.bytes", tally.text("fetch"),
                "receive.buffer.bytes", "-1"));
            writing.putAll(Map.of(
                // as in Kafka Streams; a commit flushes the batches
                "linger.ms", "100",
                "batch.size", 512 << 10,
                "max.request.size", 8 << 20,
                "buffer.memory", 64 << 20,
                // the pause after CONCURRENT_TRANSACTIONS, which follows most commits
                "retry.backoff.ms", "5",
                "send.buffer.bytes", "-1"));
        }
        KafkaConsumer<byte[], byte[]> consumer =
            new KafkaConsumer<>(reading, new ByteArrayDeserializer(), new ByteArrayDeserializer());
        KafkaProducer<byte[], byte[]> producer =
            new KafkaProducer<>(writing, new ByteArraySerializer(), new ByteArraySerializer());
        producer.initTransactions();
        producer.partitionsFor(output);
        consumer.subscribe(List.of(tally.text("topic")));
        while (!tally.isRead()) {
            producer.beginTransaction();
            long began = System.nanoTime();
            while (!tally.isRead() && System.nanoTime() - began < INTERVAL.toNanos()) {
                for (ConsumerRecord<byte[], byte[]> record : consumer.poll(INTERVAL)) {
                    tally.count(record.value());
                    producer.send(new ProducerRecord<>(output, record.key(), record.value()));
                }
            }
            Map<TopicPartition, OffsetAndMetadata> offsets = new HashMap<>();
            consumer.assignment().forEach(it -> offsets.put(it, new OffsetAndMetadata(consumer.position(it))));
            producer.sendOffsetsToTransaction(offsets, consumer.groupMetadata());
            // throws if any record of the transaction has failed
            producer.commitTransaction();
        }
        tally.finish();
    }
}
