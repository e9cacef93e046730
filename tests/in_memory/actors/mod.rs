//! What an actix application sees: the reports of its actors' failures, their replacement, and every actor's metrics.

mod mailboxes;
mod metrics;
mod replacing;
mod reports;
mod restarts;

use kafka_troupe::ActorMetrics;

use crate::harness::*;

const HANDLER: &str = "handler/orders-0";

fn figures(member: &ConsumerHandle, actor: &str) -> ActorMetrics {
    member.actor_metrics().into_iter().find(|figures| figures.name == actor).expect(actor)
}

/// Runs a test in each kind of group that gives its members partitions, and in a share group.
fn in_each_group_and_queue(test: impl AsyncFn(&TestCluster)) {
    in_each_group(&test);
    run_on(share_group, async |cluster| test(cluster).await);
}

fn share_group() -> TestCluster {
    TestCluster::without_zookeeper(1).property("troupe.coordination", "share")
}

async fn faults(member: &ConsumerHandle) -> String {
    match member.health().await {
        Health::Failing { why } => why.join("; "),
        _ => String::new(),
    }
}
