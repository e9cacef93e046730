import java.io.IOException;
import java.nio.file.Files;
import java.util.Properties;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.Topology;
import org.apache.kafka.streams.processor.StateRestoreListener;
import org.apache.kafka.streams.processor.api.Processor;
import org.apache.kafka.streams.processor.api.ProcessorContext;
import org.apache.kafka.streams.processor.api.Record;
import org.apache.kafka.streams.state.KeyValueStore;
import org.apache.kafka.streams.state.Stores;

/**
 * Counts the records of each key with Kafka Streams, exactly once and in memory. Its arguments are {@code count BOOTSTRAP TOPIC
 * GROUP RECORDS}, and benches/state.rs describes what it prints.
 */
final class StreamsCount {
    private static final String STORE = "counts";
    private static final int PARTITIONS = 8;

    /** Only the one stream thread uses it. */
    private static long handled;

    public static void main(String[] arguments) throws IOException {
        long warmUp = Long.parseLong(arguments[4]) / 5;
        var store = Stores.keyValueStoreBuilder(Stores.inMemoryKeyValueStore(STORE), Serdes.ByteArray(), Serdes.Long());

        Topology topology = new Topology()
            .addSource("input", Serdes.ByteArray().deserializer(), Serdes.ByteArray().deserializer(), arguments[2])
            .addProcessor("count", () -> new Counter(warmUp), "input")
            .addStateStore(store.withCachingEnabled(), "count");

        KafkaStreams streams = new KafkaStreams(topology, properties(arguments[1], arguments[3]));
        streams.setGlobalStateRestoreListener(new RestoreTimer());
        streams.start();

        System.in.readAllBytes();
        streams.close();
        streams.cleanUp();
    }

    private static Properties properties(String bootstrap, String group) throws IOException {
        Properties properties = new Properties();
        properties.put("bootstrap.servers", bootstrap);
        properties.put("application.id", group);
        properties.put("state.dir", Files.createTempDirectory("streams").toString());
        properties.put("processing.guarantee", "exactly_once_v2");
        properties.put("commit.interval.ms", "100");
        properties.put("enable.transactional.statestores", "true");
        properties.put("statestore.cache.max.bytes", 64 << 20);
        properties.put("producer.batch.size", 512 << 10);
        properties.put("restore.consumer.max.poll.records", 10_000);
        properties.put("receive.buffer.bytes", -1);

        // It does not leave its group, so its successor waits this long. The time of the restore omits that.
        properties.put("session.timeout.ms", 6_000);
        properties.put("heartbeat.interval.ms", 1_000);
        return properties;
    }

    private static final class Counter implements Processor<byte[], byte[], Void, Void> {
        private final long warmUp;
        private KeyValueStore<byte[], Long> counts;

        Counter(long warmUp) {
            this.warmUp = warmUp;
        }

        @Override
        public void init(ProcessorContext<Void, Void> context) {
            counts = context.getStateStore(STORE);
        }

        @Override
        public void process(Record<byte[], byte[]> record) {
            Long count = counts.get(record.key());
            counts.put(record.key(), count == null ? 1 : count + 1);

            if (++handled == warmUp) {
                System.out.println("warm");
            }
        }
    }

    /** Measures from the start of the first partition's restore to the end of the last one's. */
    private static final class RestoreTimer implements StateRestoreListener {
        private final AtomicLong began = new AtomicLong();
        private final AtomicInteger restored = new AtomicInteger();

        @Override
        public void onRestoreStart(TopicPartition partition, String store, long start, long end) {
            began.compareAndSet(0, System.nanoTime());
        }

        @Override
        public void onBatchRestored(TopicPartition partition, String store, long end, long records) {}

        @Override
        public void onRestoreEnd(TopicPartition partition, String store, long records) {
            if (restored.incrementAndGet() == PARTITIONS) {
                System.out.println("restored " + (System.nanoTime() - began.get()) / 1e9);
            }
        }
    }
}
