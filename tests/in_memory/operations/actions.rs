//! An operator retries, skips or dead-letters the record that holds up a partition, in every way to consume.

use std::collections::BTreeSet;

use kafka_troupe::decoder::Decoder;
use kafka_troupe::error::SkipError;
use kafka_troupe::pull::AckToken;
use kafka_troupe_actors::consumer_system::actions::{Action as Click, ActionError};

use crate::harness::*;
use crate::state::counter::Store;

/// A way to consume, or a variation of one.
#[derive(Clone, Copy, Debug)]
enum Mode {
    Plain(Way),
    ActorByKey,
    /// A partition's actor that chooses its start offset.
    StartAt,
    /// An actor without a failure policy.
    NoPolicy,
}

impl Mode {
    fn all() -> impl Iterator<Item = Self> {
        // A loop that pulls batches has neither a policy nor a decoder, so no record stops its partition.
        let ways = Way::ALL.into_iter().filter(|way| *way != Way::PullBatches);
        ways.map(Self::Plain).chain([Self::ActorByKey, Self::StartAt, Self::NoPolicy])
    }

    fn way(self) -> Way {
        match self {
            Self::Plain(way) => way,
            Self::ActorByKey | Self::NoPolicy => Way::Actor,
            Self::StartAt => Way::PartitionActor,
        }
    }
}

const TOPIC: Property = ("troupe.actions.dead.letter.topic", "dead");
const BAD: i64 = 5;
const SKIP: Click = Click::Skip(BAD, BAD + 1);

/// Eight records, of which one is `bad` until the service is repaired.
#[derive(Clone, Default)]
struct Service {
    done: Recorder,
    store: Store,
    is_repaired: Arc<AtomicBool>,
}

impl Decoder for Service {
    type Output = ();

    fn decode(&self, record: &Record) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        if record.text() == "bad" && !self.is_repaired.load(SeqCst) {
            Err("bad is bad".into())
        } else {
            Ok(())
        }
    }
}

impl Service {
    async fn start(cluster: &TestCluster, mode: Mode, properties: &[Property<'_>]) -> (Self, ConsumerHandle) {
        produce_batch(cluster, &["0", "1", "2", "3", "4", "bad", "6", "7"]);
        let this = Self::default();
        this.store.set("bad", Action::Fail);
        let service = this.clone();
        let mut consumer = consumer_of(mode.way(), Arc::new(move |record| service.call(record)));

        let stopping = topic().on_failure(retry(1));
        let subscribed = match mode {
            Mode::Plain(Way::Pull) => topic().decoder(this.clone()).pull(),
            Mode::Plain(Way::PullWithAcks) => topic().decoder(this.clone()).pull_with_acks(),
            Mode::Plain(_) => consumer.subscribe(stopping),
            Mode::ActorByKey => consumer.subscribe(stopping.in_flight(InFlight::by_key(4))),
            Mode::NoPolicy => consumer.subscribe(topic()),
            Mode::StartAt => {
                // each actor starts at 0, because no flush stores a later offset
                let store = Store { defers: false, ..this.store.clone() };
                stopping.handle_partitions(async move |claim| {
                    claim.start_at(0);
                    anyhow::Ok(store.counter(claim))
                })
            }
        };
        let member = start(cluster, properties, subscribed).await;
        for stream in member.decoded_streams::<()>("orders").unwrap_or_default() {
            let done = this.done.clone();
            let finish = move |record: Record| {
                done.push(record.text().into_owned());
                record.ack_token().into_iter().for_each(AckToken::ack);
            };
            actix::spawn(stream.map(move |record| record.map(&finish)).count());
        }
        until_async("the partition stops", async || {
            status(&member).await.halted.iter().any(|it| it.offset == BAD)
        })
        .await;
        (this, member)
    }

    fn call(&self, record: &Record) -> HandlerResult {
        self.decode(record).map_err(|why| HandlerError::at(record, why.to_string()))?;
        self.done.push(record.text().into_owned());
        Ok(())
    }

    fn repair(&self) {
        self.is_repaired.store(true, SeqCst);
        self.store.set("bad", Action::Succeed);
    }

    /// The number of distinct records that were handled.
    fn handled(&self) -> usize {
        BTreeSet::from_iter(self.done.all()).len() + BTreeSet::from_iter(self.store.handled.all()).len()
    }
}

#[track_caller]
fn assert_refused(outcome: Result<impl std::fmt::Debug, ActionError>, words: &str) {
    assert!(matches!(&outcome, Err(ActionError::Refused(why)) if why.contains(words)), "{outcome:?}");
}

#[test]
fn each_action_clears_the_record_once_in_every_way_to_consume() {
    let cases = Mode::all().flat_map(|mode| ["false", "true"].map(|once| (mode, once)));
    let cases = cases.filter(|(mode, once)| allows_exactly_once(mode.way(), *once == "true"));
    for ((mode, once), click) in
        cases.flat_map(|it| [Click::Retry(BAD), SKIP, Click::DeadLetter(BAD)].map(|click| (it, click)))
    {
        run_way_in(Group::Cooperative, mode.way(), async |cluster| {
            let case = format!("{mode:?}, exactly once {once}, {click:?}");
            let (service, member) =
                Service::start(cluster, mode, &[TOPIC, ("troupe.exactly.once", once)]).await;
            let shown = member.blocking_record(orders(0), BAD).await.unwrap();
            assert_mentions(&shown.why, &["bad is bad"]);
            assert_eq!((&*shown.record.unwrap().text(), shown.is_stopped), ("bad", true), "{case}");
            if click == Click::Retry(BAD) {
                service.repair();
            }
            let (first, second) =
                tokio::join!(biased; member.act(orders(0), click), member.act(orders(0), click));
            assert!(first.is_ok() && second.is_err(), "{case}: {first:?}, {second:?}");
            sleep(secs(15)).await;
            assert_refused(member.act(orders(0), click).await, "offset 5");
            let (status, letters) = (member.status().await.unwrap(), cluster.records("dead"));
            let expected = match click {
                Click::Retry(_) => (8, 0, 0),
                Click::DeadLetter(_) => (7, 0, 1),
                _ => (7, 1, 0),
            };
            let stream = &status.streams[0];
            assert_eq!((service.handled(), stream.skipped, stream.dead_letters), expected, "{case}");
            assert_eq!((letters.len() as u64, committed(cluster, 0)), (expected.2, Some(8)), "{case}");
            for letter in letters.iter().map(|it| it.dead_letter().unwrap()) {
                assert_eq!(
                    (letter.offset, letter.value(), letter.reason.contains("is bad")),
                    (BAD, &b"bad"[..], true)
                );
            }
            assert_eq!(member.health().await, Health::Healthy, "{case}");
            let counts = [((click.name(), "done"), 1), ((click.name(), "refused"), 2)];
            assert_eq!(status.actions, counts.into(), "{case}");
            let text = kafka_troupe::metrics::scrape([&member]).await;
            let series = text.lines().filter(|it| it.starts_with("troupe_operator_actions_total{"));
            let done = format!(r#"action="{}",outcome="done"}} 1"#, click.name());
            assert_mentions(&String::from_iter(series), &[&done, r#"outcome="refused"} 2"#]);
        });
    }
}

#[test]
fn a_record_of_a_replay_gets_its_letter_although_a_transaction_has_passed_it() {
    on_brokers(async |cluster| {
        group(cluster).commit("orders", 0, 8);
        let (service, member) =
            Service::start(cluster, Mode::StartAt, &[TOPIC, ("troupe.exactly.once", "true")]).await;
        member.act(orders(0), Click::DeadLetter(BAD)).await.unwrap();
        assert_refused(member.act(orders(0), Click::DeadLetter(BAD)).await, "does not hold up");
        sleep(secs(5)).await;
        assert_eq!(
            (service.handled(), cluster.records("dead").len(), committed(cluster, 0)),
            (7, 1, Some(8))
        );
    });
}

#[test]
fn an_action_for_another_offset_or_without_a_topic_changes_nothing() {
    on_brokers(async |cluster| {
        let (log, _logging) = Log::begin();
        let (service, member) = Service::start(cluster, Mode::Plain(Way::Actor), &[]).await;
        for offset in [BAD - 1, BAD + 1] {
            assert_refused(member.act(orders(0), Click::Skip(offset, offset + 1)).await, "does not hold up");
            assert_refused(member.act(orders(0), Click::Retry(offset)).await, "is not stopped at");
            assert!(
                member.blocking_record(orders(0), offset).await.is_err(),
                "only that record has a preview"
            );
        }
        assert_refused(member.act(orders(0), Click::Skip(BAD, 8)).await, "only offset 5");
        assert_refused(
            member.act(orders(0), Click::DeadLetter(BAD)).await,
            "set troupe.actions.dead.letter.topic",
        );
        assert!(matches!(member.act(orders(1), SKIP).await, Err(ActionError::NotOwned)));
        sleep(secs(10)).await;
        assert_eq!((service.handled(), halted(&member).await.offset), (5, BAD));
        assert_eq!(
            log.lines().filter(|it| it.contains("an operator's action") && it.contains("refused")).count(),
            7
        );
    });
}

#[test]
fn a_letter_that_is_not_stored_keeps_its_record() {
    for once in ["false", "true"] {
        on_brokers(async |cluster| {
            let (_, member) =
                Service::start(cluster, Mode::Plain(Way::Actor), &[TOPIC, ("troupe.exactly.once", once)])
                    .await;
            cluster.brokers().refuse_produce("dead", Some(ErrorCode::NotEnoughReplicas));
            let outcome = member.act(orders(0), Click::DeadLetter(BAD)).await;
            assert_eq!(matches!(outcome, Err(ActionError::Failed(_))), once == "false", "{outcome:?}");
            sleep(secs(60)).await;
            assert_eq!(
                (committed(cluster, 0), member.health().await.is_ready()),
                (Some(BAD), false),
                "{once}"
            );
            cluster.brokers().refuse_produce("dead", None);
            assert_eq!(member.act(orders(0), Click::DeadLetter(BAD)).await.is_ok(), once == "false");
            group(cluster).until_committed("orders").await;
            assert_eq!(cluster.records("dead").len(), 1);
        });
    }
}

#[test]
fn a_pause_and_a_stop_are_lifted_apart() {
    on_brokers(async |cluster| {
        let (service, member) = Service::start(cluster, Mode::Plain(Way::Actor), &[]).await;
        let reasons = async || {
            sleep(secs(5)).await;
            status(&member).await.partitions.remove(0).halted
        };
        service.repair();
        assert_refused(member.act(orders(0), Click::Resume).await, "is not paused");
        for (click, left) in [
            (Click::Pause, &["paused", "failed"][..]),
            (Click::Resume, &["failed"]),
            (Click::Pause, &["paused", "failed"]),
            (Click::Retry(BAD), &["paused"]),
        ] {
            member.act(orders(0), click).await.unwrap();
            assert_eq!(reasons().await, left, "{click:?}");
            assert_eq!(service.handled(), 5);
        }
        member.act(orders(0), Click::Resume).await.unwrap();
        assert_eq!((reasons().await.len(), service.handled()), (0, 8));
        member.pause_topic("orders").await.unwrap();
        assert_refused(member.act(orders(0), Click::Resume).await, "the application has paused the topic");
    });
}

#[test]
fn the_partitions_of_a_stopped_stream_continue_with_its_record() {
    on_brokers(async |cluster| {
        cluster.create_topic("orders", 3);
        produce(cluster, &["bad"]);
        let script = Script::on("bad", Action::Fail);
        let (member, _) = scripted(cluster, retry(0).then(Then::StopStream), &script).await;
        until_async("the stream is stopped", async || status(&member).await.halted.len() == 3).await;
        (0..3).for_each(|partition| produce_to(cluster, partition, &["good"]));
        member.act(orders(0), Click::Skip(0, 1)).await.unwrap();
        assert_eq!((script.done.settled().await.len(), member.health().await), (3, Health::Healthy));
    });
}

#[test]
fn an_unreadable_batch_is_skipped_only_if_the_action_names_its_end() {
    on_brokers(async |cluster| {
        let (log, _logging) = Log::begin();
        produce_batch(cluster, &["a", "b", "c"]);
        produce(cluster, &["d"]);
        cluster.brokers().damage(&orders(0), 0);
        let (member, seen) = scripted(cluster, retry(0), &Script::default()).await;
        sleep(secs(5)).await;
        assert_mentions(
            &log.warnings()[0],
            &["actions/skip?group=g&topic=orders&partition=0&offset=0&next=3\""],
        );
        assert_eq!(member.blocking_record(orders(0), 0).await.unwrap().next, 3);
        assert_refused(member.act(orders(0), Click::Skip(0, 1)).await, "add next=3");
        member.act(orders(0), Click::Skip(0, 3)).await.unwrap();
        assert_eq!((seen.settled().await, skipped(&member).await.0), (vec!["d".to_owned()], 3));
    });
}

#[test]
fn a_record_that_succeeds_while_its_skip_waits_is_not_given_up() {
    // with transactions, delivery restarts at the committed offset
    for (once, handled) in [("false", &["slow", "next"][..]), ("true", &["slow", "slow", "next"])] {
        on_brokers(async |cluster| {
            produce_batch(cluster, &["slow", "next"]);
            let script = Script::on("slow", Action::Sleep(secs(5)));
            let member =
                start(cluster, &[("troupe.exactly.once", once)], topic().handle(script.factory())).await;
            script.seen.next().await;
            let outcome = member.skip("orders", 0, 0).await;
            assert!(matches!(outcome, Err(SkipError::NotBlocking { offset: 0, .. })), "{outcome:?}");
            assert_eq!(script.done.settled().await, handled, "exactly once {once}");
            assert_eq!((status(&member).await.streams[0].skipped, committed(cluster, 0)), (0, Some(2)));
        });
    }
}

#[test]
fn an_action_and_a_skip_reach_the_added_member_that_owns_the_partition() {
    run(async |cluster| {
        cluster.create_topic("more", 1);
        cluster.create_topic("most", 1);
        let most = TopicPartition::new("most", 0);
        cluster.brokers().append(&most, &["0", "1"]);

        let (first, _orders) = pull(cluster, &[]).await;
        let (second, _more) = pull_from(first.subscribe(), "more").await;
        let (third, mut stream) = pull_from(second.subscribe(), "most").await;
        assert_eq!(next(&mut stream).await, "0");

        first.act(most.clone(), Click::Pause).await.unwrap();
        assert_eq!(halted(&third).await.reason, "paused");
        first.act(most.clone(), Click::Resume).await.unwrap();

        first.skip("most", 0, 0).await.unwrap();
        assert_eq!(next(&mut stream).await, "1");

        third.shutdown().await;
        assert!(matches!(first.act(most, Click::Pause).await, Err(ActionError::NotOwned)));
        first.shutdown().await;
    });
}
