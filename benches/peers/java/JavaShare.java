import java.io.IOException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/** Kafka's share consumer, for the tasks "read" and "jobs". Each poll accepts the records of the previous one. */
final class JavaShare {
    private static final Duration POLL = Duration.ofSeconds(1);

    private final Tally tally;
    private final AtomicLong jobs = new AtomicLong();
    private final AtomicLong bytes = new AtomicLong();
    private volatile boolean isOver;

    private JavaShare(Tally tally) {
        this.tally = tally;
    }

    public static void main(String[] arguments) throws IOException, InterruptedException {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
        });
        JavaShare run = new JavaShare(new Tally(arguments));
        if (run.tally.text("task").equals("jobs")) {
            run.runJobs();
        } else {
            run.read();
        }
    }

    private KafkaShareConsumer<byte[], byte[]> subscribe(String acquireMode) {
        Map<String, Object> properties = new HashMap<>(Map.of(
            "bootstrap.servers", tally.text("bootstrap"),
            "group.id", tally.text("group.id"),
            "share.acquire.mode", acquireMode));
        if (tally.text("acquire") != null) {
            properties.put("max.poll.records", tally.text("acquire"));
            properties.put("fetch.max.bytes", tally.text("fetch"));
            properties.put("receive.buffer.bytes", "-1");
        }
        ByteArrayDeserializer raw = new ByteArrayDeserializer();
        KafkaShareConsumer<byte[], byte[]> consumer = new KafkaShareConsumer<>(properties, raw, raw);
        consumer.subscribe(List.of(tally.text("topic")));
        return consumer;
    }

    private void read() throws IOException {
        KafkaShareConsumer<byte[], byte[]> consumer = subscribe("batch_optimized");
        while (!tally.isOver()) {
            for (ConsumerRecord<byte[], byte[]> record : consumer.poll(POLL)) {
                tally.count(record.value());
            }
        }
        consumer.commitSync();
        tally.finish();
    }

    /** Measures the rate of several members, once each has finished a job. */
    private void runJobs() throws IOException, InterruptedException {
        int members = (int) tally.number("members");
        CountDownLatch joining = new CountDownLatch(members);
        CountDownLatch running = new CountDownLatch(members);
        for (int member = 0; member < members; member++) {
            new Thread(() -> {
                runMember(joining);
                running.countDown();
            }).start();
        }
        joining.await();
        Thread.sleep(tally.number("warmup"));
        long before = jobs.get();
        long began = System.nanoTime();
        Thread.sleep(tally.number("millis"));
        double rate = (jobs.get() - before) * 1e9 / (System.nanoTime() - began);
        isOver = true;
        running.await();
        System.out.printf(Locale.ROOT, "records=%d bytes=%d rss=%.1f rate=%.4f%n",
            jobs.get(), bytes.get(), Tally.peakRss(), rate);
        Runtime.getRuntime().halt(0);
    }

    private void runMember(CountDownLatch joining) {
        ExecutorService window = Executors.newFixedThreadPool((int) tally.number("window"));
        long work = tally.number("work");
        boolean hasJoined = false;
        try (KafkaShareConsumer<byte[], byte[]> consumer = subscribe("record_limit")) {
            while (!isOver) {
                List<Callable<Long>> calls = new ArrayList<>();
                for (ConsumerRecord<byte[], byte[]> record : consumer.poll(POLL)) {
                    calls.add(() -> {
                        Thread.sleep(work);
                        bytes.addAndGet(record.value().length);
                        return jobs.incrementAndGet();
                    });
                }
                window.invokeAll(calls);
                if (!hasJoined && !calls.isEmpty()) {
                    hasJoined = true;
                    joining.countDown();
                }
            }
            consumer.commitSync();
        } catch (InterruptedException e) {
            throw new IllegalStateException(e);
        }
    }
}
