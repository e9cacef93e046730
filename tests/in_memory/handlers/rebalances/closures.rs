//! The closures for assigned, revoked and lost partitions, with a database that is slow or down.

use std::collections::BTreeMap;
use std::future::pending;
use std::sync::Mutex;

use anyhow::ensure;
use kafka_troupe::{AssignedPartitions, Flush, PartitionClaim};

use crate::harness::*;

/// Longer than a session, and than the listener's timeout.
const OUTAGE: Duration = secs(70);

/// A database that has the next offset of each partition, and notes the calls that have succeeded.
#[derive(Clone, Default)]
struct Database {
    offsets: Arc<Mutex<BTreeMap<TopicPartition, i64>>>,
    is_down: Arc<AtomicBool>,
    attempts: Recorder<Instant>,
    calls: Recorder,
    rows: Recorder<i64>,
}

impl Database {
    fn with_offset(offset: i64) -> Self {
        let database = Self::default();
        database.offsets.lock().unwrap().insert(orders(0), offset);
        database
    }

    fn note<'a>(&self, call: &str, partitions: impl IntoIterator<Item = &'a TopicPartition>) {
        for partition in partitions {
            self.calls.push(format!("{call} {partition}"));
        }
    }

    async fn load(&self, assigned: AssignedPartitions) -> anyhow::Result<BTreeMap<TopicPartition, i64>> {
        self.attempts.push(Instant::now());
        sleep(millis(10)).await;
        ensure!(!self.is_down.load(SeqCst), "connection refused");

        self.note("assigned", assigned.partitions.keys());
        Ok(self.offsets.lock().unwrap().clone())
    }

    /// A builder with all three closures, and without a subscription.
    fn builder(&self, cluster: &TestCluster, id: &str, properties: &[Property]) -> Builder {
        let [loading, revoking, losing] = [self.clone(), self.clone(), self.clone()];

        builder(cluster, id, properties)
            .on_assigned(async move |assigned| loading.load(assigned).await)
            .on_revoked(async move |revoked| {
                revoking.note("revoked", revoked.partitions.keys());
                anyhow::Ok(())
            })
            .on_lost(async move |lost| {
                losing.note("lost", &lost.partitions);
                anyhow::Ok(())
            })
    }

    async fn start(&self, builder: Builder) -> ConsumerHandle {
        let rows = self.rows.clone();
        let store = topic().handle_async(async move |record| {
            rows.push(record.offset());
            anyhow::Ok(())
        });
        builder.subscription(store).start().await.unwrap()
    }
}

#[test]
fn partitions_wait_through_an_outage_and_start_at_the_stored_offset() {
    for properties in [&[LARGEST][..], &[LARGEST, NO_AUTO_COMMIT]] {
        in_each(one_of(owning_groups(), Group::Cooperative), async |cluster| {
            produce_batch(cluster, &["x"; 400]);
            let database = Database::with_offset(200);
            database.is_down.store(true, SeqCst);
            let member = database.start(database.builder(cluster, "a", properties)).await;

            assert_mentions(&fault_with(&member, "on_assigned").await, &["orders-0", "connection refused"]);
            sleep(OUTAGE).await;
            assert_eq!((database.rows.count(), committed(cluster, 0)), (0, None));
            assert_eq!(halted(&member).await.reason, "starting");
            assert!(owner(cluster, 0).is_some());

            // only the closure's success starts the partition
            member.resume([orders(0)]).await.unwrap();
            member.skip("orders", 0, 400).await.unwrap_err();

            let attempts = database.attempts.all();
            assert!((15..40).contains(&attempts.len()), "{} attempts", attempts.len());
            assert!(attempts.windows(2).all(|pair| pair[1] - pair[0] < secs(7)));

            database.is_down.store(false, SeqCst);
            assert_eq!(database.rows.settled().await, Vec::from_iter(200..400));
            recovers(&member).await;

            member.shutdown().await.into_result().unwrap();
            assert_eq!(database.calls.all(), ["assigned orders-0", "revoked orders-0"]);
        });
    }
}

#[test]
#[ignore = "long run: more groups"]
fn partitions_wait_through_an_outage_and_start_at_the_stored_offset_in_more_groups() {
    in_more_groups(partitions_wait_through_an_outage_and_start_at_the_stored_offset);
}

#[test]
fn a_start_offset_below_the_committed_one_is_used_also_with_transactions() {
    for properties in [&[][..], &[EXACTLY_ONCE]] {
        on_brokers(async |cluster| {
            produce_batch(cluster, &["x"; 10]);
            group(cluster).commit("orders", 0, 8);
            let database = Database::with_offset(3);
            database.start(database.builder(cluster, "a", properties)).await;

            assert_eq!(database.rows.settled().await, Vec::from_iter(3..10));
            assert_eq!(committed(cluster, 0), Some(10));
        });
    }
}

#[test]
fn a_start_offset_serves_a_member_without_a_group_and_one_that_refuses_resets() {
    for property in [("troupe.coordination", "none"), ("auto.offset.reset", "none")] {
        on_brokers(async |cluster| {
            produce_batch(cluster, &["x"; 10]);
            let database = Database::with_offset(3);
            let member = database.start(database.builder(cluster, "a", &[property])).await;

            assert_eq!(database.rows.settled().await, Vec::from_iter(3..10), "{property:?}");
            assert_eq!(member.health().await, Health::Healthy);
        });
    }
}

#[test]
fn without_a_start_offset_no_record_that_arrives_during_the_wait_is_skipped() {
    in_each(owning_groups(), async |cluster| {
        produce_batch(cluster, &["before the start"; 5]);
        let database = Database::default();
        database.is_down.store(true, SeqCst);
        database.start(database.builder(cluster, "a", &[LARGEST])).await;

        sleep(secs(20)).await;
        produce(cluster, &["during the wait"]);
        assert_eq!(database.rows.settled().await, [0; 0]);
        database.is_down.store(false, SeqCst);

        assert_eq!(database.rows.settled().await, [5]);
    });
}

#[test]
fn other_partitions_continue_while_a_new_one_waits() {
    in_each(owning_groups(), async |cluster| {
        let database = Database::default();
        let builder = builder(cluster, "a", &[("metadata.max.age.ms", "1000")]);
        let builder = builder.on_assigned(async |assigned| {
            ensure!(!assigned.partitions.contains_key(&orders(1)), "no row for partition 1");
            Ok(())
        });
        let member = database.start(builder).await;
        produce(cluster, &["0"]);
        database.rows.reaches(1).await;

        cluster.create_topic("orders", 2);
        produce_to(cluster, 1, &["waits"; 3]);
        fault_with(&member, "no row for partition 1").await;
        produce(cluster, &["1"]);

        // an eager rebalance has revoked partition 0, which is then part of the failing call
        let halted = status(&member).await.halted;
        let is_kept = halted.iter().all(|halt| halt.partition == 1);
        let is_eager =
            cluster.config("g").build().unwrap().assignors == [kafka_troupe::config::Assignor::Range];
        assert!(is_kept || is_eager, "{halted:?}");
        assert_eq!(database.rows.settled().await, if is_kept { &[0, 1][..] } else { &[0] });
    });
}

#[test]
fn a_hung_call_is_dropped_when_a_partition_moves_and_delays_no_other_member() {
    in_each(owning_groups(), async |cluster| {
        cluster.create_topic("orders", 2);
        produce_to(cluster, 0, &["0"]);
        produce_to(cluster, 1, &["0"]);

        let database = Database::default();
        let calls = database.calls.clone();
        let hanging = database.builder(cluster, "a", &[]).on_assigned(async move |assigned| {
            if assigned.partitions.len() == 2 {
                pending::<()>().await;
            }
            calls.push("assigned one".to_owned());
            anyhow::Ok(())
        });
        let member = database.start(hanging).await;
        fault_with(&member, "on_assigned has not finished").await;

        let successor = Database::default();
        successor.start(successor.builder(cluster, "b", &[])).await;

        assert_eq!(successor.rows.settled().await, [0]);
        assert_eq!(database.rows.all(), [0]);
        assert_eq!(
            database.calls.all(),
            ["assigned one"],
            "on_revoked hears of no partition that was never loaded"
        );
        recovers(&member).await;
    });
}

#[test]
fn a_shutdown_does_not_wait_for_a_hung_call_and_drops_it() {
    in_each(owning_groups(), async |cluster| {
        let (calls, sink) = Recorder::pair();
        let hanging = builder(cluster, "a", &[]).on_assigned(async move |_| {
            sink.push(());
            pending::<anyhow::Result<()>>().await
        });
        let member = Database::default().start(hanging).await;
        calls.reaches(1).await;

        timeout(secs(1), member.shutdown()).await.unwrap().into_result().unwrap();
        assert_eq!(calls.closed().await.len(), 1);
        assert_eq!(owner(cluster, 0), None);
    });
}

#[test]
fn a_panic_and_a_negative_offset_are_errors_that_are_retried() {
    run(async |cluster| {
        produce_batch(cluster, &["x"; 3]);
        let database = Database::with_offset(-1);
        database.is_down.store(true, SeqCst);
        let stored = database.clone();
        let builder = builder(cluster, "a", &[])
            .on_assigned(async move |assigned| anyhow::Ok(stored.load(assigned).await.expect("a bug")));
        let member = database.start(builder).await;
        fault_with(&member, "it panicked: a bug").await;

        database.is_down.store(false, SeqCst);
        fault_with(&member, "the start offset -1 for orders-0; return 0 or higher, or omit the partition")
            .await;

        database.offsets.lock().unwrap().clear();
        assert_eq!(database.rows.settled().await, [0, 1, 2]);
        recovers(&member).await;
    });
}

#[test]
fn a_lost_partition_is_assigned_again_only_after_on_lost_has_ended() {
    in_each(owning_groups(), async |cluster| {
        let database = Database::default();
        let (given, sink) = Recorder::pair();
        let [loading, losing] = [database.clone(), database.clone()];
        let builder = database
            .builder(cluster, "a", &[])
            .on_assigned(async move |assigned| {
                sink.push(assigned.clone());
                loading.load(assigned).await
            })
            .on_lost(async move |lost| {
                sleep(secs(3)).await;
                losing.note("lost", &lost.partitions);
                anyhow::Ok(())
            });
        let member = database.start(builder).await;
        database.calls.reaches(1).await;
        let first = given.next().await;
        assert!(!first.is_fenced());

        cluster.expire_session(&member).await;

        assert_eq!(database.calls.take(3).await, ["assigned orders-0", "lost orders-0", "assigned orders-0"]);
        assert!(first.is_fenced());
        assert!(!given.next().await.is_fenced());
    });
}

#[test]
fn no_panic_of_the_members_actors_starts_a_partition_that_waits() {
    for child in ["rebalance-coordinator", "offset-committer", "broker-fetchers", "stream-queue/orders-0"] {
        in_each(owning_groups(), async |cluster| {
            produce_batch(cluster, &["x"; 10]);
            let database = Database::with_offset(7);
            database.is_down.store(true, SeqCst);
            let member = database.start(database.builder(cluster, "a", &[])).await;
            database.attempts.reaches(3).await;

            crash(&member, child);
            assert_eq!(database.rows.settled().await, [0; 0], "{child}");

            database.is_down.store(false, SeqCst);
            assert_eq!(database.rows.settled().await, [7, 8, 9], "{child}");
            assert_eq!(database.calls.all(), ["assigned orders-0"], "{child}");
        });
    }
}

#[test]
fn a_seek_during_the_wait_overrules_the_offset_of_the_closure() {
    for stored in [Some(7), None] {
        in_each(owning_groups(), async |cluster| {
            produce_batch(cluster, &["x"; 10]);
            let database = stored.map(Database::with_offset).unwrap_or_default();
            database.is_down.store(true, SeqCst);
            let member = database.start(database.builder(cluster, "a", &[LARGEST])).await;
            database.attempts.reaches(1).await;

            member.seek("orders", 0, 5).await.unwrap();
            assert_eq!(database.rows.settled().await, [0; 0]);

            database.is_down.store(false, SeqCst);
            assert_eq!(database.rows.settled().await, Vec::from_iter(5..10));
        });
    }
}

#[test]
fn the_offset_of_a_topic_that_is_recreated_during_the_wait_skips_no_new_record() {
    in_each(owning_groups(), async |cluster| {
        produce_batch(cluster, &["old"; 10]);
        let database = Database::with_offset(7);
        database.is_down.store(true, SeqCst);
        database.start(database.builder(cluster, "a", &[("metadata.max.age.ms", "1000")])).await;
        database.attempts.reaches(3).await;

        cluster.delete_topic("orders");
        cluster.create_topic("orders", 1);
        produce_batch(cluster, &["new"; 10]);
        sleep(secs(10)).await;
        database.is_down.store(false, SeqCst);

        assert_eq!(database.rows.settled().await, Vec::from_iter(0..10));
    });
}

#[test]
fn the_final_commit_follows_only_an_on_revoked_that_succeeds() {
    for ending in ["success", "error", "panic", "hang"] {
        in_each(owning_groups(), async |cluster| {
            produce_batch(cluster, &["x"; 3]);
            let database = Database::default();
            let builder = builder(cluster, "a", &[DAILY_COMMIT]).on_revoked(async move |_| {
                sleep(secs(if ending == "hang" { 3_600 } else { 1 })).await;
                assert_ne!(ending, "panic");
                ensure!(ending != "error", "the flush has failed");
                Ok(())
            });
            let member = database.start(builder).await;
            database.rows.reaches(3).await;

            let outcome = member.shutdown().await.into_result();
            let expected = if ending == "success" { 3 } else { 0 };
            assert_eq!(committed(cluster, 0).unwrap_or(0), expected, "{ending}");
            assert_eq!(outcome.is_ok(), ending == "success", "{ending}: {outcome:?}");
        });
    }
}

struct PartitionActor(Recorder<i64>);

impl Actor for PartitionActor {
    type Context = Context<Self>;
}

impl Handler<Record> for PartitionActor {
    type Result = HandlerResult;

    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> HandlerResult {
        self.0.push(record.offset());
        Ok(())
    }
}

impl Handler<Flush> for PartitionActor {
    type Result = HandlerResult;

    fn handle(&mut self, _: Flush, _: &mut Context<Self>) -> HandlerResult {
        Ok(())
    }
}

#[test]
fn the_actor_of_a_partition_is_created_once_after_on_assigned() {
    in_each(owning_groups(), async |cluster| {
        produce_batch(cluster, &["x"; 10]);
        let database = Database::with_offset(7);
        database.is_down.store(true, SeqCst);

        let shared = database.clone();
        let actors = topic().handle_partitions(async move |_: PartitionClaim| {
            shared.calls.push("created".to_owned());
            anyhow::Ok(PartitionActor(shared.rows.clone()))
        });
        database.builder(cluster, "a", &[]).subscription(actors).start().await.unwrap();
        sleep(secs(10)).await;
        database.is_down.store(false, SeqCst);

        assert_eq!(database.rows.settled().await, [7, 8, 9]);
        assert_eq!(database.calls.all(), ["assigned orders-0", "created"]);
    });
}

#[test]
fn a_job_waits_for_the_start_offset_and_a_pulling_loop_begins_there() {
    in_each(owning_groups(), async |cluster| {
        produce_batch(cluster, &["x"; 10]);
        let database = Database::with_offset(9);
        database.is_down.store(true, SeqCst);
        let (member, mut stream) = pull_from(database.builder(cluster, "a", &[LARGEST]), "orders").await;

        assert!(timeout(secs(10), member.caught_up()).await.is_err());
        database.is_down.store(false, SeqCst);

        assert_eq!(next_record(&mut stream).await.offset(), 9);
        stream.ack();
        member.caught_up().await.unwrap();
    });
}

#[test]
fn the_start_refuses_closures_beside_a_listeners_actor() {
    run(async |cluster| {
        let both = Database::default().builder(cluster, "a", &[]).rebalance_listener(listener(async |_| {}));
        let refusal = both.subscription(topic().pull()).start().await.err().unwrap();

        assert_mentions(&refusal.to_string(), &["remove either rebalance_listener, or on_assigned"]);
    });
}
