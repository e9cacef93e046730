//! The metrics of running members.

use kafka_troupe::metrics::scrape;

use super::exposition::Exposition;
use crate::support::*;

on_versions!([V1_1_1], long [V3_9_1]: series_have_exact_labels_and_move_with_their_partitions);

/// Kafka's own metrics cannot tell these apart.
const TOPICS: [&str; 2] = ["my.topic", "my_topic"];

/// For each topic, the partitions whose lag a member exports.
fn shown(text: &Exposition, member: &str) -> [Vec<i32>; 2] {
    TOPICS.map(|topic| {
        let labels = [("group", "a-g_one"), ("consumer_id", &*format!("a-g_one_{member}")), ("topic", topic)];
        let series = text.find("troupe_partition_lag_records", &labels);
        BTreeSet::from_iter(series.iter().map(|it| it.labels["partition"].parse().unwrap()))
            .into_iter()
            .collect()
    })
}

fn series_have_exact_labels_and_move_with_their_partitions(version: KafkaVersion) {
    let group = Group::without_topic(Cluster::shared(version), "a-g_one").on(TOPICS[0]).create(2);
    // CreateTopics refuses the colliding name, but the controller accepts it
    Znodes::of(group.home).put("/brokers/topics/my_topic", r#"{"version":1,"partitions":{"0":[0],"1":[0]}}"#);
    group.cluster.wait_for_leaders(TOPICS[1]).unwrap();
    let topics = TOPICS.map(|topic| group.on(topic).with_records(20));
    let start = |member| group.start_matching("my[._]topic", member, 1, &["client.id=client-1_x.y"]);
    let read = |members: &[&Local]| Exposition::of(&scrape(members.iter().map(|it| &it.0)).wait());
    let one = start("m-1");
    let is_done = |text: &Exposition| {
        let healthy = text.value("troupe_health", &[("state", "healthy")]);
        (text.value("troupe_records_total", &[]), healthy) == (40.0, 1.0) && shown(text, "m-1") == [[0, 1]; 2]
    };
    let text = until_value("all records", || read(&[&one]), is_done);
    assert_eq!(TOPICS.map(|topic| text.value("troupe_owned_partitions", &[("topic", topic)])), [2.0; 2]);
    text.value("troupe_member_info", &[("client_id", "client-1_x.y"), ("consumer_id", "a-g_one_m-1")]);

    let two = start("m_2");
    topics.iter().for_each(|topic| topic.wait_for_owners(&["m-1-0", "m_2-0"]));
    let text = read(&[&one]);
    assert_eq!(shown(&text, "m-1"), [[0]; 2]);
    assert_eq!(text.samples.iter().find(|it| it.labels.get("partition").is_some_and(|it| it == "1")), None);
    let is_split = |text: &Exposition| shown(text, "m-1") == [[0]; 2] && shown(text, "m_2") == [[1]; 2];
    until_value("one series per partition", || read(&[&one, &two]), is_split);

    two.shutdown().wait();
    let text = read(&[&one, &two]);
    assert_eq!(text.find("troupe_records_total", &[]).len(), 1);
    assert!(text.samples.iter().all(|it| it.labels["consumer_id"] == "a-g_one_m-1"));
    one.shutdown().wait();
    assert_eq!(scrape([&one.0, &two.0]).wait(), "");
}
