//! White and black lists, with the old Scala consumer in the same group.

use super::*;

/// A member with quick commits.
fn ours(cluster: &Cluster, group: &str, filter: [&str; 2], more: &[&str]) -> Troupe {
    let connect = cluster.zookeeper_connect();
    let arguments = ["--zookeeper", &connect, "--group", group];
    let properties = ["--property", "consumer.id=a", "--property", "auto.commit.interval.ms=200"];
    start(&[&arguments[..], &filter, &properties, more].concat())
}

/// A Scala member that reads from the beginning. Start it first, because it refuses a group that has offsets.
fn scala(cluster: &Cluster, group: &str, white_list: &str) -> Scala {
    let properties = ["consumer.id=b", "auto.offset.reset=smallest", "auto.commit.interval.ms=200"];
    let properties = properties.map(|property| ["--consumer-property", property]);
    Scala::consume(cluster, group, white_list, properties.as_flattened())
}

/// Waits until these threads own a topic's partitions, in order; `a` are ours, `b` are Scala's.
fn await_owners(znodes: &Znodes, group: &str, topic: &str, members: &str) {
    let expected: Vec<String> = members.chars().map(|member| format!("{group}_{member}-0")).collect();
    until_eq(expected, || znodes.owners(group, topic).into_values().collect());
}

fn the_topic_flag_accepts_a_whitelist(cluster: &Cluster) {
    for (name, from) in [("pair-a", 0), ("pair-b", 10)] {
        topic_with(cluster, name, 2, &numbered(from, from + 10));
    }
    let end = ["--from-beginning", "--max-messages", "20"];
    let ours = Troupe::consume(cluster, "pair-ours", "pair-a,pair-b", &end).end().printed();
    let theirs = scala_console(cluster, "pair-theirs", "pair-a,pair-b", &end).printed();
    assert_eq!(set(ours), set(numbered(0, 20)));
    assert_eq!(set(theirs), set(numbered(0, 20)));
}
test_on!(the_topic_flag_accepts_a_whitelist: on_1_1_1; long on_3_9_1);

fn registration(znodes: &Znodes, group: &str) -> String {
    znodes.data(&format!("/consumers/{group}/ids/{group}_a")).unwrap()
}

/// The filter also excludes the topics of other tests.
fn a_blacklist_selects_all_other_topics(cluster: &Cluster) {
    for (name, from) in [("bl-a", 0), ("bl-hidden", 10), ("bl-b", 20)] {
        topic_with(cluster, name, 2, &numbered(from, from + 10));
    }
    let filter = ["--blacklist", "[^b].*,b[^l].*,bl-hidden"];
    let troupe = ours(cluster, "black", filter, &["--from-beginning"]);
    assert_eq!(set(troupe.next_lines(20)), set([numbered(0, 10), numbered(20, 30)].concat()));
    let znodes = Znodes::of(cluster);
    let expected =
        r#"{"version":1,"subscription":{"[^b].*|b[^l].*|bl-hidden":1},"pattern":"black_list","timestamp":"#;
    assert!(registration(&znodes, "black").starts_with(expected), "{}", registration(&znodes, "black"));
    assert_eq!(troupe.stop(Signal::TERM).printed(), [""; 0]);
    assert_eq!(znodes.children("/consumers/black/offsets"), ["bl-a", "bl-b"]);
    znodes.assert_left("black", "bl-a", 10);
    znodes.assert_left("black", "bl-b", 10);
}
test_on!(a_blacklist_selects_all_other_topics: on_1_1_1; long on_3_9_1);

/// The quote must be escaped in the registration, or the Scala member would keep the whole topic.
fn the_scala_consumer_understands_our_filter(cluster: &Cluster) {
    for name in ["feed-live", "feed-tmp"] {
        cluster.create_topic(name, 2, 1).unwrap();
    }
    let (group, znodes) = ("feed", Znodes::of(cluster));
    let scala = scala(cluster, group, "feed-.*");
    await_owners(&znodes, group, "feed-live", "bb");
    // the records below may be written before the member has chosen its start offset
    let smallest = ["--property", "auto.offset.reset=smallest"];
    let troupe = ours(cluster, group, ["--whitelist", r#"feed-(live|a"b)"#], &smallest);
    await_owners(&znodes, group, "feed-live", "ab");
    await_owners(&znodes, group, "feed-tmp", "bb");
    let expected =
        r#"{"version":1,"subscription":{"feed-(live|a\"b)":1},"pattern":"white_list","timestamp":"#;
    assert!(registration(&znodes, group).starts_with(expected), "{}", registration(&znodes, group));
    produce(cluster, "feed-live", &numbered(0, 10));
    produce(cluster, "feed-tmp", &numbered(10, 20));
    until_eq(10, || znodes.committed(group, "feed-live"));
    until_eq(10, || znodes.committed(group, "feed-tmp"));
    let mut all = troupe.stop(Signal::TERM).printed();
    assert!(!all.is_empty() && set(all.clone()).is_subset(&set(numbered(0, 10))), "feed-live only: {all:?}");
    all.extend(scala.stop());
    assert_eq!(set(all), set(numbered(0, 20)));
}
test_on!(the_scala_consumer_understands_our_filter: on_1_1_1; long on_3_9_1);

fn a_group_with_an_unsupported_scala_filter_is_not_joined(cluster: &Cluster) {
    for name in ["ahead-live", "ahead-tmp"] {
        cluster.create_topic(name, 2, 1).unwrap();
    }
    let (group, znodes) = ("ahead", Znodes::of(cluster));
    let scala = scala(cluster, group, "ahead-(?!tmp)[a-z]+");
    await_owners(&znodes, group, "ahead-live", "bb");
    let ended = Troupe::consume(cluster, group, "ahead-live", &[]).end();
    assert_eq!(ended.code, 3, "{ended:?}");
    let why = "troupe: could not join the group: cannot compute the assignment while /consumers/ahead/ids/ahead_b is in \
               the group, because its topic filter is unsupported: topic filter \"ahead-(?!tmp)[a-z]+\" uses look-ahead";
    assert!(ended.said().starts_with(why), "{}", ended.said());
    assert_eq!(znodes.members(group), ["ahead_b"]);
    await_owners(&znodes, group, "ahead-live", "bb");
    assert!(znodes.owners(group, "ahead-tmp").is_empty());
    scala.stop();
}
test_on!(a_group_with_an_unsupported_scala_filter_is_not_joined: on_1_1_1; long on_3_9_1);

#[test]
fn a_filter_that_matches_no_topic_is_reported() {
    topic(on_1_1_1(), "unmatched", 1, 1);
    let run = |filter, more| ours(on_1_1_1(), "unmatched", ["--whitelist", filter], &words(more)).end();
    let message = "no topic matches the filter";
    assert!(!run("unmat.*", "--from-beginning --max-messages 1").errors.contains(message));
    let ended = until("a finished rebalance", || {
        Some(run("unmat*", "--timeout-ms 500")).filter(|it| !it.errors.contains("has not finished"))
    });
    ended.assert(0, message).assert(0, "unmat*").and_no_output();
}
