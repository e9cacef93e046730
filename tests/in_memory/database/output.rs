//! A handler stores each row with its offset, and emits an event for it.

use std::collections::BTreeSet;
use std::sync::Mutex;

use kafka_troupe::Output;
use kafka_troupe::error::StartError;
use kafka_troupe::producer::Outgoing;
use kafka_troupe_actors::testkit::OffsetsFault;

use crate::harness::*;

/// How the start offset reaches the member.
#[derive(Clone, Copy, Debug)]
enum Source {
    Closure,
    Listener,
    /// The listener answers after its timeout.
    LateListener,
}

const SOURCES: [Source; 3] = [Source::Closure, Source::Listener, Source::LateListener];

#[derive(Clone, Default)]
struct Ledger {
    next_offset: Arc<Mutex<i64>>,
    rows: Recorder<i64>,
    deliveries: Recorder<i64>,
}

impl Ledger {
    fn next_offset(&self) -> i64 {
        *self.next_offset.lock().unwrap()
    }

    fn set_next_offset(&self, offset: i64) {
        *self.next_offset.lock().unwrap() = offset;
    }

    async fn join(&self, builder: Builder, source: Source) -> ConsumerHandle {
        let (output, storing, loading) = (builder.output(), self.clone(), self.clone());
        let subscribed = topic().handle_async(async move |record| {
            storing.deliveries.push(record.offset());
            if record.offset() >= storing.next_offset() {
                storing.rows.push(record.offset());
                storing.set_next_offset(record.offset() + 1);
            }
            output.emit(&record, Outgoing::to(OUT).value(record.offset().to_string()))
        });

        let delay = if let Source::LateListener = source { secs(35) } else { secs(0) };
        let builder = match source {
            Source::Closure => {
                builder.on_assigned(async move |_| anyhow::Ok(vec![(orders(0), loading.next_offset())]))
            }
            Source::Listener | Source::LateListener => builder.rebalance_listener(listener(move |notice| {
                let offset = loading.next_offset();
                async move {
                    let Notice::Start(starting) = notice else { return };
                    sleep(delay).await;

                    // A call without partitions, or one that a rebalance has overtaken, refuses the seek.
                    let _ = starting.seek(&orders(0), offset);
                }
            })),
        };
        builder.subscription(subscribed).start().await.unwrap()
    }
}

fn events(cluster: &TestCluster) -> Vec<i64> {
    cluster.records(OUT).iter().map(|event| event.text().parse().unwrap()).collect()
}

fn with_output_in(kind: Group, test: impl AsyncFnOnce(&TestCluster)) {
    run_on(|| cluster_in(kind, 1).topic(OUT, 1), test);
}

/// Stores the rows of 0 to 29, but only the events of 0 to 9 before a crash. A second member then takes over.
async fn crash_with_unstored_events(
    cluster: &TestCluster,
    source: Source,
    properties: &[Property<'_>],
) -> Ledger {
    let ledger = Ledger::default();
    produce_batch(cluster, &["x"; 10]);
    let first = ledger.join(builder(cluster, "a", properties).emits_for_repeats(), source).await;
    sleep(secs(40)).await;
    group(cluster).until_committed("orders").await;

    cluster.brokers().refuse_produce(OUT, Some(ErrorCode::NotEnoughReplicas));
    produce_batch(cluster, &["x"; 20]);
    ledger.rows.reaches(30).await;
    cluster.kill(&first).await;
    cluster.brokers().refuse_produce(OUT, None);

    let _second = ledger.join(builder(cluster, "b", properties).emits_for_repeats(), source).await;
    sleep(secs(120)).await;
    group(cluster).until_committed("orders").await;

    assert_eq!(ledger.rows.all(), Vec::from_iter(0..30), "{source:?}");
    ledger
}

#[test]
fn with_transactions_a_crash_loses_and_repeats_no_event() {
    for source in SOURCES {
        on_brokers(async |cluster| {
            crash_with_unstored_events(cluster, source, &[EXACTLY_ONCE]).await;
            assert_eq!(events(cluster), Vec::from_iter(0..30), "{source:?}");
        });
    }
}

#[test]
fn without_transactions_a_crash_loses_no_event_of_handlers_that_emit_for_repeats() {
    for kind in owning_groups().filter(|kind| *kind != Group::None) {
        for source in SOURCES {
            with_output_in(kind, async |cluster| {
                crash_with_unstored_events(cluster, source, &[]).await;
                assert_eq!(BTreeSet::from_iter(events(cluster)), BTreeSet::from_iter(0..30), "{source:?}");
            });
        }
    }
}

#[test]
fn a_lowered_offset_replays_its_rows_and_with_transactions_no_events() {
    for source in SOURCES {
        on_brokers(async |cluster| {
            let ledger = Ledger::default();
            let declared = |id| builder(cluster, id, &[EXACTLY_ONCE]).emits_for_repeats();
            produce_batch(cluster, &["x"; 10]);
            let first = ledger.join(declared("a"), Source::Closure).await;
            group(cluster).until_committed("orders").await;
            first.shutdown().await;

            ledger.set_next_offset(4);
            ledger.rows.unread();
            let _second = ledger.join(declared("b"), source).await;
            sleep(secs(40)).await;
            assert_eq!(committed(cluster, 0), Some(10));

            produce_batch(cluster, &["x"; 2]);
            group(cluster).until_committed("orders").await;
            assert_eq!(ledger.rows.unread(), Vec::from_iter(4..12), "{source:?}");
            assert_eq!(events(cluster), Vec::from_iter(0..12), "{source:?}");
        });
    }
}

/// Otherwise the next owner would find no committed offset either, and trust the stored one.
#[test]
fn a_first_start_is_committed_before_its_records_are_delivered() {
    for source in [Source::Closure, Source::Listener] {
        for kind in [Group::ZooKeeper, Group::Cooperative] {
            with_output_in(kind, async |cluster| {
                let ledger = Ledger::default();
                ledger.set_next_offset(5);
                cluster.brokers().spoil_offsets(OffsetsFault::CommitLate(secs(2)));
                produce_batch(cluster, &["x"; 10]);

                let _member =
                    ledger.join(builder(cluster, "a", &[DAILY_COMMIT]).emits_for_repeats(), source).await;
                assert_eq!(
                    (ledger.deliveries.next().await, committed(cluster, 0)),
                    (5, Some(5)),
                    "{source:?}"
                );
            });
        }
    }
}

/// The default reset would go to the end, past records that have no rows.
#[test]
fn if_retention_has_deleted_the_committed_offset_the_partition_starts_at_the_beginning() {
    for source in [Source::Closure, Source::Listener] {
        on_brokers(async |cluster| {
            let ledger = Ledger::default();
            ledger.set_next_offset(8);
            produce(cluster, &["x"; 12]);
            group(cluster).commit("orders", 0, 2);
            cluster.brokers().delete_before(&orders(0), 5);

            let _member = ledger.join(builder(cluster, "a", &[LARGEST]).emits_for_repeats(), source).await;
            group(cluster).until_committed("orders").await;
            assert_eq!((ledger.rows.all(), events(cluster)), (Vec::from_iter(8..12), Vec::from_iter(5..12)));
        });
    }
}

#[test]
fn a_deliberate_seek_passes_the_committed_offset_and_overrules_a_stored_one() {
    for source in [Source::Closure, Source::Listener] {
        on_brokers(async |cluster| {
            let (values, factory) = recording();
            produce(cluster, &["0", "1", "2", "3"]);
            group(cluster).commit("orders", 0, 1);

            let declared = builder(cluster, "a", &[]).emits_for_repeats();
            let loading = match source {
                Source::Closure => declared.on_assigned(async |_| {
                    sleep(secs(10)).await;
                    anyhow::Ok(vec![(orders(0), 0)])
                }),
                _ => declared.rebalance_listener(listener(|notice| async {
                    let Notice::Start(starting) = notice else { return };
                    sleep(secs(10)).await;
                    starting.seek(&orders(0), 0).unwrap();
                })),
            };
            let member = loading.subscription(topic().handle(factory)).start().await.unwrap();
            sleep(secs(5)).await;

            member.seek("orders", 0, 3).await.unwrap();
            sleep(secs(10)).await;
            assert_eq!(values.all(), ["3"], "{source:?}");
        });
    }
}

#[test]
fn the_declaration_is_refused_where_no_commit_shows_the_stored_output() {
    let refusal = async |cluster: &TestCluster, properties: &[Property<'_>]| {
        let builder = builder(cluster, "a", properties).emits_for_repeats();
        let error = builder.subscription(topic().handle(recording().1)).start().await.unwrap_err();

        assert!(matches!(error, StartError::Subscription(_)), "{error:?}");
        error.to_string()
    };

    on_brokers(async |cluster| {
        assert_mentions(&refusal(cluster, &[NO_AUTO_COMMIT]).await, &["commit_after"]);
    });
    run_in(Group::None, async |cluster| assert_mentions(&refusal(cluster, &[]).await, &["join a group"]));
    run_in(Group::Share, async |cluster| assert_mentions(&refusal(cluster, &[]).await, &["Record::id"]));
}

/// The database was restored to offset 7. A row of record 10 would make the records from there on look like repeats.
#[test]
fn a_partition_waits_for_a_late_listener_whose_offset_is_behind_the_committed_one() {
    for kind in [Group::ZooKeeper, Group::Cooperative] {
        with_output_in(kind, async |cluster| {
            let ledger = Ledger::default();
            ledger.set_next_offset(7);
            produce_batch(cluster, &["x"; 13]);
            group(cluster).commit("orders", 0, 10);

            let member =
                ledger.join(builder(cluster, "a", &[]).emits_for_repeats(), Source::LateListener).await;
            fault_with(&member, "holds up orders-0").await;

            member.run_to_end().await.unwrap();
            assert_eq!(ledger.rows.all(), Vec::from_iter(7..13));
        });
    }
}

/// The committed offset is then ahead of the stored one, although the store was not restored.
#[test]
fn records_that_were_passed_without_output_get_their_events_if_they_get_rows_later() {
    for restored_to in [5, 2] {
        on_brokers(async |cluster| {
            let ledger = Ledger::default();
            let declared = |id| builder(cluster, id, &[EXACTLY_ONCE]).emits_for_repeats();
            produce_batch(cluster, &["x"; 5]);
            let first = ledger.join(declared("a"), Source::Closure).await;
            group(cluster).until_committed("orders").await;

            first.pause([orders(0)]).await.unwrap();
            produce_batch(cluster, &["x"; 5]);
            first.seek("orders", 0, 10).await.unwrap();
            assert_eq!(shut_down(cluster, &first).await, Some(10));

            ledger.set_next_offset(restored_to);
            ledger.rows.unread();
            let _second = ledger.join(declared("b"), Source::Closure).await;
            sleep(secs(20)).await;
            assert_eq!(ledger.rows.unread(), Vec::from_iter(restored_to..10));
            assert_eq!(events(cluster), Vec::from_iter(0..10));
        });
    }
}

/// Starts a transactional member whose store has `offset`, and shuts it down when it has caught up.
async fn run_from(cluster: &TestCluster, offset: i64, subscribe: impl FnOnce(Output) -> Subscribed) {
    let builder = builder(cluster, "a", &[EXACTLY_ONCE]).emits_for_repeats();
    let subscribed = subscribe(builder.output());
    let loading = builder.on_assigned(async move |_| anyhow::Ok(vec![(orders(0), offset)]));

    let member = loading.subscription(subscribed).start().await.unwrap();
    sleep(secs(20)).await;
    member.shutdown().await.into_result().unwrap();
}

#[test]
fn the_dropped_output_of_a_failed_call_does_not_count_as_written() {
    on_brokers(async |cluster| {
        produce_batch(cluster, &["x"; 3]);

        for (stored, last_fails) in [(0, true), (2, false)] {
            run_from(cluster, stored, |output| {
                topic().on_failure(super::lettering()).handle_async(async move |record| {
                    output.emit(&record, Outgoing::to(OUT).value(record.offset().to_string()))?;
                    anyhow::ensure!(!last_fails || record.offset() < 2, "a bad record");
                    Ok(())
                })
            })
            .await;
        }
        assert_eq!((events(cluster), letters(cluster)), (vec![0, 1, 2], vec![2]));
    });
}

/// Runs like [`run_from`], with a handler that fails for these offsets.
async fn run_failing(cluster: &TestCluster, stored: i64, bad: &'static [i64]) {
    run_from(cluster, stored, |output| {
        topic().on_failure(super::lettering()).handle_async(async move |record| {
            anyhow::ensure!(!bad.contains(&record.offset()), "a bad record");
            Ok(output.emit(&record, Outgoing::to(OUT).value(record.offset().to_string()))?)
        })
    })
    .await;
}

#[test]
fn a_restart_before_the_last_dead_letters_does_not_write_them_again() {
    on_brokers(async |cluster| {
        cluster.brokers().set_leader_epoch(&orders(0), 0);
        produce_batch(cluster, &["x"; 5]);

        for stored in [0, 3, 3] {
            run_failing(cluster, stored, &[3, 4]).await;
            assert_eq!((events(cluster), letters(cluster)), (vec![0, 1, 2], vec![3, 4]));
            assert_eq!(committed(cluster, 0), Some(5));
        }
    });
}

#[test]
fn a_replayed_record_that_fails_for_the_first_time_gets_one_dead_letter() {
    on_brokers(async |cluster| {
        produce_batch(cluster, &["x"; 6]);
        run_failing(cluster, 0, &[2, 5]).await;

        for _ in 0..2 {
            run_failing(cluster, 1, &[2, 3, 5]).await;
            assert_eq!((events(cluster), letters(cluster)), (vec![0, 1, 3, 4], vec![2, 5, 3]));
        }
    });
}

/// Otherwise the store would pass the record, and a crash would lose the letter.
#[test]
fn later_records_of_a_replay_wait_for_its_letter() {
    for way in [Way::Actor, Way::Closure, Way::Batches, Way::ByPartition, Way::GatheredClosure] {
        on_brokers(async |cluster| {
            super::produce_one_bad_record(cluster);
            run_failing(cluster, 0, &[]).await;

            let database = super::Database::default();
            super::letters_are_delayed(cluster, true);
            let declared = builder(cluster, "a", &[EXACTLY_ONCE]).emits_for_repeats();
            let loading = declared.on_assigned(async |_| anyhow::Ok(vec![(orders(0), 0)]));
            let _member = loading.subscription(database.subscribe(way)).start().await.unwrap();

            sleep(secs(20)).await;
            assert_eq!(database.rows.unread(), Vec::from_iter(0..10), "{way:?}");

            super::letters_are_delayed(cluster, false);
            sleep(secs(20)).await;
            assert_eq!((database.rows.unread(), letters(cluster)), (Vec::from_iter(11..30), vec![10]));
        });
    }
}

#[test]
fn a_letter_of_a_replay_is_listed_before_the_next_crash() {
    on_brokers(async |cluster| {
        // The commits that renew the lease cover only the first partition.
        cluster.create_topic("orders", 2);
        produce_to(cluster, 1, &["x"; 3]);

        for last_fails in [false, true, true] {
            let builder =
                builder(cluster, "a", &[EXACTLY_ONCE, ("group.instance.id", "a")]).emits_for_repeats();
            let output = builder.output();
            let subscribed = topic().on_failure(super::lettering()).handle_async(async move |record| {
                anyhow::ensure!(!last_fails || record.offset() < 2, "a bad record");
                Ok(output.emit(&record, Outgoing::to(OUT).value("event"))?)
            });

            let loading = builder.on_assigned(async |_| anyhow::Ok(vec![(orders(1), 0)]));
            let member = loading.subscription(subscribed).start().await.unwrap();
            sleep(secs(20)).await;
            cluster.kill(&member).await;
        }
        assert_eq!(letters(cluster), [2]);
    });
}

#[test]
fn a_replay_loses_no_letter_of_a_record_that_is_older_than_all_listed_ones() {
    const LISTED: &[i64] = &[10, 12, 14, 16, 18, 20, 22, 24, 26, 28, 30, 32, 34, 36, 38, 40];

    on_brokers(async |cluster| {
        produce_batch(cluster, &["x"; 42]);
        run_failing(cluster, 0, LISTED).await;
        run_failing(cluster, 3, &[5, 40]).await;

        assert_eq!(letters(cluster), [LISTED, &[5]].concat());
    });
}

#[test]
fn a_record_that_has_taken_the_offset_of_a_dead_letter_gets_its_own() {
    on_brokers(async |cluster| {
        cluster.brokers().set_leader_epoch(&orders(0), 0);
        produce(cluster, &["x"; 2]);
        run_failing(cluster, 0, &[1]).await;

        cluster.brokers().truncate(&orders(0), 1);
        produce(cluster, &["other"]);
        run_failing(cluster, 1, &[1]).await;
        assert_eq!(letters(cluster), [1, 1]);
    });
}

#[test]
fn without_leader_epochs_a_reset_lets_the_new_records_get_their_letters() {
    on_brokers(async |cluster| {
        produce(cluster, &["bad"; 3]);
        let storing = builder(cluster, "a", &[EXACTLY_ONCE, EARLIEST]).stores_offsets();
        let failing = topic()
            .on_failure(super::lettering())
            .handle_async(async |_| -> anyhow::Result<()> { anyhow::bail!("a bad record") });
        let _member = storing.subscription(failing).start().await.unwrap();
        sleep(secs(20)).await;

        cluster.brokers().truncate(&orders(0), 0);
        produce(cluster, &["other"]);
        sleep(secs(60)).await;
        assert_eq!(letters(cluster), [0, 1, 2, 0]);
    });
}

#[test]
fn a_total_counts_as_the_output_of_its_whole_batch() {
    on_brokers(async |cluster| {
        produce_batch(cluster, &["x"; 10]);

        for stored in [0, 7] {
            run_from(cluster, stored, |output| {
                topic().handle_batches_async(10, async move |batch| {
                    let first = batch.records().next().unwrap();
                    output.emit_total(&first, Outgoing::to(OUT).value(batch.len().to_string()))
                })
            })
            .await;
        }
        assert_eq!(events(cluster), [10]);
    });
}
