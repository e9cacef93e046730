//! Features that meet in one partition's progress: skips, start offsets, attempts, panics and waiting output.

use std::sync::Mutex;
use std::sync::atomic::AtomicUsize;

use kafka_troupe::error::SkipError;
use kafka_troupe::{Flush, PartitionClaim};

use super::*;
use crate::exactly_once::transactions::{HOURLY, ON, run_exactly_once};

type Work = Arc<dyn Fn(&PartitionClaim, &Record) -> HandlerResult + Send + Sync>;

/// A partition's actor that leaves its records to a closure.
struct Delegating(PartitionClaim, Work);

impl Actor for Delegating {
    type Context = Context<Self>;
}

impl Handler<Record> for Delegating {
    type Result = HandlerResult;

    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> HandlerResult {
        self.1(&self.0, &record)
    }
}

impl Handler<Flush> for Delegating {
    type Result = HandlerResult;

    fn handle(&mut self, _: Flush, _: &mut Context<Self>) -> HandlerResult {
        Ok(())
    }
}

/// Actors that take 300 ms to load, and are flushed after 5 s.
pub fn actors(
    topic: Subscription,
    start: fn(&PartitionClaim) -> Option<i64>,
    work: impl Fn(&PartitionClaim, &Record) -> HandlerResult + Send + Sync + 'static,
) -> Subscribed {
    let work: Work = Arc::new(work);
    topic.flush_after(secs(5)).handle_partitions(async move |claim| {
        sleep(millis(300)).await;
        start(&claim).inspect(|offset| claim.start_at(*offset));
        anyhow::Ok(Delegating(claim, Arc::clone(&work)))
    })
}

/// Emits the record's offset. The output of the value `large` has 3,000 bytes that no codec compresses.
pub fn emit(out: &Output, record: &Record) -> HandlerResult {
    let mut key = vec![0; if record.text() == "large" { 3_000 } else { 1 }];
    fastrand::Rng::with_seed(1).fill(&mut key);
    Ok(out.emit(record, Outgoing::to(OUT).key(key).value(record.offset().to_string()))?)
}

fn deferring(out: Output, start: fn(&PartitionClaim) -> Option<i64>) -> Subscribed {
    actors(topic(), start, move |claim, record| {
        claim.defer(record);
        emit(&out, record)
    })
}

/// The sorted offsets in the output, once all inputs are committed.
pub async fn emitted(cluster: &TestCluster) -> Vec<i64> {
    group(cluster).until_committed("orders").await;
    let mut offsets = Vec::from_iter(output(cluster).iter().map(|it| it.parse().unwrap()));
    offsets.sort_unstable();
    offsets
}

/// Record 10 of 13 is bad. Skips it or seeks past it, with and without transactions.
fn assert_loses_one_record(way: Way, subscribe: &dyn Fn(Output) -> Subscribed) {
    for (properties, seeks) in [(&[ON][..], true), (&[ON], false), (&[], true), (&[], false)] {
        if !allows_exactly_once(way, !properties.is_empty()) {
            continue;
        }

        run_way_in(Group::Cooperative, way, async |cluster| {
            cluster.brokers().set_max_message_bytes(OUT, 2_000);
            let mut records = [(Some("good"), "x"); 13];
            records[10] = (Some("bad"), "large");
            cluster.brokers().append_keyed(&orders(0), &records);
            let (member, _) = start_with(cluster, properties, subscribe).await;
            let is_named = async || format!("{:?}", member.health().await).contains("offset 10");
            until_async("health names the record", is_named).await;
            assert_mentions(&problems(&member).await, &[r#"skip("orders", 0, 10)"#]);
            match seeks {
                true => timeout(secs(2), member.seek("orders", 0, 11)).await.unwrap().unwrap(),
                false => _ = timeout(secs(2), member.skip("orders", 0, 10)).await.unwrap().unwrap(),
            }
            assert!(matches!(member.skip("orders", 0, 10).await, Err(SkipError::NotBlocking { .. })));
            let mut offsets = emitted(cluster).await;
            if properties.is_empty() {
                offsets.dedup();
            }
            assert_eq!(offsets, [0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 11, 12], "{properties:?}");
            let (count, offset, _) = skipped(&member).await;
            assert_eq!((count, offset, member.health().await), (1, 10, Health::Healthy));
        });
    }
}

#[test]
fn giving_up_a_failed_record_keeps_those_that_wait_for_their_key() {
    assert_loses_one_record(Way::ByKey, &|out| {
        topic().in_flight(InFlight::by_key(16)).handle_async(async move |record| {
            match record.offset() {
                0 => sleep(millis(500)).await,
                10 => return Err(HandlerError::permanent("a bad record")),
                _ => {}
            }
            emit(&out, &record)
        })
    });
}

#[test]
fn giving_up_rejected_output_keeps_the_rest_of_its_batch() {
    for handler in SyncWay::handlers() {
        assert_loses_one_record(handler.way, &|out| {
            handler.subscribe(topic(), Arc::new(move |it| emit(&out, it)))
        });
    }
}

#[test]
fn giving_up_rejected_output_keeps_the_deferred_records() {
    assert_loses_one_record(Way::PartitionActor, &|out| deferring(out, |_| None));
    assert_loses_one_record(Way::PartitionActor, &|out| deferring(out, |_| Some(0)));
}

#[test]
fn a_skip_names_its_mistake_and_changes_nothing() {
    run(async |cluster| {
        produce(cluster, &["x"]);
        produce_batch(cluster, &["x"; 3]);
        cluster.brokers().damage(&orders(0), 1);
        let member = start(cluster, &[], topic().handle_async(async |_| anyhow::Ok(()))).await;
        sleep(secs(2)).await;
        for offset in [i64::MIN, -1, 0, 4, i64::MAX] {
            assert!(matches!(member.skip("orders", 0, offset).await, Err(SkipError::NotBlocking { .. })));
        }
        assert!(matches!(member.skip("orders", 1, 1).await, Err(SkipError::NotOwned(_))));
        assert_mentions(&member.skip("orders", 0, 1).await.unwrap_err().to_string(), &["seek to 4"]);
        member.seek("orders", 0, 4).await.unwrap();
        assert_eq!((committed(cluster, 0), skipped(&member).await.0), (Some(4), 3));
    });
}

#[test]
fn a_seek_past_an_unreadable_batch_keeps_the_records_that_an_abort_has_rewound() {
    run_exactly_once(async |cluster| {
        (0..3).for_each(|_| produce_batch(cluster, &["x"; 2]));
        cluster.brokers().damage(&orders(0), 2);
        let (member, _) =
            start_with(cluster, &HOURLY, |out| with_closure(topic(), Arc::new(move |it| emit(&out, it))))
                .await;
        sleep(secs(2)).await;
        assert_mentions(&problems(&member).await, &[r#"seek("orders", 0, 4)"#]);
        member.pause([orders(0)]).await.unwrap();
        assert_eq!(cluster.brokers().abort_transactions(), 1);
        assert!(member.commit().await.unwrap().all().is_err());
        member.seek("orders", 0, 4).await.unwrap();
        member.resume([orders(0)]).await.unwrap();
        sleep(secs(2)).await;
        member.shutdown().await;
        assert_eq!(output(cluster), ["0", "1", "4", "5"]);
    });
}

#[test]
fn a_postponed_reset_keeps_the_records_that_arrive_during_the_load() {
    run_exactly_once(async |cluster| {
        produce(cluster, &["x"]);
        let _member = start_with(cluster, &[ON, LARGEST], |out| deferring(out, |_| None)).await;
        sleep(millis(150)).await;
        assert_eq!(committed(cluster, 0), None);
        produce(cluster, &["x"]);
        assert_eq!(emitted(cluster).await, [1]);
    });
}

#[test]
fn a_new_group_has_no_offset_until_the_factory_has_answered() {
    run_exactly_once(async |cluster| {
        produce_batch(cluster, &["x"; 3]);
        let _member = start_with(cluster, &[ON, LARGEST], |out| deferring(out, |_| Some(0))).await;
        sleep(secs(10)).await;
        assert_eq!(emitted(cluster).await, [0, 1, 2]);
    });
}

#[test]
fn a_replay_begins_at_the_start_of_the_log_and_keeps_the_committed_offset() {
    for reset in ["earliest", "latest", "none"] {
        run_exactly_once(async |cluster| {
            let (log, _guard) = Log::begin();
            produce(cluster, &["x"; 8]);
            group(cluster).commit("orders", 0, 6);
            cluster.brokers().delete_before(&orders(0), 2);
            let properties = [ON, ("auto.offset.reset", reset)];
            let (member, _) = start_with(cluster, &properties, |out| deferring(out, |_| Some(0))).await;
            assert_eq!((emitted(cluster).await, status(&member).await.records), (vec![6, 7], 6), "{reset}");
            assert_eq!(log.lines().filter(|it| it.contains("replay")).count(), 1);
        });
    }
}

#[test]
fn after_a_panic_delivery_starts_at_the_offset_of_the_claim() {
    run_exactly_once(async |cluster| {
        produce_batch(cluster, &["x"; 6]);
        group(cluster).commit("orders", 0, 2);
        let (calls, sink) = Recorder::pair();
        let subscribed = actors(topic(), PartitionClaim::offset, move |claim, record| {
            sink.push((claim.offset().unwrap(), record.offset()));
            assert_ne!(sink.count(), 3, "a deliberate panic");
            Ok(())
        });
        let _member = start(cluster, &HOURLY, subscribed).await;
        assert_eq!(calls.settled().await, [(2, 2), (2, 3), (2, 4), (4, 4), (4, 5)]);
    });
}

#[test]
fn after_a_recreation_and_a_panic_the_old_start_offset_skips_nothing() {
    run(async |cluster| {
        produce_batch(cluster, &["old"; 10]);
        let (calls, sink) = Recorder::pair();
        let subscribed = actors(
            topic(),
            |_| Some(10),
            move |_, record| {
                sink.push(record.offset());
                assert_ne!(sink.count(), 4, "a deliberate panic");
                Ok(())
            },
        );
        let _member = start(cluster, &[], subscribed).await;
        group(cluster).until_committed("orders").await;
        cluster.delete_topic("orders");
        cluster.create_topic("orders", 1);
        sleep(secs(20)).await;
        produce_batch(cluster, &["new"; 12]);
        assert_eq!(calls.settled().await, Vec::from_iter((0..4).chain(3..12)));
    });
}

#[test]
fn the_output_and_the_receipts_of_an_attempt_fall_with_it() {
    for (properties, acknowledges) in [(&[ON][..], false), (&[ON], true), (&[], false), (&[], true)] {
        run_exactly_once(async |cluster| {
            produce_batch(cluster, &["x"; 2]);
            let (first, has_failed) = (Mutex::new(None), AtomicBool::new(false));
            let work = move |out: &Output, claim: &PartitionClaim, record: &Record| {
                let deferred = (record.clone(), claim.defer(record));
                if record.offset() == 0 {
                    *first.lock().unwrap() = Some(deferred);
                    return Ok(());
                }

                let (first, receipt) = first.lock().unwrap().clone().unwrap();
                emit(out, &first)?;
                if acknowledges {
                    receipt.acknowledge();
                }
                if has_failed.swap(true, SeqCst) { Ok(()) } else { Err("once".into()) }
            };
            let subscribe = |out| actors(topic(), |_| None, move |claim, it| work(&out, claim, it));
            let _member = start_with(cluster, properties, subscribe).await;
            assert_eq!(emitted(cluster).await, [0], "{properties:?}, {acknowledges}");
        });
    }
}

#[test]
fn an_attempt_that_has_ended_can_add_nothing_to_its_retry() {
    for handler in SyncWay::handlers().filter(|handler| handler.way.supports_exactly_once()) {
        run_way_in(Group::Cooperative, handler.way, async |cluster| {
            produce(cluster, &["x"]);
            let (kept, (late, sink)) = (Mutex::new(None), Recorder::pair());
            let work = move |out: &Output, record: &Record| {
                let earlier = kept.lock().unwrap().replace(record.clone()).ok_or("once")?;
                sink.push(format!("{:?}", emit(out, &earlier)));
                emit(out, record)
            };
            let _member = start_with(cluster, &[ON], |out| {
                handler.subscribe(topic(), Arc::new(move |it| work(&out, it)))
            })
            .await;
            assert_eq!(emitted(cluster).await, [0]);
            assert_mentions(&late.next().await, &["attempt", "has ended"]);
        });
    }
}

#[test]
fn the_panic_of_a_closure_is_the_error_of_its_call() {
    run_pipeline(async |cluster| {
        produce_batch(cluster, &["x"; 51]);
        let (bookings, sink) = Recorder::pair();
        let topic =
            topic().in_flight(InFlight::window(16)).on_failure(retry(1).then(Then::DeadLetter(OUT.into())));
        let subscribed = topic.handle_async(async move |record| {
            if record.offset() == 0 {
                sleep(millis(200)).await;
                panic!("no such customer");
            }
            sink.push(record.offset());
            anyhow::Ok(())
        });
        let _member = start(cluster, &[], subscribed).await;
        assert_eq!(bookings.settled().await, Vec::from_iter(1..51));
        let [letter] = cluster.records(OUT).try_into().unwrap();
        assert_eq!(letter.dead_letter().unwrap().reason, "the handler panicked: no such customer");
    });
}

#[test]
fn a_recreated_actor_does_not_get_a_record_that_the_policy_has_settled() {
    for properties in [&[][..], &[ON]] {
        run_exactly_once(async |cluster| {
            produce_batch(cluster, &["x", "error", "panic", "panic", "x"]);
            let topic = topic().on_failure(retry(1).then(Then::DeadLetter(OUT.into())));
            let subscribed = actors(
                topic,
                |_| Some(0),
                |claim, record| {
                    assert_ne!(record.text(), "panic");
                    claim.defer(record);
                    if record.text() == "error" { Err("a bad record".into()) } else { Ok(()) }
                },
            );
            let member = start(cluster, properties, subscribed).await;
            group(cluster).until_committed("orders").await;
            let letters =
                Vec::from_iter(cluster.records(OUT).iter().map(|it| it.dead_letter().unwrap().offset));
            assert_eq!((letters, status(&member).await.streams[0].dead_letters), (vec![1, 2, 3], 3));
        });
    }
}

#[test]
fn the_waiting_output_of_all_partitions_shares_one_limit() {
    run_exactly_once(async |cluster| {
        cluster.create_topic("orders", 10);
        (0..10).for_each(|partition| _ = cluster.brokers().append(&orders(partition), &["large"; 30]));
        outage(cluster, true);
        let calls = Arc::new(AtomicUsize::new(0));
        let counter = Arc::clone(&calls);
        let work = move |out: &Output, claim: &PartitionClaim, record: &Record| {
            counter.fetch_add(1, SeqCst);
            claim.defer(record);
            emit(out, record)
        };
        let subscribe = |out| actors(topic(), |_| None, move |claim, it| work(&out, claim, it));
        let _member = start_with(cluster, &[ON, ("troupe.output.max.bytes", "120000")], subscribe).await;
        sleep(secs(4)).await;
        assert!((10..=40 + 10).contains(&calls.load(SeqCst)), "{calls:?}");
        outage(cluster, false);
        assert_eq!(emitted(cluster).await.len(), 300);
    });
}

#[test]
fn records_that_have_waited_for_their_key_also_wait_for_room() {
    run_pipeline(async |cluster| {
        cluster.brokers().append_keyed(&orders(0), &[(Some("hot"), "large"); 100]);
        outage(cluster, true);
        let subscribe = |out| {
            topic().in_flight(InFlight::by_key(4)).handle_async(async move |record| {
                sleep(millis(10)).await;
                emit(&out, &record)
            })
        };
        let (member, _) =
            start_with(cluster, &[("troupe.output.max.bytes", "30000"), QUICK_COMMIT], subscribe).await;
        sleep(secs(5)).await;
        assert!((1..=10).contains(&status(&member).await.records));
        outage(cluster, false);
        assert_eq!(emitted(cluster).await, Vec::from_iter(0..100));
    });
}

#[test]
fn an_idle_actor_is_flushed_when_other_partitions_need_the_room_of_its_output() {
    run_exactly_once(async |cluster| {
        cluster.create_topic("orders", 2);
        produce(cluster, &["large"; 9]);
        let _member =
            start_with(cluster, &[ON, ("troupe.output.max.bytes", "60000")], |out| deferring(out, |_| None))
                .await;
        sleep(secs(2)).await;
        assert_eq!(committed(cluster, 0), Some(0));
        produce_to(cluster, 1, &["large"; 3]);
        sleep(secs(2)).await;
        assert_eq!((committed(cluster, 0), committed(cluster, 1)), (Some(9), Some(0)));
    });
}

#[test]
fn the_record_that_has_failed_a_whole_batch_is_named_and_can_be_skipped() {
    run_pipeline(async |cluster| {
        produce_batch(cluster, &["x", "x", "bad", "x"]);
        let work =
            |out: &Output, it: &Record| if it.text() == "bad" { Err("bad".into()) } else { emit(out, it) };
        let subscribe = |out| {
            SyncWay::whole_batches()
                .subscribe(topic().on_failure(retry(0)), Arc::new(move |it| work(&out, it)))
        };
        let (member, _) = start_with(cluster, &[QUICK_COMMIT], subscribe).await;
        sleep(secs(1)).await;
        assert_mentions(&problems(&member).await, &["stopped at offset 2"]);
        member.skip("orders", 0, 2).await.unwrap();
        assert_eq!(emitted(cluster).await, [0, 1, 3]);
    });
}

#[test]
fn a_start_offset_does_not_pass_the_unstored_output_of_an_actor_that_has_panicked() {
    run_pipeline(async |cluster| {
        outage(cluster, true);
        produce_batch(cluster, &["x"; 5]);
        let has_panicked = AtomicBool::new(false);
        let work = move |out: &Output, record: &Record| {
            assert!(record.offset() != 4 || has_panicked.swap(true, SeqCst), "a deliberate panic");
            emit(out, record)
        };
        let subscribe = |out| actors(topic(), |claim| Some(claim.offset()? / 2), move |_, it| work(&out, it));
        let _member = start_with(cluster, &[QUICK_COMMIT], subscribe).await;
        sleep(secs(5)).await;
        outage(cluster, false);
        assert_eq!(emitted(cluster).await, [0, 1, 2, 2, 3, 3, 4]);
    });
}

#[test]
fn a_panic_meets_the_policy_although_each_actor_starts_before_the_log() {
    run_pipeline(async |cluster| {
        produce(cluster, &["deleted", "panic", "panic", "x"]);
        cluster.brokers().delete_before(&orders(0), 1);
        let subscribed = actors(
            topic().on_failure(retry(1).then(Then::Skip)),
            |_| Some(0),
            |_, record| {
                assert_ne!(record.text(), "panic");
                Ok(())
            },
        );
        let member = start(cluster, &[], subscribed).await;
        group(cluster).until_handled("orders").await;
        assert_eq!(skipped(&member).await, (2, 2, 2));
    });
}

#[test]
fn a_record_that_panics_meets_its_policy_although_retention_has_deleted_the_start_offset() {
    run_exactly_once(async |cluster| {
        produce(cluster, &["x", "x", "x", "bad", "x"]);
        cluster.brokers().delete_before(&orders(0), 2);
        let subscribed = actors(
            topic().on_failure(retry(2).then(Then::Skip)),
            |_| Some(0),
            |_, record| {
                assert_ne!(record.text(), "bad", "a deliberate panic");
                Ok(())
            },
        );
        let member = start(cluster, &[], subscribed).await;
        group(cluster).until_committed("orders").await;
        assert_eq!(skipped(&member).await, (1, 3, 3));
    });
}
