//! The page never takes silence for health.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::Duration;

use kafka_troupe::Subscription;
use kafka_troupe::testkit::TestCluster;
use kafka_troupe::web::{Dashboard, Source};

use crate::dashboard::actions::click;
use crate::dashboard::browser::Browser;
use crate::dashboard::fixture::Fixture;
use crate::dashboard::server::Server;
use crate::support::now_ms;

/// A healthy member without lag.
fn caught_up() -> Fixture {
    Fixture::new("billing", &[("orders", 8)], &["billing_a"]).changed(|status, _| {
        status.partitions.iter_mut().for_each(|partition| partition.lag = Some(0));
    })
}

async fn assert_nothing_reassures(browser: &Browser) {
    let page = browser.text("body").await;

    for claim in ["healthy", "No problems", "all active", "No partition is behind", "0 here"] {
        assert!(!page.contains(claim), "the page says {claim:?}: {page}");
    }
}

#[actix::test]
async fn a_page_without_events_is_stale_until_they_return() {
    let is_frozen = Arc::new(AtomicBool::new(false));
    let freezes = Arc::clone(&is_frozen);
    let fixture = caught_up();
    let began = now_ms();
    let source = Source::from_fn("zk1:2181", move |_| {
        // as in a frozen process, the connection stays open and nothing is sent
        while freezes.load(SeqCst) {
            std::thread::sleep(Duration::from_millis(50));
        }
        std::future::ready(Some(fixture.observe(began)))
    });

    let server = Server::start(Dashboard::new([source]), None);
    let browser = Browser::visit(&server).await;
    browser.until_text("body", &["live", "healthy", "No problems"]).await;
    click(&browser, ".cell").await;

    is_frozen.store(true, SeqCst);
    browser.until_text("#link", &["stale"]).await;
    browser.until_text("#banner", &["This page is stale", "Showing data from"]).await;
    browser.until_text("#tiles", &["unknown", "no data since"]).await;
    browser.until_text("#detail", &["unknown: this page is stale"]).await;
    assert_nothing_reassures(&browser).await;
    browser.shoot("stale").await;

    is_frozen.store(false, SeqCst);
    browser.until_text("body", &["live", "healthy", "No problems"]).await;
    assert_eq!(browser.eval("return document.querySelector('#banner').hidden").await, true);

    browser.check_requests().await;
    browser.end(server).await;
}

#[actix::test]
async fn a_member_that_stops_responding_has_no_known_lag() {
    let is_hung = Arc::new(AtomicBool::new(false));
    let hangs = Arc::clone(&is_hung);
    let fixture = caught_up();
    let began = now_ms();
    let source = Source::from_fn("zk1:2181", move |_| {
        let observation = (!hangs.load(SeqCst)).then(|| fixture.observe(began));
        async move { if observation.is_some() { observation } else { std::future::pending().await } }
    });

    let server = Server::start(Dashboard::new([source]), None);
    let browser = Browser::visit(&server).await;
    browser.until_text("#tiles", &["healthy", "0 here"]).await;

    is_hung.store(true, SeqCst);
    browser.until_text("#tiles", &["silent", "unknown for 8 of 8"]).await;
    assert_nothing_reassures(&browser).await;
    browser.shoot("silent").await;

    browser.end(server).await;
}

#[actix::test]
async fn a_member_that_has_never_responded_needs_attention() {
    let hung = || Source::from_fn("zk1:2181", |_| std::future::pending());
    let alone = Server::start(Dashboard::new([hung()]), None);
    let beside_another = Server::start(Dashboard::new([caught_up().source(), hung()]), None);

    let browser = Browser::visit(&beside_another).await;
    browser.until_text("#attention", &["1 member of this process that never responded"]).await;
    browser.until_text("#tiles", &["silent"]).await;

    browser.open(&alone.page()).await;
    browser.until_text("#banner", &["No member of this process has responded"]).await;

    browser.end(alone).await;
    beside_another.stop().await;
}

#[actix::test]
async fn without_its_broker_a_member_has_no_known_lag_and_no_double() {
    let cluster = TestCluster::without_zookeeper(1).topic("orders", 2);
    let config = cluster.config("billing").property("session.timeout.ms", "6000").build().unwrap();
    let orders = Subscription::topic("orders").handle_async(async |_| anyhow::Ok(()));
    let member = cluster.builder(config).subscription(orders).start().await.unwrap();

    let server = Server::start(Dashboard::new([member]), None);
    let browser = Browser::visit(&server).await;
    browser.until_text("body", &["healthy", "No partition is behind", "1 in this process"]).await;
    browser
        .eval("window.most = 0; setInterval(() => { most = Math.max(most, legend.children.length); }, 100)")
        .await;

    cluster.stop_broker(0);
    browser.until_text("#attention", &["The group could not be read since"]).await;
    browser.until_text("#laggards", &["The lag is unknown"]).await;
    browser.until_text(".tile:nth-child(3) .value", &["unknown"]).await;
    assert_nothing_reassures(&browser).await;
    browser.shoot("without-broker").await;
    assert_eq!(browser.eval("return most").await, 1, "the most members that the page has shown");

    cluster.start_broker(0);
    browser.until_text("body", &["healthy", "No partition is behind"]).await;
    browser.check_requests().await;
    browser.end(server).await;
}
