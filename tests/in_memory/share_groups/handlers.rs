//! The handlers of consumer groups, unchanged.

use kafka_troupe_actors::decoder::NotReady;
use kafka_troupe_proto::NewRecord;

use super::*;

fn judge(record: &Record) -> HandlerResult {
    assert_eq!(record.delivery_count(), Some(1));
    if record.text() == "bad" { Err("bad".into()) } else { Ok(()) }
}

fn assert_needs_one_delivery(subscribe: &dyn Fn(Subscription) -> Subscribed) {
    run(async |cluster| {
        produce_batch(cluster, &["a", "bad", "c"]);
        let handle = start(cluster, &[], subscribe(topic().on_failure(to_dead(7)))).await;
        assert_eq!(settled(cluster).await, vec![(Accepted, 1); 3]);
        assert_eq!(letters(cluster), [1]);
        let status = handle.status().await.unwrap();
        assert_eq!((status.records, status.handlers.iter().map(|it| it.retries).sum()), (3, 7_u64));
        assert_eq!(handle.health().await, Health::Healthy);
        assert_eq!(handle.shutdown().await.cut_off, [""; 0]);
        assert_eq!(group(cluster).members(), [""; 0]);
    });
}

#[test]
fn each_kind_of_handler_accepts_retries_and_dead_letters_within_one_delivery() {
    for way in Way::ALL.into_iter().filter(|way| way.works_in(Group::Share)) {
        // shown if the test fails
        eprintln!("way: {way:?}");

        let streams = if way.concurrency() == Concurrency::One { 1 } else { 2 };
        assert_needs_one_delivery(&|topic| {
            consumer_of(way, Arc::new(judge)).subscribe(topic.streams(streams))
        });
    }

    assert_needs_one_delivery(&|topic| SyncWay::new(Way::Actor).subscribe(topic, Arc::new(judge)));
}

#[test]
fn a_timeout_or_a_panic_fails_only_its_own_record() {
    for (number, action) in [Action::Block, Action::Panic, Action::PanicInFuture].into_iter().enumerate() {
        run(async |cluster| {
            let script = Script::always(Action::Sleep(secs(3)));
            script.set("bad", action);
            produce_batch(cluster, &["a", "bad", "c"]);
            start(cluster, &[], window(3).timeout(secs(40)).on_failure(to_dead(2)).handle(script.factory()))
                .await;
            assert_eq!(
                (settled(cluster).await, letters(cluster)),
                (vec![(Accepted, 1); 3], vec![1]),
                "{number}"
            );
            assert_eq!(script.seen.all().iter().filter(|it| *it == "bad").count(), 3, "{number}");
        });
    }
}

#[test]
fn a_decoder_can_wait_for_longer_than_a_lock_and_an_undecodable_record_is_rejected() {
    run(async |cluster| {
        let ready = Instant::now() + secs(100);
        let decoder = move |record: &Record| -> anyhow::Result<u8> {
            if Instant::now() < ready {
                Err(NotReady::until("no schema", async move {
                    tokio::time::sleep_until(ready).await;
                    Ok(())
                }))?;
            }
            Ok(record.text().parse()?)
        };
        produce_batch(cluster, &["1", "x", "3"]);
        let subscription = topic().decoder(decoder).on_failure(retry(3).undecodable(Then::Skip));
        let handle = start(cluster, &[], subscription.handle_async(async |_| anyhow::Ok(()))).await;
        assert_mentions(&faults(&handle).await, &["has waited at offset 0", "no schema"]);
        assert_kinds(&handle, &[FaultKind::DecoderWaiting]).await;
        assert_eq!(settled(cluster).await, [(Accepted, 1), (Rejected, 1), (Accepted, 1)]);
        assert_eq!(skipped(&handle).await, (1, 1, 1));
    });
}

#[test]
fn a_transaction_marker_is_a_gap() {
    run(async |cluster| {
        cluster
            .brokers()
            .append_in_transaction(&orders(0), &NewRecord { value: Some(b"a"), ..NewRecord::default() });
        cluster.brokers().append_marker(&orders(0), true);
        produce(cluster, &["b"]);
        let (seen, make) = recording();
        let handle = start(cluster, &[], window(3).handle(make)).await;
        assert_eq!(settled(cluster).await, [(Accepted, 1), (Gap, 1), (Accepted, 1)]);
        assert_eq!(seen.settled().await, ["a", "b"]);
        let figures = figures(&handle).await;
        assert_eq!((figures.acquired, figures.accepted, figures.locked), (2, 2, 0));
    });
}

#[test]
fn a_handler_that_cannot_start_takes_no_record() {
    run(async |cluster| {
        produce(cluster, &["a"]);
        let handle = start(cluster, &[], topic().handle(|| -> Script { panic!("no database") })).await;
        assert_mentions(&faults(&handle).await, &["has failed to start", "no database"]);
        assert_kinds(&handle, &[FaultKind::HandlerNotStarted]).await;
        assert_eq!(figures(&handle).await.acquired, 0);
    });
}

#[test]
fn added_partitions_and_a_recreated_topic_are_read() {
    run(async |cluster| {
        let (seen, make) = recording();
        let handle = start(cluster, &[], topic().handle(make)).await;
        recovers(&handle).await;
        cluster.create_topic("orders", 2);
        produce_to(cluster, 1, &["added"]);
        assert_eq!(seen.next().await, "added");
        cluster.delete_topic("orders");
        assert_mentions(&faults(&handle).await, &["a subscribed topic does not exist"]);
        assert_kinds(&handle, &[FaultKind::MissingTopic]).await;
        cluster.create_topic("orders", 1);
        produce(cluster, &["new"]);
        assert_eq!(seen.next().await, "new");
        recovers(&handle).await;
    });
}

#[test]
fn a_record_that_stops_its_actor_beside_another_call_meets_the_policy() {
    run(async |cluster| {
        let script = Script::always(Action::Sleep(secs(20)));
        script.set("bad", Action::Stop);
        produce_batch(cluster, &["a", "bad"]);
        start(cluster, &[], window(2).on_failure(to_dead(2)).handle(script.factory())).await;
        assert_eq!((settled(cluster).await, letters(cluster)), (vec![(Accepted, 1); 2], vec![1]));
    });
}

/// Ends a second after it has received the record `bad`, outside any call.
struct Fragile;

impl Actor for Fragile {
    type Context = Context<Self>;
}

impl Handler<Record> for Fragile {
    type Result = ResponseFuture<HandlerResult>;

    fn handle(&mut self, record: Record, ctx: &mut Context<Self>) -> Self::Result {
        if record.text() == "bad" {
            ctx.run_later(secs(1), |_, ctx| ctx.stop());
        }
        Box::pin(async {
            sleep(secs(3)).await;
            Ok(())
        })
    }
}

#[test]
fn calls_that_keep_ending_with_their_actor_are_reported_and_can_be_skipped() {
    run(async |cluster| {
        produce_batch(cluster, &["bad", "b"]);
        let handle = start(cluster, &[], window(2).on_failure(to_dead(0)).handle(|| Fragile)).await;
        assert_mentions(
            &faults(&handle).await,
            &["ended while it had this and other records", "skip(\"orders\", 0, 0)"],
        );
        handle.skip("orders", 0, 0).await.unwrap();
        assert_eq!((settled(cluster).await, letters(cluster)), (vec![(Rejected, 1), (Accepted, 1)], vec![]));
        recovers(&handle).await;
    });
}
