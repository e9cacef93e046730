//! Kafka 4.4 computes at most one assignment in each interval for a KIP-848 group.

use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

use kafka_troupe::{ConsumerConfig, ConsumerSystem, Subscription};

use super::*;

#[test]
fn a_member_that_was_added_at_once_has_caught_up_only_with_all_its_records() {
    let (cluster, name) = (Cluster::shared(V4_4_0), "late-assignment");
    cluster.create_topic("before-late-assignment", 1, 1).unwrap();
    cluster.create_topic(name, 2, 1).unwrap();
    cluster.produce(name, (0..100).map(|_| "x".into())).unwrap();
    cluster.set_group_config(name, &[("consumer.assignment.interval.ms", "3000")]).unwrap();

    let handled = Arc::new(AtomicUsize::new(0));
    let counting = |topic| {
        let handled = Arc::clone(&handled);
        Subscription::topic(topic).handle_async(async move |_| {
            handled.fetch_add(1, SeqCst);
            anyhow::Ok(())
        })
    };

    let config = ConsumerConfig::builder().bootstrap_servers(cluster.bootstrap()).group_id(name);
    let builder = ConsumerSystem::builder(config.properties(KIP_848).build().unwrap());
    let member = builder.subscription(counting("before-late-assignment")).start().wait().unwrap();
    member.subscribe().subscription(counting(name)).spawn().wait().unwrap();

    member.caught_up().wait().unwrap();
    assert_eq!(handled.load(SeqCst), 100);
    assert!(member.shutdown().wait().is_complete());
}
