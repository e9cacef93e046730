//! Finds out whether the cleaner has removed the last batches of a log.
//!
//! A batch keeps its last offset, so a position normally reaches the end. If the cleaner has removed the last
//! batches whole, fetches below the end return nothing until the next append. A broker that cannot read its
//! log answers in the same way, so such a gap counts only in a compacted topic.

use std::sync::Arc;

use futures_util::future::join_all;
use kafka_troupe_proto::collections::{CollectTree, OrderedMap};
use kafka_troupe_proto::zk::{paths, topic};

use crate::actors::fetcher_manager::Locate;
use crate::actors::zk_session::ReadData;
use crate::services::admin::KafkaAdmin;
use crate::services::log_ends::Tails;
use crate::system::consumer_system::claiming::Claiming;

/// Returns those of the `suspects` in one topic that are proven to be gaps.
pub(super) async fn find_gaps(claiming: Arc<Claiming>, topic: Arc<str>, suspects: Tails) -> Tails {
    if !is_compacted(&claiming, &topic).await {
        return Tails::new();
    }

    // Each replica has its own cleaner, so only the broker that the member fetches from can tell.
    let located = claiming.fetchers.send(Locate(suspects.keys().cloned().collect())).await;
    let mut by_broker = OrderedMap::new();
    for (key, broker) in located.unwrap_or_default() {
        let (_, tails) = by_broker.entry(broker.id).or_insert((broker, Tails::new()));
        let offsets = suspects[&key].clone();
        tails.insert(key, offsets);
    }

    let read_committed = claiming.reads_committed(&topic);
    let proofs = by_broker.into_values().map(async |(broker, tails)| {
        claiming.log_ends.prove_gaps(&broker, &topic, tails, read_committed).await
    });
    join_all(proofs).await.into_iter().flatten().collect_tree()
}

/// Asks ZooKeeper, and the brokers if that read fails.
async fn is_compacted(claiming: &Claiming, name: &str) -> bool {
    match claiming.session.send(ReadData { path: paths::topic_config(name), watch: false }).await {
        Ok(Ok((config, _))) => topic::is_compacted(&config),
        _ => KafkaAdmin::with(claiming.client()).is_compacted(name).await == Ok(true),
    }
}
