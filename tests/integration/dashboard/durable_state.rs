//! The page of a member with durable state, on a real broker.

use std::time::Duration;

use actix::prelude::*;
use kafka_troupe::decoder::Json;
use kafka_troupe::producer::Outgoing;
use kafka_troupe::state::{Changelog, Map, State, StateError, Timer};
use kafka_troupe::web::Dashboard;
use kafka_troupe::{
    ConsumerConfig, ConsumerHandle, ConsumerSystem, HandlerResult, Record, Subscription, TopicPartition,
};
use troupe_cluster::{Cluster, KafkaVersion, ProduceRecord};

use crate::dashboard::actions::{click, unlock};
use crate::dashboard::browser::Browser;
use crate::dashboard::server::Server;

/// The name of the input and of the group.
const NAME: &str = "dashboard-durable";
const CHANGELOG: &str = "dashboard-durable-state";

/// Stores the offset of each record.
struct Offsets(Map<i64, bool>);

impl Actor for Offsets {
    type Context = Context<Self>;
}

impl Handler<Record> for Offsets {
    type Result = HandlerResult;

    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> HandlerResult {
        Ok(self.0.put(&record.offset(), &true)?)
    }
}

impl Handler<Timer> for Offsets {
    type Result = HandlerResult;

    fn handle(&mut self, _: Timer, _: &mut Context<Self>) -> HandlerResult {
        unreachable!("nothing sets a timer")
    }
}

async fn start(cluster: &Cluster) -> ConsumerHandle {
    let config = ConsumerConfig::builder().bootstrap_servers(cluster.bootstrap().as_str()).group_id(NAME);
    let config = config.exactly_once(true);

    let load = async |state: State| Ok::<_, StateError>(Offsets(state.map("offsets", Json::new())?));
    let subscribed =
        Subscription::topic(NAME).handle_state(Changelog::topic(CHANGELOG).max_bytes(1_100), load);
    ConsumerSystem::builder(config.build().unwrap()).subscription(subscribed).start().await.unwrap()
}

#[actix::test]
async fn the_page_shows_the_size_of_the_state_and_asks_before_records_count_twice() {
    let cluster = Cluster::shared(KafkaVersion::V4_1_1);
    cluster.create_topic(NAME, 1, 1).unwrap();
    cluster.create_topic_with(CHANGELOG, 1, 1, &[("cleanup.policy", "compact")]).unwrap();
    cluster.produce(NAME, vec![ProduceRecord::value("order"); 10]).unwrap();

    start(cluster).await.run_to_end().await.unwrap();
    cluster.client().commit_offset(NAME, NAME, 0, 4).unwrap();

    let member = start(cluster).await;
    let server = Server::start(Dashboard::new([member.clone()]).with_actions("s3cret").unwrap(), None);
    let browser = Browser::visit(&server).await;

    browser.until_text("#held", &["at offset 4 failed"]).await;
    unlock(&browser, "s3cret").await;
    browser.until_text("#held", &["Resume"]).await;

    click(&browser, "#held [data-action=resume]").await;
    let question = browser.client.get_alert_text().await.unwrap();
    assert!(question.contains("count those twice"), "{question}");
    browser.client.dismiss_alert().await.unwrap();
    assert!(!member.health().await.is_ready(), "the operator has not confirmed");

    click(&browser, "#held [data-action=resume]").await;
    browser.client.accept_alert().await.unwrap();
    browser.until_text("#tiles", &["healthy"]).await;
    browser.until_text("#attention", &["takes 91% of a member's limit"]).await;

    click(&browser, ".cell").await;
    browser.until_text("#detail", &["10 entries", "91%"]).await;

    assert!(member.shutdown().await.is_complete());
    assert_eq!(cluster.client().committed_offsets(NAME, NAME).unwrap()[&0], 10);
    browser.end(server).await;
}

#[actix::test]
async fn the_page_and_the_metrics_show_the_copy_on_disk_and_a_restart_reads_only_the_tail() {
    const INPUT: &str = "dashboard-disk";
    const STATE: &str = "dashboard-disk-state";

    let cluster = Cluster::shared(KafkaVersion::V4_1_1);
    cluster.create_topic(INPUT, 1, 1).unwrap();
    cluster.create_topic_with(STATE, 1, 1, &[("cleanup.policy", "compact")]).unwrap();

    let folder = tempfile::tempdir().unwrap();
    let start = async || {
        cluster.produce(INPUT, vec![ProduceRecord::value("order"); 200]).unwrap();
        let config =
            ConsumerConfig::builder().bootstrap_servers(cluster.bootstrap().as_str()).group_id(INPUT);
        let builder = ConsumerSystem::builder(config.exactly_once(true).build().unwrap());

        let load = async |state: State| Ok::<_, StateError>(Offsets(state.map("offsets", Json::new())?));
        let changelog = Changelog::topic(STATE).on_disk(folder.path()).max_bytes(1_100);
        builder.subscription(Subscription::topic(INPUT).handle_state(changelog, load)).start().await.unwrap()
    };
    let copies = || {
        let entries = std::fs::read_dir(folder.path().join(STATE)).unwrap();
        Vec::from_iter(entries.map(|entry| entry.unwrap().path()))
    };

    start().await.run_to_end().await.unwrap();
    let first_copy = copies();

    let member = start().await;
    let server = Server::start(Dashboard::new([member.clone()]), None);
    let browser = Browser::visit(&server).await;
    browser.until_text("#tiles", &["healthy"]).await;

    click(&browser, ".cell").await;
    browser.until_text("#detail", &["400 entries", "on disk", "% hits", "Caches of owner"]).await;
    browser.until_text("#attention", &["No problems"]).await;
    assert_eq!(copies(), first_copy);

    let text = kafka_troupe::metrics::scrape([&member]).await;
    for series in ["disk_bytes", "cache_misses_total"] {
        let line = text.lines().find(|line| line.starts_with(&format!("troupe_state_{series}{{"))).unwrap();
        assert!(!line.ends_with(" 0"), "{line}");
    }

    assert!(member.shutdown().await.is_complete());
    browser.end(server).await;
}

/// Sets a timer that is due at once for each record.
struct Alarms(State);

impl Actor for Alarms {
    type Context = Context<Self>;
}

impl Handler<Record> for Alarms {
    type Result = HandlerResult;

    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> HandlerResult {
        Ok(self.0.wake_after("alarm", &record.offset(), Duration::ZERO)?)
    }
}

impl Handler<Timer> for Alarms {
    type Result = HandlerResult;

    fn handle(&mut self, _: Timer, _: &mut Context<Self>) -> HandlerResult {
        Ok(())
    }
}

#[actix::test]
async fn the_page_names_the_source_for_which_a_timer_waits() {
    const SOURCE: &str = "dashboard-source";
    const FED: &str = "dashboard-fed";
    const FED_STATE: &str = "dashboard-fed-state";

    let cluster = Cluster::shared(KafkaVersion::V4_1_1);
    cluster.create_topic(SOURCE, 1, 1).unwrap();
    cluster.create_topic(FED, 1, 1).unwrap();
    cluster.create_topic_with(FED_STATE, 1, 1, &[("cleanup.policy", "compact")]).unwrap();

    let config = ConsumerConfig::builder().bootstrap_servers(cluster.bootstrap().as_str()).group_id(FED);
    let config = config.exactly_once(true);
    let builder = ConsumerSystem::builder(config.build().unwrap());

    let output = builder.output();
    let source = Subscription::topic(SOURCE)
        .handle_async(async move |record| output.emit(&record, Outgoing::to(FED).value("forwarded")));
    let fed = Subscription::topic(FED).fed_by([SOURCE]);
    let fed = fed.handle_state(Changelog::topic(FED_STATE), async |state| anyhow::Ok(Alarms(state)));

    let member = builder.subscription(source).subscription(fed).start().await.unwrap();
    member.caught_up().await.unwrap();
    member.pause([TopicPartition::new(SOURCE, 0)]).await.unwrap();
    cluster.produce(SOURCE, vec![ProduceRecord::value("payment")]).unwrap();
    cluster.produce(FED, vec![ProduceRecord::value("order")]).unwrap();

    let server = Server::start(Dashboard::new([member.clone()]), None);
    let browser = Browser::visit(&server).await;
    let wait =
        "The timers of dashboard-fed wait for dashboard-source-0, which is forwarded up to offset 0 of 1";
    browser.until_text("#attention", &[wait]).await;

    member.resume([TopicPartition::new(SOURCE, 0)]).await.unwrap();
    browser.until_text("#attention", &["No problems"]).await;

    assert!(member.shutdown().await.is_complete());
    browser.end(server).await;
}
