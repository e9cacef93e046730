import io.confluent.parallelconsumer.ParallelConsumerOptions;
import io.confluent.parallelconsumer.ParallelStreamProcessor;
import java.io.IOException;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.StringDeserializer;

/**
 * Confluent's Parallel Consumer, ordered by key, in a group that commits every 5 s. A call's only wait is its handover
 * to a thread of the pool.
 */
final class ParallelByKey {
    private static final int CALLS = 256;
    /** The default buffer starts at two records for each thread, which starves short calls. */
    private static final int BUFFER = 10_000;

    /** Ends the input before the processor closes, because even {@code closeDrainFirst} discards the pool's queue. */
    private static final class Source extends KafkaConsumer<String, byte[]> {
        final AtomicLong unhandled = new AtomicLong();
        final CountDownLatch drained = new CountDownLatch(1);
        volatile boolean isOver;

        Source(Map<String, Object> properties) {
            super(properties, new StringDeserializer(), new ByteArrayDeserializer());
        }

        @Override
        public ConsumerRecords<String, byte[]> poll(Duration timeout) {
            if (!isOver) {
                ConsumerRecords<String, byte[]> records = super.poll(timeout);
                unhandled.addAndGet(records.count());
                return records;
            }
            if (unhandled.get() == 0) {
                drained.countDown();
            }
            LockSupport.parkNanos(Duration.ofMillis(10).toNanos());
            return ConsumerRecords.empty();
        }
    }

    public static void main(String[] arguments) throws IOException, InterruptedException {
        Tally tally = new Tally(arguments);
        Map<String, Object> properties = Map.of(
            "bootstrap.servers", tally.text("bootstrap"),
            "group.id", Objects.requireNonNullElse(tally.text("group.id"), "bench-" + System.currentTimeMillis()),
            "auto.offset.reset", "earliest",
            "enable.auto.commit", "false",
            "max.partition.fetch.bytes", tally.text("fetch"),
            "max.poll.records", BUFFER,
            "receive.buffer.bytes", "-1");
        Source source = new Source(properties);
        ParallelStreamProcessor<String, byte[]> processor = ParallelStreamProcessor.createEosStreamProcessor(
            ParallelConsumerOptions.<String, byte[]>builder()
                .consumer(source)
                .ordering(ParallelConsumerOptions.ProcessingOrder.KEY)
                .commitMode(ParallelConsumerOptions.CommitMode.PERIODIC_CONSUMER_SYNC)
                .maxConcurrency(CALLS)
                .messageBufferSize(BUFFER)
                .build());
        processor.subscribe(List.of(tally.text("topic")));
        processor.poll(call -> {
            byte[] value = call.value();
            synchronized (tally) {
                if (tally.count(value) && tally.isOver()) {
                    source.isOver = true;
                }
            }
            source.unhandled.decrementAndGet();
        });
        source.drained.await();
        processor.closeDrainFirst();
        synchronized (tally) {
            tally.finish();
        }
    }
}
