//! The causes of a lasting lag, and the first screen of a member with many streams.

use std::time::Duration;

use kafka_troupe::status::{ActorMetrics, SharedActorMetrics, Status};
use kafka_troupe::testkit::TestCluster;
use kafka_troupe::web::Dashboard;
use kafka_troupe::{Record, Subscription, TopicPartition};
use kafka_troupe_proto::schemas::status::v1::StatusSnapshot;
use serde_json::json;

use crate::dashboard::browser::Browser;
use crate::dashboard::diagram::until_marked;
use crate::dashboard::fixture::Fixture;
use crate::dashboard::server::{Server, serve};
use crate::support::now_ms;

pub struct Screen {
    pub name: &'static str,
    pub width: u32,
    pub height: u32,
}

pub const SCREENS: [Screen; 3] = [
    Screen { name: "desktop", width: 1280, height: 800 },
    Screen { name: "tablet", width: 900, height: 800 },
    Screen { name: "phone", width: 390, height: 844 },
];

/// Checks on each screen that the first one has all that needs attention, and that no box is out of view.
pub async fn assert_fits(browser: &Browser, name: &str) {
    let bottom = "return document.querySelector('#attention').getBoundingClientRect().bottom + scrollY";
    let out_of_view = "const isOut = box => box.getBoundingClientRect().right > box.closest('.diagram').getBoundingClientRect().right;
                       return [...document.querySelectorAll('.diagram :is(.actor, .server)')].filter(isOut).map(box => box.dataset.name)";

    for screen in SCREENS {
        browser.screen(screen.width, screen.height, screen.width < 500).await;
        browser.shoot(&format!("{name}-{}", screen.name)).await;

        let bottom = browser.eval(bottom).await.as_f64().unwrap();
        assert!(bottom <= screen.height.into(), "{}: the list ends at {bottom} px", screen.name);
        assert_eq!(browser.eval(out_of_view).await, json!([]), "{}", screen.name);
        assert_eq!(browser.eval("return document.documentElement.scrollWidth").await, screen.width);
    }
}

#[actix::test]
async fn thirty_two_saturated_streams_are_one_line_on_the_first_screen() {
    let browser = Browser::start().await;
    let cluster = TestCluster::without_zookeeper(3).topic("orders", 500);
    for partition in 0..500 {
        cluster.brokers().append(&TopicPartition::new("orders", partition), &["order"; 300]);
    }

    let orders = Subscription::topic("orders").streams(32).handle_async(async |_: Record| {
        tokio::time::sleep(Duration::from_millis(500)).await;
        anyhow::Ok(())
    });
    let config = cluster.config("billing").consumer_id("one").build().unwrap();
    let member = cluster.builder(config).subscription(orders).start().await.unwrap();
    cluster.group("billing").until_settled("orders", 1).await;
    member.pause((0..4).map(|partition| TopicPartition::new("orders", partition))).await.unwrap();

    let server = Server::start(Dashboard::new([member.clone()]), None);
    browser.screen(1280, 800, false).await;
    browser.open(&server.page()).await;

    let saturated = "32 actors of billing_one are saturated: handler/orders-0, handler/orders-1";
    let lines = [saturated, "This causes a lag of", "and 493 more", "Add streams", "4 partitions are paused"];
    let attention = browser.until_text("#attention", &lines).await;
    assert_eq!(attention.matches("saturated").count(), 1, "{attention}");

    let height = browser.eval("return document.documentElement.scrollHeight").await;
    assert!(height.as_u64().unwrap() < 6_500, "the page is {height} px tall");
    assert_fits(&browser, "crowded").await;

    browser.check_requests().await;
    browser.end(server).await;
    member.shutdown().await;
}

/// A member with four streams, whose partitions are 15,000 records behind at any time.
fn behind(change_details: fn(&mut Status)) -> Fixture {
    let fall_behind = |status: &mut StatusSnapshot, _: &mut _| {
        for partition in &mut status.partitions {
            partition.high_watermark = Some(now_ms() / 100);
            partition.lag = Some(3_750);
        }
    };

    let mut fixture = Fixture::new("billing", &[("orders", 4)], &["billing_a"]).changed(fall_behind);
    fixture.change_details = change_details;
    fixture
}

fn actor(name: &str) -> ActorMetrics {
    let mut actor = ActorMetrics::default();
    name.clone_into(&mut actor.name);
    actor
}

/// Adds an actor that is always busy, a quarter of the time for each stream.
fn share_one_actor(details: &mut Status) {
    let elapsed = Duration::from_millis(now_ms().unsigned_abs());
    let mut shared = SharedActorMetrics::default();
    shared.name = "actor/orders".to_owned();
    shared.busy_time = elapsed;
    shared.unanswered = elapsed.as_secs() / 5 % 1_000_000;
    shared.restarts = 2;

    details.actor_metrics = vec![actor("consumer-system"), actor("broker-fetcher/1")];
    for stream in 0..4 {
        let mut handler = actor(&format!("handler/orders-{stream}"));
        handler.messages = elapsed.as_secs() * 50;
        handler.waiting = 500;
        handler.busy_time = elapsed / 4;
        handler.shared = Some(shared.clone());

        details.actor_metrics.extend([actor(&format!("stream-queue/orders-{stream}")), handler]);
    }
}

#[actix::test]
async fn an_actor_that_streams_share_is_one_box() {
    let server = serve([behind(share_one_actor)]);
    let browser = Browser::visit(&server).await;

    until_marked(&browser, &["actor/orders saturated"]).await;
    let diagram = browser.until_text(".diagram", &["100% busy", "shared by 4 streams", "unanswered"]).await;
    assert!(diagram.contains("2,000 waiting") && !diagram.contains("handler/"), "{diagram}");
    assert!(!diagram.contains("own messages"), "{diagram}");
    browser.until_text("#actor-tables summary", &[" 2 restarts"]).await;

    let lines = ["actor/orders of billing_a is saturated", "causes a lag of 15K", "without a reply"];
    let attention = browser.until_text("#attention", &lines).await;
    assert!(!attention.contains("Add streams"), "{attention}");
    browser.until_text("#laggards", &["saturated actor"]).await;
    assert_fits(&browser, "shared").await;

    browser.check_requests().await;
    browser.end(server).await;
}

#[actix::test]
async fn an_actor_that_ends_no_call_gets_no_advice_on_its_speed() {
    let server = serve([behind(|details| {
        share_one_actor(details);
        for actor in &mut details.actor_metrics {
            actor.messages = 0;
        }
    })]);
    let browser = Browser::visit(&server).await;

    let lines = ["actor/orders of billing_a is saturated", "No call has ended", "replace_recipient"];
    let attention = browser.until_text("#attention", &lines).await;
    assert!(!attention.contains("Shorten its calls"), "{attention}");

    browser.end(server).await;
}

#[actix::test]
async fn a_lasting_lag_has_a_quota_as_its_cause_or_none_that_is_known() {
    let unexplained = serve([behind(|_| {})]);
    let throttled = serve([behind(|details| {
        details.actor_metrics = vec![actor("consumer-system"), actor("broker-fetcher/1")];
        details.throttling_brokers.insert(1);
    })]);

    let browser = Browser::visit(&unexplained).await;
    browser.until_text("#attention", &["No cause is known for a lag of 15K in orders 0"]).await;
    browser.until_text("#laggards", &["none known"]).await;

    browser.open(&format!("{}#partition=orders/2", throttled.page())).await;
    until_marked(&browser, &["broker 1 throttling"]).await;
    browser
        .until_text("#attention", &["A quota of broker 1 throttles billing_a", "causes a lag of 15K"])
        .await;
    browser.until_text("#detail", &["Cause of lag", "a broker's quota"]).await;

    browser.check_requests().await;
    browser.end(throttled).await;
    unexplained.stop().await;
}
