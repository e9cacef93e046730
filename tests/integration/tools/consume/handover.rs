//! `troupe` and the Scala consumer take turns in a group.

use super::*;

fn each_consumer_resumes_exactly_where_the_other_stopped(cluster: &Cluster) {
    let lines = numbered(0, 30);
    topic_with(cluster, "relay", 1, &lines);
    let znodes = Znodes::of(cluster);
    let troupe = |more: &[&str]| Troupe::consume(cluster, "relay", "relay", more).end().printed();
    let scala = |more: &[&str]| scala_console(cluster, "relay", "relay", more).printed();

    assert_eq!(troupe(&["--from-beginning", "--max-messages", "7"]), lines[..7]);
    znodes.assert_left("relay", "relay", 7);
    assert_eq!(scala(&["--max-messages", "9"]), lines[7..16]);
    assert_eq!(znodes.committed("relay", "relay"), 16);
    assert_eq!(troupe(&["--max-messages", "1"]), lines[16..17]);
    assert_eq!(scala(&["--max-messages", "3"]), lines[17..20]);
    assert_eq!(troupe(&["--max-messages", "10"]), lines[20..]);
    znodes.assert_left("relay", "relay", 30);
}
test_on!(each_consumer_resumes_exactly_where_the_other_stopped: on_1_1_1; long on_3_9_1);
