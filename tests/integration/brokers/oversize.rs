//! A message that is larger than the fetch size.

use crate::support::*;

const SMALL: &str = "fetch.message.max.bytes=1000";
const SIZES: [usize; 10] = [300, 300, 300, 300, 5000, 300, 300, 300, 300, 300];

/// Partition 0 has messages of [`SIZES`], and partition 1 has 100 small ones.
fn filled(version: KafkaVersion, name: &str) -> Group<'static> {
    let group = Group::shared(version, name, 2);
    let record = |size| ProduceRecord { partition: Some(0), ..ProduceRecord::value(vec![b'v'; size]) };
    group.cluster.produce(name, SIZES.map(record)).unwrap();
    group.produce_to(1, 100);
    group
}

fn reads_all(group: &Group<'_>, more: &[&str]) {
    let member = group.start("able", 1, more);
    assert_eq!(Vec::from_iter(group.wait_for_all().of(0).map(|it| it.value.as_ref().unwrap().len())), SIZES);
    member.wait_for("no waiting partition", |status| status.waiting.is_empty());
    group.finish([member]);
}

#[test]
fn an_oversized_message_is_logged_once_and_read_with_the_default_limit() {
    let group = filled(V0_8_2_2, "oversized");
    let member = group.spawn("m", 1, &[SMALL, "troupe.decompressed.batch.max.bytes=2000"]);
    let parts =
        ["ERROR", "oversized-0", "offset 4,", "5026 bytes", "troupe.decompressed.batch.max.bytes (2000)"];
    member.wait_for_log(&parts);
    for count in [200, 300, 400] {
        group.produce_to(1, 100);
        group.wait_for_partition(1, count);
    }
    let log = member.leave();
    assert_eq!(log.lines().filter(|line| line.contains("ERROR")).count(), 1, "{log}");
    assert_eq!((group.history().offsets(0), group.check()), (vec![0, 1, 2, 3], 0));
    reads_all(&group, &[SMALL]);
}

#[test]
fn newer_brokers_return_an_oversized_message() {
    reads_all(&filled(V1_1_1, "oversized"), &[SMALL]);
}
