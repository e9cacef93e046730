//! The rows about consumers.

use kafka_troupe::decoder::Utf8;
use kafka_troupe::testkit::TestRecord;

use super::*;

const MANUAL_STORE: Property = ("enable.auto.offset.store", "false");
const MANUAL_COMMIT: Property = ("enable.auto.commit", "false");

/// `StreamConsumer::recv`, `stream`
#[test]
fn a_handler_and_a_pull_loop_continue_where_they_stopped() {
    follow(&[], async |cluster| {
        let store = backlog(cluster);
        assert_hands_over(cluster, &start(cluster, &[], storing(topic(), &store)).await, &store).await;
    });
    follow(&[], async |cluster| {
        let (store, (member, mut stream)) = (backlog(cluster), pull(cluster, &[]).await);
        let pulling = async {
            while let Some(record) = stream.next().await {
                work(&record.unwrap(), &store).await;
            }
        };
        tokio::join!(pulling, assert_hands_over(cluster, &member, &store));
    });
}

/// `BaseConsumer::poll`
#[test]
fn a_blocking_loop_that_ends_leaves_its_unfinished_record() {
    // another thread cannot follow the paused clock
    System::new().block_on(async {
        let cluster = &configured(&[("consumer.timeout.ms", "60000")]).topic("orders", 1);
        let (store, (member, stream)) = (backlog(cluster), pull(cluster, &[]).await);
        let sink = store.clone();
        let thread = std::thread::spawn(move || {
            let records = stream.blocking().map(Result::unwrap).take_while(|record| record.offset() < 140);
            records.for_each(|record| sink.push(record.text().into_owned()));
        });
        until_promptly("the loop ends", || thread.is_finished()).await;
        thread.join().unwrap();
        member.shutdown().await;
        assert_successor_completes(cluster, &store).await;
    });
}

/// `BorrowedMessage`, `detach`
#[test]
fn a_clone_of_a_record_shares_its_bytes_and_outlives_the_member() {
    follow(&[], async |cluster| {
        let (store, (member, mut stream)) = (backlog(cluster), pull(cluster, &[]).await);
        work(&next_record(&mut stream).await, &store).await;
        let record = next_record(&mut stream).await;
        let kept = record.clone();
        assert!(std::ptr::eq(kept.value().unwrap(), record.value().unwrap()));
        next(&mut stream).await;
        drop((record, stream));
        assert_eq!(shut_down(cluster, &member).await, Some(1), "the clone holds back the commit");
        assert_eq!(kept.text(), cluster.records("orders")[1].text());
        assert_successor_completes(cluster, &store).await;
    });
}

/// `payload`, `payload_view`
#[test]
fn the_decoder_stops_at_invalid_text_which_text_replaces() {
    follow(&[], async |cluster| {
        cluster.produce("orders", "valid");
        cluster.produce("orders", TestRecord::value([0xff]));
        let member = start(cluster, &[], topic().decoder(Utf8).pull()).await;
        let mut decoded = member.decoded_streams::<String>("orders").unwrap().remove(0);
        assert_eq!(decoded.next().await.unwrap().unwrap().decoded(), "valid");
        assert_eq!(decoded.next().await.unwrap().unwrap_err().offset, 1);
        member.shutdown().await;
        let record = next_record(&mut pull(cluster, &[]).await.1).await;
        assert_eq!((record.value(), &*record.text()), (Some(&[0xff][..]), "\u{fffd}"));
    });
}

/// Reads two topics through a restart.
async fn assert_reads_both(cluster: &TestCluster, topics: [&str; 2], subscription: fn() -> Subscription) {
    for (number, topic) in numbers().iter().zip(topics.iter().cycle()) {
        cluster.create_topic(topic, 1);
        cluster.produce(topic, TestRecord::value(number.as_str()));
    }
    let store = Recorder::default();
    let member = start(cluster, &[], storing(subscription(), &store)).await;
    midway(&store).await;
    member.shutdown().await;
    start(cluster, &[], storing(subscription(), &store)).await;
    let mut stored = store.settled().await;
    stored.sort_by_key(|number| number.parse::<usize>().unwrap());
    assert_eq!(stored, numbers());
}

/// `subscribe(&["a", "b"])`
#[test]
fn a_list_of_topics_is_read() {
    follow(&[], async |cluster| {
        assert_reads_both(cluster, ["a", "b"], || Subscription::topics(["a", "b"])).await;
    });
}

/// `subscribe(&["^feed-"])`
#[test]
fn the_topics_of_a_pattern_are_read() {
    let matching = || Subscription::matching(TopicFilter::white_list("feed-.*").unwrap());
    follow(&[], async |cluster| assert_reads_both(cluster, ["feed-a", "feed-b"], matching).await);
}

/// `assign`
#[test]
fn a_member_without_a_group_continues_at_the_offset_that_the_application_has_stored() {
    follow(&[("troupe.coordination", "none"), ("auto.offset.reset", "earliest")], async |cluster| {
        let store = backlog(cluster);
        cluster.create_topic("orders", 2);
        produce_to(cluster, 1, &["not assigned"]);
        let assign = async || {
            let next = store.all().last().map_or(0, |offset| offset.parse::<i64>().unwrap() + 1);
            let builder =
                builder(cluster, "a", &[]).partitions("orders", [0]).start_offsets([(orders(0), next)]);
            builder.subscription(storing(topic(), &store)).start().await.unwrap()
        };
        let member = assign().await;
        midway(&store).await;
        member.shutdown().await;
        assert!(store.count() < ALL);
        assign().await.run_to_end().await.unwrap();
        assert_eq!(store.all(), numbers());
    });
}

/// `KafkaError::PartitionEOF`
#[test]
fn the_end_of_a_partition_is_reported_only_after_its_last_record() {
    follow(&[], async |cluster| {
        let store = backlog(cluster);
        let member = start(cluster, &[], storing(topic(), &store)).await;
        let stop = async {
            midway(&store).await;
            member.shutdown().await
        };
        assert!(tokio::join!(member.partition_caught_up("orders", 0), stop).0.is_err());
        let successor = start(cluster, &[], storing(topic(), &store)).await;
        successor.partition_caught_up("orders", 0).await.unwrap();
        assert_eq!(store.all(), numbers());
        successor.run_to_end().await.unwrap();
        assert_eq!(group(cluster).committed("orders", 0), Some(ALL as i64));
    });
}

/// `store_offset_from_message`
#[test]
fn a_task_acknowledges_its_record_with_a_token() {
    follow(&[MANUAL_STORE], async |cluster| {
        let (store, (member, mut stream)) = (backlog(cluster), pull(cluster, &[]).await);
        for delay in 0..ALL as u64 {
            let (record, store) = (next_record(&mut stream).await, store.clone());
            let token = record.ack_token().unwrap();
            // the later tasks end with the process
            actix::spawn(timeout(secs(10), async move {
                sleep(secs(delay)).await;
                work(&record, &store).await;
                token.ack();
            }));
        }
        member.shutdown().await;
        assert_successor_completes(cluster, &store).await;
    });
}

/// `enable.auto.offset.store`
#[test]
fn a_collecting_loop_commits_only_what_it_has_stored() {
    follow(&[MANUAL_STORE], async |cluster| {
        let (store, (member, mut stream)) = (backlog(cluster), pull(cluster, &[]).await);
        let collecting = async {
            let mut rows = Vec::new();
            while let Some(record) = stream.next().await {
                rows.push(record.unwrap().text().into_owned());
                if rows.len() == 100 {
                    rows.drain(..).for_each(|row| store.push(row));
                    stream.ack();
                }
            }
            assert_eq!(rows.len(), 50);
        };
        tokio::join!(collecting, assert_hands_over(cluster, &member, &store));
    });
}

/// Kills a member whose loop has called `commit` after each of 50 records.
fn assert_commits_survive(commit: impl AsyncFn(&ConsumerHandle, &mut KafkaStream, &Record)) {
    for properties in [&[MANUAL_COMMIT][..], &[MANUAL_COMMIT, MANUAL_STORE]] {
        follow(properties, async |cluster| {
            let (store, (member, mut stream)) = (backlog(cluster), pull(cluster, &[]).await);
            while store.count() < 50 {
                let record = next_record(&mut stream).await;
                work(&record, &store).await;
                commit(&member, &mut stream, &record).await;
            }
            next(&mut stream).await;
            cluster.kill(&member).await;
            assert_successor_completes(cluster, &store).await;
        });
    }
}

/// `commit_message`
#[test]
fn a_committed_record_is_not_repeated() {
    assert_commits_survive(async |member, _, record| {
        _ = member.offsets().commit_record(record).await.unwrap();
    });
}

/// `commit_consumer_state`
#[test]
fn a_commit_covers_the_acknowledged_records() {
    assert_commits_survive(async |member, stream, _| {
        stream.ack();
        member.commit().await.unwrap().all().unwrap();
    });
}

/// `ConsumerContext::pre_rebalance`, `post_rebalance`
#[test]
fn a_closure_and_a_partitions_actor_flush_before_the_hand_over() {
    follow(&[], async |cluster| {
        let (store, buffer) = (backlog(cluster), Recorder::default());
        let (from, to) = (buffer.clone(), store.clone());
        let member = builder(cluster, "a", &[]).on_revoked(async move |_| {
            sleep(secs(1)).await;
            from.unread().into_iter().for_each(|row| to.push(row));
            anyhow::Ok(())
        });
        let member = member.subscription(storing(topic(), &buffer)).start().await.unwrap();
        midway(&buffer).await;
        member.shutdown().await;
        assert_successor_completes(cluster, &store).await;
    });
    follow(&[], async |cluster| {
        let store = crate::state::counter::Store::default();
        produce_batch(cluster, &["slow"; ALL]);
        for handled in [50, ALL] {
            let member = start(cluster, &[], store.subscribe(topic())).await;
            store.handled.reaches(handled).await;
            member.shutdown().await;
        }
        assert_eq!((store.saved(0), store.handled.count()), (Some((150, 150)), ALL));
    });
}

/// `partition.assignment.strategy`
#[test]
fn a_client_with_the_assignors_of_librdkafka_can_return() {
    follow(&[], async |cluster| {
        let store = backlog(cluster);
        let member = start(cluster, &[], storing(topic(), &store)).await;
        midway(&store).await;
        let old = builder(cluster, "old", &[("partition.assignment.strategy", "range,roundrobin")]);
        old.subscription(storing(topic(), &store)).start().await.unwrap();
        member.shutdown().await;
        assert_eq!(store.settled().await, numbers());
    });
}

/// `auto.commit.interval.ms=0`
#[test]
fn an_interval_of_zero_alone_is_refused() {
    follow(&[("auto.commit.interval.ms", "0")], async |cluster| {
        assert_mentions(&cluster.config("g").build().unwrap_err().to_string(), &["enable.auto.commit=false"]);
    });
}

/// `enable.auto.commit=false`
#[test]
fn without_automatic_commits_a_handler_commits_nothing() {
    follow(&[MANUAL_COMMIT], async |cluster| {
        let ((log, _logged), store) = (Log::begin(), backlog(cluster));
        let member = start(cluster, &[], storing(topic(), &store)).await;
        midway(&store).await;

        assert_eq!(shut_down(cluster, &member).await, None);
        assert_eq!(log.count("remove enable.auto.commit=false"), 1);
    });
}

/// `auto.offset.reset`
#[test]
fn a_new_group_skips_the_existing_records_only_if_it_is_told_to() {
    follow(&[("auto.offset.reset", "latest")], async |cluster| {
        produce(cluster, &["old"]);
        let (_member, mut stream) = pull(cluster, &[]).await;

        until("the start is committed", || committed(cluster, 0).is_some()).await;
        assert_delivered(cluster, &mut stream, "new").await;
    });
}

/// `max.poll.interval.ms`
#[test]
fn a_timeout_ends_a_call_that_hangs() {
    follow(&[("max.poll.interval.ms", "45000")], async |cluster| {
        let (store, has_hung) = (backlog(cluster), AtomicBool::new(false));
        let sink = store.clone();
        let subscribed = topic().timeout(secs(50)).handle_async(async move |record| {
            if !has_hung.swap(true, SeqCst) {
                std::future::pending::<()>().await;
            }
            work(&record, &sink).await;
            anyhow::Ok(())
        });
        assert_hands_over(cluster, &start(cluster, &[], subscribed).await, &store).await;
    });
}

/// `check.crcs`
#[test]
fn a_damaged_batch_is_neither_delivered_nor_committed() {
    follow(&[], async |cluster| {
        let store = backlog(cluster);
        cluster.brokers().damage(&orders(0), 50);
        let member = start(cluster, &[], storing(topic(), &store)).await;
        assert_eq!(store.settled().await.len(), 50);
        assert_mentions(&halted(&member).await.why.to_lowercase(), &["checksum"]);
        member.shutdown().await;
        cluster.brokers().damage(&orders(0), 50);
        assert_successor_completes(cluster, &store).await;
    });
}

/// Appends `count` records of 100 kB.
fn large_backlog(cluster: &TestCluster, count: usize) {
    produce(cluster, &vec![&*"x".repeat(100_000); count]);
}

/// `queued.min.messages`, `queued.max.messages.kbytes`
#[test]
fn the_byte_limit_bounds_the_prefetched_records() {
    for (property, is_bounded) in [
        (("queued.min.messages", "1"), false),
        (("queued.max.messages.kbytes", "1024"), true),
        (("troupe.queued.max.bytes", "1048576"), true),
    ] {
        follow(&[property], async |cluster| {
            large_backlog(cluster, 40);
            let (member, mut stream) = pull(cluster, &[]).await;
            take(&mut stream, 2).await;
            sleep(secs(5)).await;
            let fetched = status(&member).await.partitions[0].fetched;
            assert_eq!(fetched < 15, is_bounded, "{fetched}");
            drop(stream);
            assert_eq!(shut_down(cluster, &member).await, Some(1));
        });
    }
}

/// `fetch.message.max.bytes`, `fetch.max.bytes`
#[test]
fn fetches_grow_once_their_sizes_are_removed() {
    for sizes in [&[][..], &[("fetch.message.max.bytes", "1048576")], &[("fetch.max.bytes", "52428800")]] {
        follow(sizes, async |cluster| {
            large_backlog(cluster, 200);
            cluster.brokers().set_pace(Arc::new(|| millis(10)));
            let (member, mut stream) = pull(cluster, &[]).await;
            take(&mut stream, 150).await;
            let broker = status(&member).await.brokers.remove(0);
            assert_eq!(broker.requests < 10, sizes.is_empty(), "{broker:?}");
            stream.ack();
            assert_eq!(shut_down(cluster, &member).await, Some(150));
        });
    }
}

/// `store_offset_from_message` of a later record
#[test]
fn one_token_acknowledges_the_earlier_records_and_no_later_one() {
    follow(&[MANUAL_STORE], async |cluster| {
        let (store, (member, mut stream)) = (backlog(cluster), pull(cluster, &[]).await);
        let mut tokens = Vec::new();
        for _ in 0..60 {
            let record = next_record(&mut stream).await;
            tokens.push(record.ack_token().unwrap());
            if record.offset() < 50 {
                work(&record, &store).await;
            }
        }

        tokens.swap_remove(49).ack_with_earlier();
        assert_eq!(shut_down(cluster, &member).await, Some(50));
        assert_successor_completes(cluster, &store).await;
    });
}

/// `seek`
#[test]
fn a_loop_retries_a_record_by_seeking_back() {
    follow(&[], async |cluster| {
        let (store, (member, mut stream)) = (backlog(cluster), pull(cluster, &[]).await);
        let pulling = async {
            let mut attempts = 0;
            while let Some(record) = stream.next().await.transpose().unwrap() {
                attempts += 1;
                if attempts % 2 == 0 {
                    work(&record, &store).await;
                } else {
                    sleep(WORK).await;
                    let _ = stream.seek(record.topic(), record.partition(), record.offset()).await;
                }
            }
        };
        tokio::join!(pulling, assert_hands_over(cluster, &member, &store));
    });
}

/// `Offset::Beginning`, `Offset::End`
#[test]
fn a_seek_finds_the_oldest_record_and_the_end() {
    follow(&[], async |cluster| {
        backlog(cluster);
        cluster.brokers().delete_before(&orders(0), 20);
        let (member, mut stream) = pull(cluster, &[]).await;
        take(&mut stream, 5).await;

        assert_eq!(stream.seek_to_beginning("orders", 0).await.unwrap(), 20);
        assert_eq!(next(&mut stream).await, "20");
        assert_eq!(stream.seek_to_end("orders", 0).await.unwrap(), ALL as i64);
        assert_delivered(cluster, &mut stream, "new").await;
        stream.ack();

        assert_eq!(member.seek_to_beginning("orders", 0).await.unwrap(), 20);
        assert_eq!(committed(cluster, 0), Some(20));
        assert_eq!(member.seek_to_end("orders", 0).await.unwrap(), ALL as i64 + 1);
        assert_delivered(cluster, &mut stream, "newer").await;
    });
}
