//! The example that copies one topic to another.

use crate::examples::process::Example;
use crate::support::*;

/// Runs on Kafka 4, because `invoices` on the examples' cluster is the input of `postgres`.
#[test]
fn pipeline_copies_keys_and_values_and_commits() {
    let cluster = Cluster::shared(V4_1_1);
    let [orders, invoices] = [("orders", 4), ("invoices", 3)]
        .map(|(topic, partitions)| Group::without_topic(cluster, "pipeline").on(topic).create(partitions));
    let key = |number| (number % 10 != 0).then(|| format!("customer {}", number % 7).into_bytes());
    let sent = (0..200).map(|it| ProduceRecord { key: key(it), ..format!("order {it:03}").into() });
    for (exactly_once, skipped) in [("0", 0), ("1", 100)] {
        cluster.produce("orders", sent.clone().skip(skipped).take(100)).unwrap();
        let example =
            Example::start("pipeline", &[("BROKERS", &cluster.bootstrap()), ("EXACTLY_ONCE", exactly_once)]);
        let stored = || invoices.ends().values().sum::<i64>() as usize;
        // a commit marker takes an offset
        until_value("all invoices", stored, |count| *count >= skipped + 100 + usize::from(skipped > 0));
        orders.wait_for_ends(Group::in_kafka);
        example.terminate();
    }
    let copies =
        cluster.java_consume("invoices", &[("isolation.level", "read_committed")]).unwrap().into_iter();
    let mut copies = Vec::from_iter(copies.map(|it| (it.value, it.key)));
    copies.sort();
    assert_eq!(copies, Vec::from_iter(sent.map(|it| (Some(it.value), it.key))));
}
