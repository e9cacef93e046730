import java.io.DataInputStream;
import java.io.PrintStream;
import java.io.StringReader;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.time.Instant;
import java.util.*;
import java.util.concurrent.TimeoutException;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.acl.*;
import org.apache.kafka.common.resource.*;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/**
 * Manages users and ACLs, and tries client files with Kafka's consumer. The argument is a plaintext bootstrap address.
 * A request is its length as a 32-bit integer, then words joined by NUL. A response is a line: a number or an exception.
 */
public class Secure {
    private static Instant deadline;

    public static void main(String[] arguments) throws Exception {
        DataInputStream requests = new DataInputStream(System.in);
        PrintStream responses = System.out;
        System.setOut(System.err);
        Admin admin = Admin.create(Map.of("bootstrap.servers", arguments[0]));
        while (true) {
            String[] words = new String(requests.readNBytes(requests.readInt()), StandardCharsets.UTF_8).split("\0");
            deadline = Instant.now().plusSeconds(60);
            try {
                responses.println(switch (words[0]) {
                    case "scram" -> scram(admin, words[1], words[2]);
                    case "login" -> login(words[1]);
                    case "read" -> read(words[1], words[2]);
                    default -> acl(admin, words);
                });
            } catch (Exception error) {
                StringJoiner causes = new StringJoiner(": ");
                for (Throwable cause = error; cause != null; cause = cause.getCause()) {
                    causes.add(cause.toString().replace('\n', ' '));
                }
                responses.println(causes);
            }
        }
    }

    private static int scram(Admin admin, String user, String password) throws Exception {
        for (ScramMechanism mechanism : List.of(ScramMechanism.SCRAM_SHA_256, ScramMechanism.SCRAM_SHA_512)) {
            var credential = new UserScramCredentialUpsertion(user, new ScramCredentialInfo(mechanism, 4096), password);
            admin.alterUserScramCredentials(List.of(credential)).all().get();
        }
        return 0;
    }

    /** The words are grant or revoke, the user, the operation, and the resource's type and name. */
    private static int acl(Admin admin, String[] words) throws Exception {
        boolean grant = words[0].equals("grant");
        var acl = new AclBinding(
            new ResourcePattern(ResourceType.valueOf(words[3]), words[4], PatternType.LITERAL),
            new AccessControlEntry("User:" + words[1], "*", AclOperation.fromString(words[2]), AclPermissionType.ALLOW));
        (grant ? admin.createAcls(List.of(acl)).all() : admin.deleteAcls(List.of(acl.toFilter())).all()).get();
        while (admin.describeAcls(acl.toFilter()).values().get().isEmpty() == grant) {
            checkDeadline();
            Thread.sleep(20);
        }
        return 0;
    }

    private static int login(String file) throws Exception {
        try (var consumer = consumer(file)) {
            return consumer.listTopics().size();
        }
    }

    private static int read(String file, String topic) throws Exception {
        try (var consumer = consumer(file)) {
            var partitions = consumer.partitionsFor(topic).stream().map(it -> new TopicPartition(topic, it.partition())).toList();
            consumer.assign(partitions);
            consumer.seekToBeginning(partitions);
            var ends = consumer.endOffsets(partitions);
            int records = 0;
            while (partitions.stream().anyMatch(it -> consumer.position(it) < ends.get(it))) {
                checkDeadline();
                records += consumer.poll(Duration.ofMillis(100)).count();
            }
            return records;
        }
    }

    private static KafkaConsumer<byte[], byte[]> consumer(String file) throws Exception {
        Properties properties = new Properties();
        // closing the consumer waits for its last fetch
        properties.put("fetch.max.wait.ms", "10");
        properties.load(new StringReader(file));
        for (String key : properties.stringPropertyNames()) {
            if (key.startsWith("-D")) {
                System.setProperty(key.substring(2), properties.getProperty(key));
            }
        }
        return new KafkaConsumer<>(properties, new ByteArrayDeserializer(), new ByteArrayDeserializer());
    }

    private static void checkDeadline() throws TimeoutException {
        if (Instant.now().isAfter(deadline)) {
            throw new TimeoutException("the request did not complete within a minute");
        }
    }
}
