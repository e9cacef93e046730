//! The manual's table of ways to consume, on real threads and a real broker.

#[path = "../../in_memory/handlers/ways/table.rs"]
mod table;

use futures_util::StreamExt as _;
use kafka_troupe::{ConsumerConfig, ConsumerSystem};
use table::{Cell, INPUT, RECORDS};
use troupe_cluster::{Cluster, KafkaVersion, ProduceRecord, until_async};

#[actix::test]
async fn each_mode_has_the_features_that_the_manual_lists() {
    let cluster = Cluster::shared(KafkaVersion::V3_9_1);
    // this release has no share groups
    let cells = Vec::from_iter(table::cells().into_iter().filter(|cell| !cell.has_share_group()));
    for topic in cells.iter().filter(|cell| cell.has_retry_topic()).map(|cell| &*cell.name).chain([INPUT]) {
        cluster.create_topic(topic, 1, 1).unwrap();
    }
    for changelog in cells.iter().filter_map(Cell::changelog) {
        cluster.create_topic_with(&changelog, 1, 1, &[("cleanup.policy", "compact")]).unwrap();
    }
    cluster.produce(INPUT, ["order"; RECORDS].map(ProduceRecord::value)).unwrap();
    let check = async |cell: Cell| {
        let config = ConsumerConfig::builder().bootstrap_servers(cluster.bootstrap()).group_id(&*cell.name);
        let config = config.property("auto.offset.reset", "earliest").exactly_once(cell.has_transactions());
        let Some(member) = cell.start(ConsumerSystem::builder(config.build().unwrap())).await else { return };
        until_async(&cell.to_string(), async || cell.has_handled_all()).await;
        member.shutdown().await;

        // The coordinator answers EndTxn before it writes the marker, and this client does not ask for stable offsets.
        let is_committed = async || {
            let committed = cluster.client().committed_offsets(&cell.name, INPUT).unwrap();
            Vec::from_iter(committed.into_values()) == [RECORDS as i64]
        };
        until_async(&format!("the last commit of {cell}"), is_committed).await;
    };
    futures_util::stream::iter(cells).for_each_concurrent(8, |cell| Box::pin(check(cell))).await;
}
