//! Handlers of batches.

use std::sync::atomic::AtomicU32;
use std::sync::{Mutex, OnceLock};

use super::*;

/// Starts a member that handles batches with `handle`. Also returns the concatenated values of each batch.
async fn batching(
    cluster: &TestCluster,
    policy: FailurePolicy,
    most: usize,
    handle: impl Fn(&RecordBatch) -> HandlerResult + Send + Sync + 'static,
) -> (ConsumerHandle, Recorder) {
    let (batches, sink) = Recorder::pair();
    let make = sync(move |batch: RecordBatch, _| {
        assert_eq!(batch.records().filter(|it| it.partition() == batch.partition()).count(), batch.len());
        sink.push(batch.records().map(|record| record.text().into_owned()).collect());
        handle(&batch)
    });
    (start(cluster, &[], topic().on_failure(policy).handle_batches(most, make)).await, batches)
}

/// Fails at the record with this value.
fn failing_at(value: &'static str) -> impl Fn(&RecordBatch) -> HandlerResult + Clone + Send + Sync {
    move |batch| {
        batch.try_for_each(|record| if record.text() == value { Err("it is bad".into()) } else { Ok(()) })
    }
}

#[test]
fn a_batch_merges_producer_batches_up_to_its_limit_without_waiting() {
    run(async |cluster| {
        for values in [&["0", "1"][..], &["2"], &["3", "4", "5"], &["6", "7", "8", "9", "a"], &["b"]] {
            produce_batch(cluster, values);
        }
        let (handle, batches) = batching(cluster, retry(0), 4, |_| Ok(())).await;
        until("every record is handled", || batches.all().concat() == "0123456789ab").await;
        produce_batch(cluster, &["c"]);
        until("one more is", || batches.all().concat() == "0123456789abc").await;
        assert_eq!(batches.all(), ["0123", "4567", "89ab", "c"]);
        let partition = &status(&handle).await.partitions[0];
        assert_eq!((partition.acked, partition.records), (13, 13));
        assert_eq!(shut_down(cluster, &handle).await, Some(13));
    });
}

#[test]
fn a_batch_holds_ordered_records_of_one_partition() {
    run(async |cluster| {
        cluster.create_topic("orders", 3);
        for round in 0..20 {
            for partition in 0..3 {
                produce_to(cluster, partition, &[&format!("{partition}.{round} ")]);
            }
        }
        let (handle, batches) = batching(cluster, retry(0), 7, |_| Ok(())).await;
        group(cluster).until_handled("orders").await;
        for partition in 0..3 {
            let values: String =
                batches.all().into_iter().filter(|it| it.starts_with(&format!("{partition}."))).collect();
            assert_eq!(values, (0..20).map(|round| format!("{partition}.{round} ")).collect::<String>());
        }
        handle.shutdown().await;
    });
}

#[test]
fn a_named_record_is_retried_alone_after_the_earlier_ones_have_come_again() {
    run(async |cluster| {
        produce_batch(cluster, &["0", "1", "x", "3", "4"]);
        let (handle, batches) = batching(cluster, retry(2).then(Then::Skip), 10, failing_at("x")).await;
        until("every record is handled", || batches.all().last().is_some_and(|last| last == "34")).await;
        assert_eq!(batches.all(), ["01x34", "01", "x", "x", "34"], "two retries, then it is skipped");
        assert_eq!(skipped(&handle).await, (1, 2, 3));
        assert_eq!(shut_down(cluster, &handle).await, Some(5));
    });
}

#[test]
fn a_transaction_that_fails_once_loses_no_row() {
    for way in [Way::Batches, Way::BatchActor, Way::BatchMailbox] {
        run(async |cluster| {
            produce_batch(cluster, &["row"; 10]);
            let (rows, table) = Recorder::pair();
            let has_failed = Arc::new(AtomicBool::new(false));
            let store = move |batch: RecordBatch| {
                let mut transaction = Vec::new();
                batch.try_for_each(|record| {
                    if record.offset() == 7 && !has_failed.swap(true, SeqCst) {
                        return Err("a deadlock".into());
                    }
                    transaction.push(record.offset());
                    Ok(())
                })?;
                transaction.into_iter().for_each(|row| table.push(row));
                HandlerResult::Ok(())
            };

            let subscribed = match way {
                Way::Batches => topic().handle_batches_async(10, async move |batch| store(batch)),
                Way::BatchActor => topic().handle_batches(10, sync(move |batch, _| store(batch))),
                _ => topic().send_batches_to(10, sync(move |batch, _| store(batch))().start().recipient()),
            };
            let handle = start(cluster, &[], subscribed).await;
            assert_eq!(rows.settled().await, Vec::from_iter(0..10), "{way:?}");
            assert_eq!(shut_down(cluster, &handle).await, Some(10));
        });
    }
}

#[test]
fn a_plain_error_gives_up_only_the_bad_record() {
    run(async |cluster| {
        produce_batch(cluster, &["row"; 100]);
        let (rows, table) = Recorder::pair();
        let handler = move |batch: &RecordBatch| {
            if batch.records().any(|record| record.offset() == 60) {
                return Err("a row is invalid".into());
            }
            batch.records().for_each(|record| table.push(record.offset()));
            Ok(())
        };
        let (handle, _) = batching(cluster, retry(1).then(Then::Skip), 100, handler).await;
        assert_eq!(rows.settled().await, Vec::from_iter((0..100).filter(|offset| *offset != 60)));
        assert_eq!(skipped(&handle).await, (1, 60, 2));
    });
}

#[test]
fn a_transient_error_holds_up_only_its_partition_and_no_shutdown() {
    run(async |cluster| {
        cluster.create_topic("orders", 2);
        produce_batch(cluster, &["a", "b"]);
        let handler = |batch: &RecordBatch| match batch.partition() {
            0 => Err(HandlerError::transient("its shard is down")),
            _ => Ok(()),
        };
        let policy = FailurePolicy::retry(0).backoff(secs(10), secs(10)).then(Then::Skip);
        let (handle, batches) = batching(cluster, policy, 10, handler).await;
        assert_eq!(batches.take(2).await, ["ab", "ab"]);

        produce_to(cluster, 1, &["other"]);
        assert_eq!(batches.next().await, "other");
        assert_eq!(shut_down(cluster, &handle).await, Some(0));
        assert_eq!((batches.count(), committed(cluster, 1)), (3, Some(1)));
    });
}

#[test]
fn a_shutdown_waits_only_for_the_running_batch() {
    run_timed(async |cluster| {
        cluster.create_topic("orders", 8);
        (0..8).for_each(|partition| produce_to(cluster, partition, &["order"]));
        let (calls, sink) = Recorder::pair();
        let subscribed = topic().handle_batches_async(100, async move |batch| {
            sink.push(batch.partition());
            sleep(secs(2)).await;
            anyhow::Ok(())
        });
        let handle = start(cluster, &[], subscribed).await;

        let running = calls.next().await;
        sleep(secs(1)).await;
        assert!(handle.shutdown().await.is_complete());
        assert_eq!((calls.count(), committed(cluster, running)), (1, Some(1)));
    });
}

#[test]
fn a_record_that_ends_the_actor_of_a_mailbox_is_the_only_one_that_is_skipped() {
    for retries in [0, 2] {
        run(async |cluster| {
            produce_batch(cluster, &["0", "1", "2", "3", "4", "x", "6", "7"]);
            let (stored, table) = Recorder::pair();
            let make = sync(move |batch: RecordBatch, _| {
                assert!(batch.records().all(|record| record.text() != "x"), "a bad one");
                batch.records().for_each(|record| table.push(record.offset()));
                Ok(())
            });
            let mut actor = make().start().recipient();
            let subscription = topic().on_failure(retry(retries).then(Then::Skip));
            let handle = start(cluster, &[], subscription.send_batches_to(8, actor.clone())).await;

            for _ in 0..10 {
                sleep(secs(3)).await;
                if !actor.connected() {
                    actor = make().start().recipient();
                    handle.replace_recipient("orders", actor.clone()).await.unwrap();
                }
            }
            assert_eq!(stored.all(), [0, 1, 2, 3, 4, 6, 7]);
            assert_eq!(shut_down(cluster, &handle).await, Some(8));
        });
    }
}

#[test]
fn only_a_second_iteration_decodes_the_records_again() {
    run(async |cluster| {
        produce_batch(cluster, &["a", "b"]);
        let decodings = AtomicU32::new(0);
        let numbering = move |_: &Record| anyhow::Ok(decodings.fetch_add(1, SeqCst));
        let (seen, sink) = Recorder::pair();
        let subscribed = topic().decoder(numbering).handle_batches_async(10, async move |batch| {
            for record in batch.iter().chain(&batch) {
                sink.push(record?.into_decoded());
            }
            anyhow::Ok(())
        });
        let _member = start(cluster, &[], subscribed).await;
        assert_eq!(seen.settled().await, [0, 1, 2, 3]);
    });
}

#[test]
fn an_error_of_a_foreign_record_fails_the_whole_batch_and_is_retried() {
    let named: fn(Record) -> HandlerResult = |it| Err(HandlerError::at(&it, "of another"));
    let undecodable =
        |it: Record| Ok(it.decode_with(&|_: &Record| Err::<(), _>("no such thing")).map(drop)?);
    for fail in [named, undecodable] {
        run(async |cluster| {
            cluster.create_topic("orders", 2);
            produce_batch(cluster, &["0"]);
            let kept = OnceLock::new();
            let handler = move |batch: &RecordBatch| {
                let first = kept.get_or_init(|| batch.records().next().unwrap());
                if first.partition() == batch.partition() { Ok(()) } else { fail(first.clone()) }
            };
            let (handle, batches) = batching(cluster, retry(1).undecodable(Then::Skip), 2, handler).await;
            until("the first is handled", || batches.all() == ["0"]).await;
            produce_to(cluster, 1, &["1"]);
            until_promptly("the second failed twice", || batches.all() == ["0", "1", "1"]).await;
            sleep(secs(1)).await;
            let halted = halted(&handle).await;
            assert_eq!((halted.partition, halted.offset, halted.attempts), (1, 0, 2));
            handle.shutdown().await;
        });
    }
}

#[test]
fn mixed_record_and_batch_errors_skip_only_the_named_record() {
    run(async |cluster| {
        produce_batch(cluster, &["0", "1", "2", "3", "4"]);
        let count = AtomicU32::new(0);
        let handler = move |batch: &RecordBatch| {
            let first = batch.records().next().unwrap();
            match count.fetch_add(1, SeqCst) {
                0 | 1 => Err(HandlerError::at(&first, "it is bad")),
                2 => Err("no disk".into()),
                _ => Ok(()),
            }
        };
        let policy = retry(2).then(Then::Skip);
        let (handle, batches) = batching(cluster, policy, 5, handler).await;
        until("the others are handled", || batches.all().len() == 4).await;
        assert_eq!(batches.all(), ["01234", "0", "0", "1234"]);
        assert_eq!(status(&handle).await.streams[0].skipped, 1);
        assert_eq!(shut_down(cluster, &handle).await, Some(5));
    });
}

#[test]
fn records_that_arrive_between_two_attempts_are_not_skipped_with_the_failed_one() {
    run(async |cluster| {
        produce_batch(cluster, &["0", "1"]);
        let handler = |batch: &RecordBatch| match batch.records().next() {
            Some(first) if first.text() == "0" => Err("no disk".into()),
            _ => Ok(()),
        };
        let policy = FailurePolicy::retry(1).backoff(secs(10), secs(10));
        let (handle, batches) = batching(cluster, policy.then(Then::Skip), 500, handler).await;
        until_promptly("it failed", || batches.all() == ["01", "0"]).await;
        produce_batch(cluster, &["2", "3"]);
        handle.pause([orders(0)]).await.unwrap();
        handle.resume([orders(0)]).await.unwrap();
        group(cluster).until_handled("orders").await;
        let stored: String = batches.all().into_iter().filter(|batch| !batch.starts_with('0')).collect();
        assert_eq!((&*stored, status(&handle).await.streams[0].skipped), ("123", 1));
        handle.shutdown().await;
    });
}

#[test]
fn a_batch_that_panics_is_retried_before_it_is_acknowledged() {
    run(async |cluster| {
        produce_batch(cluster, &["0", "1", "2", "3"]);
        let calls = AtomicU32::new(1);
        let handler = move |_: &RecordBatch| {
            assert_ne!(calls.fetch_add(1, SeqCst), 2, "the second time it panics");
            Ok(())
        };
        let (handle, batches) = batching(cluster, retry(3), 2, handler).await;
        until("every record is handled", || batches.all() == ["01", "23", "2", "3"]).await;
        assert_eq!(status(&handle).await.streams[0].handler_restarts, 1);
        assert_eq!(shut_down(cluster, &handle).await, Some(4));
    });
}

#[test]
fn a_batch_ends_before_unreadable_data() {
    run(async |cluster| {
        for values in [&["0", "1"][..], &["2", "3"], &["4"]] {
            produce_batch(cluster, values);
        }
        cluster.brokers().damage(&orders(0), 2);
        let (handle, batches) = batching(cluster, retry(0), 100, |_| Ok(())).await;
        until("it cannot be read on", || !batches.all().is_empty()).await;
        sleep(secs(10)).await;
        assert_eq!(batches.all(), ["01"]);
        assert_eq!(halted(&handle).await.reason, "unreadable");
        handle.seek("orders", 0, 4).await.unwrap();
        until("it is stepped over", || batches.all() == ["01", "4"]).await;
        assert_eq!(shut_down(cluster, &handle).await, Some(5));
    });
}

#[test]
fn an_unread_batch_is_acknowledged_and_stays_readable() {
    run(async |cluster| {
        produce_batch(cluster, &["0", "1", "2"]);
        let kept: Arc<Mutex<Vec<RecordBatch>>> = Arc::default();
        let keep = Arc::clone(&kept);
        let make = sync(move |batch: RecordBatch, _| {
            keep.lock().unwrap().push(batch);
            Ok(())
        });
        let handle = start(cluster, &[], topic().handle_batches(100, make)).await;
        until("it is handled", || kept.lock().unwrap().len() == 1).await;
        assert_eq!(shut_down(cluster, &handle).await, Some(3));
        let batch = kept.lock().unwrap().remove(0);
        assert!(batch.is_fenced());
        assert_eq!((batch.first_offset(), batch.next_offset()), (0, 3));
        let walk = || batch.iter().map(|record| record.unwrap().text().into_owned()).collect::<String>();
        assert_eq!((walk(), walk()), ("012".to_owned(), "012".to_owned()));
        assert_eq!(batch.into_iter().map(|record| record.unwrap().offset()).collect::<Vec<_>>(), [0, 1, 2]);
    });
}

#[test]
fn the_policy_applies_to_the_record_that_always_panics() {
    run(async |cluster| {
        produce_batch(cluster, &["0", "x"]);
        let handler = |batch: &RecordBatch| {
            assert!(batch.records().all(|record| record.text() != "x"), "a bad one");
            Ok(())
        };
        let (handle, batches) = batching(cluster, retry(2).then(Then::Skip), 3, handler).await;
        until_promptly("it is tried", || batches.count() > 0).await;
        produce_batch(cluster, &["2", "3"]);
        until("the rest is handled", || batches.all().last().is_some_and(|last| last == "23")).await;
        assert_eq!(batches.all(), ["0x", "0", "x", "x", "x", "23"]);
        assert_eq!(shut_down(cluster, &handle).await, Some(4));
    });
}

#[test]
fn an_anyhow_closure_names_the_failed_record_and_keeps_its_mark() {
    use anyhow::Context as _;
    use kafka_troupe::MarkError as _;
    use kafka_troupe::error::MarkedError;

    run(async |cluster| {
        produce_batch(cluster, &["1", "bad", "3"]);
        let (seen, sink) = Recorder::<u8>::pair();
        let subscribed =
            topic().on_failure(retry(5).then(Then::Skip)).handle_batches_async(10, async move |batch| {
                for record in batch.records() {
                    let amount = record.text().parse().permanent();
                    sink.push(amount.map_err(|error| MarkedError::at(&record, error)).context("billing")?);
                }
                anyhow::Ok(())
            });
        let member = start(cluster, &[], subscribed).await;
        assert_eq!(seen.settled().await, [1, 1, 3]);
        assert_eq!(skipped(&member).await, (1, 1, 1));
    });
}

#[test]
fn the_backoff_of_a_transient_error_outlasts_the_stop_of_its_actor() {
    run(async |cluster| {
        produce_batch(cluster, &["0", "1", "2"]);
        let (calls, sink) = Recorder::pair();
        let repaired = Instant::now() + secs(120);
        let make = sync(move |batch: RecordBatch, ctx| {
            sink.push(batch.len());
            if Instant::now() >= repaired {
                return Ok(());
            }

            ctx.stop();
            Err(HandlerError::transient("the connection is lost"))
        });

        let policy = FailurePolicy::retry(0).backoff(secs(10), secs(60));
        let _member = start(cluster, &[], topic().on_failure(policy).handle_batches(10, make)).await;
        group(cluster).until_committed("orders").await;

        // Without the backoff, only the delay of each restart would separate about 30 calls.
        assert!(calls.count() < 10, "{:?}", calls.all());
    });
}
