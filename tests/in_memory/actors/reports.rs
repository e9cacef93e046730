//! A table: each report of a panic, for closures and for each kind of actor.

use kafka_troupe::{Flush, Gather, Gathered};

use super::*;

const MESSAGE: &str = "the price of this order is negative";

#[derive(Clone, Copy, Debug, PartialEq)]
enum Kind {
    Closure,
    ConcurrentClosure,
    BatchClosure,
    GatheringClosure,
    StreamActor,
    /// Panics in a future that actix polls, and not the driver.
    AtomicActor,
    ConcurrentActor,
    BatchActor,
    GatheringActor,
    PartitionActor,
    /// The application replaces the actor whenever it has ended.
    AttachedActor,
    MailboxActor,
    BatchMailboxActor,
}
use Kind::*;

const KINDS: [Kind; 13] = [
    Closure,
    ConcurrentClosure,
    BatchClosure,
    GatheringClosure,
    StreamActor,
    AtomicActor,
    ConcurrentActor,
    BatchActor,
    GatheringActor,
    PartitionActor,
    AttachedActor,
    MailboxActor,
    BatchMailboxActor,
];

impl Kind {
    /// What each report says. Troupe neither runs nor polls an actor that it only sends messages to.
    fn reason(self) -> String {
        match self {
            MailboxActor | BatchMailboxActor => "actors in a row have ended while they handled".to_owned(),
            _ => format!("the handler panicked: {MESSAGE}"),
        }
    }

    fn sees_panics(self) -> bool {
        !matches!(self, MailboxActor | BatchMailboxActor)
    }

    fn serves_share_groups(self) -> bool {
        !matches!(
            self,
            BatchClosure
                | GatheringClosure
                | BatchActor
                | GatheringActor
                | PartitionActor
                | BatchMailboxActor
        )
    }

    async fn start(self, cluster: &TestCluster, policy: FailurePolicy) -> ConsumerHandle {
        let (topic, window, existing) = (topic().on_failure(policy), InFlight::window(4), Picky.start());
        let subscribed = match self {
            Closure => topic.handle_async(async |record| check([record])),
            ConcurrentClosure => topic.in_flight(window).handle_async(async |record| check([record])),
            BatchClosure => topic.handle_batches_async(1, async |batch| check(batch.records())),
            GatheringClosure => {
                topic.handle_gathered_async(Gather::records(3), async |all| check(all.to_vec()))
            }
            StreamActor => topic.handle(|| Picky),
            AtomicActor => topic.handle(|| Atomic),
            ConcurrentActor => topic.in_flight(window).handle(|| Picky),
            BatchActor => topic.handle_batches(1, || Picky),
            GatheringActor => topic.handle_gathered(Gather::records(3), || Picky),
            PartitionActor => topic.handle_partitions(async |_| anyhow::Ok(Picky)),
            AttachedActor => topic.attach_to(existing.clone()),
            MailboxActor => topic.send_to(existing.clone().recipient()),
            BatchMailboxActor => topic.send_batches_to(1, existing.clone().recipient()),
        };

        let member = start(cluster, &[LONG_POLL], subscribed).await;
        actix::spawn(self.keep_replacing(member.clone(), existing));
        member
    }

    async fn keep_replacing(self, member: ConsumerHandle, mut current: Addr<Picky>) {
        loop {
            sleep(millis(200)).await;
            if current.connected() {
                continue;
            }

            current = Picky.start();
            let replaced = match self {
                AttachedActor => member.replace_actor("orders", current.clone()).await,
                MailboxActor => {
                    member.replace_recipient("orders", current.clone().recipient::<Record>()).await
                }
                _ => member.replace_recipient("orders", current.clone().recipient::<RecordBatch>()).await,
            };
            replaced.unwrap();
        }
    }
}

fn check(records: impl IntoIterator<Item = Record>) -> HandlerResult {
    assert!(records.into_iter().all(|record| record.text() != "bad"), "{MESSAGE}");
    Ok(())
}

pub(super) struct Picky;

impl Actor for Picky {
    type Context = Context<Self>;
}

impl Handler<Record> for Picky {
    type Result = HandlerResult;

    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> HandlerResult {
        check([record])
    }
}

impl Handler<RecordBatch> for Picky {
    type Result = HandlerResult;

    fn handle(&mut self, batch: RecordBatch, _: &mut Context<Self>) -> HandlerResult {
        check(batch.records())
    }
}

impl Handler<Gathered> for Picky {
    type Result = HandlerResult;

    fn handle(&mut self, batch: Gathered, _: &mut Context<Self>) -> HandlerResult {
        check(batch.to_vec())
    }
}

impl Handler<Flush> for Picky {
    type Result = HandlerResult;

    fn handle(&mut self, _: Flush, _: &mut Context<Self>) -> HandlerResult {
        Ok(())
    }
}

impl Handler<Attach<Self>> for Picky {
    type Result = ();

    fn handle(&mut self, attach: Attach<Self>, ctx: &mut Context<Self>) {
        attach.to(ctx);
    }
}

struct Atomic;

impl Actor for Atomic {
    type Context = Context<Self>;
}

impl Handler<Record> for Atomic {
    type Result = AtomicResponse<Self, HandlerResult>;

    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> Self::Result {
        AtomicResponse::new(Box::pin(async move { check([record]) }.into_actor(self)))
    }
}

/// Runs a test for each kind of handler, in a ZooKeeper group and in a share group. The second of three records is bad.
fn for_each_kind(test: impl AsyncFn(&TestCluster, Kind)) {
    for kind in KINDS {
        let clusters: &[fn() -> TestCluster] =
            if kind.serves_share_groups() { &[TestCluster::new, share_group] } else { &[TestCluster::new] };

        for (number, cluster) in clusters.iter().enumerate() {
            // shown if the test fails
            eprintln!("{kind:?} in cluster {number}");
            run_on(cluster, async |cluster| {
                cluster.create_topic(DEAD, 1);
                produce_batch(cluster, &["good", "bad", "good"]);
                test(cluster, kind).await;
            });
        }
    }
}

#[test]
fn a_dead_letter_its_log_line_and_the_status_have_the_message_of_the_panic() {
    for_each_kind(async |cluster, kind| {
        let (log, _guard) = Log::begin();
        let member = kind.start(cluster, retry(1).then(Then::DeadLetter(DEAD.into()))).await;
        group(cluster).until_handled("orders").await;
        sleep(secs(1)).await;

        let [letter] = cluster.records(DEAD).try_into().unwrap();
        let letter = letter.dead_letter().unwrap();
        let last = status(&member).await.streams.remove(0).last_dead_letter.unwrap();
        let logged = log.lines().find(|line| line.contains("dead letter written")).unwrap();

        assert_eq!((letter.offset, last.offset), (1, 1));
        for report in [&letter.reason, &last.why, &logged] {
            assert_mentions(report, &[&kind.reason()]);
        }
    });
}

#[test]
fn a_skip_has_the_message_of_the_panic() {
    for_each_kind(async |cluster, kind| {
        let member = kind.start(cluster, retry(1).then(Then::Skip)).await;
        group(cluster).until_handled("orders").await;

        let stream = status(&member).await.streams.remove(0);
        assert_eq!(stream.skipped, 1);
        assert_mentions(&stream.last_skipped.unwrap().why, &[&kind.reason()]);
    });
}

#[test]
fn a_stopped_partition_and_health_have_the_message_of_the_panic() {
    for_each_kind(async |cluster, kind| {
        let member = kind.start(cluster, retry(1)).await;
        sleep(secs(20)).await;

        let halted = halted(&member).await;
        assert_eq!(halted.offset, 1);
        assert_mentions(&halted.why, &[&kind.reason()]);
        assert_mentions(&faults(&member).await, &[&kind.reason()]);
    });
}

#[test]
fn a_retried_record_and_the_metrics_have_the_message_of_the_panic() {
    for_each_kind(async |cluster, kind| {
        let member = kind.start(cluster, FailurePolicy::retry(9).backoff(secs(60), secs(60))).await;
        sleep(secs(20)).await;

        let handler = figures(&member, HANDLER);
        if !kind.sees_panics() {
            // each replacement is an attempt, so the record has used up its retries
            assert_eq!(handler.panics, 0);
            return assert_mentions(&halted(&member).await.why, &["11 actors in a row"]);
        }

        let [retried] = status(&member).await.retried.try_into().unwrap();
        assert_eq!((retried.offset, retried.attempts), (1, 1));
        assert_mentions(&retried.why, &[&kind.reason()]);
        assert_eq!(handler.last_panic.unwrap().message, MESSAGE);
        // a gathered batch of three is halved twice before the record fails alone
        assert_eq!(handler.panics, if matches!(kind, GatheringClosure | GatheringActor) { 3 } else { 1 });
    });
}

#[test]
fn an_actor_that_panics_without_a_record_is_reported_with_its_message() {
    in_each_group_and_queue(async |cluster| {
        let make = on_start(recording().1, |_| panic!("{MESSAGE}"));
        let member = start(cluster, &[LONG_POLL], topic().handle(make)).await;
        sleep(secs(20)).await;

        assert_mentions(&faults(&member).await, &[&StreamActor.reason()]);
        let handler = figures(&member, HANDLER);
        assert!(handler.restarts > 1 && handler.panics == handler.restarts, "{handler:?}");
    });
}

#[test]
fn a_stream_whose_attached_actor_has_panicked_says_so() {
    in_each_group_and_queue(async |cluster| {
        produce(cluster, &["bad"]);
        let member = start(cluster, &[LONG_POLL], topic().attach_to(Picky.start())).await;
        sleep(secs(30)).await;

        let parts = ["its mailbox is closed", "replace_actor", MESSAGE];
        assert_mentions(&status(&member).await.streams[0].stopped, &parts);
        assert_mentions(&faults(&member).await, &parts);
    });
}
