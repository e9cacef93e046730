//! `Subscription::delay`. The test's clock begins at second 1.

use kafka_troupe::testkit::TestRecord;
use kafka_troupe_actors::testkit::OffsetsFault;

use crate::harness::*;

const DELAY: Duration = Duration::from_secs(60);

/// A record's value, and the second of the test's clock at which it was handled.
type Call = (String, u64);

struct Scene<'a> {
    cluster: &'a TestCluster,
    began: Instant,
    calls: Recorder<Call>,
}

impl<'a> Scene<'a> {
    fn new(cluster: &'a TestCluster) -> Self {
        Self { cluster, began: Instant::now(), calls: Recorder::default() }
    }

    fn work(&self) -> Work {
        let began = self.began;
        let calls = self.calls.clone();

        Arc::new(move |record: &Record| {
            calls.push((record.text().into_owned(), 1 + began.elapsed().as_secs()));
            Ok(())
        })
    }

    async fn start(&self, id: &str, delay: Duration) -> ConsumerHandle {
        let subscribed = with_closure(topic().delay(delay), self.work());
        builder(self.cluster, id, &[]).subscription(subscribed).start().await.unwrap()
    }

    fn produce(&self, partition: i32, value: &str, timestamp: i64) {
        self.cluster.produce("orders", TestRecord::value(value).partition(partition).timestamp(timestamp));
    }

    async fn take(&self, count: usize) -> String {
        let calls = self.calls.take(count).await;
        Vec::from_iter(calls.iter().map(|(value, second)| format!("{value}@{second}"))).join(" ")
    }
}

#[test]
fn each_handler_gets_a_partly_due_fetch_once_and_in_order() {
    for handler in SyncWay::handlers().filter(|handler| handler.way != Way::State) {
        run_way(handler.way, async |cluster| {
            let scene = Scene::new(cluster);
            sleep(secs(69)).await;
            for (value, second) in [("a", 1), ("b", 5), ("c", 20), ("older", 2), ("d", 30)] {
                scene.produce(0, value, second * 1_000);
            }

            let member = start(cluster, &[], handler.subscribe(topic().delay(DELAY), scene.work())).await;
            assert_eq!(scene.take(5).await, "a@70 b@70 c@80 older@80 d@90", "{handler:?}");
            assert_eq!(shut_down(cluster, &member).await, Some(5));
            assert_eq!(scene.calls.unread(), []);
        });
    }
}

#[test]
fn a_waiting_partition_holds_up_neither_others_nor_health_nor_a_rebalance_nor_a_shutdown() {
    in_each(owning_groups(), async |cluster| {
        let scene = Scene::new(cluster);
        cluster.create_topic("orders", 2);
        sleep(secs(3_699)).await;
        scene.produce(0, "waits", 3_600_000);

        let first = scene.start("a", secs(3_600)).await;
        sleep(secs(100)).await;
        scene.produce(1, "due", 1_000);
        assert_eq!(scene.calls.next().await.0, "due");

        let status = first.status().await.unwrap();
        assert_eq!((Health::of(&status), status.time_lags[&orders(0)]), (Health::Healthy, Duration::ZERO));
        assert!((secs(3_300)..=secs(3_400)).contains(&status.delayed[&orders(0)]), "{:?}", status.delayed);

        let second = scene.start("b", secs(3_600)).await;
        settled(cluster, 2).await;
        for member in [first, second] {
            assert!(timeout(secs(1), member.shutdown()).await.unwrap().is_complete());
        }
        assert_eq!(scene.calls.unread(), []);
    });
}

#[test]
fn a_record_without_a_usable_timestamp_waits_one_delay_from_when_it_was_seen() {
    for timestamp in [-1, i64::MAX] {
        run_timed(async |cluster| {
            let scene = Scene::new(cluster);
            sleep(secs(99)).await;
            scene.produce(0, "100", timestamp);

            // The later records arrive while the first waits, and must not begin their delays after it.
            let _member = scene.start("a", DELAY).await;
            for second in [110, 120, 130] {
                sleep(secs(10)).await;
                scene.produce(0, &second.to_string(), timestamp);
            }

            sleep(DELAY).await;
            for (written, handled) in scene.calls.take(4).await {
                let waited = handled - written.parse::<u64>().unwrap();
                assert!((60..=75).contains(&waited), "{timestamp}: {written} at {handled}");
            }
        });
    }
}

/// A year after the start of the test's clock, and no timestamp.
const UNUSABLE: [i64; 2] = [365 * 86_400_000, -1];

impl Scene<'_> {
    /// Runs a member for a third of the delay, again and again. Each has the same instance id, so that it
    /// need not wait for a killed one.
    async fn restart_often(&self, properties: &[Property<'_>], kills: bool) {
        for _ in 0..9 {
            let subscribed = with_closure(topic().delay(DELAY), self.work());
            let member = start(self.cluster, properties, subscribed).await;
            sleep(DELAY / 3).await;

            if kills {
                self.cluster.kill(&member).await;
            } else {
                member.shutdown().await;
            }
        }
    }
}

#[test]
fn restarts_do_not_prolong_the_wait_of_a_record_without_a_usable_timestamp() {
    let is_static = ("group.instance.id", "a");
    let cases: [(Group, &[Property], bool); 4] = [
        (Group::Consumer, &[], false),
        (Group::Cooperative, &[is_static, DAILY_COMMIT], true),
        (Group::Cooperative, &[is_static, EXACTLY_ONCE], true),
        (Group::ZooKeeper, &[("offsets.storage", "kafka")], false),
    ];

    for (kind, properties, kills) in cases {
        for timestamp in UNUSABLE {
            run_in(kind, async |cluster| {
                // The commits that renew the lease cover only the first partition.
                let scene = Scene::new(cluster);
                cluster.create_topic("orders", 2);
                scene.produce(1, "undated", timestamp);
                scene.produce(1, "behind", 0);
                scene.restart_often(properties, kills).await;

                let calls = scene.calls.all();
                assert!(calls.len() >= 2, "{properties:?}: {calls:?}");
                assert_eq!((&*calls[0].0, &*calls[1].0), ("undated", "behind"));
                assert!((61..70).contains(&calls[0].1), "{properties:?}: {calls:?}");
            });
        }
    }
}

/// The application's offset is behind the committed one, as after a dead letter.
#[test]
fn a_start_offset_does_not_prolong_the_wait_of_a_record_without_a_usable_timestamp() {
    for properties in [&[][..], &[EXACTLY_ONCE]] {
        run_in(Group::Cooperative, async |cluster| {
            let scene = Scene::new(cluster);
            sleep(DELAY).await;
            scene.produce(0, "due", 0);
            scene.produce(0, "undated", -1);

            for _ in 0..4 {
                let storing = builder(cluster, "a", properties).stores_offsets();
                let loading = storing.on_assigned(async |_| anyhow::Ok(vec![(orders(0), 0)]));
                let subscribed = with_closure(topic().delay(DELAY), scene.work());

                let member = loading.subscription(subscribed).start().await.unwrap();
                sleep(DELAY / 3).await;
                member.shutdown().await;
            }
            assert_eq!(scene.calls.all().last().unwrap().0, "undated");
        });
    }
}

#[test]
fn a_broker_that_refuses_a_stamp_with_a_sighting_gets_one_without() {
    run_in(Group::Cooperative, async |cluster| {
        let (scene, (log, _guard)) = (Scene::new(cluster), Log::begin());
        let member = scene.start("a", DELAY).await;
        sleep(secs(2)).await;

        let too_large = ErrorCode::OffsetMetadataTooLarge.code();
        cluster.brokers().spoil_offsets(OffsetsFault::CommitRefused(orders(0), too_large));
        scene.produce(0, "undated", -1);
        sleep(secs(10)).await;
        member.shutdown().await;

        let metadata = cluster.brokers().stored_metadata("g", &orders(0)).unwrap();
        assert!(metadata.starts_with("troupe:") && !metadata.contains("seen"), "{metadata}");
        assert_eq!(log.count("raise it to 1024"), 1);
    });
}

#[test]
fn without_stamps_a_later_record_that_is_due_releases_those_without_a_usable_timestamp() {
    for (kind, properties) in [(Group::ZooKeeper, &[][..]), (Group::Cooperative, &[NO_AUTO_COMMIT])] {
        run_in(kind, async |cluster| {
            let (scene, (log, _guard)) = (Scene::new(cluster), Log::begin());
            UNUSABLE.into_iter().for_each(|timestamp| scene.produce(0, "undated", timestamp));
            let first = start(cluster, properties, with_closure(topic().delay(DELAY), scene.work())).await;
            sleep(secs(9)).await;
            first.shutdown().await;
            assert_eq!(log.count("a restart begins its wait again"), 1);

            scene.produce(0, "behind", 10_000);
            scene.restart_often(properties, false).await;

            let calls = scene.calls.take(3).await;
            assert!(calls.iter().all(|(_, second)| (70..75).contains(second)), "{calls:?}");
        });
    }
}

#[test]
fn an_earlier_owners_sighting_hastens_no_dated_record_and_ends_with_a_seek() {
    for seeks in [false, true] {
        run_in(Group::Cooperative, async |cluster| {
            let scene = Scene::new(cluster);
            scene.produce(0, "undated", -1);
            scene.produce(0, "dated", 31_000);

            let first = scene.start("a", DELAY).await;
            sleep(secs(40)).await;
            if seeks {
                first.seek("orders", 0, 0).await.unwrap();
            }
            first.shutdown().await;

            let _second = scene.start("b", DELAY).await;
            sleep(DELAY).await;
            let expected = if seeks { "undated@101 dated@101" } else { "undated@61 dated@91" };
            assert_eq!(scene.take(2).await, expected);
        });
    }
}

#[test]
fn a_retry_has_the_delay_of_its_own_topic_and_a_letter_in_the_delayed_topic_is_handled() {
    run_timed(async |cluster| {
        let scene = Scene::new(cluster);
        cluster.create_topic("retries", 1);

        let calls = scene.work();
        let work = move |record: &Record| {
            calls(record)?;
            if record.topic() == "orders" { Err("not yet".into()) } else { Ok(()) }
        };
        let policy = retry(0).retry_topics([("retries", secs(5))]);
        let first =
            start(cluster, &[], with_closure(topic().delay(DELAY).on_failure(policy), Arc::new(work))).await;

        scene.produce(0, "a", 1_000);
        sleep(DELAY).await;
        assert_eq!(scene.take(2).await, "a@61 a@66");
        first.shutdown().await;

        // Another group, which subscribes to that topic, must not omit the first group's retry.
        let other = cluster.builder(cluster.config("other").build().unwrap());
        let retries = with_closure(Subscription::topic("retries").delay(DELAY), scene.work());
        let _other = other.subscription(retries).start().await.unwrap();
        assert_eq!(scene.take(1).await, "a@121");
    });
}

#[test]
fn waiting_records_beyond_the_memory_are_punctual_and_fetched_once() {
    run_timed(async |cluster| {
        let scene = Scene::new(cluster);
        cluster.create_topic("orders", 16);
        sleep(secs(99)).await;

        // Each partition could fill the stream alone.
        for second in 41..100 {
            for partition in 0..16 {
                scene.produce(partition, &format!("{second:<1000}"), second * 1_000);
            }
        }

        let subscribed = with_closure(topic().delay(DELAY), scene.work());
        let limits = [("troupe.queued.max.bytes", "200000"), ("fetch.message.max.bytes", "100000")];
        let member = start(cluster, &limits, subscribed).await;
        sleep(DELAY).await;

        for (written, handled) in scene.calls.take(59 * 16).await {
            assert_eq!(handled, written.trim().parse::<u64>().unwrap() + 60);
        }

        // With its batch's header, a record takes 1,070 bytes.
        let fetched: u64 = member.status().await.unwrap().brokers.iter().map(|broker| broker.bytes).sum();
        assert!((1_000..1_100).contains(&(fetched / (59 * 16))), "{fetched}");
    });
}

#[test]
fn large_batches_that_fill_the_stream_do_not_hold_up_a_due_partition() {
    run_timed(async |cluster| {
        let scene = Scene::new(cluster);
        cluster.create_topic("orders", 49);
        sleep(secs(99)).await;

        (0..48).for_each(|partition| scene.produce(partition, &" ".repeat(900_000), 100_000));
        let _member = scene.start("a", DELAY).await;
        sleep(secs(2)).await;

        scene.produce(48, "due", 1_000);
        let (value, second) = scene.calls.next().await;
        assert!(value == "due" && second < 110, "{second}");
    });
}

#[test]
fn the_time_lag_counts_only_from_when_a_record_is_due() {
    run_timed(async |cluster| {
        let scene = Scene::new(cluster);
        let day = secs(86_400);
        sleep(day + secs(999)).await;

        // By their age, these timestamps would be too close to be kept apart.
        scene.produce(0, "punctual", 1_000);
        scene.produce(0, "hangs", 1_000_000);

        let handler = topic().delay(day).handle_async(async |record| {
            if record.text() == "hangs" {
                std::future::pending::<()>().await;
            }
            anyhow::Ok(())
        });
        let member = start(cluster, &[], handler).await;
        sleep(secs(20)).await;

        let status = member.status().await.unwrap();
        assert_eq!((status.time_lags[&orders(0)].as_secs(), status.retry_delays["orders"]), (20, day));

        let scrape = kafka_troupe::metrics::scrape([&member]).await;
        let seconds = |name: &str| {
            let line = scrape.lines().find(|line| line.starts_with(name)).expect(name);
            line.rsplit_once(' ').unwrap().1.parse::<f64>().unwrap() as u64
        };
        assert_eq!(["troupe_partition_lag_seconds", "troupe_topic_delay_seconds"].map(seconds), [20, 86_400]);
    });
}

#[test]
fn a_job_waits_out_the_delay() {
    run_timed(async |cluster| {
        let scene = Scene::new(cluster);
        scene.produce(0, "a", 1_000);

        scene.start("a", DELAY).await.run_to_end().await.unwrap();
        assert_eq!((scene.take(1).await.as_str(), committed(cluster, 0)), ("a@61", Some(1)));
    });
}

#[test]
fn a_topic_that_can_delete_waiting_records_fails_health_and_is_still_read() {
    let settings = [
        ("retention.ms", "60000", "-1", "can delete records before they are due"),
        ("cleanup.policy", "compact,delete", "delete", "is compacted"),
    ];
    let all_orders = || Subscription::matching(TopicFilter::white_list("ord.*").unwrap());

    for (key, wrong, right, why) in settings {
        for subscription in [topic(), all_orders()] {
            run_timed(async |cluster| {
                let (log, _guard) = Log::begin();
                cluster.brokers().set_topic_config("orders", key, wrong);

                let (seen, factory) = recording();
                let member = start(cluster, &[], subscription.delay(DELAY).handle(factory)).await;
                produce(cluster, &["a"]);
                sleep(DELAY + secs(5)).await;
                assert_eq!(seen.all(), ["a"]);
                assert_eq!(log.count(&format!("the delayed topic {why}")), 1);
                assert_kinds(&member, &[FaultKind::UnsafeTopic]).await;
                assert_mentions(&faults(&member).await, &["topic orders", why, key]);

                cluster.brokers().set_topic_config("orders", key, right);
                sleep(secs(16)).await;
                assert_kinds(&member, &[]).await;
            });
        }
    }
}

#[test]
fn the_start_refuses_a_delay_that_it_could_not_keep() {
    let cases = [
        (Group::Cooperative, topic().delay(DELAY).pull(), "use pull_with_replies"),
        (Group::Cooperative, topic().delay(DELAY).pull_with_acks(), "use pull_with_replies"),
        (Group::Cooperative, topic().delay(Duration::MAX).handle(recording().1), "365 days"),
        (
            Group::Share,
            topic().delay(DELAY).handle(recording().1),
            "remove delay, or set troupe.coordination=kafka",
        ),
    ];

    for (kind, subscribed, advice) in cases {
        run_in(kind, async |cluster| {
            let refusal = builder(cluster, "a", &[]).subscription(subscribed).start().await.unwrap_err();
            assert_mentions(&refusal.to_string(), &["topic orders", advice]);
        });
    }
}
