//! An operator's click does what it says: with several held records, a hung call, and a paused partition.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::time::Duration;

use kafka_troupe::testkit::{TestCluster, TestRecord};
use kafka_troupe::web::Dashboard;
use kafka_troupe::{
    ConsumerConfig, ConsumerHandle, ConsumerSystem, FailurePolicy, Gather, Record, Subscribed, Subscription,
    Then, TopicPartition,
};
use kafka_troupe_actors::consumer_system::actions::Action;
use troupe_cluster::{Cluster, KafkaVersion, ProduceRecord, until_async};

use crate::dashboard::actions::{click, unlock};
use crate::dashboard::browser::Browser;
use crate::dashboard::server::Server;

const TOKEN: &str = "s3cret";
const LETTER_TOPIC: &str = "troupe.actions.dead.letter.topic";

/// Stops its partition at each record with the value `bad`.
fn stopping_at_bad(topic: &str) -> Subscribed {
    let policy = FailurePolicy::retry(0).then(Then::StopPartition);
    Subscription::topic(topic).on_failure(policy).handle_async(async |record: Record| {
        if record.text() == "bad" { Err("the order has no customer") } else { Ok(()) }
    })
}

/// Starts a member whose calls are stuck after a second, and whose dead letters go to `dead`.
async fn start(cluster: &TestCluster, subscribed: Subscribed) -> ConsumerHandle {
    let config = cluster.config("billing").property("troupe.handler.stuck.ms", "1000");
    let config = config.property(LETTER_TOPIC, "dead").build().unwrap();
    cluster.builder(config).subscription(subscribed).start().await.unwrap()
}

fn serve(member: &ConsumerHandle, port: Option<u16>) -> Server {
    Server::start(Dashboard::new([member.clone()]).with_actions(TOKEN).unwrap(), port)
}

async fn visit_unlocked(server: &Server) -> Browser {
    let browser = Browser::visit(server).await;
    browser.until_text("#link", &["live"]).await;
    unlock(&browser, TOKEN).await;
    browser.until_text("#unlock-outcome", &["Unlocked"]).await;
    browser
}

/// Waits until the page has this many elements.
async fn until_count(browser: &Browser, selector: &str, count: usize) {
    let script = format!("return document.querySelectorAll('{selector}').length");
    until_async(&format!("{count} of {selector}"), async || browser.eval(&script).await == count).await;
}

#[actix::test]
async fn a_second_click_gives_up_no_second_record_and_the_result_appears_at_the_button() {
    const NAME: &str = "two-clicks";
    const LETTERS: &str = "two-clicks.dead";

    let browser = Browser::start().await;
    let cluster = Cluster::shared(KafkaVersion::V4_1_1);
    cluster.create_topic(NAME, 3, 1).unwrap();
    cluster.create_topic(LETTERS, 1, 1).unwrap();
    let bad = |partition: i32| ProduceRecord {
        partition: Some(partition),
        key: Some(format!("order-{partition}").into()),
        ..ProduceRecord::value("bad")
    };
    cluster.produce(NAME, (0..3).map(bad)).unwrap();

    let config = ConsumerConfig::builder().bootstrap_servers(cluster.bootstrap().as_str()).group_id(NAME);
    let config = config.exactly_once(true).property(LETTER_TOPIC, LETTERS).build().unwrap();
    let member = ConsumerSystem::builder(config).subscription(stopping_at_bad(NAME)).start().await.unwrap();
    until_async("three stops", async || member.status().await.unwrap().halted.len() == 3).await;

    let server = serve(&member, None);
    browser.screen(1280, 900, false).await;
    browser.open(&server.page()).await;
    browser.until_text("#tiles", &["3 down"]).await;
    unlock(&browser, TOKEN).await;
    until_count(&browser, "[data-action=dead-letter]", 3).await;

    for (partition, width) in [(0, 1280), (1, 390)] {
        browser.screen(width, 900, false).await;
        let card = format!("#held > li:nth-child({})", partition + 1);
        let point = browser.centre_of(&format!("{card} [data-action=dead-letter]")).await;

        browser.click_at(point).await;
        let question = browser.client.get_alert_text().await.unwrap();
        let name = format!("{NAME} {partition} at offset 0, with the key order-{partition}");
        assert!(question.contains(&name), "{question}");
        browser.client.accept_alert().await.unwrap();

        // the entry of the partition leaves the list above the cards
        browser.until_text("#tiles", &[&format!("{} down", 2 - partition)]).await;
        browser.click_at(point).await;
        assert!(browser.client.get_alert_text().await.is_err(), "another record has slid under the pointer");

        browser.until_text(&format!("{card} .outcome"), &["at offset 0 is dead-lettered"]).await;
        let is_in_place = format!(
            "const card = document.querySelector('{card}');
             const button = document.elementFromPoint({}, {});
             const outcome = card.querySelector('.outcome').getBoundingClientRect();
             return card.contains(button) && button === document.activeElement && outcome.bottom < innerHeight",
            point.0, point.1
        );
        assert_eq!(browser.eval(&is_in_place).await, true, "at {width} px");
        browser.shoot(&format!("two-clicks-{width}")).await;
    }

    browser.click_at(browser.centre_of("#clear-cards").await).await;
    until_count(&browser, "#held > li", 1).await;
    browser.check_requests().await;
    browser.end(server).await;

    assert!(member.shutdown().await.is_complete());
    let committed = cluster.client().committed_offsets(NAME, NAME).unwrap();
    assert_eq!([0, 1, 2].map(|partition| committed.get(&partition) == Some(&1)), [true, true, false]);
    assert_eq!(cluster.java_consume(LETTERS, &[]).unwrap().len(), 2);
}

#[actix::test]
async fn a_dead_letter_cancels_a_hung_call_and_a_skip_says_if_it_cannot() {
    let browser = Browser::start().await;
    let cluster = TestCluster::without_zookeeper(1).topic("orders", 1).topic("jobs", 1).topic("dead", 1);
    for value in ["hangs", "good"] {
        cluster.produce("orders", value);
        cluster.produce("jobs", value);
    }

    let handled = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&handled);
    let orders = Subscription::topic("orders").handle_async(async move |record: Record| {
        if record.text() == "hangs" {
            std::future::pending::<()>().await;
        }
        counter.fetch_add(1, SeqCst);
        anyhow::Ok(())
    });
    let cancellable = start(&cluster, orders).await;

    let server = serve(&cancellable, None);
    browser.open(&server.page()).await;
    unlock(&browser, TOKEN).await;
    click(&browser, "[data-action=dead-letter]").await;
    browser.client.accept_alert().await.unwrap();

    let outcome = browser.until_text("#held .outcome", &["is dead-lettered"]).await;
    assert!(!outcome.contains("may yet finish"), "{outcome}");
    browser.until_text("#tiles", &["healthy"]).await;
    assert_eq!((handled.load(SeqCst), cluster.records("dead").len()), (1, 1));
    assert!(cancellable.shutdown().await.is_complete());
    server.stop().await;

    // only the application can end its work on a pulled record
    let (jobs, _unanswered) = Subscription::topic("jobs").pull_with_replies();
    let server = serve(&start(&cluster, jobs).await, None);
    browser.open(&server.page()).await;
    unlock(&browser, TOKEN).await;
    click(&browser, "[data-action=skip]").await;
    browser.client.accept_alert().await.unwrap();

    browser.until_text("#held .outcome", &["is skipped", "could not be cancelled", "may yet finish"]).await;
    browser.shoot("call-may-finish").await;
    browser.end(server).await;
}

#[actix::test]
async fn each_of_many_held_records_can_be_reached() {
    let cluster = TestCluster::without_zookeeper(1).topic("orders", 12).topic("dead", 1);
    for partition in 0..12 {
        cluster.produce("orders", TestRecord::value("bad").partition(partition));
    }
    let server = serve(&start(&cluster, stopping_at_bad("orders")).await, None);

    let browser = visit_unlocked(&server).await;
    browser.until_text("#more-cards", &["Show 5 of 7 more"]).await;
    click(&browser, "#more-cards").await;
    until_count(&browser, "[data-action=skip]", 10).await;

    let last = browser
        .eval("return [...Array(12).keys()].findLast(n => !held.innerText.includes(`orders ${n} at`))");
    let last = last.await;
    browser.eval(&format!("location.hash = 'partition=orders/{last}'")).await;
    click(&browser, "#detail .to-record").await;
    click(&browser, "#held > li:focus [data-action=skip]").await;
    browser.client.accept_alert().await.unwrap();

    browser.until_text("#held", &[&format!("orders {last} at offset 0 is skipped")]).await;
    browser.until_text("#tiles", &["11 down"]).await;
    browser.check_requests().await;
    browser.end(server).await;
}

#[actix::test]
async fn each_refusal_names_its_cause_and_the_next_step() {
    let cluster = TestCluster::without_zookeeper(1).topic("orders", 1);
    cluster.produce("orders", "bad");
    let server = serve(&start(&cluster, stopping_at_bad("orders")).await, None);

    let browser = Browser::visit(&server).await;
    let advice = browser.until_text("#attention", &["Retry", "Dead-letter", "Skip"]).await;
    assert!(["Retry", "Dead-letter", "Skip"].is_sorted_by_key(|action| advice.find(action)), "{advice}");

    unlock(&browser, "s3cr€t").await;
    browser.until_text("#unlock-outcome", &["was not accepted", "“€”"]).await;
    unlock(&browser, TOKEN).await;

    click(&browser, "[data-action=dead-letter]").await;
    browser.client.accept_alert().await.unwrap();
    let outcome = browser.until_text("#held .outcome", &["create it", "repeat the action"]).await;
    assert!(!outcome.contains("is retried"), "{outcome}");

    click(&browser, ".cell").await;
    click(&browser, "[data-action=pause]").await;
    until_count(&browser, "[data-action=retry]", 0).await;
    click(&browser, "#held .buttons button").await;
    browser.until_text("#held .outcome", &["is paused", "resume it first"]).await;

    browser.forget_log().await;
    browser.end(server).await;
}

#[actix::test]
async fn the_page_says_how_long_a_pause_lasts_and_that_a_restart_has_ended_it() {
    let cluster = TestCluster::without_zookeeper(1).topic("orders", 2);
    cluster.produce("orders", TestRecord::value("bad").partition(0));
    let member = start(&cluster, stopping_at_bad("orders")).await;
    let server = serve(&member, None);
    let browser = visit_unlocked(&server).await;

    for partition in [0, 1] {
        browser.eval(&format!("location.hash = 'partition=orders/{partition}'")).await;
        browser.until_text("#detail", &[&format!("orders {partition}"), "the member restarts"]).await;
        click(&browser, "[data-action=pause]").await;
        browser.until_text("#detail dl", &["paused"]).await;
    }
    click(&browser, "[data-action=resume]").await;
    browser.until_text("#detail", &["active"]).await;

    let port = server.port;
    server.stop().await;
    assert!(member.shutdown().await.is_complete());
    let server = serve(&start(&cluster, stopping_at_bad("orders")).await, Some(port));

    let warnings = browser.until_text("#attention", &["The pause of orders 0 has ended"]).await;
    assert!(!warnings.contains("orders 1"), "{warnings}");
    browser.client.refresh().await.unwrap();
    browser.until_text("#attention", &["The pause of orders 0 has ended"]).await;

    browser.forget_log().await;
    browser.end(server).await;
}

/// A member in memory has only one thread, so this needs a real broker.
#[actix::test]
async fn a_batch_that_blocks_its_thread_is_not_reported_as_split() {
    let cluster = Cluster::shared(KafkaVersion::V4_1_1);

    for (name, is_retry) in [("blocked-batch-retry", true), ("blocked-batch-skip", false)] {
        cluster.create_topic(name, 1, 1).unwrap();
        cluster.produce(name, ["first", "second"].map(ProduceRecord::value)).unwrap();

        let is_blocked = Arc::new(AtomicBool::new(true));
        let blocks = Arc::clone(&is_blocked);
        let gather = Gather::records(2).wait(Duration::from_secs(20));
        let subscribed = Subscription::topic(name).handle_gathered_async(gather, async move |_| {
            while blocks.load(SeqCst) {
                std::thread::sleep(Duration::from_millis(20));
            }
            anyhow::Ok(())
        });

        let config = ConsumerConfig::builder().bootstrap_servers(cluster.bootstrap().as_str()).group_id(name);
        let config = config.property("troupe.handler.stuck.ms", "1000").build().unwrap();
        let member = ConsumerSystem::builder(config).subscription(subscribed).start().await.unwrap();
        until_async("a stuck call", async || !member.status().await.unwrap().stuck.is_empty()).await;

        if is_retry {
            let refusal = member.act(TopicPartition::new(name, 0), Action::Retry(0)).await.unwrap_err();
            assert!(refusal.to_string().contains("cannot be cancelled"), "{refusal}");
        } else {
            assert!(member.skip(name, 0, 0).await.unwrap().call_may_finish);
        }

        is_blocked.store(false, SeqCst);
        member.shutdown().await;
    }
}
