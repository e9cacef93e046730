//! Reads a member's health, and waits for it to change.

use super::*;

/// The reasons of a failing member.
pub async fn faults(member: &ConsumerHandle) -> String {
    match member.health().await {
        Health::Failing { why } => why.join("; "),
        other => panic!("the member is {other:?}"),
    }
}

/// Waits until the member is failing for a reason that contains `text`, and returns all reasons.
pub async fn fault_with(member: &ConsumerHandle, text: &str) -> String {
    let mut reasons = String::new();
    let began = Instant::now();

    while began.elapsed() < secs(120) {
        if let Health::Failing { why } = member.health().await {
            reasons = why.join("; ");
        }
        if reasons.contains(text) {
            return reasons;
        }
        sleep(pause_after(began.elapsed()).max(millis(100))).await;
    }
    panic!("health does not mention {text:?}: {reasons:?}");
}

pub async fn recovers(member: &ConsumerHandle) {
    until_async("the member is healthy", async || member.health().await == Health::Healthy).await;
}
