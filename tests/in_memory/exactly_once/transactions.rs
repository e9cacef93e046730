//! `troupe.exactly.once`. The cluster's records are those that a reader with `read_committed` sees.

use kafka_troupe::producer::Outgoing;
use kafka_troupe::status::TransactionStatus;
use kafka_troupe::{Flush, Output, PartitionClaim};

use crate::harness::*;
use crate::producing::{copy, copying, output, problems, start_with};

pub const ON: Property = ("troupe.exactly.once", "true");
pub const HOURLY: [Property; 3] =
    [ON, ("troupe.transaction.interval.ms", "3600000"), ("transaction.timeout.ms", "7200000")];

pub fn run_exactly_once(test: impl AsyncFnOnce(&TestCluster)) {
    run_in(Group::Cooperative, async |cluster| {
        cluster.create_topic(OUT, 1);
        test(cluster).await;
    });
}

/// Starts a member that copies records, and waits until it owns its partitions.
async fn owning(cluster: &TestCluster, properties: &[Property<'_>]) -> (ConsumerHandle, Output) {
    let started = start_with(cluster, properties, copying).await;
    group(cluster).until_owned("orders").await;
    started
}

pub async fn transactions(handle: &ConsumerHandle) -> TransactionStatus {
    handle.status().await.unwrap().output.unwrap().transactions.unwrap()
}

#[test]
fn a_transaction_covers_an_interval_and_a_revocation_ends_it() {
    in_each(protocols(), async |cluster| {
        [("orders", 2), (OUT, 1)].into_iter().for_each(|(topic, count)| cluster.create_topic(topic, count));
        let (first, out) = owning(cluster, &HOURLY).await;
        let before = transactions(&first).await.committed;
        (0..2).for_each(|partition| produce_to(cluster, partition, &["x"; 50]));
        sleep(secs(2)).await;
        assert_eq!((output(cluster).len(), first.status().await.unwrap().output.unwrap().records), (0, 100));
        cluster.create_topic("audit", 1);
        out.send(Outgoing::to("audit")).await.unwrap();
        assert_eq!((cluster.records("audit").len(), transactions(&first).await.committed), (1, before));
        let (calls, handler) = recording();
        let _second = builder(cluster, "b", &HOURLY)
            .subscription(Subscription::topic("orders").handle(handler))
            .start()
            .await
            .unwrap();
        settled(cluster, 2).await;
        assert_eq!((output(cluster).len(), calls.settled().await.len()), (100, 0));
        produce_to(cluster, (owner(cluster, 1) < owner(cluster, 0)).into(), &["last"]);
        sleep(secs(1)).await;
        assert_eq!((transactions(&first).await.aborted, first.shutdown().await.is_complete()), (0, true));
        assert_eq!(output(cluster).len(), 101);
    });
}

#[test]
fn each_failure_is_retried_resolved_or_aborted_with_its_cause() {
    use ApiKey::*;
    for (api, fate, cause) in [
        (EndTxn, Fate::LoseResponse, None),
        (EndTxn, Fate::Refuse(16), None),
        (AddPartitionsToTxn, Fate::Refuse(51), None),
        (TxnOffsetCommit, Fate::Refuse(14), None),
        (TxnOffsetCommit, Fate::LoseResponse, Some("commit to Kafka")),
        (TxnOffsetCommit, Fate::Refuse(47), Some("InvalidProducerEpoch")),
        (AddOffsetsToTxn, Fate::Refuse(49), Some("InvalidProducerIdMapping")),
        (EndTxn, Fate::Refuse(90), Some("ProducerFenced")),
        (Produce, Fate::Ignore, Some("transaction.timeout.ms")),
    ] {
        run_exactly_once(async |cluster| {
            let (handle, _) = owning(cluster, &[ON, ("socket.timeout.ms", "12000")]).await;
            once(cluster, api, fate);
            produce(cluster, &["0", "1"]);
            group(cluster).until_committed("orders").await;
            let TransactionStatus { aborted, last_abort, .. } = transactions(&handle).await;
            assert_eq!(
                (output(cluster).join(" "), aborted),
                ("0 1".into(), cause.iter().len() as u64),
                "{api:?} {fate:?}"
            );
            assert_mentions(&last_abort.unwrap_or_default(), cause.as_slice());
        });
    }
}

#[test]
fn an_interval_begins_when_the_last_transaction_has_ended() {
    run_exactly_once(async |cluster| {
        let _member = owning(cluster, &[ON, ("troupe.transaction.interval.ms", "2000")]).await;
        once(cluster, ApiKey::EndTxn, Fate::RespondLate(secs(3)));
        produce(cluster, &["0"]);
        until_promptly("the first commit", || output(cluster).len() == 1).await;
        produce(cluster, &["1"]);
        sleep(secs(4)).await;
        assert_eq!(output(cluster), ["0"]);
    });
}

#[test]
fn an_abort_rewinds_without_waiting_for_the_interval() {
    run_exactly_once(async |cluster| {
        let (handle, _) = owning(cluster, &HOURLY).await;
        produce(cluster, &["0"]);
        sleep(secs(1)).await;
        once(cluster, ApiKey::EndTxn, Fate::Refuse(90));
        assert!(handle.commit().await.unwrap().all().is_err());
        sleep(secs(1)).await;
        assert_eq!(handle.status().await.unwrap().output.unwrap().records, 2);
    });
}

#[test]
fn a_commit_that_was_never_confirmed_is_looked_up() {
    run_exactly_once(async |cluster| {
        let (handle, _) = owning(cluster, &[ON]).await;
        cluster.brokers().set_script(|it| match it.api == ApiKey::EndTxn.code() {
            true => Fate::LoseResponse,
            false => Fate::Respond,
        });
        produce(cluster, &["0"]);
        sleep(secs(15)).await;
        let TransactionStatus { aborted, .. } = transactions(&handle).await;
        assert_eq!(
            (output(cluster).len(), aborted, status(&handle).await.partitions[0].committed),
            (1, 0, Some(1))
        );
    });
}

/// Taking the unknown outcome for an abort would repeat the output.
#[test]
fn an_outcome_that_cannot_be_looked_up_stays_unknown_until_the_coordinator_responds() {
    run_exactly_once(async |cluster| {
        let (handle, _) = owning(cluster, &[ON, ("offsets.commit.max.retries", "0")]).await;
        cluster.brokers().set_script(|it| match it.api {
            api if api == ApiKey::EndTxn.code() => Fate::LoseResponse,
            api if api == ApiKey::OffsetFetch.code() => Fate::Close,
            _ => Fate::Respond,
        });
        produce(cluster, &["0"]);
        sleep(secs(20)).await;
        assert_eq!(status(&handle).await.partitions[0].committed, Some(0));
        cluster.brokers().set_script(|_| Fate::Respond);
        sleep(secs(10)).await;
        assert_eq!((output(cluster).len(), transactions(&handle).await.aborted), (1, 0));
        assert_eq!(status(&handle).await.partitions[0].committed, Some(1));
    });
}

/// A process that has replaced the member would have the same transactional id.
#[test]
fn a_static_member_takes_no_new_epoch_while_it_is_outside_its_group() {
    run_exactly_once(async |cluster| {
        let (handle, _) = owning(cluster, &[ON, ("group.instance.id", "i")]).await;
        let new_epochs = Arc::new(std::sync::atomic::AtomicUsize::new(0));
        let counter = Arc::clone(&new_epochs);
        cluster.brokers().set_script(move |it| {
            counter.fetch_add((it.api == ApiKey::InitProducerId.code()).into(), SeqCst);
            let is_ignored = [ApiKey::EndTxn.code(), ApiKey::JoinGroup.code()].contains(&it.api);
            if is_ignored { Fate::Close } else { Fate::Respond }
        });
        produce(cluster, &["0"]);
        sleep(secs(1)).await;
        cluster.expire_session(&handle).await;
        sleep(secs(60)).await;
        assert_eq!(new_epochs.load(SeqCst), 0);
        cluster.brokers().set_script(|_| Fate::Respond);
        group(cluster).until_committed("orders").await;
        assert_eq!(output(cluster).len(), 1);
    });
}

/// Under steady traffic, every later transaction has output of the claim that has replaced the aborted one.
#[test]
fn a_commit_that_an_abort_has_overtaken_fails_without_waiting_for_a_pause_in_the_traffic() {
    run_exactly_once(async |cluster| {
        let (handle, _) = owning(cluster, &[ON]).await;
        let is_over = AtomicBool::new(false);
        cluster.brokers().set_script(move |it| match it.api {
            api if api == ApiKey::TxnOffsetCommit.code() && !is_over.swap(true, SeqCst) => Fate::Ignore,
            api if api == ApiKey::InitProducerId.code() => Fate::RespondLate(millis(500)),
            api if api == ApiKey::EndTxn.code() => Fate::RespondLate(millis(300)),
            _ => Fate::Respond,
        });
        let traffic = async {
            for _ in 0..500 {
                produce(cluster, &["x"]);
                sleep(millis(50)).await;
            }
        };
        let commit = async {
            sleep(secs(1)).await;
            // the transaction is aborted after 10 s, and the traffic lasts for 25 s
            let outcome = timeout(secs(15), handle.commit()).await.expect("the commit ends with the abort");
            outcome.unwrap().all().unwrap_err().to_string()
        };
        let ((), refused) = tokio::join!(traffic, commit);
        assert_mentions(&refused, &["was aborted"]);
        group(cluster).until_committed("orders").await;
        assert_eq!(output(cluster).len(), 500);
    });
}

/// The open transaction has the output of the claim that the stream's restart has replaced.
#[test]
fn a_commit_of_a_renewed_claim_waits_for_the_transaction_of_its_predecessor() {
    run_exactly_once(async |cluster| {
        let (handle, _) = owning(cluster, &HOURLY).await;
        produce(cluster, &["before"]);
        sleep(secs(1)).await;
        // with output of its own, the renewed claim would wait before it requests the commit
        handle.pause([orders(0)]).await.unwrap();
        crash(&handle, "stream-queue/orders-0");
        sleep(secs(1)).await;
        assert_eq!(output(cluster), [""; 0], "the transaction is still open");
        once(cluster, ApiKey::TxnOffsetCommit, Fate::Refuse(ErrorCode::InvalidProducerEpoch.code()));
        handle.commit().await.unwrap().all().unwrap();
        assert_eq!((committed(cluster, 0), transactions(&handle).await.aborted), (Some(0), 1));
        handle.resume([orders(0)]).await.unwrap();
        group(cluster).until_committed("orders").await;
        assert_eq!(output(cluster), ["before"]);
    });
}

/// The renewed claim starts before the offset that its predecessor then commits, so it must be renewed again. The other
/// partition's commits end a transaction within every interval.
#[test]
fn a_claim_that_is_renewed_during_a_commit_continues_although_the_application_keeps_committing() {
    run_exactly_once(async |cluster| {
        cluster.create_topic("orders", 2);
        let builder = builder(cluster, "a", &[ON]);
        let (out, offsets) = (builder.output(), builder.offsets());
        let copying = topic().streams(2).handle_async(async move |record| match record.partition() {
            0 => copy(&out, &record),
            _ => Ok(offsets.commit_record(&record).await.map(drop)?),
        });
        let handle = builder.subscription(copying).start().await.unwrap();
        group(cluster).until_owned("orders").await;
        once(cluster, ApiKey::EndTxn, Fate::RespondLate(secs(2)));
        produce(cluster, &["before"]);
        sleep(millis(500)).await;
        crash(&handle, "stream-queue/orders-0");
        produce(cluster, &["after"]);
        for _ in 0..200 {
            produce_to(cluster, 1, &["traffic"]);
            sleep(millis(50)).await;
        }
        assert_eq!(output(cluster), ["before", "after"]);
        assert_eq!((committed(cluster, 0), transactions(&handle).await.aborted), (Some(2), 0));
    });
}

/// The commits that renew the lease end a transaction within every interval.
#[test]
fn a_claim_that_is_renewed_during_a_long_interval_continues() {
    run_exactly_once(async |cluster| {
        let long = [ON, ("troupe.transaction.interval.ms", "20000"), ("transaction.timeout.ms", "60000")];
        let (handle, _) = owning(cluster, &long).await;
        produce(cluster, &["before"]);
        sleep(secs(1)).await;
        crash(&handle, "stream-queue/orders-0");
        produce(cluster, &["after"]);
        group(cluster).until_committed("orders").await;
        assert_eq!(output(cluster), ["before", "after"]);
    });
}

#[test]
fn an_error_of_the_transaction_coordinator_does_not_blame_the_group_coordinator() {
    for error in [ErrorCode::CoordinatorLoadInProgress, ErrorCode::NotCoordinator] {
        run_exactly_once(async |cluster| {
            let (log, _logging) = Log::begin();
            once(cluster, ApiKey::InitProducerId, Fate::Refuse(error.code()));
            owning(cluster, &[ON]).await;
            let warnings = log.warnings().concat();
            assert_mentions(&warnings, &["transaction coordinator", &format!("{error:?}")]);
            assert!(!warnings.contains("group coordinator"), "{warnings}");
        });
    }
}

/// A broker gives this error if it verifies a Produce request of the same transaction at the same time.
#[test]
fn offsets_whose_verification_was_displaced_are_sent_again_at_once() {
    const LOADING: Fate = Fate::Refuse(ErrorCode::CoordinatorLoadInProgress.code());

    run_exactly_once(async |cluster| {
        let (handle, _) = owning(cluster, &[ON]).await;
        group(cluster).until_committed("orders").await;

        once(cluster, ApiKey::TxnOffsetCommit, LOADING);
        produce(cluster, &["0"]);
        sleep(millis(500)).await;
        assert_eq!(committed(cluster, 0), Some(1));

        // A group coordinator that really is loading gets few requests.
        let (attempts, sink) = Recorder::pair();
        cluster.brokers().set_script(move |request| {
            if request.api != ApiKey::TxnOffsetCommit.code() {
                return Fate::Respond;
            }
            sink.push(());
            LOADING
        });
        produce(cluster, &["1"]);
        sleep(millis(2_500)).await;
        assert_eq!(attempts.count(), 8);

        cluster.brokers().set_script(|_| Fate::Respond);
        group(cluster).until_committed("orders").await;
        assert_eq!(output(cluster), ["0", "1"]);
        assert_eq!(transactions(&handle).await.aborted, 0);
    });
}

#[test]
fn a_delayed_end_cannot_commit_half_of_a_later_transaction() {
    run_exactly_once(async |cluster| {
        let (handle, _) = owning(cluster, &[ON, ("troupe.transaction.interval.ms", "4000")]).await;
        once(cluster, ApiKey::EndTxn, Fate::ApplyLate(secs(6)));
        produce(cluster, &["0"]);
        group(cluster).until_committed("orders").await;
        produce(cluster, &["1"]);
        sleep(millis(500)).await;
        cluster.kill(&handle).await;
        sleep(secs(20)).await;
        assert_eq!(output(cluster).len() as i64, committed(cluster, 0).unwrap());
    });
}

#[test]
fn a_transaction_that_outlasts_a_release_is_aborted() {
    in_each(protocols(), async |cluster| {
        [("orders", 2), (OUT, 1)].into_iter().for_each(|(topic, count)| cluster.create_topic(topic, count));
        let patient = [ON, ("transaction.timeout.ms", "300000"), ("socket.timeout.ms", "300000")];
        let _first = owning(cluster, &patient).await;
        once(cluster, ApiKey::AddOffsetsToTxn, Fate::RespondLate(secs(80)));
        (0..2).for_each(|partition| produce_to(cluster, partition, &["x"]));
        sleep(secs(1)).await;
        let _second = start_with(cluster, &[ON], copying).await;
        sleep(secs(100)).await;
        assert_eq!((output(cluster).len(), group(cluster).lag("orders")), (2, 0));
    });
}

#[test]
fn a_static_member_aborts_its_predecessors_transaction_at_once() {
    run_exactly_once(async |cluster| {
        let properties = [
            ON,
            ("group.instance.id", "i"),
            ("troupe.transactional.id.prefix", "p."),
            ("transaction.timeout.ms", "60000"),
        ];
        let (first, _) = owning(cluster, &properties).await;
        once(cluster, ApiKey::EndTxn, Fate::Ignore);
        produce(cluster, &["0"]);
        sleep(secs(1)).await;
        cluster.kill(&first).await;
        let (second, _) = start_with(cluster, &properties, copying).await;
        sleep(secs(2)).await;
        assert_eq!((output(cluster).len(), transactions(&second).await.id), (1, "p.g-i".into()));
    });
}

#[test]
fn a_rejected_record_stops_only_its_partition_and_a_large_letter_is_compressed() {
    run_exactly_once(async |cluster| {
        [("orders", 2), ("dead", 1)]
            .into_iter()
            .for_each(|(topic, count)| cluster.create_topic(topic, count));
        [OUT, "dead"].iter().for_each(|topic| cluster.brokers().set_max_message_bytes(topic, 400));
        let mut random = fastrand::Rng::with_seed(1);
        let noise: String = std::iter::repeat_with(|| random.alphanumeric()).take(900).collect();
        produce_batch(cluster, &["0", &"bad".repeat(900), "2", &noise, "4"]);
        let subscribe = |out| {
            topic().on_failure(retry(0).then(Then::DeadLetter("dead".into()))).handle_async(async move |it| {
                if it.text().starts_with("badbad") { Err("bad".into()) } else { copy(&out, &it) }
            })
        };
        let (handle, _) = start_with(cluster, &[ON], subscribe).await;
        for _ in 0..60 {
            produce_to(cluster, 1, &["other"]);
            sleep(secs(1)).await;
        }
        assert_eq!(
            (committed(cluster, 0), committed(cluster, 1), output(cluster).len()),
            (Some(3), Some(60), 62)
        );
        assert_mentions(&problems(&handle).await, &["orders-0", "offset 3", "max.message.bytes"]);
        assert_kinds(&handle, &[FaultKind::OutputRejected]).await;
        assert_eq!((transactions(&handle).await.aborted, cluster.records("dead").len()), (5, 1));
        let (metrics, commits) =
            (kafka_troupe::metrics::scrape([&handle]).await, transactions(&handle).await.committed);
        for (name, count) in
            [("troupe_transactions_aborted_total", 5), ("troupe_transactions_committed_total", commits)]
        {
            assert!(
                metrics.lines().any(|it| it.starts_with(name) && it.ends_with(&format!(" {count}"))),
                "{name}"
            );
        }
        handle.seek("orders", 0, 4).await.unwrap();
        group(cluster).until_committed("orders").await;
        assert_eq!((output(cluster).pop().unwrap(), handle.health().await), ("4".into(), Health::Healthy));
    });
}

#[test]
fn seeks_and_changed_topics_commit_in_transactions() {
    in_each(protocols(), async |cluster| {
        cluster.create_topic(OUT, 1);
        let (plain_commits, mut expected) = (requests(cluster, ApiKey::OffsetCommit), String::new());
        let mut adds = async |more: &str| {
            expected += more;
            sleep(secs(20)).await;
            assert_eq!((output(cluster).concat(), group(cluster).lag("orders")), (expected.clone(), 0));
        };
        produce(cluster, &["a", "b"]);
        let (handle, _) = start_with(cluster, &[ON], copying).await;
        adds("ab").await;
        handle.seek("orders", 0, 1).await.unwrap();
        adds("b").await;
        once(cluster, ApiKey::EndTxn, Fate::Refuse(90));
        assert_mentions(&handle.seek("orders", 0, 0).await.unwrap_err().to_string(), &["aborted"]);
        cluster.create_topic("orders", 2);
        produce_to(cluster, 1, &["c"]);
        adds("c").await;
        cluster.delete_topic("orders");
        sleep(secs(1)).await;
        cluster.create_topic("orders", 1);
        produce(cluster, &["d"]);
        adds("d").await;
        assert_eq!(
            (committed(cluster, 0), plain_commits.count(), handle.health().await),
            (Some(1), 0, Health::Healthy)
        );
    });
}

/// Emits the sum of all its partition's records so far, at every third record, which takes a second to finish.
struct Sum(Output, PartitionClaim, i64);

impl Actor for Sum {
    type Context = Context<Self>;
}

impl Handler<Record> for Sum {
    type Result = ResponseFuture<HandlerResult>;

    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> Self::Result {
        let (receipt, is_third) = (self.1.defer(&record), record.offset() % 3 == 2);
        self.2 += record.text().parse::<i64>().unwrap();
        if is_third {
            self.0.emit(&record, Outgoing::to(OUT).value(self.2.to_string())).unwrap();
            receipt.acknowledge();
        }
        Box::pin(futures_util::FutureExt::map(sleep(secs(is_third.into())), Ok))
    }
}

impl Handler<Flush> for Sum {
    type Result = HandlerResult;

    fn handle(&mut self, _: Flush, _: &mut Context<Self>) -> HandlerResult {
        Ok(())
    }
}

#[test]
fn an_abort_recreates_a_partitions_actor_whose_start_offset_neither_repeats_nor_skips_output() {
    for (start, sums) in [(0, "3 6 9"), (8, "3 3 6")] {
        run_exactly_once(async |cluster| {
            let (loads, sink) = Recorder::pair();
            let subscribe = |out: Output| {
                topic().handle_partitions(async move |claim| {
                    sink.push(claim.offset());
                    claim.offset().into_iter().for_each(|_| claim.start_at(start));
                    anyhow::Ok(Sum(out.clone(), claim, 0))
                })
            };
            let _member = start_with(cluster, &[ON], subscribe).await;
            group(cluster).until_owned("orders").await;
            produce(cluster, &["1"; 4]);
            sleep(millis(800)).await;
            assert!(committed(cluster, 0) <= Some(0), "the inputs of an unreleased sum are committed");
            sleep(secs(1)).await;
            assert_eq!(committed(cluster, 0), Some(3));
            once(cluster, ApiKey::EndTxn, Fate::Refuse(90));
            produce(cluster, &["1"; 5]);
            group(cluster).until_committed("orders").await;
            assert_eq!((output(cluster).join(" "), loads.all()), (sums.into(), vec![None, Some(3)]));
        });
    }
}

#[test]
fn output_waits_for_earlier_records_and_an_explicit_commit_ends_the_transaction() {
    run_exactly_once(async |cluster| {
        produce_batch(cluster, &["0", "hung", "2", "3"]);
        let subscribe = |out| {
            topic().in_flight(InFlight::window(4)).handle_async(async move |it| {
                sleep(secs(if it.text() == "hung" { 30 } else { 0 })).await;
                copy(&out, &it)
            })
        };
        let (handle, _) = start_with(cluster, &[ON], subscribe).await;
        sleep(secs(20)).await;
        assert_eq!((output(cluster).len(), committed(cluster, 0)), (1, Some(1)));
        sleep(secs(20)).await;
        assert_eq!(
            (shut_down(cluster, &handle).await, output(cluster).join(" ")),
            (Some(4), "0 hung 2 3".into())
        );

        produce(cluster, &["4"]);
        let (handle, out) = start_with(cluster, &[ON, NO_AUTO_COMMIT], |_| topic().pull()).await;
        let mut stream = handle.streams("orders").remove(0);
        let record = next_record(&mut stream).await;
        copy(&out, &record).unwrap();
        assert_eq!(
            (handle.offsets().commit_record(&record).await.unwrap().offset, output(cluster).len()),
            (5, 5)
        );
        assert_mentions(&copy(&out, &record).unwrap_err().to_string(), &["already acknowledged"]);
    });
}

#[test]
fn what_cannot_work_is_refused_with_the_reason() {
    let error = |cluster: TestCluster, (key, value): Property| {
        cluster.config("g").exactly_once(true).property(key, value).build().unwrap_err().to_string()
    };
    run_exactly_once(async |cluster| {
        assert_mentions(&error(TestCluster::new(), LONG_POLL), &["troupe.exactly.once", "generation"]);
        assert_mentions(&error(TestCluster::kraft(1), ("troupe.coordination", "bridge")), &["bridge"]);
        let uncommitted = ("isolation.level", "read_uncommitted");
        assert_mentions(&error(TestCluster::without_zookeeper(1), uncommitted), &["set read_committed"]);

        let refusal = async || {
            builder(cluster, "a", &[ON])
                .subscription(Subscription::topic("orders").pull())
                .start()
                .await
                .unwrap_err()
                .to_string()
        };
        once(cluster, ApiKey::InitProducerId, Fate::Refuse(53));
        assert_mentions(&refusal().await, &["grant Write on the transactional id g-"]);

        let (handle, _) = owning(cluster, &[ON]).await;
        let apis = [ApiKey::AddPartitionsToTxn.code(), ApiKey::InitProducerId.code()];
        let refuse = |code| {
            cluster.brokers().set_script(move |it| {
                if apis.contains(&it.api) { Fate::Refuse(code) } else { Fate::Respond }
            });
        };
        refuse(15);
        produce(cluster, &["0"]);
        sleep(secs(20)).await;
        assert_mentions(&problems(&handle).await, &["orders-0", "no transaction coordinator"]);
        refuse(53);
        sleep(secs(20)).await;
        assert!(handle.status().await.is_err(), "the member is still running");
        assert_mentions(&handle.shutdown().await.cut_off[0], &["grant Write"]);

        (0..2).for_each(|broker| cluster.brokers().set_generation(broker, Generation::Kafka2_4));
        assert_mentions(&refusal().await, &["needs Kafka 2.5"]);
    });
}
