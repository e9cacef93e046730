//! A skip gives up no record that has succeeded, even if no commit has passed that record yet.

use std::collections::BTreeSet;
use std::sync::Mutex;

use kafka_troupe::actors::consumer_system::actions::{Action as Click, ActionError};
use kafka_troupe::{Gather, Outgoing, SkipError};

use crate::harness::*;
use crate::producing::progress::emitted;

const LETTER_TOPIC: Property = ("troupe.actions.dead.letter.topic", DEAD);

/// A member that emits the offsets of the records 0 to 2, each of which has its own key.
struct Pipeline {
    member: ConsumerHandle,
    /// The offsets whose calls fail. They are retried for as long as a test runs.
    failing: Arc<Mutex<BTreeSet<i64>>>,
}

impl Pipeline {
    /// Returns once record 0 keeps failing, 1 has failed and then succeeded, and 2 has succeeded at once.
    async fn behind_a_retry(cluster: &TestCluster, way: Way, properties: &[Property<'_>]) -> Self {
        cluster.brokers().append_keyed(&orders(0), &[(Some("a"), "0"), (Some("b"), "1"), (Some("c"), "2")]);

        let builder = builder(cluster, "a", properties);
        let output = builder.output();
        let failing = Arc::new(Mutex::new(BTreeSet::from([0, 1])));
        let (succeeded, successes) = Recorder::pair();

        let work: Work = Arc::new({
            let failing = Arc::clone(&failing);
            move |record| {
                if failing.lock().unwrap().contains(&record.offset()) {
                    return Err("the customer is unknown".into());
                }
                successes.push(record.offset());
                Ok(output.emit(record, Outgoing::to(OUT).value(record.offset().to_string()))?)
            }
        });
        let subscribed = SyncWay::new(way).subscribe(topic().on_failure(retry(1_000)), work);
        let member = builder.subscription(subscribed).start().await.unwrap();

        assert_eq!(succeeded.next().await, 2);
        sleep(secs(2)).await;
        failing.lock().unwrap().remove(&1);
        assert_eq!(succeeded.next().await, 1);
        sleep(secs(1)).await;

        Self { member, failing }
    }

    /// Lets record 0 succeed, and asserts that no record has lost its output or counts as skipped.
    async fn assert_nothing_is_lost(&self, cluster: &TestCluster) {
        self.failing.lock().unwrap().clear();

        assert_eq!(emitted_by(&self.member, cluster).await, [0, 1, 2]);
        assert_eq!(status(&self.member).await.streams[0].skipped, 0);
    }
}

/// The offsets in the output, without the repeats that a member without transactions may write.
async fn emitted_by(member: &ConsumerHandle, cluster: &TestCluster) -> Vec<i64> {
    let mut offsets = emitted(cluster).await;
    if !member.config().exactly_once {
        offsets.dedup();
    }
    offsets
}

async fn assert_skip_fails(member: &ConsumerHandle, offset: i64) {
    let outcome = member.skip("orders", 0, offset).await;
    assert!(matches!(outcome, Err(SkipError::NotBlocking { .. })), "offset {offset}: {outcome:?}");
}

/// Runs a test in each way in which a record can overtake a retry, with and without transactions.
fn with_overtaking_records(test: impl AsyncFn(&TestCluster, Pipeline)) {
    let can_overtake = |way: &Way| match way.concurrency() {
        Concurrency::ByKey | Concurrency::Window => true,
        // A gathered record that is retried holds back the rest of its partition.
        Concurrency::One | Concurrency::ByPartition | Concurrency::Reordering => false,
    };

    for way in Way::ALL.into_iter().filter(can_overtake) {
        for properties in [&[EXACTLY_ONCE, LETTER_TOPIC][..], &[LETTER_TOPIC]] {
            if !allows_exactly_once(way, properties.contains(&EXACTLY_ONCE)) {
                continue;
            }

            eprintln!("properties: {properties:?}");
            run_way_in(Group::Cooperative, way, async |cluster| {
                let pipeline = Pipeline::behind_a_retry(cluster, way, properties).await;
                test(cluster, pipeline).await;
            });
        }
    }
}

#[test]
fn a_record_that_has_overtaken_a_retry_cannot_be_skipped_or_dead_lettered() {
    with_overtaking_records(async |cluster, pipeline| {
        for offset in [1, 2] {
            assert_skip_fails(&pipeline.member, offset).await;

            for click in [Click::Skip(offset, offset + 1), Click::DeadLetter(offset)] {
                let outcome = pipeline.member.act(orders(0), click).await;
                assert!(matches!(outcome, Err(ActionError::Refused(_))), "{click:?}: {outcome:?}");
            }
        }

        pipeline.assert_nothing_is_lost(cluster).await;
    });
}

#[test]
fn a_seek_past_a_reported_record_that_has_succeeded_gives_up_nothing() {
    with_overtaking_records(async |cluster, pipeline| {
        // The second seek finds the partition rewound by the first.
        pipeline.member.pause_topic("orders").await.unwrap();
        pipeline.member.seek("orders", 0, 2).await.unwrap();
        pipeline.member.seek("orders", 0, 2).await.unwrap();
        pipeline.member.resume_topic("orders").await.unwrap();

        pipeline.assert_nothing_is_lost(cluster).await;
    });
}

#[test]
fn a_record_that_succeeds_behind_a_hung_call_while_its_skip_waits_keeps_its_output() {
    for way in [Way::Window, Way::GatheredReordering] {
        run_way_in(Group::Cooperative, way, async |cluster| {
            produce_batch(cluster, &["hangs", "slow"]);

            let mut properties = vec![("troupe.drain.timeout.ms", "5000")];
            properties.extend(way.supports_exactly_once().then_some(EXACTLY_ONCE));
            let builder = builder(cluster, "a", &properties);
            let output = builder.output();
            let (called, calls) = Recorder::pair();

            let work: troupe_ways::Work = Arc::new(move |records| {
                let record = records[0].clone();
                let output = output.clone();
                calls.push(record.offset());

                Box::pin(async move {
                    sleep(if record.offset() == 0 { secs(10) } else { secs(2) }).await;
                    Ok(output.emit(&record, Outgoing::to(OUT).value(record.offset().to_string()))?)
                })
            });
            let mut consumer = Consumer::new(way, work);
            consumer.gather = Gather::records(1);
            let member = builder.subscription(consumer.subscribe(topic())).start().await.unwrap();
            called.reaches(2).await;

            assert_skip_fails(&member, 1).await;
            assert_eq!(emitted_by(&member, cluster).await, [0, 1]);
        });
    }
}

#[test]
fn a_rewind_does_not_make_a_record_that_has_succeeded_skippable() {
    for is_rebalance in [false, true] {
        on_brokers(async |cluster| {
            let pipeline = Pipeline::behind_a_retry(cluster, Way::ByKey, &[EXACTLY_ONCE]).await;
            let member = &pipeline.member;

            // The pause keeps record 1 from being delivered again.
            member.pause_topic("orders").await.unwrap();
            if is_rebalance {
                cluster.expire_session(member).await;
                sleep(secs(30)).await;
            }
            member.skip("orders", 0, 0).await.unwrap();

            assert_skip_fails(member, 1).await;
            member.resume_topic("orders").await.unwrap();
            assert_eq!(emitted(cluster).await, [1, 2], "after a rebalance: {is_rebalance}");
        });
    }
}

#[test]
fn a_record_that_has_succeeded_can_be_skipped_once_its_redelivery_fails() {
    on_brokers(async |cluster| {
        let Pipeline { member, failing } =
            Pipeline::behind_a_retry(cluster, Way::ByKey, &[EXACTLY_ONCE]).await;

        failing.lock().unwrap().insert(1);
        member.pause_topic("orders").await.unwrap();
        member.resume_topic("orders").await.unwrap();
        sleep(secs(5)).await;

        member.skip("orders", 0, 1).await.unwrap();
        failing.lock().unwrap().remove(&0);
        assert_eq!(emitted(cluster).await, [0, 2]);
    });
}
