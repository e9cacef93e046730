import java.util.*;
import java.util.stream.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.consumer.ConsumerPartitionAssignor.Subscription;
import org.apache.kafka.clients.consumer.internals.AbstractPartitionAssignor;
import org.apache.kafka.common.TopicPartition;

/** Generates groups and prints what Kafka's assignors make of them. java.rs describes the format. */
public class Golden {
    record Member(String id, Optional<String> instance, List<String> topics) {}

    // the last two sort differently in UTF-16 and UTF-8
    static final String[] PREFIXES = {"a", "B", "c-", "\uff21", "\ud83d\ude00"};
    static final Random RANDOM = new Random(1);

    final Map<String, Integer> topics = new TreeMap<>();
    final List<Member> members = new ArrayList<>();
    final boolean equal = RANDOM.nextInt(3) == 0;
    Map<String, List<TopicPartition>> owned = new HashMap<>();
    int names = 7;

    public static void main(String[] args) {
        for (int i = 0; i < Integer.parseInt(args[0]); i++) new Golden().print(i % 10 == 9 ? 3 : 1);
    }

    void print(int scale) {
        for (int i = RANDOM.nextInt(5 * scale); i >= 0; i--) topics.put("" + (char) ('a' + i), RANDOM.nextInt(10 * scale));
        for (int i = RANDOM.nextInt(6 * scale); i >= 0; i--) join();
        switch (RANDOM.nextInt(8)) {
            case 0 -> {}
            case 1 -> owned = assign(new RangeAssignor());
            default -> settle();
        }
        for (int i = RANDOM.nextInt(3); i >= 0; i--) change();
        var columns = new ArrayList<>(List.of(owned, assign(new RangeAssignor()), assign(new RoundRobinAssignor())));
        settle();
        columns.add(owned);
        System.out.println(words(topics.entrySet().stream().map(it -> it.getKey() + it.getValue())));
        for (Member member : members) {
            System.out.print(member.id + "|" + member.instance.orElse("") + "|" + words(member.topics.stream()));
            for (var column : columns) {
                var partitions = column.getOrDefault(member.id, List.of()).stream();
                System.out.print("|" + words(partitions.map(it -> it.topic() + it.partition())));
            }
            System.out.println();
        }
        System.out.println();
    }

    void change() {
        int at = RANDOM.nextInt(members.size());
        switch (RANDOM.nextInt(5)) {
            case 0 -> { if (members.size() > 1) members.remove(at); }
            case 1 -> topics.merge("a", 1 + RANDOM.nextInt(6), Integer::sum);
            case 2 -> members.set(at, new Member(members.get(at).id, members.get(at).instance, subscription()));
            default -> join();
        }
    }

    void join() {
        members.add(new Member(name(), RANDOM.nextInt(3) == 0 ? Optional.of(name()) : Optional.empty(), subscription()));
    }

    String name() {
        return PREFIXES[RANDOM.nextInt(PREFIXES.length)] + names++;
    }

    List<String> subscription() {
        var chosen = topics.keySet().stream().filter(it -> equal || RANDOM.nextInt(5) < 3).toList();
        // Java's sticky assignor may assign partitions to a member without topics
        return chosen.isEmpty() ? subscription() : chosen;
    }

    /** Rebalances until no member has to revoke a partition. */
    void settle() {
        for (int round = 0; round < 100; round++) {
            var before = owned;
            owned = assign(new CooperativeStickyAssignor());
            if (members.stream().allMatch(it -> owned.get(it.id).containsAll(before.getOrDefault(it.id, List.of())))) return;
        }
        throw new IllegalStateException("the group does not settle: " + members);
    }

    Map<String, List<TopicPartition>> assign(AbstractPartitionAssignor assignor) {
        var subscriptions = new HashMap<String, Subscription>();
        var counts = new HashMap<String, Integer>();
        for (Member member : members) {
            var subscription = new Subscription(member.topics, null, owned.getOrDefault(member.id, List.of()), 1, Optional.empty());
            subscription.setGroupInstanceId(member.instance);
            subscriptions.put(member.id, subscription);
            for (String topic : member.topics) if (topics.get(topic) > 0) counts.put(topic, topics.get(topic));
        }
        return assignor.assign(counts, subscriptions);
    }

    static String words(Stream<String> words) {
        return words.sorted().collect(Collectors.joining(" "));
    }
}
