//! Which attempts emit, and which inputs their output holds back, for every kind of handler.

use kafka_troupe::{Flush, PartitionClaim};

use super::*;

#[test]
fn a_failed_attempt_emits_nothing() {
    for handler in SyncWay::handlers() {
        run_way(handler.way, async |cluster| {
            let values = ["0", "error", "2", "3", "4", "panic", "6"];
            cluster.brokers().append_keyed(&orders(0), &values.map(|it| (Some("k"), it)));
            let survives_panics = !handler.way.uses_existing_actor() && !handler.way.runs_in_own_tasks();
            let (failed, panicked) = (AtomicBool::new(false), AtomicBool::new(false));
            let work = move |out: &Output, record: &Record| {
                copy(out, record)?;
                let panics = survives_panics && record.text() == "panic" && !panicked.swap(true, SeqCst);
                assert!(!panics, "a deliberate panic");
                if record.text() == "error" && !failed.swap(true, SeqCst) {
                    Err("once".into())
                } else {
                    Ok(())
                }
            };
            let (handle, _) = start_with(cluster, &[], |out| {
                handler.subscribe(topic(), Arc::new(move |it| work(&out, it)))
            })
            .await;
            group(cluster).until_handled("orders").await;
            assert_eq!(shut_down(cluster, &handle).await, Some(7));

            let mut output = output(cluster);
            if !keeps_order(handler.way) {
                output.sort_by_key(|text| values.iter().position(|value| value == text));
            }
            if matches!(handler.way, Way::WindowActor | Way::SupervisedWindow) {
                // The panic ends the actor while `error` waits for its retry, so 2 to 4 are delivered again.
                output
                    .dedup_by(|next, previous| next == previous && ["2", "3", "4"].contains(&next.as_str()));
            }
            assert_eq!(output, values);
        });
    }
}

#[test]
fn a_hung_or_refused_record_emits_nothing_and_delays_no_other() {
    run_pipeline(async |cluster| {
        produce_batch(cluster, &["hung", "slow", "too large", "3"]);
        let subscribe = |out| {
            let subscription = topic().in_flight(InFlight::window(4)).timeout(secs(5));
            subscription.on_failure(retry(1).then(Then::Skip)).handle_async(async move |record| {
                copy(&out, &record)?;
                sleep(millis([9_000, 100, 0, 0][record.offset() as usize])).await;
                copy(&out, &record)
            })
        };
        let (handle, _) = start_with(cluster, &[("troupe.output.record.max.bytes", "4")], subscribe).await;
        sleep(secs(4)).await;
        assert_eq!((output(cluster).join(" "), skipped(&handle).await), ("3 3 slow slow".into(), (1, 2, 1)));
        group(cluster).until_handled("orders").await;
        assert_eq!((shut_down(cluster, &handle).await, output(cluster).len()), (Some(4), 4));
    });
}

#[test]
fn the_output_of_a_batch_holds_back_the_whole_batch() {
    for handler in SyncWay::handlers() {
        run_way(handler.way, async |cluster| {
            outage(cluster, true);
            produce_batch(cluster, &["x"; 9]);
            let work = |out: &Output, it: &Record| if it.offset() == 6 { copy(out, it) } else { Ok(()) };
            let _member = start_with(cluster, &[QUICK_COMMIT], |out| {
                handler.subscribe(topic(), Arc::new(move |it| work(&out, it)))
            })
            .await;
            sleep(secs(5)).await;
            // Durable state needs a transaction, which holds back all its records.
            let held = if handler.way.has_durable_state() {
                0
            } else if handler.way.takes_batches() {
                4
            } else {
                6
            };
            assert_eq!(committed(cluster, 0), Some(held));
            outage(cluster, false);
            group(cluster).until_committed("orders").await;
        });
    }
}

#[test]
fn explicit_commits_wait_for_the_output_of_a_pulled_stream() {
    run_pipeline(async |cluster| {
        produce_batch(cluster, &["0", "1", "2"]);
        let (handle, out) = start_with(cluster, &[NO_AUTO_COMMIT], |_| topic().pull()).await;
        let mut stream = handle.streams("orders").remove(0);
        let first = next_record(&mut stream).await;
        copy(&out, &first).unwrap();
        assert_eq!(
            (handle.offsets().commit_record(&first).await.unwrap().offset, output(cluster).len()),
            (1, 1)
        );
        copy(&out, &next_record(&mut stream).await).unwrap();
        assert_mentions(&copy(&out, &first).unwrap_err().to_string(), &["already acknowledged"]);
        let third = next_record(&mut stream).await;
        copy(&out, &third).unwrap();
        let _ = handle.commit().await.unwrap();
        assert_eq!((committed(cluster, 0), output(cluster).len()), (Some(2), 2));
        outage(cluster, true);
        let refused = handle.offsets().commit_record(&third).await.unwrap_err();
        assert_mentions(&refused.to_string(), &["offset 2", "invoices", "NotEnoughReplicas"]);
        assert_eq!(committed(cluster, 0), Some(2));
    });
}

/// Defers every record, and emits the last one when it reads `close` or is flushed.
struct Window(Output, PartitionClaim, Option<Record>, Recorder<bool>);

impl Actor for Window {
    type Context = Context<Self>;
}

impl Handler<Record> for Window {
    type Result = HandlerResult;

    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> HandlerResult {
        let receipt = self.1.defer(self.2.insert(record));
        self.2
            .take_if(|it| it.text() == "close")
            .map_or(Ok(()), |it| copy(&self.0, &it).map(|()| receipt.acknowledge()))
    }
}

impl Handler<Flush> for Window {
    type Result = HandlerResult;

    fn handle(&mut self, flush: Flush, _: &mut Context<Self>) -> HandlerResult {
        self.3.push(flush.is_final);
        self.2.take().map_or(Ok(()), |last| copy(&self.0, &last))?;
        if self.3.count() == 1 { Err("the first flush fails".into()) } else { Ok(()) }
    }
}

#[test]
fn the_output_of_a_partition_actor_holds_back_its_deferred_records_and_its_flush() {
    run_pipeline(async |cluster| {
        outage(cluster, true);
        produce_batch(cluster, &["0", "1", "close", "3", "4"]);
        let (flushes, sink) = Recorder::pair();
        let subscribe = |out: Output| {
            topic().flush_after(secs(1)).handle_partitions(async move |claim| {
                anyhow::Ok(Window(out.clone(), claim, None, sink.clone()))
            })
        };
        let (handle, _) = start_with(cluster, &[QUICK_COMMIT], subscribe).await;
        sleep(secs(5)).await;
        assert_eq!((committed(cluster, 0), flushes.count()), (Some(0), 0));
        outage(cluster, false);
        flushes.reaches(1).await;
        outage(cluster, true);
        sleep(secs(5)).await;
        assert_eq!((committed(cluster, 0), flushes.count()), (Some(3), 2));
        outage(cluster, false);
        assert_eq!(
            (shut_down(cluster, &handle).await, output(cluster).join(" ")),
            (Some(5), "close 4".into())
        );
    });
}
