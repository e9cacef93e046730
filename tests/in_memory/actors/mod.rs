//! What an actix application sees: the reports of its actors' failures, their replacement, and every actor's metrics.

pub mod existing;
mod mailboxes;
mod metrics;
mod neighbours;
mod pools;
mod replacing;
mod reports;
mod restarts;
mod supervised;
mod threads;

use kafka_troupe::status::ActorMetrics;

use crate::harness::*;

const HANDLER: &str = "handler/orders-0";

fn figures(member: &ConsumerHandle, actor: &str) -> ActorMetrics {
    member.actor_metrics().into_iter().find(|figures| figures.name == actor).expect(actor)
}

/// The kinds of group whose members divide the records among them.
fn real_groups() -> impl Iterator<Item = Group> {
    groups().filter(|kind| *kind != Group::None)
}

async fn faults(member: &ConsumerHandle) -> String {
    match member.health().await {
        Health::Failing { why } => why.join("; "),
        _ => String::new(),
    }
}
