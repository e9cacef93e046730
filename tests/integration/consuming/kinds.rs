//! The manual's table of features by kind of group, for ZooKeeper groups on real old brokers.

#[path = "../../in_memory/kinds_of_group/table.rs"]
mod table;

use futures_util::StreamExt as _;
use kafka_troupe::admin::KafkaAdmin;
use kafka_troupe::config::{ConsumerConfigBuilder, ProducerConfig};
use kafka_troupe::decoder::Utf8;
use kafka_troupe::error::StartError;
use kafka_troupe::producer::{Outgoing, Producer};
use kafka_troupe::{Builder, ConsumerConfig, ConsumerSystem, Subscription, Table, TableBuilder};
use troupe_cluster::{Cluster, KafkaVersion, ProduceRecord, Proxy, until, until_async};

use crate::support::Znodes;
use table::Servers;

impl Servers for Cluster {
    fn create_topic(&self, name: &str, values: &[&str]) {
        self.create_topic(name, 1, 1).unwrap();
        let keyed =
            |value: &&str| ProduceRecord { key: Some((*value).into()), ..ProduceRecord::value(*value) };
        self.produce(name, values.iter().map(keyed)).unwrap();
    }

    fn create_changelog(&self, name: &str) {
        self.create_topic_with(name, 1, 1, &[("cleanup.policy", "compact")]).unwrap();
    }

    fn config(&self, group: &str) -> ConsumerConfigBuilder {
        let config = ConsumerConfig::builder().zookeeper_connect(self.zookeeper_connect()).group_id(group);
        // these brokers lack zstd, so the writer must fall back to gzip
        config.property("auto.offset.reset", "earliest").property("compression.type", "zstd")
    }

    fn builder(&self, config: ConsumerConfig) -> Builder {
        ConsumerSystem::builder(config)
    }

    fn table(&self, table: TableBuilder<String, String>) -> TableBuilder<String, String> {
        table
    }

    async fn producer(&self, config: ProducerConfig) -> Result<Producer, StartError> {
        Producer::start(config).await
    }
}

async fn check_column(kind: &str, version: KafkaVersion) {
    let cluster = Cluster::shared(version);
    let cells = Vec::from_iter(table::cells().into_iter().filter(|cell| cell.kind == kind));
    assert!(!cells.is_empty(), "the manual has no column {kind}");

    futures_util::stream::iter(&cells).for_each_concurrent(4, |cell| Box::pin(cell.check(cluster))).await;
}

#[actix::test]
async fn a_zookeeper_group_on_0_8_2_has_the_features_that_the_manual_lists() {
    check_column("ZooKeeper, Kafka 0.8.2", KafkaVersion::V0_8_2_2).await;
}

#[actix::test]
#[ignore = "long run: more versions"]
async fn a_zookeeper_group_on_0_10_has_the_features_that_the_manual_lists() {
    check_column("ZooKeeper, Kafka 0.10", KafkaVersion::V0_10_2_2).await;
}

#[actix::test]
async fn an_oversized_message_of_0_8_2_can_be_skipped() {
    let (cluster, name) = (Cluster::shared(KafkaVersion::V0_8_2_2), "kinds-oversized");
    cluster.create_topic(name, 1, 1).unwrap();
    cluster.produce(name, ["first", &"x".repeat(5_000), "last"].map(ProduceRecord::value)).unwrap();

    let config = cluster.config(name).property("fetch.message.max.bytes", "1024");
    let config = config.property("troupe.decompressed.batch.max.bytes", "2048").build().unwrap();
    let all = Subscription::topic(name).handle_async(async |_| anyhow::Ok(()));
    let member = cluster.builder(config).subscription(all).start().await.unwrap();
    let advice = format!("call skip({name:?}, 0, 1)");
    until_async("the advice", async || {
        member
            .status()
            .await
            .unwrap()
            .partitions
            .iter()
            .any(|partition| partition.unfetched.contains(&advice))
    })
    .await;

    member.skip(name, 0, 1).await.unwrap();
    until_async("the last record", async || member.status().await.unwrap().partitions[0].acked == 3).await;
    assert_eq!(member.status().await.unwrap().records, 2);
    member.shutdown().await;
}

#[actix::test]
async fn a_seek_passes_an_oversized_compressed_set_of_0_8_2_as_its_fault_advises() {
    let (cluster, name) = (Cluster::shared(KafkaVersion::V0_8_2_2), "kinds-oversized-set");
    cluster.create_topic(name, 1, 1).unwrap();
    cluster.produce(name, [ProduceRecord::value("first")]).unwrap();

    // one set of three records, which gzip cannot shrink below the limit of a fetch
    let producer = Producer::start(cluster.config(name).property("linger.ms", "5000")).await.unwrap();
    for first in [0_u64, 1_000, 2_000] {
        let value: String = (first..first + 1_000).map(|number| number.pow(3).to_string()).collect();
        drop(producer.enqueue(Outgoing::to(name).value(value)).await.unwrap());
    }
    producer.close(std::time::Duration::from_secs(30)).await.unwrap();
    cluster.produce(name, [ProduceRecord::value("last")]).unwrap();

    let config = cluster.config(name).property("fetch.message.max.bytes", "1024");
    let config = config.property("troupe.decompressed.batch.max.bytes", "2048").build().unwrap();
    let all = Subscription::topic(name).handle_async(async |_| anyhow::Ok(()));
    let member = cluster.builder(config).subscription(all).start().await.unwrap();
    until_async("the advice", async || {
        let status = member.status().await.unwrap();
        status.partitions.iter().any(|partition| partition.unfetched.contains("seek to offset 4"))
    })
    .await;

    member.seek(name, 0, 4).await.unwrap();
    until_async("the last record", async || member.status().await.unwrap().partitions[0].acked == 5).await;
    assert_eq!(member.status().await.unwrap().records, 2);
    member.shutdown().await;
}

#[actix::test]
async fn an_expired_zookeeper_session_shows_in_the_series_of_its_alert() {
    let (cluster, name) = (Cluster::shared(KafkaVersion::V0_8_2_2), "kinds-expired");
    cluster.create_topic(name, 1, 1).unwrap();
    let server = cluster.zookeeper().connect();
    let zookeeper = Proxy::start(&server).unwrap();
    let through_proxy = cluster.zookeeper_connect().replace(&server, &zookeeper.address());
    let config = cluster.config(name).zookeeper_connect(&through_proxy);
    let config = config.property("zookeeper.session.timeout.ms", "3000").build().unwrap();
    let all = Subscription::topic(name).handle_async(async |_| anyhow::Ok(()));
    let member = cluster.builder(config).subscription(all).start().await.unwrap();

    zookeeper.cut();
    let await_expiry = move || {
        let znodes = Znodes::of(cluster);
        until("the session has expired", || znodes.members(name).is_empty());
    };
    tokio::task::spawn_blocking(await_expiry).await.unwrap();
    zookeeper.heal();

    until_async("both series count it", async || {
        let text = kafka_troupe::metrics::scrape([&member]).await;
        let counts = |series: &str| text.lines().any(|line| line.contains(series) && !line.ends_with(" 0"));
        counts("troupe_zookeeper_lost_sessions_total{") && counts("cause=\"session_expired\"")
    })
    .await;
    member.shutdown().await;
}

#[actix::test]
async fn clients_with_only_zookeeper_follow_their_only_broker_to_a_new_port() {
    let cluster = Cluster::start(KafkaVersion::V0_10_2_2, 1).unwrap();
    cluster.create_topic("prices", 1, 1).unwrap();
    let producer = Producer::start(cluster.config("g")).await.unwrap();
    let table = Table::follow(cluster.config("g").build().unwrap(), "prices", (Utf8, Utf8)).await.unwrap();

    for price in ["30", "35"] {
        producer.send(Outgoing::to("prices").key("apple").value(price)).await.unwrap();
        until_async("the price", async || {
            table.get("apple").is_ok_and(|known| known.as_deref() == Some(price))
        })
        .await;
        if price == "30" {
            cluster.broker(0).restart_on_new_port().unwrap();
        }
    }

    let admin = KafkaAdmin::from_config(cluster.config("g")).await.unwrap();
    assert!(admin.topics_including(["prices"]).await.unwrap().contains_key("prices"));
    producer.close(std::time::Duration::from_secs(1)).await.unwrap();
    table.member().shutdown().await;
}
