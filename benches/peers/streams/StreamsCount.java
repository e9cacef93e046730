import java.io.IOException;
import java.nio.file.Files;
import java.time.Duration;
import java.util.Map;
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
import org.apache.kafka.streams.state.RocksDBConfigSetter;
import org.apache.kafka.streams.state.Stores;
import org.apache.kafka.streams.state.WindowStore;
import org.rocksdb.BlockBasedTableConfig;
import org.rocksdb.Cache;
import org.rocksdb.LRUCache;
import org.rocksdb.Options;
import org.rocksdb.RocksDB;
import org.rocksdb.WriteBufferManager;

/**
 * Runs a job with Kafka Streams, exactly once. Its arguments are {@code JOB BOOTSTRAP TOPIC GROUP RECORDS [FOLDER CACHE_MIB]}, and
 * benches/state/main.rs describes what it prints. The job {@code count} counts the records of each key, and {@code lifetimes} keeps
 * each new key in a window store. With a folder the stores are in RocksDB, and otherwise in memory.
 */
final class StreamsCount {
    private static final String STORE = "counts";
    private static final int PARTITIONS = 8;

    /** Only the one stream thread uses it. */
    private static long handled;

    public static void main(String[] arguments) throws IOException {
        long records = Long.parseLong(arguments[4]);
        long warmUp = records / 5;
        boolean isOnDisk = arguments.length > 5;

        Topology topology = new Topology()
            .addSource("input", Serdes.ByteArray().deserializer(), Serdes.ByteArray().deserializer(), arguments[2]);

        if (arguments[0].equals("count")) {
            var counts = isOnDisk ? Stores.persistentKeyValueStore(STORE) : Stores.inMemoryKeyValueStore(STORE);
            var store = Stores.keyValueStoreBuilder(counts, Serdes.ByteArray(), Serdes.Long());

            // On disk, no key returns while a record cache could hold it, so RocksDB gets all the memory.
            topology.addProcessor("job", () -> new Counter(warmUp), "input")
                .addStateStore(isOnDisk ? store : store.withCachingEnabled(), "job");
        } else {
            Duration lifetime = Duration.ofMillis(records / 2);
            Duration length = lifetime.dividedBy(Deduplicator.WINDOWS_PER_LIFETIME);
            var windows = isOnDisk
                ? Stores.persistentWindowStore(STORE, lifetime.plus(length), length, false)
                : Stores.inMemoryWindowStore(STORE, lifetime.plus(length), length, false);
            var store = Stores.windowStoreBuilder(windows, Serdes.ByteArray(), Serdes.Long());
            topology.addProcessor("job", () -> new Deduplicator(warmUp, lifetime), "input").addStateStore(store, "job");
        }

        Properties properties = properties(arguments[1], arguments[3]);
        if (isOnDisk) {
            SharedMemory.allocate(Long.parseLong(arguments[6]) << 20);
            properties.put("state.dir", arguments[5]);
            properties.put("rocksdb.config.setter", SharedMemory.class);
        } else {
            properties.put("state.dir", Files.createTempDirectory("streams").toString());
        }

        KafkaStreams streams = new KafkaStreams(topology, properties);
        streams.setGlobalStateRestoreListener(new RestoreTimer());
        streams.start();

        System.in.readAllBytes();
        streams.close();
        if (!isOnDisk) {
            streams.cleanUp();
        }
    }

    private static Properties properties(String bootstrap, String group) {
        Properties properties = new Properties();
        properties.put("bootstrap.servers", bootstrap);
        properties.put("application.id", group);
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

    /**
     * Bounds all stores together, as the guide to Kafka Streams' memory advises: their write buffers, filters and indexes count
     * towards one block cache. The write buffers get half of it, in pieces that let all partitions fill theirs.
     */
    public static final class SharedMemory implements RocksDBConfigSetter {
        private static Cache cache;
        private static WriteBufferManager writeBuffers;
        private static long writeBufferBytes;

        public SharedMemory() {}

        static void allocate(long bytes) {
            RocksDB.loadLibrary();
            cache = new LRUCache(bytes, -1, false, 0.25);
            writeBuffers = new WriteBufferManager(bytes / 2, cache);
            writeBufferBytes = bytes / 2 / PARTITIONS;
        }

        @Override
        public void setConfig(String store, Options options, Map<String, Object> configs) {
            // This configuration already has Bloom filters.
            var tables = (BlockBasedTableConfig) options.tableFormatConfig();
            tables.setBlockCache(cache);
            tables.setCacheIndexAndFilterBlocks(true);
            tables.setCacheIndexAndFilterBlocksWithHighPriority(true);
            tables.setPinTopLevelIndexAndFilter(true);
            tables.setPinL0FilterAndIndexBlocksInCache(true);

            options.setTableFormatConfig(tables);
            options.setWriteBufferManager(writeBuffers);
            options.setWriteBufferSize(writeBufferBytes);
        }

        @Override
        public void close(String store, Options options) {}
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

    /**
     * Stores the time of each new key. A lookup visits each window within the lifetime, so a window for each timestamp would take
     * far longer than these few. A cache would not help, because no key is written twice.
     */
    private static final class Deduplicator implements Processor<byte[], byte[], Void, Void> {
        private static final int WINDOWS_PER_LIFETIME = 2;

        private final long warmUp;
        private final long lifetime;
        private WindowStore<byte[], Long> seen;

        Deduplicator(long warmUp, Duration lifetime) {
            this.warmUp = warmUp;
            this.lifetime = lifetime.toMillis();
        }

        @Override
        public void init(ProcessorContext<Void, Void> context) {
            seen = context.getStateStore(STORE);
        }

        @Override
        public void process(Record<byte[], byte[]> record) {
            long time = record.timestamp();
            long length = lifetime / WINDOWS_PER_LIFETIME;
            long start = time - time % length;

            boolean isNew = true;
            for (int earlier = 0; earlier <= WINDOWS_PER_LIFETIME && isNew; earlier++) {
                Long seenAt = seen.fetch(record.key(), start - earlier * length);
                isNew = seenAt == null || seenAt + lifetime <= time;
            }
            if (isNew) {
                seen.put(record.key(), time, start);
            }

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
