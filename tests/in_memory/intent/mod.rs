//! What a member must not assume about its application: where that keeps its offsets, what its output stands for, and
//! which record is at fault.

mod blame;
mod closures;
mod letters;
mod listeners;
mod pulling;
mod rejections;
mod stream_seeks;
mod windows;

use std::collections::BTreeMap;
use std::sync::Mutex;

use crate::broker_groups::Protocol;
use crate::*;

const DEAD: &str = "dead";
const OUT: &str = "invoices";
const EXACTLY_ONCE: Property = ("troupe.exactly.once", "true");
const QUICK_COMMIT: Property = ("auto.commit.interval.ms", "100");

/// Runs a test in a broker group, with one partition of each topic.
fn on_brokers(test: impl AsyncFnOnce(&TestCluster)) {
    Protocol::Cooperative.run(async |cluster| {
        cluster.create_topic(DEAD, 1);
        cluster.create_topic(OUT, 1);
        test(cluster).await;
    });
}

fn lettering() -> FailurePolicy {
    retry(0).then(Then::DeadLetter(DEAD.into()))
}

/// The offsets of the records that have a dead letter.
fn letters(cluster: &TestCluster) -> Vec<i64> {
    cluster.records(DEAD).iter().map(|letter| letter.dead_letter().unwrap().offset).collect()
}

/// Waits until the member is failing for a reason that contains `text`, and returns all reasons.
async fn fault_with(member: &ConsumerHandle, text: &str) -> String {
    let mut reasons = String::new();

    for _ in 0..1_200 {
        if let Health::Failing { why } = member.health().await {
            reasons = why.join("; ");
        }
        if reasons.contains(text) {
            return reasons;
        }
        sleep(millis(100)).await;
    }
    panic!("health does not mention {text:?}: {reasons:?}");
}

async fn recovers(member: &ConsumerHandle) {
    until_async("the member is healthy", async || member.health().await == Health::Healthy).await;
}

/// Bytes that no codec compresses.
fn noise(length: usize) -> Vec<u8> {
    let mut noise = vec![0; length];
    fastrand::Rng::with_seed(1).fill(&mut noise);
    noise
}
