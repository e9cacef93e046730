//! A new actor for a subscription whose actor has ended, and an actor that its `Supervisor` restarts.

use kafka_troupe::error::ReplaceError;

use super::existing::Existing;
use super::mailboxes::End;
use super::*;

fn sorted(mut values: Vec<String>) -> Vec<String> {
    values.sort();
    values
}

#[test]
fn all_streams_continue_with_the_new_actor_at_their_first_unhandled_record() {
    for existing in Existing::all() {
        in_each(real_groups().filter(|kind| existing.way.works_in(*kind)), async |cluster| {
            cluster.create_topic("orders", 3);
            let script = Script::default();
            let mut actor = script.clone().start();
            let topic = topic().streams(2).on_failure(retry(0).then(Then::Skip));
            let member = start(cluster, &[], existing.subscribe(topic, &actor)).await;

            // the last replacement comes before any record has found the mailbox closed
            for outage in [secs(30), secs(1), Duration::ZERO] {
                produce(cluster, &["before"]);
                assert_eq!(script.done.next().await, "before");
                sleep(secs(1)).await;

                actor.send(End).await.unwrap();
                for (partition, value) in (0..).zip(["a", "b", "c"]) {
                    produce_to(cluster, partition, &[value]);
                }
                sleep(outage).await;
                if outage > secs(20) {
                    assert_mentions(&faults(&member).await, &["replace_actor or replace_recipient"]);
                    assert_kinds(&member, &[FaultKind::ActorEnded]).await;
                }

                actor = script.clone().start();
                existing.replace(&member, &actor).await.unwrap();
                assert_eq!(sorted(script.done.take(3).await), ["a", "b", "c"]);

                let now = status(&member).await;
                assert!(now.halted.is_empty(), "{:?}", now.halted);
                assert!(now.streams.iter().all(|stream| stream.stopped.is_empty() && stream.skipped == 0));
                assert_eq!(member.health().await, Health::Healthy);
            }

            assert_eq!(script.done.settled().await, [""; 0]);
            assert_eq!(group(cluster).lag("orders"), 0);
        });
    }
}

#[test]
fn a_call_whose_actor_the_application_has_stopped_is_not_given_up() {
    for existing in Existing::all() {
        run(async |cluster| {
            let hanging = Script::always(Action::Block);
            let actor = Stoppable::start(hanging.clone());
            let topic = topic().on_failure(retry(0).then(Then::Skip));
            let member = start(cluster, &[], existing.subscribe(topic, &actor.address)).await;
            produce(cluster, &["0"]);
            hanging.seen.next().await;

            actor.task.abort();
            // the future of a call through the mailbox outlives its actor
            sleep(secs(1)).await;
            hanging.unblock();
            produce(cluster, &["1"]);
            sleep(secs(5)).await;

            existing.replace(&member, &hanging.clone().start()).await.unwrap();
            assert_eq!(hanging.done.take(2).await, ["0", "1"]);
            assert_eq!(status(&member).await.streams[0].skipped, 0);
        });
    }
}

/// An actor that ends when its task is aborted, as with its arbiter.
struct Stoppable {
    address: Addr<Script>,
    task: tokio::task::JoinHandle<()>,
}

impl Stoppable {
    fn start(script: Script) -> Self {
        let ctx = Context::new();
        Self { address: ctx.address(), task: actix::spawn(ctx.into_future(script)) }
    }
}

#[test]
fn only_the_record_that_ends_each_actor_is_given_up_among_several_in_a_mailbox() {
    run(async |cluster| {
        let script = Script::on("bad", Action::Panic);
        let existing = Existing::WINDOW;
        produce_batch(cluster, &["0", "bad", "2", "3"]);
        let mut actor = script.clone().start();
        let topic = topic().on_failure(retry(0).then(Then::Skip));
        let member = start(cluster, &[], existing.subscribe(topic, &actor)).await;

        for _ in 0..2 {
            until_promptly("the actor has ended", || !actor.connected()).await;
            actor = script.clone().start();
            existing.replace(&member, &actor).await.unwrap();
        }
        group(cluster).until_handled("orders").await;

        let mut done = sorted(script.done.all());
        done.dedup();
        assert_eq!(done, ["0", "2", "3"]);
        assert_eq!(skipped(&member).await, (1, 1, 1));
    });
}

#[test]
fn a_replacement_keeps_a_pause_and_a_stop_by_the_policy() {
    for existing in Existing::all() {
        run(async |cluster| {
            cluster.create_topic("orders", 3);
            let script = Script::on("bad", Action::Fail);
            let actor = script.clone().start();
            let member = start(cluster, &[], existing.subscribe(topic().on_failure(retry(0)), &actor)).await;
            produce_to(cluster, 1, &["bad"]);
            assert_eq!(script.seen.next().await, "bad");
            member.pause([orders(2)]).await.unwrap();

            sleep(secs(1)).await;
            actor.send(End).await.unwrap();
            produce(cluster, &["0"]);
            produce_to(cluster, 2, &["paused"]);
            sleep(secs(5)).await;
            existing.replace(&member, &script.clone().start()).await.unwrap();

            assert_eq!(script.seen.settled().await, ["0"]);
            let halted = status(&member).await.halted;
            let halted =
                sorted(halted.iter().map(|halt| format!("{} {}", halt.partition, halt.reason)).collect());
            assert_eq!(halted, ["1 failed", "2 paused"]);
        });
    }
}

#[test]
fn a_replacement_is_not_lost_while_the_stream_restarts() {
    for existing in Existing::all() {
        run_timed(async |cluster| {
            let script = Script::default();
            let actor = script.clone().start();
            let member = start(cluster, &[], existing.subscribe(topic(), &actor)).await;
            actor.send(End).await.unwrap();
            produce(cluster, &["0"]);
            sleep(secs(5)).await;

            crash(&member, "stream-queue/orders-0");
            sleep(millis(10)).await;
            existing.replace(&member, &script.clone().start()).await.unwrap();
            assert_eq!(script.done.settled().await, ["0"]);
        });
    }
}

#[test]
fn the_streams_of_a_retry_topic_get_the_new_actor_too() {
    for existing in Existing::all() {
        run(async |cluster| {
            cluster.create_topic("later", 1);
            let failing = Script::always(Action::Fail);
            let actor = failing.clone().start();
            let topic = topic().on_failure(retry(0).retry_topics([("later", secs(5))]).allow_reordering());
            let member = start(cluster, &[], existing.subscribe(topic, &actor)).await;
            produce(cluster, &["0"]);
            failing.seen.next().await;

            sleep(secs(1)).await;
            actor.send(End).await.unwrap();
            sleep(secs(10)).await;
            let successor = Script::default();
            existing.replace(&member, &successor.clone().start()).await.unwrap();
            assert_eq!(successor.done.settled().await, ["0"]);
        });
    }
}

#[test]
fn a_wrong_replacement_is_refused_with_advice() {
    run(async |cluster| {
        let (current, other, ended) =
            (Script::default().start(), Script::default().start(), Script::default().start());
        ended.send(End).await.unwrap();
        let member = start(cluster, &[], topic().attach_to(current.clone())).await;
        let refusal = |replaced: Result<(), ReplaceError>| replaced.unwrap_err().to_string();

        assert_mentions(
            &refusal(member.replace_actor("invoices", other.clone()).await),
            &["invoices", "attach_to"],
        );
        assert_mentions(
            &refusal(Existing::new(Way::Mailbox).replace(&member, &other).await),
            &["Addr<", "not a", "Recipient<"],
        );
        assert_mentions(
            &refusal(Existing::new(Way::Attached).replace(&member, &ended).await),
            &["has already ended"],
        );
        assert_mentions(
            &refusal(Existing::new(Way::Attached).replace(&member, &other).await),
            &["still running; stop it first"],
        );

        current.do_send(End);
        Existing::new(Way::Attached).replace(&member, &other).await.unwrap();
        member.shutdown().await;
        assert_eq!(
            Existing::new(Way::Attached).replace(&member, &other).await,
            Err(ReplaceError::NotRunning)
        );
    });
}

#[test]
fn an_actor_that_its_supervisor_restarts_keeps_receiving_records() {
    for existing in Existing::all() {
        in_each(real_groups().filter(|kind| existing.way.works_in(*kind)), async |cluster| {
            let script = Script::default();
            let supervised = script.clone();
            let actor = Supervisor::start(move |_| supervised);
            let member = start(cluster, &[], existing.subscribe(topic(), &actor)).await;

            for value in ["0", "1", "2"] {
                produce(cluster, &[value]);
                assert_eq!(script.done.next().await, value);
                actor.send(End).await.unwrap();
            }

            group(cluster).until_handled("orders").await;
            assert_eq!(member.health().await, Health::Healthy);
        });
    }
}

#[test]
fn a_seek_past_a_reported_record_keeps_earlier_ones_although_the_actor_has_ended() {
    run(async |cluster| {
        let script = Script::always(Action::FailTransiently);
        let actor = script.clone().start();
        let subscribed = topic().in_flight(InFlight::by_key(2)).send_to(actor.clone().recipient());
        let member = start(cluster, &[], subscribed).await;
        cluster.brokers().append_keyed(&orders(0), &[(Some("a"), "earlier"), (Some("b"), "bad")]);
        sleep(secs(5)).await;

        actor.send(End).await.unwrap();
        fault_with(&member, "replace_actor or replace_recipient").await;
        member.seek("orders", 0, 2).await.unwrap();

        let successor = Script::default();
        member.replace_recipient("orders", successor.clone().start().recipient::<Record>()).await.unwrap();
        produce(cluster, &["later"]);
        assert_eq!(sorted(successor.done.settled().await), ["earlier", "later"]);
    });
}
