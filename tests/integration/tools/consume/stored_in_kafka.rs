//! With `offsets.storage=kafka`, the offsets in Kafka are checked and deleted too.

use super::*;

const KAFKA: [&str; 4] =
    ["--consumer-property", "offsets.storage=kafka", "--consumer-property", "dual.commit.enabled=false"];
const BOTH: [&str; 4] =
    ["--consumer-property", "offsets.storage=kafka", "--consumer-property", "dual.commit.enabled=true"];
const BEGIN: [&str; 3] = ["--from-beginning", "--max-messages", "10"];

fn from_beginning_is_refused_unless_offsets_in_kafka_are_deleted(cluster: &Cluster) {
    for (name, stored) in [("again-kafka", &KAFKA), ("again-both", &BOTH)] {
        topic_with(cluster, name, 2, &numbered(0, 10));
        let begin = [&BEGIN[..], stored].concat();
        assert_eq!(Troupe::consume(cluster, name, name, &begin).end().printed().len(), 10);
        assert_eq!(committed_in_kafka(cluster, name), 10);
        let refused = Troupe::consume(cluster, name, name, &begin).end();
        assert_eq!(refused.code, 1, "{refused:?}");
        let why =
            format!("Found previous offset information for this group {name}. Please use --delete-cons");
        assert!(refused.errors.starts_with(&why), "{refused:?}");

        let deleting = [&begin[..], &["--delete-consumer-offsets"]].concat();
        let again = Troupe::consume(cluster, name, name, &deleting).end().printed();
        assert_eq!(set(again), set(numbered(0, 10)), "{name}");
        // the group is new again, so it starts at the log end
        let end = [&stored[..], &["--delete-consumer-offsets", "--timeout-ms", "1500"]].concat();
        assert_eq!(Troupe::consume(cluster, name, name, &end).end().printed(), [""; 0]);
    }
}
test_on!(from_beginning_is_refused_unless_offsets_in_kafka_are_deleted: on_1_1_1; long on_3_9_1);

fn offsets_of_a_group_in_use_are_not_deleted_from_either_store(cluster: &Cluster) {
    for (name, stored) in [("used", &[][..]), ("used-kafka", &KAFKA)] {
        topic_with(cluster, name, 1, &numbered(0, 5));
        let committed =
            || committed_in_kafka(cluster, name) as usize + Znodes::of(cluster).committed(name, name);
        let often = ["--from-beginning", "--property", "auto.commit.interval.ms=50"];
        let member = Troupe::consume(cluster, name, name, &[&often, stored].concat());
        assert_eq!(member.next_lines(5), numbered(0, 5));
        until("a commit", || committed() >= 4);

        let more = [stored, &["--from-beginning", "--delete-consumer-offsets"]].concat();
        let refused = Troupe::consume(cluster, name, name, &more).end();
        refused.assert(1, &format!("troupe: the group {name:?} is active: {name}_"));
        assert!(committed() >= 4);
        assert_eq!((member.stop(Signal::TERM).printed(), committed()), (vec![], 5));
    }
}
test_on!(offsets_of_a_group_in_use_are_not_deleted_from_either_store: on_1_1_1; long on_3_9_1);

fn a_temporary_group_leaves_nothing_in_kafka(cluster: &Cluster) {
    let name = "tidy-kafka";
    topic_with(cluster, name, 1, &numbered(0, 10));
    let (znodes, troupe) = (Znodes::of(cluster), temporary(cluster, name, &KAFKA));
    troupe.next_lines(10);
    let stored = |group: &String| cluster.client().committed_offsets(group, name).unwrap();
    let group = until("a commit", || temporary_groups(&znodes).find(|group| !stored(group).is_empty()));
    assert_eq!(troupe.stop(Signal::TERM).code, 0);
    assert!(!znodes.exists(&format!("/consumers/{group}")));
    assert!(stored(&group).is_empty(), "{:?}", stored(&group));
}
test_on!(a_temporary_group_leaves_nothing_in_kafka: on_1_1_1; long on_3_9_1);

#[test]
fn checking_for_offsets_does_not_create_the_offsets_topic() {
    let (cluster, _lock) = exclusive();
    topic_with(cluster, "looked", 1, &numbered(0, 1));
    let connect = cluster.zookeeper_connect();
    let more =
        ["--zookeeper", &connect, "--group", "looked", "--from-beginning", "--delete-consumer-offsets"];
    // this filter is refused after the offsets are checked, but before the member joins
    let ended = start(&[&KAFKA[..], &more, &["--whitelist", "'\t*'"]].concat()).end();
    ended.assert(3, "is not a regular expression");
    assert_no_offsets_topic(cluster);
}

#[test]
fn brokers_that_cannot_delete_offsets_get_a_working_alternative() {
    let (cluster, name) = (on_0_8_2_2(), "again-oldest");
    topic_with(cluster, name, 1, &numbered(0, 10));
    let begin = [&BEGIN[..], &BOTH].concat();
    assert_eq!(Troupe::consume(cluster, name, name, &begin).end().printed(), numbered(0, 10));
    let deleting = [&begin[..], &["--delete-consumer-offsets"]].concat();
    let refused = Troupe::consume(cluster, name, name, &deleting).end();
    assert_eq!(refused.code, 3, "{refused:?}");
    let connect = cluster.zookeeper_connect();
    let reset = format!(
        "troupe groups reset --zookeeper {connect} --group {name} --all-topics --to-earliest --execute"
    );
    assert!(refused.errors.contains("too old") && refused.errors.contains(&reset), "{refused:?}");
    Znodes::of(cluster).assert_left(name, name, 10);

    // follow the advice
    troupe(&words(&reset)[1..]).printed();
    let rest = [&BOTH[..], &["--max-messages", "10"]].concat();
    assert_eq!(Troupe::consume(cluster, name, name, &rest).end().printed(), numbered(0, 10));
}
