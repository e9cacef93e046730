import java.io.ByteArrayOutputStream;
import java.io.DataInputStream;
import java.io.DataOutputStream;
import java.io.PrintStream;
import java.lang.reflect.Field;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Proxy;
import java.nio.charset.StandardCharsets;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;

/**
 * Runs Kafka's command line tools (0.11 and later) one after another in one JVM, because starting a JVM costs far more
 * than the tool's work. A request is a class and its arguments, joined by NUL. A response is the exit code, stdout and
 * stderr. Each of these is preceded by its length as a 32-bit integer.
 */
public class Tools {
    private static final BlockingQueue<Integer> EXITS = new LinkedBlockingQueue<>();

    public static void main(String[] unused) throws Exception {
        DataInputStream requests = new DataInputStream(System.in);
        DataOutputStream responses = new DataOutputStream(System.out);
        ByteArrayOutputStream out = new ByteArrayOutputStream(), err = new ByteArrayOutputStream();
        System.setOut(new PrintStream(out, true));
        System.setErr(new PrintStream(err, true));
        interceptExit();
        while (true) {
            String[] words = new String(requests.readNBytes(requests.readInt()), StandardCharsets.UTF_8).split("\0", 2);
            out.reset();
            err.reset();
            new Thread(() -> EXITS.add(run(words[0], words[1].split("\0", -1)))).start();
            String code = String.valueOf(EXITS.poll(90, TimeUnit.SECONDS));
            for (byte[] part : new byte[][] {code.getBytes(), out.toByteArray(), err.toByteArray()}) {
                responses.writeInt(part.length);
                responses.write(part);
            }
            responses.flush();
        }
    }

    /** Makes Kafka's Exit.exit report its code and never return. */
    private static void interceptExit() throws Exception {
        Class<?> procedure = Class.forName("org.apache.kafka.common.utils.Exit$Procedure");
        Object exit = Proxy.newProxyInstance(procedure.getClassLoader(), new Class<?>[] {procedure}, (self, method, arguments) -> {
            EXITS.add((Integer) arguments[0]);
            Thread.sleep(Long.MAX_VALUE);
            return null;
        });
        procedure.getDeclaringClass().getMethod("setExitProcedure", procedure).invoke(null, exit);
    }

    private static int run(String name, String[] arguments) {
        try {
            Class<?> tool = Class.forName(name);
            // the console consumers count towards --max-messages in a static field
            if (name.equals("kafka.tools.ConsoleConsumer")) {
                tool.getMethod("messageCount_$eq", int.class).invoke(null, 0);
            } else if (name.endsWith(".ConsoleConsumer")) {
                Field count = tool.getDeclaredField("messageCount");
                count.setAccessible(true);
                count.setInt(null, 0);
            }
            tool.getMethod("main", String[].class).invoke(null, (Object) arguments);
            return 0;
        } catch (ReflectiveOperationException e) {
            (e instanceof InvocationTargetException ? e.getCause() : e).printStackTrace();
            return 1;
        }
    }
}
