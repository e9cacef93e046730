//! The causes that whole members get, sampled on the paused clock.

use std::time::Duration;

use futures_util::StreamExt as _;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::*;
use crate::testkit::{TestCluster, run};
use crate::web::Observation;
use crate::web::history::EVERY;
use crate::web::history::memory::Memory;
use crate::web::picture::{Delivery, Keys, Observed, Problems, picture};
use crate::{ConsumerHandle, Record, Subscribed, Subscription, TopicPartition};

/// A member that reads two partitions of `orders`, and the history of its dashboard.
struct Watched {
    cluster: TestCluster,
    member: ConsumerHandle,
    memory: Memory,
}

impl Watched {
    async fn start(coordination: &str, subscribed: Subscribed) -> Self {
        let cluster = TestCluster::without_zookeeper(1).property("troupe.coordination", coordination);
        let cluster = cluster.topic("orders", 2);
        let builder = cluster.builder(cluster.config("g").build().unwrap());
        let member = builder.subscription(subscribed).start().await.unwrap();

        Self { cluster, member, memory: Memory::default() }
    }

    /// Writes 50 records a second to each partition for 30 s. Returns the group as the page then gets it.
    async fn after_load(&mut self) -> Value {
        let mut shown = Value::Null;

        for _ in 0..15 {
            shown = self.after_one_write().await;
        }
        shown
    }

    async fn after_one_write(&mut self) -> Value {
        for partition in 0..2 {
            self.cluster.brokers().append(&TopicPartition::new("orders", partition), &["order"; 100]);
        }
        sleep(EVERY).await;
        self.sample().await
    }

    async fn sample(&mut self) -> Value {
        let mut observation = Observation::from(self.member.status().await.unwrap());
        observation.group = self.member.group().await.ok();

        let observed = Observed {
            cluster: "memory",
            observation: &observation,
            ended: None,
            silent: false,
            is_view_outdated: false,
        };
        let mut groups = picture(observation.status.taken_ms, &[Some(observed)], &mut Keys::new());
        let group = groups.get_mut("0").unwrap();

        self.memory.note(group, Problems::new());
        serde_json::to_value(group).unwrap()
    }
}

/// Two streams, whose calls take this long for each partition.
fn taking(millis: [u64; 2]) -> Subscribed {
    Subscription::topic("orders").streams(2).handle_async(async move |record: Record| {
        sleep(Duration::from_millis(millis[record.partition() as usize])).await;
        anyhow::Ok(())
    })
}

fn causes(group: &Value) -> Value {
    let partitions = &group["topics"]["orders"];
    json!([partitions["0"]["lag_cause"], partitions["1"]["lag_cause"]])
}

fn only_member(group: &Value) -> &Value {
    group["members"].as_object().unwrap().values().next().unwrap()
}

#[test]
fn a_saturated_handler_explains_only_the_lag_of_its_own_stream() {
    run(async {
        let mut watched = Watched::start("kafka", taking([1, 100])).await;
        assert_eq!(causes(&watched.after_load().await), json!([null, "saturated_handler"]));

        watched.member.pause([TopicPartition::new("orders", 0)]).await.unwrap();
        assert_eq!(causes(&watched.after_load().await), json!(["state", "saturated_handler"]));
    });
}

#[test]
fn saturated_handlers_explain_the_lag_of_a_share_group() {
    run(async {
        let mut watched = Watched::start("share", taking([500, 500])).await;
        assert_eq!(causes(&watched.after_load().await), json!(["saturated_handler", "saturated_handler"]));
    });
}

fn has_throttling_broker(group: &Value) -> bool {
    let brokers = only_member(group)["brokers"].as_object().unwrap();
    brokers.values().any(|broker| broker["throttles"] == true)
}

#[test]
fn a_quota_is_marked_until_it_has_ended() {
    run(async {
        let mut watched = Watched::start("kafka", taking([0, 0])).await;
        assert!(!has_throttling_broker(&watched.after_load().await));

        watched.cluster.brokers().set_throttle(Duration::from_secs(40));

        // Each throttle time ends with a fetch that catches up, so not every sample has a lag.
        let mut is_explained = false;
        for _ in 0..15 {
            let group = watched.after_one_write().await;
            assert!(has_throttling_broker(&group));
            is_explained |= causes(&group) == json!(["throttled", "throttled"]);
        }
        assert!(is_explained);

        watched.cluster.brokers().set_throttle(Duration::ZERO);
        for _ in 0..3 {
            watched.after_load().await;
        }
        let group = watched.after_load().await;
        assert!(!has_throttling_broker(&group));
        assert_eq!(causes(&group), json!([null, null]));
    });
}

#[test]
fn a_quota_on_the_fetches_of_a_share_group_is_marked() {
    run(async {
        let mut watched = Watched::start("share", taking([0, 0])).await;
        assert!(!has_throttling_broker(&watched.after_load().await));

        watched.cluster.brokers().set_fetch_quota(Some(50));
        assert!(has_throttling_broker(&watched.after_load().await));
    });
}

#[test]
fn a_slow_loop_explains_the_lag_of_a_pulled_stream() {
    run(async {
        let mut watched = Watched::start("kafka", Subscription::topic("orders").pull()).await;
        let mut stream = watched.member.streams("orders").remove(0);
        actix::spawn(async move {
            while stream.next().await.is_some() {
                sleep(Duration::from_millis(100)).await;
            }
        });

        assert_eq!(causes(&watched.after_load().await), json!(["slow_pulling", "slow_pulling"]));
    });
}

/// The cause after a sample every 2 s, while the log grows by 100 records a second.
fn cause_after(seconds: i64, change: impl Fn(&mut Group, &mut Partition)) -> Option<LagCause> {
    let mut lags = LastingLags::default();
    let mut cause = None;

    for second in (0..=seconds).step_by(2) {
        let end = 100_000 + second * 100;
        let mut group = Group { at: second * 1000, ..Group::default() };
        let mut partition = Partition { member: "a".to_owned(), acked: Some(0), ..Partition::default() };
        partition.end = Some(end);
        partition.lag = Some(5_000);
        group.members.insert("a".to_owned(), Member { here: true, ..Member::default() });

        change(&mut group, &mut partition);
        group.topics.insert("t".to_owned(), [(0, partition)].into());
        lags.note(&mut group);
        cause = group.topics["t"][&0].lag_cause;
    }
    cause
}

#[test]
fn a_lag_lasts_once_a_record_has_waited_for_ten_seconds() {
    assert_eq!(cause_after(8, |_, _| {}), None);
    assert_eq!(cause_after(10, |_, _| {}), Some(LagCause::Unknown));
    assert_eq!(cause_after(60, |_, partition| partition.lag = Some(1_000)), None);
    assert_eq!(cause_after(60, |_, partition| partition.lag = Some(1_001)), Some(LagCause::Unknown));
}

#[test]
fn a_retry_topic_may_lag_by_its_delay() {
    let delayed = |delay| cause_after(120, |group, _| group.retry_delays = [("t".to_owned(), delay)].into());

    assert_eq!(delayed(60_000), None);
    assert_eq!(delayed(10_000), Some(LagCause::Unknown));
}

#[test]
fn records_that_the_application_holds_and_a_slow_broker_are_causes() {
    let held = cause_after(10, |_, partition| {
        let end = partition.end.unwrap();
        partition.delivery = Some(Delivery { stream: "t-0".to_owned(), fetched: end, delivered: end });
    });
    assert_eq!(held, Some(LagCause::Unacknowledged));

    let load =
        json!({ "rate": 0, "wait_ms": 0, "busy_percent": 0, "response_ms": 900, "has_slow_server": true });
    let member = json!({ "here": true, "actors": { "broker-fetcher/1": { "load": load } } });
    let slow = cause_after(10, |group, _| {
        group.members.insert("a".to_owned(), serde_json::from_value(member.clone()).unwrap());
    });
    assert_eq!(slow, Some(LagCause::SlowServer));
}

#[test]
fn an_open_transaction_is_the_cause_of_its_partitions_lag() {
    run(async {
        let mut watched = Watched::start("kafka", taking([0, 0])).await;
        let record = kafka_troupe_proto::kafka::records::NewRecord::default();
        watched.cluster.brokers().append_in_transaction(&TopicPartition::new("orders", 0), &record);

        let group = watched.after_load().await;
        let partition = &group["topics"]["orders"]["0"];
        assert_eq!(causes(&group), json!(["state", null]));
        assert_eq!((&partition["state"], &partition["stands_at"]), (&json!("waiting"), &json!(0)));
        assert!(partition["why"].as_str().unwrap().contains("transaction"));
    });
}
