//! A start offset counts as a stored one, unless the application says otherwise.

use kafka_troupe::error::CatchUpError;
use kafka_troupe::producer::Outgoing;
use kafka_troupe::{InFlight, Output};

use crate::harness::*;

fn loading(builder: Builder, offset: i64) -> Builder {
    builder.on_assigned(async move |_| anyhow::Ok(vec![(orders(0), offset)]))
}

fn seeking(builder: Builder, offset: i64) -> Builder {
    builder.rebalance_listener(listener(move |notice| {
        if let Notice::Start(starting) = notice {
            starting.seek(&orders(0), offset).unwrap();
        }
        async {}
    }))
}

fn by_key() -> Subscription {
    topic().in_flight(InFlight::by_key(4))
}

/// Records the offset of each record, and emits for it if there is an `output`.
fn handling(subscription: Subscription, seen: &Recorder<i64>, output: Option<Output>) -> Subscribed {
    let seen = seen.clone();

    subscription.handle_async(async move |record| {
        seen.push(record.offset());
        match &output {
            Some(output) => output.emit(&record, Outgoing::to(OUT).value("event")),
            None => Ok(()),
        }
    })
}

async fn refusal(builder: Builder, subscription: Subscription) -> String {
    let subscribed = handling(subscription, &Recorder::default(), None);
    builder.subscription(subscribed).start().await.unwrap_err().to_string()
}

fn with_output(builder: Builder) -> Builder {
    drop(builder.output());
    builder
}

#[test]
fn start_offsets_bring_the_refusals_of_stores_offsets() {
    on_brokers(async |cluster| {
        let why = refusal(loading(builder(cluster, "a", &[]), 0), by_key()).await;
        assert_mentions(&why, &["on_assigned", "has InFlight::by_key", "only_rewinds()"]);

        let without_offsets = builder(cluster, "a", &[]).on_assigned(async |_| anyhow::Ok(()));
        let subscribed = handling(by_key(), &Recorder::default(), None);
        with_output(without_offsets).subscription(subscribed).start().await.unwrap();
    });

    // At the first run, the store has no offsets yet.
    run_in(Group::None, async |cluster| {
        let why = refusal(builder(cluster, "a", &[]).start_offsets([]), by_key()).await;
        assert_mentions(&why, &["start_offsets", "has InFlight::by_key"]);
    });
}

#[test]
fn a_member_with_stored_offsets_and_an_output_must_say_how_its_output_is_safe() {
    on_brokers(async |cluster| {
        let member = |properties| with_output(builder(cluster, "a", properties));

        for storing in
            [loading(member(&[]), 0), member(&[]).stores_offsets(), loading(member(&[EXACTLY_ONCE]), 0)]
        {
            assert_mentions(&refusal(storing, topic()).await, &["emits_for_repeats()", "only_sends()"]);
        }

        let why = refusal(loading(member(&[NO_AUTO_COMMIT]), 0), topic()).await;
        assert!(why.contains("only_sends()") && !why.contains("emits_for_repeats"), "{why}");
    });
}

#[test]
fn the_seek_of_a_listener_meets_the_same_rules_and_stops_its_partition() {
    for (emits, advice) in [(false, "has InFlight::by_key"), (true, "emits_for_repeats()")] {
        on_brokers(async |cluster| {
            produce_batch(cluster, &["x"; 5]);
            group(cluster).commit("orders", 0, 1);

            let (seen, builder) = (Recorder::default(), seeking(builder(cluster, "a", &[]), 3));
            let output = emits.then(|| builder.output());
            let subscribed = handling(if emits { topic() } else { by_key() }, &seen, output);
            let member = builder.subscription(subscribed).start().await.unwrap();
            let reasons = fault_with(&member, advice).await;
            assert!(reasons.contains("listener of orders-0") && !reasons.contains("resume"), "{reasons}");

            member.resume([orders(0)]).await.unwrap();
            sleep(secs(10)).await;
            fault_with(&member, advice).await;
            assert!(matches!(member.caught_up().await, Err(CatchUpError::Stopped { .. })));
            assert_eq!((seen.count(), shut_down(cluster, &member).await), (0, Some(1)));
        });
    }
}

/// The start knows nothing of an `Output` that the running member hands out.
#[test]
fn an_emit_beside_stored_offsets_is_written_and_stops_its_partition() {
    type Declare = fn(Builder) -> Builder;
    let programs: [Declare; 3] = [|it| loading(it, 0), |it| seeking(it, 0), Builder::only_sends];

    for program in programs {
        on_brokers(async |cluster| {
            let (seen, builder) = (Recorder::default(), program(builder(cluster, "a", &[])));
            let (own_member, offsets) = (builder.pending_handle(), seen.clone());
            let subscribed =
                topic().on_failure(retry(0).then(Then::Skip)).handle_async(async move |record| {
                    offsets.push(record.offset());
                    let output = own_member.get()?.output().await?;
                    anyhow::Ok(output.emit(&record, Outgoing::to(OUT).value("event"))?)
                });

            produce_batch(cluster, &["x"; 5]);
            let member = builder.subscription(subscribed).start().await.unwrap();
            fault_with(&member, "emits_for_repeats()").await;
            assert_eq!((seen.settled().await, cluster.records(OUT).len()), (vec![0], 1));

            member.resume([orders(0)]).await.unwrap();
            assert_eq!((seen.settled().await, cluster.records(OUT).len()), (vec![1], 2));
        });
    }
}

#[test]
fn a_member_that_only_sends_starts_at_its_stored_offset() {
    on_brokers(async |cluster| {
        produce_batch(cluster, &["x"; 5]);
        group(cluster).commit("orders", 0, 1);

        let builder = loading(builder(cluster, "a", &[]), 3).only_sends();
        let output = builder.output();
        let sending = topic()
            .handle_async(async move |_| output.send(Outgoing::to(OUT).value("event")).await.map(drop));
        let _member = builder.subscription(sending).start().await.unwrap();

        group(cluster).until_committed("orders").await;
        assert_eq!(cluster.records(OUT).len(), 2);
    });
}

#[test]
fn a_member_that_only_rewinds_is_refused_nothing_and_skips_nothing() {
    for supply in [loading, seeking] {
        for (offset, first) in [(1, 1), (4, 2)] {
            on_brokers(async |cluster| {
                produce_batch(cluster, &["x"; 5]);
                group(cluster).commit("orders", 0, 2);

                let seen = Recorder::default();
                let builder = supply(builder(cluster, "a", &[]), offset).only_rewinds();
                let subscribed = handling(by_key(), &seen, Some(builder.output()));
                let member = builder.subscription(subscribed).start().await.unwrap();

                assert_eq!(seen.settled().await, Vec::from_iter(first..5));
                assert_eq!(member.health().await, Health::Healthy);
            });
        }
    }
}
