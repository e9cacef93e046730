//! Giving up a record cancels its hung call, or says that the call may yet finish.

use kafka_troupe::error::SkipError;
use kafka_troupe::producer::Outgoing;
use kafka_troupe::testkit::StoredRecord;
use kafka_troupe::{Gather, SkipOutcome};
use kafka_troupe_actors::consumer_system::actions::Action as Click;

use crate::harness::*;

const LETTER_TOPIC: Property = ("troupe.actions.dead.letter.topic", DEAD);
/// How long the call with the value `hangs` takes, unless it is cancelled.
const HANG: Duration = secs(600);

/// Whether Troupe polls the calls itself, and so can drop one.
fn is_cancellable(way: Way) -> bool {
    !way.runs_in_own_tasks() && !matches!(way, Way::AtomicActor | Way::GatheredActor)
}

/// A consumer whose calls hang at the value `hangs`, and the values that its calls have finished.
fn hanging(way: Way) -> (Consumer, Recorder) {
    let (handled, sink) = Recorder::pair();

    let work: troupe_ways::Work = Arc::new(move |records| {
        let sink = sink.clone();
        Box::pin(async move {
            if records.iter().any(|record| record.text() == "hangs") {
                sleep(HANG).await;
            }
            records.iter().for_each(|record| sink.push(record.text().into_owned()));
            Ok(())
        })
    });

    let mut consumer = Consumer::new(way, work);
    consumer.timeout = HANG * 2;
    (consumer, handled)
}

#[test]
fn giving_up_a_stuck_record_frees_its_partition_at_once_or_says_that_its_call_may_finish() {
    for kind in [Group::ZooKeeper, Group::Cooperative, Group::Share] {
        for way in Way::ALL.into_iter().filter(|way| way.works_in(kind)) {
            // An operator's letter and an application's skip take the same steps.
            // In a share group, only the handler has the record of a call that blocks its actor.
            let is_letter = kind != Group::ZooKeeper && (kind, way) != (Group::Share, Way::AtomicActor);

            run_way_in(kind, way, async |cluster| {
                produce(cluster, &["hangs"]);
                let (consumer, handled) = hanging(way);
                let member = consumer.spawn(builder(cluster, "a", &[LETTER_TOPIC]), "orders").await.unwrap();
                sleep(secs(50)).await;
                produce(cluster, &["next"]);

                let began = Instant::now();
                let call_may_finish = match is_letter {
                    true => member.act(orders(0), Click::DeadLetter(0)).await.unwrap().call_may_finish,
                    false => member.skip("orders", 0, 0).await.unwrap().call_may_finish,
                };
                assert_eq!(call_may_finish, !is_cancellable(way));

                if is_cancellable(way) {
                    handled.reaches(1).await;
                    assert!(began.elapsed() < secs(5), "{:?}", began.elapsed());
                    sleep(secs(2)).await;
                    assert_eq!(member.health().await, Health::Healthy);
                }

                sleep(HANG + secs(60)).await;
                let (hung, others): (Vec<_>, Vec<_>) =
                    handled.all().into_iter().partition(|it| it == "hangs");
                assert!(hung.len() <= usize::from(call_may_finish), "{hung:?}");
                // A record repeats if it has overtaken the hung one.
                assert!(!others.is_empty(), "the partition has continued");
                assert_eq!(cluster.records(DEAD).len(), usize::from(is_letter));
            });
        }
    }
}

#[test]
fn a_call_that_is_not_stuck_yet_is_cancelled_only_after_the_drain() {
    run_way(Way::Closure, async |cluster| {
        produce(cluster, &["hangs", "next"]);
        let (consumer, handled) = hanging(Way::Closure);
        let member = consumer.spawn(builder(cluster, "a", &[]), "orders").await.unwrap();
        sleep(secs(5)).await;

        let began = Instant::now();
        assert_eq!(member.skip("orders", 0, 0).await.unwrap(), SkipOutcome::default());
        assert!(began.elapsed() >= member.config().drain_timeout);
        assert_eq!(handled.settled().await, ["next"]);
    });
}

#[test]
fn a_hung_batch_is_split_so_that_only_the_record_that_hangs_is_given_up() {
    give_up_the_record_that_hangs_a_batch(async |member| {
        assert!(matches!(member.skip("orders", 0, 0).await, Err(SkipError::InBatch(_))));
    });
    give_up_the_record_that_hangs_a_batch(async |member| {
        member.act(orders(0), Click::Retry(0)).await.unwrap();
    });
}

fn give_up_the_record_that_hangs_a_batch(split: impl AsyncFnOnce(&ConsumerHandle)) {
    let cluster = || prepared_for(Way::GatheredClosure, cluster_in(Group::Cooperative, 1), 2).topic(OUT, 1);

    run_on(cluster, async |cluster| {
        produce_batch(cluster, &["before", "hangs", "behind"]);
        produce_to(cluster, 1, &["beside"]);

        let builder = builder(cluster, "a", &[EXACTLY_ONCE]);
        let output = builder.output();
        let gather = Gather::records(4).wait(secs(2));
        let subscribed = topic().on_failure(retry(0)).handle_gathered_async(gather, async move |batch| {
            for record in &batch {
                output.emit(record, Outgoing::to(OUT).value(record.text().as_bytes()))?;
            }
            if batch.iter().any(|record| record.text() == "hangs") {
                sleep(HANG).await;
            }
            Ok::<_, HandlerError>(())
        });
        let member = builder.subscription(subscribed).start().await.unwrap();
        sleep(secs(50)).await;

        member.act(orders(0), Click::Skip(0, 1)).await.unwrap_err();
        split(&member).await;
        sleep(secs(40)).await;

        let [stuck] = status(&member).await.stuck.try_into().unwrap();
        assert_eq!((stuck.partition, stuck.offset), (0, 1));
        assert!(!member.skip("orders", 0, 1).await.unwrap().call_may_finish);
        sleep(secs(20)).await;

        let mut values = Vec::from_iter(cluster.records(OUT).iter().map(StoredRecord::text));
        values.sort();
        assert_eq!(values, ["before", "behind", "beside"]);
        assert_eq!([committed(cluster, 0), committed(cluster, 1)], [Some(3), Some(1)]);
    });
}

#[test]
fn a_call_that_finishes_while_its_dead_letter_waits_gets_no_letter() {
    run_way(Way::Closure, async |cluster| {
        produce(cluster, &["hangs"]);
        let (consumer, handled) = hanging(Way::Closure);
        let member = consumer.spawn(builder(cluster, "a", &[LETTER_TOPIC]), "orders").await.unwrap();
        sleep(secs(5)).await;

        let began_ms = status(&member).await.partitions[0].owned_since_ms;
        let running = millis((status(&member).await.taken_ms - began_ms).unsigned_abs());
        sleep(HANG - running - millis(500)).await;

        member.act(orders(0), Click::DeadLetter(0)).await.unwrap_err();
        assert_eq!((handled.count(), cluster.records(DEAD).len()), (1, 0));
    });
}

#[test]
fn with_exactly_once_a_letter_is_pending_unless_a_call_keeps_its_stream_from_staging_it() {
    for way in [Way::Closure, Way::Mailbox] {
        run_way_in(Group::Cooperative, way, async |cluster| {
            produce(cluster, &["hangs"]);
            let builder = builder(cluster, "a", &[LETTER_TOPIC, EXACTLY_ONCE]);
            let member = hanging(way).0.spawn(builder, "orders").await.unwrap();
            sleep(secs(40)).await;

            let outcome = member.act(orders(0), Click::DeadLetter(0)).await.unwrap();
            assert_eq!(outcome.letter_is_pending, is_cancellable(way));

            sleep(secs(10)).await;
            assert_eq!((cluster.records(DEAD).len(), committed(cluster, 0)), (1, Some(1)));
        });
    }
}

#[test]
fn an_operator_can_only_dead_letter_a_record_of_a_batch_that_cannot_be_cancelled() {
    run_way(Way::BatchMailbox, async |cluster| {
        produce_batch(cluster, &["good", "hangs"]);
        let builder = builder(cluster, "a", &[LETTER_TOPIC]);
        let member = hanging(Way::BatchMailbox).0.spawn(builder, "orders").await.unwrap();
        sleep(secs(40)).await;

        for click in [Click::Retry(0), Click::Skip(0, 1)] {
            let refusal = member.act(orders(0), click).await.unwrap_err();
            assert_mentions(&refusal.to_string(), &["cannot be cancelled", "dead-letter"]);
        }
        assert!(member.act(orders(0), Click::DeadLetter(0)).await.unwrap().call_may_finish);
    });
}
