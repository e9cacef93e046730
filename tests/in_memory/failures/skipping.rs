//! A skip gives up no record that has succeeded, even if no commit has passed that record yet.

use std::collections::BTreeSet;
use std::sync::Mutex;

use kafka_troupe::Gather;
use kafka_troupe::error::SkipError;
use kafka_troupe::producer::Outgoing;
use kafka_troupe_actors::consumer_system::actions::{Action as Click, ActionError};

use crate::harness::*;
use crate::producing::progress::emitted;
use crate::state::counter::{Count, Counter, Store};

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

/// A partition's actor that counts its records, and rebuilds that count from offset 0 under transactions.
struct Replay {
    member: ConsumerHandle,
    store: Store,
}

impl Replay {
    /// Returns once record 1 has failed and then succeeded in the replay of the committed records 0 to 2.
    async fn past_a_failure(cluster: &TestCluster) -> Self {
        produce_batch(cluster, &["first", "flaky", "last"]);
        group(cluster).commit("orders", 0, 3);

        let store = Store { defers: false, ..Store::default() };
        store.set("flaky", Action::Fail);
        let subscribed = topic().on_failure(retry(1_000)).handle_partitions({
            let store = store.clone();
            async move |claim| {
                store.loaded(claim.partition()).await?;
                claim.start_at(0);
                Ok::<_, HandlerError>(store.counter(claim))
            }
        });
        let member = start(cluster, &[EXACTLY_ONCE, LETTER_TOPIC], subscribed).await;

        store.handled.reaches(1).await;
        sleep(secs(5)).await;
        store.set("flaky", Action::Succeed);
        store.handled.reaches(3).await;

        Self { member, store }
    }

    /// Ends the actor with a panic in a question.
    async fn end_actor(&self) {
        self.store.set("ask", Action::Panic);
        self.member.ask_partition::<Counter>("orders", 0).send(Count).await.unwrap_err();
        self.store.set("ask", Action::Succeed);
    }

    async fn count(&self) -> u64 {
        sleep(secs(10)).await;

        let (_partition, count) =
            self.member.ask_partition::<Counter>("orders", 0).send(Count).await.unwrap();
        count
    }
}

#[test]
fn a_record_that_has_succeeded_in_a_replay_stays_in_later_replays() {
    for is_between_actors in [false, true] {
        on_brokers(async |cluster| {
            let replay = Replay::past_a_failure(cluster).await;
            if is_between_actors {
                replay.store.set("load", Action::Block);
                replay.end_actor().await;
            }

            assert_skip_fails(&replay.member, 1).await;
            let letter = replay.member.act(orders(0), Click::DeadLetter(1)).await;
            assert!(matches!(letter, Err(ActionError::Refused(_))), "{letter:?}");

            if is_between_actors {
                replay.store.unblocked.send_replace(true);
            } else {
                replay.end_actor().await;
            }
            assert_eq!(replay.count().await, 3, "between two actors: {is_between_actors}");
        });
    }
}

#[test]
fn a_seek_past_a_record_that_has_succeeded_in_a_replay_neither_gives_it_up_nor_moves() {
    on_brokers(async |cluster| {
        let replay = Replay::past_a_failure(cluster).await;

        replay.member.pause_topic("orders").await.unwrap();
        replay.member.seek("orders", 0, 2).await.unwrap();
        assert_eq!(committed(cluster, 0), Some(3));

        replay.member.resume_topic("orders").await.unwrap();
        assert_eq!(replay.count().await, 3);
    });
}

#[test]
fn a_record_that_has_succeeded_in_a_replay_can_be_skipped_once_a_later_replay_fails() {
    for failure in [Action::Fail, Action::Panic] {
        on_brokers(async |cluster| {
            let replay = Replay::past_a_failure(cluster).await;

            replay.store.set("flaky", failure);
            replay.end_actor().await;
            sleep(secs(10)).await;

            replay.member.skip("orders", 0, 1).await.unwrap();
            assert_eq!(replay.count().await, 2);
        });
    }
}
