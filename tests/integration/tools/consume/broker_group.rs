//! `troupe consume --group` in a broker group, and as a bridge.

use super::*;

fn consume(cluster: &Cluster, name: &str, flags: &str) -> Ended {
    troupe_line(&format!("consume --bootstrap-server {} --topic {name} {flags}", cluster.bootstrap()))
}

fn a_group_resumes_after_the_printed_records(cluster: &Cluster) {
    let (name, lines) = ("resumed-on-brokers", numbered(0, 30));
    topic_with(cluster, name, 3, &lines);
    let read = |flags| consume(cluster, name, &format!("--group {name} --from-beginning {flags}"));
    let first = read("--max-messages 12 --threads 2");
    assert_eq!(first.said(), "Processed a total of 12 messages\n");
    assert_eq!(committed_in_kafka(cluster, name), 12);
    // as in Kafka's tool, committed offsets take precedence over --from-beginning
    assert_eq!(set([first.printed(), read("--max-messages 18").printed()].concat()), set(lines));
    assert_eq!(read("--delete-consumer-offsets --max-messages 5").printed().len(), 5);
    assert_eq!(committed_in_kafka(cluster, name), 5);
}
test_on!(a_group_resumes_after_the_printed_records: on_4_1_1; long on_1_1_1 on_3_9_1);

#[test]
fn printed_records_are_committed_even_if_a_file_turns_off_the_offset_store() {
    let (cluster, name) = (on_4_1_1(), "no-offset-store");
    topic(cluster, name, 1, 10);
    let line = format!(
        "--bootstrap-server {} --topic {name} --group {name} --from-beginning --consumer-property \
         enable.auto.offset.store=false --consumer-property auto.commit.interval.ms=100",
        cluster.bootstrap()
    );

    let running = start(&words(&line));
    running.next_lines(10);
    until("the printed records are committed", || committed_in_kafka(cluster, name) == 10);
    running.leave();
}

#[test]
fn a_java_consumers_file_applies_but_joins_its_group_only_on_request() {
    let (cluster, name) = (on_4_1_1(), "java-file");
    topic(cluster, name, 2, 10);
    let text = "\u{feff}group.id=java-file\r\ngroup.protocol=consumer\r\nauto.offset.reset=earliest\r\n\
                fetch.max.wait.ms=50\r\nvalue.deserializer=org.apache.kafka.common.serialization.StringDeserializer\r\n";
    let file = write_file(cluster, "java-file.properties", text);
    let read = |flags| consume(cluster, name, &format!("--consumer.config {file} --max-messages 4 {flags}"));
    read("").assert(0, "add --group");
    assert_eq!(committed_in_kafka(cluster, name), 0);
    read("--group java-file").assert(0, "Processed a total of 4");
    read("--consumer-property troupe.coordination=kafka").assert(0, "add --group");
    read("--consumer-property troupe.coordination=kafka --consumer-property group.id=java-file")
        .assert(0, "Processed a total of 4");
    assert_eq!(committed_in_kafka(cluster, name), 8);
    read("--group java-file --consumer-property group.remote.assignor=none")
        .assert(3, "group.remote.assignor");
}

#[test]
fn a_member_that_is_fenced_by_its_twin_fails() {
    let (cluster, name) = (on_4_1_1(), "twins");
    topic(cluster, name, 1, 1);
    let line = format!(
        "--bootstrap-server {} --topic {name} --group {name} --from-beginning --consumer-property group.instance.id=i \
         --consumer-property heartbeat.interval.ms=100",
        cluster.bootstrap()
    );
    let first = start(&words(&line));
    first.next_lines(1);
    let second = start(&words(&line));
    first.end().assert(3, "group.instance.id");
    second.leave();
}

#[test]
fn a_bridge_commits_to_both_stores() {
    let (cluster, name) = (on_4_1_1(), "console-bridge");
    topic(cluster, name, 2, 10);
    let flags = format!(
        "--group {name} --from-beginning --max-messages 7 --consumer-property troupe.coordination=bridge"
    );
    consume(cluster, name, &flags).assert(2, "zookeeper.connect");
    consume(cluster, name, &format!("{flags} --zookeeper {}", cluster.zookeeper_connect())).printed();
    assert_eq!(committed_in_kafka(cluster, name), 7);
    Znodes::of(cluster).assert_left(name, name, 7);
}
