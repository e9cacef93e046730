//! The page while members join and leave.

use futures_util::StreamExt as _;
use kafka_troupe::testkit::TestCluster;
use kafka_troupe::web::Dashboard;
use kafka_troupe::{ConsumerConfig, ConsumerHandle, ConsumerSystem, Subscription};
use troupe_cluster::{Cluster, KafkaVersion, ProduceRecord};

use crate::dashboard::browser::Browser;
use crate::dashboard::server::Server;

async fn join(cluster: &Cluster, name: &str) -> ConsumerHandle {
    let config = ConsumerConfig::builder()
        .zookeeper_connect(cluster.zookeeper_connect().as_str())
        .group_id("shipping")
        .property("consumer.id", name)
        .build()
        .unwrap();
    let parcels = Subscription::topic("parcels").streams(2).handle_async(async |_| anyhow::Ok(()));
    ConsumerSystem::builder(config).subscription(parcels).start().await.unwrap()
}

#[actix::test]
async fn a_rebalance_is_seen_as_it_happens_with_its_reason_and_its_new_owners() {
    let cluster = Cluster::shared(KafkaVersion::V3_9_1);
    cluster.create_topic("parcels", 12, 1).unwrap();
    cluster.produce("parcels", (0..6000).map(|n| ProduceRecord::value(format!("parcel {n}")))).unwrap();
    let one = join(cluster, "one").await;
    let server = Server::start(Dashboard::new([one.clone()]), None);
    let browser = Browser::visit(&server).await;
    browser.until_text("#tiles", &["healthy", "12 of 12"]).await;
    browser.until_text("#legend", &["shipping_one", "12"]).await;

    // a member of another process, as far as this page can tell
    let two = join(cluster, "two").await;
    browser.until_text("#timeline", &["consumers changed", "released 6", "shipping_two joined"]).await;
    browser.shoot("rebalance").await;
    browser.until_text("#legend", &["shipping_one", "shipping_two", "6"]).await;
    browser.tab_to("#find").await;
    browser.type_keys("parcels 7\u{e007}").await;
    browser.until_text("#detail", &["parcels 7", "shipping_two", "Since", "Committed"]).await;
    browser.until_text("#member-table", &["shipping_two", "in another process", "connected"]).await;
    browser.shoot("rebalanced-light").await;

    two.shutdown().await;
    browser.until_text("#detail", &["parcels 7", "shipping_one", "active"]).await;
    browser.until_text("#timeline", &["shipping_two left"]).await;
    browser.until_text("#tiles", &["healthy", "12 of 12"]).await;
    browser.prefer(&[("prefers-color-scheme", "dark")]).await;
    browser.shoot("rebalanced-dark").await;
    one.shutdown().await;
    browser.until_text("#banner", &["have shut down at"]).await;
    browser.check_requests().await;
    browser.end(server).await;
}

#[actix::test]
async fn a_group_without_zookeeper_shows_each_member_once_with_its_membership() {
    // the other members do not pull, which must not be reported while the first test of a machine installs the browser
    let cluster = TestCluster::without_zookeeper(1)
        .topic("orders", 2)
        .property("heartbeat.interval.ms", "200")
        .property("troupe.handler.stuck.ms", "3600000");
    let mut members = Vec::new();
    for client in ["here", "<b>elsewhere</b>", "spare"] {
        let config = cluster.config("billing").property("client.id", client).build().unwrap();
        members.push(
            cluster.builder(config).subscription(Subscription::topic("orders").pull()).start().await.unwrap(),
        );
        cluster.group("billing").until_settled("orders", members.len()).await;
    }
    for number in 0..84 {
        cluster.produce("orders", format!("order {number}"));
    }

    // The page would report a lasting lag in this process as a problem.
    let mut stream = members[0].streams("orders").remove(0);
    actix::spawn(async move { while stream.next().await.is_some() {} });

    let server = Server::start(Dashboard::new([members[0].clone(), members[2].clone()]), None);
    let browser = Browser::visit(&server).await;
    browser.until_text("#tiles", &["healthy", "2 of 2", "2 in this process"]).await;
    let local = "classic protocol, cooperative-sticky, coordinator broker-0:9092";
    browser
        .until_text(
            "#member-table",
            &[local, "generation", "leader", "member id here-", "without partitions"],
        )
        .await;
    browser.until_text("#member-table", &["orders (client <b>elsewhere</b> at 127.0.0.1)", "≤ 42"]).await;
    browser
        .until_text(
            "#attention",
            &["No fault in this process", "1 other member and of 1 partition is unknown"],
        )
        .await;
    browser.until_text("#attention-title", &["Status"]).await;
    browser.shoot("broker-group").await;
    assert_eq!(browser.eval("return document.querySelectorAll('#member-table tbody tr').length").await, 3);
    let page = browser.text("body").await.to_lowercase();
    assert!(!page.contains("zookeeper") && !page.contains("registered"), "{page}");
    for member in members {
        member.shutdown().await;
    }
    browser.check_requests().await;
    browser.end(server).await;
}
