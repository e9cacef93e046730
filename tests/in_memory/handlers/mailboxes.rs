//! Delivery to the mailbox of an existing actor.

use super::*;

impl Supervised for Script {}

#[derive(Message)]
#[rtype(result = "()")]
struct End;

impl Handler<End> for Script {
    type Result = ();

    fn handle(&mut self, _: End, ctx: &mut Context<Self>) {
        ctx.stop();
    }
}

fn numbers(count: u32) -> Vec<String> {
    (0..count).map(|number| number.to_string()).collect()
}

/// A mailbox holds 16 messages.
#[test]
fn a_burst_larger_than_the_mailbox_is_handled_completely_and_in_order() {
    for limit in [InFlight::one(), InFlight::window(64)] {
        run(async |cluster| {
            let script = Script::always(Action::Sleep(millis(1)));
            let (seen, existing) = (script.seen.clone(), script.start());
            let burst = numbers(200);
            produce_batch(cluster, &burst.iter().map(String::as_str).collect::<Vec<_>>());
            let subscription = topic().in_flight(limit);
            let handle = start(cluster, &[], subscription.send_to(existing.clone().recipient())).await;
            assert_eq!(seen.take(200).await, burst);
            assert!(existing.connected());
            assert_eq!(shut_down(cluster, &handle).await, Some(200));
        });
    }
}

#[test]
fn batches_can_be_sent_to_an_actor() {
    run(async |cluster| {
        let (seen, sink) = Recorder::pair();
        let make = sync(move |batch: RecordBatch, _| {
            batch.records().for_each(|record| sink.push(record.text().into_owned()));
            Ok(())
        });
        let (existing, burst) = (make().start(), numbers(100));
        burst.iter().for_each(|value| produce(cluster, &[value]));
        let handle = start(cluster, &[], topic().send_batches_to(7, existing.recipient())).await;
        assert_eq!(seen.take(100).await, burst);
        assert_eq!(shut_down(cluster, &handle).await, Some(100));
    });
}

#[test]
fn a_closed_mailbox_stops_the_stream_and_skips_nothing() {
    for policy in [retry(3), retry(0).then(Then::Skip)] {
        run(async |cluster| {
            cluster.create_topic("orders", 2);
            let script = Script::always(Action::Sleep(millis(1)));
            let (seen, existing) = (script.seen.clone(), script.start());
            produce(cluster, &["0"]);
            let subscription = topic().on_failure(policy);
            let handle = start(cluster, &[], subscription.send_to(existing.clone().recipient())).await;
            assert_eq!(seen.next().await, "0");
            existing.send(End).await.unwrap();
            produce(cluster, &["1"]);
            produce_to(cluster, 1, &["other"]);
            sleep(secs(20)).await;
            let now = status(&handle).await;
            let mut halted: Vec<_> = now.halted.iter().map(|it| (it.partition, &*it.reason)).collect();
            halted.sort_unstable();
            assert_eq!(halted, [(0, "failed"), (1, "failed")]);
            assert!(now.streams[0].stopped.contains("its mailbox is closed"), "{}", now.streams[0].stopped);
            assert_eq!(now.streams[0].skipped, 0);
            assert_eq!(shut_down(cluster, &handle).await, Some(1));
            assert_eq!(seen.closed().await, [""; 0]);
        });
    }
}

#[test]
fn a_panic_of_a_supervised_actor_skips_nothing() {
    run(async |cluster| {
        let script = Script::on("panic", Action::Panic);
        let (seen, existing) = (script.seen.clone(), Supervisor::start(move |_| script));
        produce_batch(cluster, &["0", "panic", "2"]);
        let subscription = topic().on_failure(retry(1).then(Then::Skip));
        let handle = start(cluster, &[], subscription.send_to(existing.recipient())).await;
        // a panic unwinds the supervisor too, so its mailbox is closed then
        assert_eq!(seen.take(2).await, ["0", "panic"]);
        sleep(secs(20)).await;
        assert_eq!(status(&handle).await.streams[0].skipped, 0);
        assert_eq!(shut_down(cluster, &handle).await, Some(1));
    });
}
