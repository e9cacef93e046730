//! Output under slow, failing and refusing brokers, and at the end of a claim.

use std::sync::atomic::AtomicU32;

use super::*;

/// Decides the fate of each Produce request from its number.
fn on_produce(cluster: &TestCluster, fate: impl Fn(u32) -> Fate + Send + Sync + 'static) {
    let (count, api) = (AtomicU32::new(0), ApiKey::Produce.code());
    cluster
        .brokers()
        .set_script(move |it| if it.api == api { fate(count.fetch_add(1, SeqCst)) } else { Fate::Respond });
}

#[test]
fn lost_responses_leader_changes_and_writer_panics_neither_duplicate_nor_reorder() {
    run_timed_on(
        || TestCluster::with_brokers(2).topic(OUT, 1),
        async |cluster| {
            let slow = Fate::RespondLate(millis(70));
            on_produce(cluster, move |it| {
                [slow, slow, Fate::LoseResponse, slow, slow, slow, Fate::Close][it as usize % 7]
            });
            let (handle, _) = start_with(cluster, &[QUICK_COMMIT], copying).await;
            let values = Vec::from_iter((0..400).map(|it| it.to_string()));
            for (value, step) in values.iter().zip(0..) {
                produce(cluster, &[value]);
                cluster.brokers().set_leader(&TopicPartition::new(OUT, 0), Some(step / 45 % 2));
                if step % 100 == 50 {
                    crash(&handle, "writer");
                }
                sleep(millis(20)).await;
            }
            group(cluster).until_committed("orders").await;
            assert_eq!((output(cluster), actor(&handle, "writer").await.restarts), (values, 4));
        },
    );
}

#[test]
fn a_silent_broker_slows_only_the_partitions_that_write_to_it() {
    // One transaction has the output of all partitions, so with exactly once they wait together.
    for handler in SyncWay::handlers().filter(|handler| allows_exactly_once(handler.way, false)) {
        run_on(
            || prepared_for(handler.way, Group::ZooKeeper.cluster(2), 2).topic(OUT, 2),
            async |cluster| {
                cluster.brokers().set_leader(&orders(1), Some(0));
                cluster.brokers().set_script(|it| {
                    if (it.broker, it.api) == (1, 0) { Fate::Ignore } else { Fate::Respond }
                });
                (0..2).for_each(|partition| _ = cluster.brokers().append(&orders(partition), &["x"; 100]));
                let work = |out: &Output, it: &Record| {
                    Ok(out.emit(it, Outgoing::to(OUT).partition(it.partition()).value([0; 1_000]))?)
                };
                let properties = [QUICK_COMMIT, ("troupe.output.max.bytes", "40000")];
                let (handle, _) = start_with(cluster, &properties, |out| {
                    handler.subscribe(topic(), Arc::new(move |it| work(&out, it)))
                })
                .await;
                sleep(secs(10)).await;
                let unstored = handle.status().await.unwrap().output.unwrap().unstored_records;
                assert!((1..30).contains(&unstored) && handle.health().await.is_ready(), "{unstored}");
                assert_eq!((committed(cluster, 0), committed(cluster, 1)), (Some(100), Some(0)));
                sleep(secs(10)).await;
                // the dashboard recognises this beginning of the reason
                assert_mentions(&problems(&handle).await, &["orders-1", " s: its output is not stored"]);
                assert_kinds(&handle, &[FaultKind::OutputUnstored]).await;
                cluster.brokers().set_script(|_| Fate::Respond);
                group(cluster).until_committed("orders").await;
                assert_eq!((output(cluster).len(), handle.health().await), (200, Health::Healthy));
            },
        );
    }
}

#[test]
fn a_lasting_problem_is_named_at_once_and_loses_nothing() {
    type Fault = fn(&TestCluster, bool);
    let faults: [(Fault, _, _); 3] = [
        (|it, on| if on { it.delete_topic(OUT) } else { it.create_topic(OUT, 1) }, 0, "create it"),
        (|it, on| it.brokers().refuse_produce(OUT, on.then_some(29.into())), 0, "grant Write"),
        (
            |it, on| it.brokers().set_max_message_bytes(OUT, if on { 200 } else { 999 }),
            2,
            "max.message.bytes",
        ),
    ];
    for (fault, offset, cure) in faults {
        run_pipeline(async |cluster| {
            let values = ["0", "1", &"x".repeat(300), "3", "later"];
            fault(cluster, true);
            produce_batch(cluster, &values[..4]);
            let (handle, _) = start_with(cluster, &[QUICK_COMMIT], copying).await;
            sleep(secs(2)).await;
            assert_mentions(
                &problems(&handle).await,
                &["orders-0", &format!("offset {offset}"), "topic invoices", cure],
            );
            produce(cluster, &values[4..]);
            sleep(secs(20)).await;
            assert_eq!((committed(cluster, 0), status(&handle).await.partitions[0].acked), (Some(offset), 4));
            fault(cluster, false);
            group(cluster).until_committed("orders").await;
            assert_eq!(output(cluster), values);
            assert_eq!(handle.health().await, Health::Healthy);
        });
    }
}

#[test]
fn a_seek_passes_rejected_output_but_no_other() {
    run_pipeline(async |cluster| {
        cluster.brokers().set_max_message_bytes(OUT, 200);
        outage(cluster, true);
        produce_batch(cluster, &["0", &"x".repeat(300), "2"]);
        let (handle, _) = start_with(cluster, &[QUICK_COMMIT], copying).await;
        sleep(secs(2)).await;
        assert_mentions(&handle.seek("orders", 0, 2).await.unwrap_err().to_string(), &["offset 0", "output"]);
        sleep(secs(1)).await;
        outage(cluster, false);
        sleep(secs(3)).await;
        timeout(secs(1), handle.seek("orders", 0, 2)).await.unwrap().unwrap();
        group(cluster).until_committed("orders").await;
        cluster.brokers().set_max_message_bytes(OUT, 999);
        sleep(secs(10)).await;
        assert_eq!(output(cluster), ["0", "2"]);
    });
}

#[test]
fn a_rebalance_and_a_shutdown_wait_for_distant_brokers() {
    in_each(protocols(), async |cluster| {
        cluster.create_topic("orders", 2);
        cluster.create_topic(OUT, 1);
        on_produce(cluster, |_| Fate::ApplyLate(millis(300)));
        let slowly = |out| {
            topic().handle_async(async move |record| {
                sleep(millis(100)).await;
                copy(&out, &record)
            })
        };
        (0..2).for_each(|partition| _ = cluster.brokers().append(&orders(partition), &["x"; 200]));
        let (a, _) = start_with(cluster, &[], slowly).await;
        sleep(secs(2)).await;
        let (b, _) = start_with(cluster, &[("consumer.id", "b")], slowly).await;
        settled(cluster, 2).await;
        assert!(a.shutdown().await.cut_off.is_empty() && b.shutdown().await.cut_off.is_empty());
        let handled = 400 - group(cluster).lag("orders");
        assert!((10..400).contains(&handled) && output(cluster).len() as i64 == handled, "{handled}");
    });
}

#[test]
fn a_lost_claim_drops_its_unsent_output_and_a_shutdown_commits_none() {
    run_pipeline(async |cluster| {
        outage(cluster, true);
        produce_batch(cluster, &["0", "1"]);
        let (handle, _) = start_with(cluster, &[], copying).await;
        sleep(secs(2)).await;
        cluster.expire_session(&handle).await;
        sleep(secs(20)).await;
        let status = handle.status().await.unwrap();
        assert_eq!((status.records, status.output.unwrap().unstored_records), (4, 2));
        assert_mentions(
            &handle.shutdown().await.cut_off.join("; "),
            &["handled up to offset 2", "committed offset is 0"],
        );
    });
}

#[test]
fn output_follows_its_topic_when_that_is_recreated_smaller_or_grows() {
    run(async |cluster| {
        cluster.create_topic(OUT, 4);
        let _member = start_with(cluster, &[QUICK_COMMIT], copying).await;
        let round = async || {
            (0..20).for_each(|key| _ = cluster.produce("orders", TestRecord::value("x").key([key])));
            group(cluster).until_committed("orders").await;
            (output(cluster).len(), cluster.records(OUT).iter().map(|it| it.partition).max())
        };
        assert_eq!(round().await, (20, Some(3)));
        cluster.delete_topic(OUT);
        cluster.create_topic(OUT, 2);
        assert_eq!(round().await, (20, Some(1)));
        cluster.create_topic(OUT, 3);
        sleep(secs(30)).await;
        round().await;
        assert_eq!(round().await, (60, Some(2)));
    });
}
