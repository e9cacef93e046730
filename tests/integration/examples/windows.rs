//! The example that counts records in windows.

use crate::examples::process::Example;
use crate::support::*;

#[test]
fn windows_counts_each_record_once_despite_kills() {
    let cluster = Cluster::shared(V4_1_1);
    let [clicks, counts] =
        ["clicks", "click-counts"].map(|topic| Group::without_topic(cluster, "windows").on(topic).create(3));
    let start = || Example::start("windows", &[("BROKERS", &cluster.bootstrap())]);
    let (keys, mut rounds) = (["a", "b", "c", "d", "e"].map(Vec::from), 0);
    let mut click = || {
        let records = keys.clone().map(|key| ProduceRecord { key: Some(key), ..ProduceRecord::value("") });
        cluster.produce("clicks", records).unwrap();
        rounds += 1;
    };
    // kills follow the write of a window's counts, which precedes its commit, and the commit itself
    let progress: [&dyn Fn() -> Offsets; 2] = [&|| counts.ends(), &|| clicks.in_kafka()];
    for read in progress.iter().cycle().take(4) {
        let (example, sum) = (start(), || read().values().sum::<i64>());
        let before = sum();
        until("the end of a window", || {
            click();
            sum() > before
        });
        example.kill();
    }
    click();
    let example = start();
    until("all commits", || clicks.in_kafka().values().sum::<i64>() == rounds * 5);
    example.terminate();
    let mut totals = BTreeMap::new();
    for count in cluster.java_consume("click-counts", &[("isolation.level", "read_committed")]).unwrap() {
        let number: i64 = String::from_utf8(count.value.unwrap()).unwrap().parse().unwrap();
        *totals.entry(count.key.unwrap()).or_default() += number;
    }
    assert_eq!(totals, BTreeMap::from(keys.map(|key| (key, rounds))));
}
