import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.HashMap;
import java.util.Locale;
import java.util.Map;

/**
 * The arguments, the work per record and the report of ../tally, for the tasks "read" and "transact". Rate and CPU time
 * leave out the JVM's start and the warm-up, which ends after `warmup` ms or a third of the topic.
 */
final class Tally {
    private static final int STRIDE = 256;

    private final Map<String, String> job = new HashMap<>();
    private final long total;
    private final long warmup;
    private final long limit;
    private long records;
    private long bytes;
    private long first;
    /** Records, time and CPU time at the end of the warm-up. */
    private long warmRecords;
    private long warmNanos;
    private long warmCpu;

    Tally(String[] arguments) {
        for (String argument : arguments) {
            String[] pair = argument.split("=", 2);
            job.put(pair[0], pair[1]);
        }
        total = number("partitions") * number("end");
        warmup = number("warmup") * 1_000_000;
        limit = number("millis") * 1_000_000;
    }

    String text(String key) {
        return job.get(key);
    }

    long number(String key) {
        return Long.parseLong(job.get(key));
    }

    /** Counts a record. Reports and exits when the topic or the time has ended. */
    void add(byte[] value) throws IOException {
        if (count(value) && isOver()) {
            finish();
        }
    }

    /** Counts a record, and returns whether it is one of those at which the clock is read. */
    boolean count(byte[] value) {
        bytes += value.length;
        boolean isDue = ++records % STRIDE == 1 || isRead();
        if (isDue) {
            warmUp(System.nanoTime());
        }
        return isDue;
    }

    /** Returns whether the topic or the time has ended. */
    boolean isOver() {
        return isRead() || warmRecords > 0 && System.nanoTime() - warmNanos >= limit;
    }

    boolean isRead() {
        return records == total;
    }

    private void warmUp(long now) {
        if (records == 1) {
            first = now;
        }
        if (warmRecords == 0 && (now - first >= warmup || records + STRIDE >= total / 3)) {
            warmRecords = records;
            warmNanos = now;
            warmCpu = cpuNanos();
        }
    }

    /** Reports and exits. */
    void finish() throws IOException {
        double measured = records - warmRecords;
        double rate = measured * 1e9 / (System.nanoTime() - warmNanos);
        double cpu = (cpuNanos() - warmCpu) / 1e3 / measured;
        System.out.printf(Locale.ROOT, "records=%d bytes=%d rss=%.1f rate=%.4f cpu=%.4f%n",
            records, bytes, peakRss(), rate, cpu);
        Runtime.getRuntime().halt(0);
    }

    private static long cpuNanos() {
        return ProcessHandle.current().info().totalCpuDuration().orElseThrow().toNanos();
    }

    static double peakRss() throws IOException {
        String status = Files.readString(Path.of("/proc/self/status"));
        return Long.parseLong(status.split("VmHWM:")[1].split("kB")[0].trim()) * 1024 / 1e6;
    }
}
