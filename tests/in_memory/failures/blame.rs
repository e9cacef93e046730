//! Faults of the application or of its database, for which no record may be given up; and seeks that are no skips.

use std::time::UNIX_EPOCH;

use kafka_troupe::Gather;
use kafka_troupe_actors::consumer_system::actions::Action as Click;

use crate::actors::existing::Existing;
use crate::harness::*;

#[test]
fn no_record_can_be_given_up_for_an_actor_that_has_ended() {
    for existing in Existing::all().filter(Existing::is_sequential) {
        let kinds =
            [Group::Cooperative, Group::Share].into_iter().filter(|kind| existing.way.works_in(*kind));

        in_each(kinds, async |cluster| {
            cluster.create_topic(DEAD, 1);
            let subscribe = |script: &Script| {
                let topic = topic().on_failure(retry(3).undecodable(Then::DeadLetter(DEAD.into())));
                existing.subscribe(topic, &script.clone().start())
            };
            produce_batch(cluster, &["0", "1", "2", "3", "4", "5", "6", "7"]);
            let script = Script::on("5", Action::Panic);
            let member = start(cluster, &[], subscribe(&script)).await;

            let reasons = fault_with(&member, "restart the process").await;
            assert!(!reasons.contains("skip") && !reasons.contains("resume"), "{reasons}");
            for offset in 5..8 {
                member.skip("orders", 0, offset).await.unwrap_err();
                member.act(orders(0), Click::Skip(offset, offset + 1)).await.unwrap_err();
                member.act(orders(0), Click::DeadLetter(offset)).await.unwrap_err();
            }

            member.shutdown().await;
            script.set("5", Action::Succeed);
            let _restarted = start(cluster, &[], subscribe(&script)).await;
            assert_eq!(script.done.settled().await.concat(), "01234567");
        });
    }
}

#[test]
fn an_outage_that_makes_calls_hang_gives_up_no_record_if_timeouts_are_transient() {
    // Troupe can only time out a call that it polls itself, and actix polls an `AtomicResponse`.
    let is_atomic = |way| matches!(way, Way::AtomicActor | Way::GatheredActor);
    let ways = Way::ALL.into_iter().filter(|way| !way.runs_in_own_tasks() && !is_atomic(*way));

    for (kind, way) in ways.map(|way| (Group::Cooperative, way)).chain([(Group::Share, Way::Closure)]) {
        run_way_in(kind, way, async |cluster| {
            produce_batch(cluster, &["x"; 200]);
            let repaired = Instant::now() + secs(70);
            let (rows, sink) = Recorder::pair();
            let insert: troupe_ways::Work = Arc::new(move |records| {
                let sink = sink.clone();
                Box::pin(async move {
                    tokio::time::sleep_until(repaired).await;
                    sink.push(records.len());
                    Ok(())
                })
            });
            let mut consumer = Consumer::new(way, insert);
            consumer.in_flight = 16;

            let policy = retry(3).then(Then::DeadLetter(DEAD.into())).transient_timeouts();
            let topic = topic().timeout(secs(5)).on_failure(policy);
            let member = start(cluster, &[], consumer.subscribe(topic)).await;

            fault_with(&member, "timed out").await;
            sleep(secs(60)).await;
            assert_eq!((rows.all().iter().sum::<usize>(), letters(cluster)), (200, vec![]));
            assert!(!gathers(way) || rows.all() == [4; 50], "an outage splits no batch");
        });
    }
}

#[test]
fn a_seek_by_time_and_an_exact_seek_pass_all_records_that_are_being_retried() {
    for is_by_time in [true, false] {
        run(async |cluster| {
            let keys = Vec::from_iter((0..10).map(|key| key.to_string()));
            let records = Vec::from_iter(keys.iter().map(|key| (Some(key.as_str()), "down")));
            cluster.brokers().append_keyed(&orders(0), &records);
            let script = Script::on("down", Action::FailTransiently);
            let member =
                start(cluster, &[], topic().in_flight(InFlight::by_key(16)).handle(script.factory())).await;
            sleep(secs(5)).await;

            if is_by_time {
                let future = UNIX_EPOCH + secs(100 * 365 * 86_400);
                assert_eq!(member.seek_to_time("orders", 0, future).await.unwrap(), 10);
            } else {
                member.seek_exactly("orders", 0, 10).await.unwrap();
            }

            script.set("down", Action::Succeed);
            produce(cluster, &["new"]);
            assert_eq!(script.done.settled().await, ["new"]);
        });
    }
}

#[test]
fn an_error_keeps_its_mark_and_its_record_through_anyhow_and_a_box() {
    type Convert = fn(HandlerError) -> HandlerError;
    let through_anyhow: Convert = |error| anyhow::Error::from(error.into_error()).context("storing").into();
    let through_a_box: Convert =
        |error| Box::<dyn std::error::Error + Send + Sync>::from(error.into_error()).into();

    for convert in [through_anyhow, through_a_box] {
        on_brokers(async |cluster| {
            produce_batch(cluster, &["0", "bad", "2"]);
            let (attempts, sink) = Recorder::pair();
            let store = async move |batch: kafka_troupe::Gathered| {
                sink.push(batch.len());
                if sink.count() < 4 {
                    return Err(convert(HandlerError::transient("the database is down")));
                }

                let Some(bad) = batch.iter().find(|record| record.text() == "bad") else { return Ok(()) };
                Err(convert(HandlerError::at(bad, HandlerError::permanent("no number"))))
            };
            let policy = retry(2).then(Then::DeadLetter(DEAD.into()));
            start(cluster, &[], topic().on_failure(policy).handle_gathered_async(Gather::records(3), store))
                .await;

            // the outage uses up no retry, and the bad record needs neither a retry nor a search
            let attempts = attempts.settled().await;
            assert_eq!((&attempts[..4], attempts[4..].iter().sum()), (&[3; 4][..], 2), "{attempts:?}");
            assert_eq!(letters(cluster), [1]);
        });
    }
}
