import java.io.FileDescriptor;
import java.io.FileOutputStream;
import java.io.PrintStream;
import java.util.ArrayList;
import java.util.List;
import java.util.Properties;
import java.util.function.BiFunction;

/**
 * A member of the rebalance benchmark, whose JVM has gone through rebalances and records before it joins. Its arguments
 * are the topic and KEY=VALUE properties. The warm-up uses a group of its own, and the properties that begin with "warm."
 * instead of their namesakes. The member prints "warm", joins a second later, and prints the value of each record.
 */
final class Warm {
    private static final int ROUNDS = 3;
    private static final int MEMBERS = 3;
    private static final long PAUSE_MS = 400;

    /** `join` starts a consumer that prints to the stream, and returns what makes that consumer leave. */
    static void run(String[] arguments, BiFunction<Properties, PrintStream, Runnable> join) throws Exception {
        Properties own = new Properties();
        Properties warm = new Properties();
        for (String argument : List.of(arguments).subList(1, arguments.length)) {
            String[] pair = argument.split("=", 2);
            (pair[0].startsWith("warm.") ? warm : own).put(pair[0].replaceFirst("^warm\\.", ""), pair[1]);
        }
        own.forEach(warm::putIfAbsent);
        warm.remove("consumer.id");
        warm.put("group.id", "warm-" + ProcessHandle.current().pid());
        PrintStream nowhere = new PrintStream(new FileOutputStream("/dev/null"));
        for (int round = 0; round < ROUNDS; round++) {
            List<Runnable> members = new ArrayList<>();
            while (members.size() < MEMBERS) {
                members.add(join.apply(warm, nowhere));
                Thread.sleep(PAUSE_MS);
            }
            members.forEach(Runnable::run);
        }
        PrintStream out = new PrintStream(new FileOutputStream(FileDescriptor.out));
        out.println("warm");
        Thread.sleep(1000);
        Runtime.getRuntime().addShutdownHook(new Thread(join.apply(own, out)));
    }
}
