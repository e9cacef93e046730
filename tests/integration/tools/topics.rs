//! `troupe topics`.

use crate::tools::support::*;

test_on!(a_created_topic_is_listed_and_refusals_name_their_cause: on_1_1_1 on_4_1_1; long on_0_10_2_2 on_3_9_1 on_4_4_0);

fn run(cluster: &Cluster, line: &str) -> Ended {
    troupe_line(&format!("topics {line} --bootstrap-server {}", cluster.bootstrap()))
}

fn a_created_topic_is_listed_and_refusals_name_their_cause(cluster: &Cluster) {
    let created = run(cluster, "create --topic created-b --partitions 3");
    assert_eq!(created.assert(0, "created topic created-b").words()[1], ["created-b", "3", "1"]);
    for (flags, code, message) in [
        ("created-a --partitions 1 --replication-factor 1 --config retention.ms=60000", 0, "created topic"),
        ("created-b", 1, "add --if-not-exists"),
        ("created-b --partitions 5 --if-not-exists", 0, "was not changed"),
        ("created-c --replication-factor 9", 3, "the number of brokers"),
        ("created-c --config retension.ms=1", 3, "retension.ms"),
        ("created-c --partitions 0", 2, "--partitions"),
        ("created/c", 2, "ASCII letters"),
    ] {
        run(cluster, &format!("create --topic {flags}")).assert(code, message);
    }
    let row = |topic, partitions| json!({ "topic": topic, "partitions": partitions, "replication_factor": 1, "internal": false });
    let listed = run(cluster, "list --topic created-.*|__.* --exclude-internal --output json");
    assert_eq!(listed.rows(), [row("created-a", 1), row("created-b", 3)]);
}

#[test]
fn the_oldest_brokers_list_topics_but_create_none() {
    let cluster = on_0_8_2_2();
    topic(cluster, "old-listing", 2, 0);
    assert!(run(cluster, "list").words().contains(&words("old-listing 2 1")));
    run(cluster, "create --topic created-old").assert(3, "use kafka-topics.sh");
}
