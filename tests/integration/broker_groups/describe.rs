//! What Kafka's own `kafka-consumer-groups` shows of Troupe's members.

use super::*;

on_versions!([V4_1_1], long [V1_1_1, V2_8_2, V3_9_1, V4_4_0]: kafka_consumer_groups_shows_members_and_lag);

fn kafka_consumer_groups_shows_members_and_lag(version: KafkaVersion) {
    let group = Group::shared(version, "shown-by-kafka", 4)
        .on_brokers(&[newest_protocol(version), "enable.auto.commit=false"]);
    group.start_light_load();
    let members = ["m1", "m2"].map(|name| group.start(name, 1, &[]));
    let readers = group.wait_for_readers(&["m1", "m2"]);
    group.stop_load();
    let committed = group.ends();
    until("commits of all records", || {
        members.iter().all(|it| it.commit_all().is_ok()) && group.in_kafka() == committed
    });
    (0..4).for_each(|partition| group.produce_to(partition, 1 + partition as u64));

    let rows = describe(&group);
    assert_eq!(rows.len(), 4, "{rows:?}");
    for row in rows {
        let partition: i32 = row["PARTITION"].parse().unwrap();
        assert_eq!(row["CURRENT-OFFSET"], committed[&partition].to_string(), "{row:?}");
        assert_eq!(row["LAG"], (1 + partition).to_string(), "{row:?}");
        assert_eq!(row["CLIENT-ID"], readers[&partition], "{row:?}");
    }
    drop(members.map(Leave::leave));
}

/// The rows of `--describe`, by column title.
fn describe(group: &Group<'_>) -> Vec<BTreeMap<String, String>> {
    let (version, servers) = (group.cluster.broker(0).version().max(V3_9_1), group.cluster.bootstrap());
    let arguments =
        ["--bootstrap-server", &servers, "--describe", "--group", &group.name, "--timeout", "60000"];
    let class = "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand";
    let mut tool = group.cluster.java(version, class, &arguments).unwrap();
    let table = std::io::read_to_string(tool.stdout.take().unwrap()).unwrap();
    let mut rows =
        table.lines().filter(|it| !it.is_empty()).map(|it| it.split_whitespace().map(str::to_owned));
    let titles = rows.next().expect("the tool printed nothing");
    rows.map(|row| titles.clone().zip(row).collect()).collect()
}
