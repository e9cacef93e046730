//! Common command lines of Kafka's scripts, typed into a shell with only the program's name changed.

use super::*;

/// The groups have offsets in partitions 10 and 11 of `__consumer_offsets`, by `Math.abs(name.hashCode()) % 50`.
const GROUPS: [&str; 2] = ["console-consumer-50059", "scripts-40"];

fn is_ours(line: &str) -> bool {
    GROUPS.iter().any(|group| line.starts_with(&format!("[{group},")))
}

/// Asserts that `troupe consume` prints the same lines about our groups as Kafka's tool, and returns them.
fn assert_same(cluster: &Cluster, flags: &str, theirs: Ended) -> Vec<String> {
    let expected = sorted(theirs.printed().into_iter().filter(|line| is_ours(line)).collect());
    let troupe = Troupe::shell(cluster, &format!("exec \"$TROUPE\" consume {flags}"));
    let printed = std::iter::repeat_with(|| troupe.next_lines(1).remove(0)).filter(|line| is_ours(line));
    assert_eq!(sorted(printed.take(expected.len()).collect()), expected);
    troupe.leave();
    expected
}

fn the_offsets_topic_is_inspected_as_with_kafkas_scripts(cluster: &Cluster) {
    let (connect, brokers) = (cluster.zookeeper_connect(), cluster.bootstrap());
    topic(cluster, "scripts", 4, 0);
    GROUPS.iter().for_each(|group| cluster.client().commit_offset(group, "scripts", 3, 42).unwrap());
    let package = if version_of(cluster) < V0_11_0_3 { "coordinator" } else { "coordinator.group" };
    let formatter = format!(r#""kafka.{package}.GroupMetadataManager\$OffsetsMessageFormatter""#);
    let theirs = |class, flags: String| old_tool(cluster, class, &words(&flags.replace(['"', '\\'], "")));

    // --zookeeper overrides the file
    let console = |group: &str| {
        let text = format!("zookeeper.connect={}\ngroup.id={group}\n\n#是否排除内部的主题\n", closed_port());
        let file = write_file(cluster, group, &(text + "exclude.internal.topics=false\n"));
        let flags = format!("--topic __consumer_offsets --zookeeper {connect} --formatter {formatter}");
        format!("{flags} --consumer.config {file} --from-beginning")
    };
    // other tests commit too, so the tool may need several runs to reach our records
    let all = until("the offsets of both groups", || {
        let count: i64 = cluster.log_end_offsets("__consumer_offsets").unwrap().iter().sum();
        let limit = format!(" --max-messages {count} --delete-consumer-offsets");
        let ended = theirs(SCALA_CONSOLE, console("scripts-theirs") + &limit);
        (ended.lines.iter().filter(|line| is_ours(line)).count() == 2).then_some(ended)
    });
    assert_same(cluster, &(console("scripts-ours") + " --group scripts-ours"), all);

    let shell =
        format!("--topic __consumer_offsets --partition 11 --broker-list {brokers} --formatter {formatter}");
    let one = theirs("kafka.tools.SimpleConsumerShell", format!("{shell} --no-wait-at-logend"));
    let lines = assert_same(cluster, &shell, one);
    assert!(lines.len() == 1 && lines[0].contains(GROUPS[1]), "{lines:?}");

    if version_of(cluster) == V1_1_1 {
        let list = format!("--bootstrap-server {brokers} --list --new-consumer");
        for ended in [old_groups(cluster, &words(&list)), troupe_line(&format!("groups {list}"))] {
            assert!(
                ended.code == 0 && GROUPS.iter().all(|it| ended.words().concat().contains(it)),
                "{ended:?}"
            );
        }
    }
}
test_on!(the_offsets_topic_is_inspected_as_with_kafkas_scripts: on_1_1_1; long on_0_10_2_2);
