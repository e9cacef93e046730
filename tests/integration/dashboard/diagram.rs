//! The diagram of a member's actors, while one part of a real system after another is slow.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use kafka_troupe::web::Dashboard;
use kafka_troupe::{ConsumerConfig, ConsumerSystem, Subscription};
use kafka_troupe_actors::chaos::CrashChild;
use serde_json::json;
use troupe_cluster::{Cluster, KafkaVersion, ProduceRecord, Proxy, until_async};

use crate::dashboard::browser::Browser;
use crate::dashboard::server::Server;

const LATENCY: Duration = Duration::from_millis(700);

/// Waits until the diagram marks exactly these boxes, each given as its name and its mark.
pub async fn until_marked(browser: &Browser, expected: &[&str]) {
    let script = "const marked = document.querySelectorAll('.diagram :is(.actor, .server):not([data-mark=\"\"])');
                  return [...new Set([...marked].map(box => `${box.dataset.name} ${box.dataset.mark}`))].sort()";

    until_async(&format!("the diagram marks {expected:?}"), async || {
        let marked = browser.eval(script).await;
        if marked == json!(expected) { Ok(()) } else { Err(marked.to_string()) }
    })
    .await;
}

#[actix::test]
async fn the_diagram_points_to_a_slow_handler_a_slow_broker_and_a_slow_zookeeper() {
    let cluster =
        Cluster::builder().kafka(KafkaVersion::V0_10_2_2).brokers(2).proxied_brokers().start().unwrap();
    cluster.create_topic("orders", 2, 1).unwrap();
    let zookeeper = Proxy::start(cluster.zookeeper_connect()).unwrap();
    let config = ConsumerConfig::builder().zookeeper_connect(zookeeper.address()).group_id("billing");
    let config = config.consumer_id("one");
    let config = config.property("zookeeper.session.timeout.ms", "18000").build().unwrap();

    let delay_ms = Arc::new(AtomicU64::new(0));
    let delay = Arc::clone(&delay_ms);
    let orders = Subscription::topic("orders").streams(2).handle_async(async move |record| {
        if record.partition() == 1 {
            // blocks the thread, so that the stream's queue cannot answer either
            std::thread::sleep(Duration::from_millis(delay.load(Relaxed)));
        }
        anyhow::Ok(())
    });
    let member = ConsumerSystem::builder(config).subscription(orders).start().await.unwrap();
    let server = Server::start(Dashboard::new([member.clone()]), None);
    let browser = Browser::visit(&server).await;
    browser
        .until_text(".diagram", &["zk-session", "broker 1", "handler/orders-1", "% busy", "requests/s"])
        .await;
    until_marked(&browser, &[]).await;

    delay_ms.store(50, Relaxed);
    cluster
        .produce("orders", (0..6_000).map(|number| ProduceRecord::value(format!("order {number}"))))
        .unwrap();
    until_marked(&browser, &["handler/orders-1 saturated"]).await;
    browser.until_text("#attention", &["The actor handler/orders-1 of billing_one is saturated"]).await;
    let arrow = browser.text(".diagram .arrow[data-name='handler/orders-1']").await;
    assert!(arrow.contains("calls/s") && !arrow.contains("s0 waiting"), "{arrow}");
    browser.shoot("slow-handler").await;
    delay_ms.store(0, Relaxed);

    let broker = cluster.broker(1);
    broker.proxy().unwrap().set_latency(LATENCY);
    until_marked(&browser, &[&format!("broker {} slow", broker.id())]).await;
    browser.shoot("slow-broker").await;
    broker.proxy().unwrap().set_latency(Duration::ZERO);

    zookeeper.set_latency(LATENCY);
    until_marked(&browser, &["ZooKeeper slow"]).await;
    browser.prefer(&[("prefers-color-scheme", "dark")]).await;
    browser.shoot("slow-zookeeper").await;
    zookeeper.set_latency(Duration::ZERO);

    until_marked(&browser, &[]).await;
    member.address().do_send(CrashChild("offset-committer".to_owned()));
    until_marked(&browser, &["offset-committer restarting"]).await;
    browser.until_text("#actor-tables", &["OffsetCommitter was told to panic"]).await;
    browser.screen(390, 844, true).await;
    assert_eq!(browser.eval("return document.documentElement.scrollWidth").await, 390);
    browser.shoot("restarting-phone").await;

    browser.check_requests().await;
    member.shutdown().await;
    browser.end(server).await;
}
