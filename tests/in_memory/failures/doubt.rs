//! Giving up slows down while no call succeeds, so an outage with an unmarked error costs few records.

use std::collections::BTreeSet;
use std::sync::Mutex;

use kafka_troupe::error::{CatchUpError, SkipError};
use kafka_troupe::testkit::TestRecord;

use crate::harness::*;

const RETRIES: &str = "retries";
const WAYS_OF_EACH_DRIVER: [Way; 5] =
    [Way::Closure, Way::ByKey, Way::Batches, Way::GatheredClosure, Way::PartitionActor];

/// A database that has one row for each number, and rejects any other value.
#[derive(Clone, Default)]
struct Database {
    is_down: Arc<AtomicBool>,
    rows: Arc<Mutex<BTreeSet<usize>>>,
}

impl Database {
    fn down() -> Self {
        Self { is_down: Arc::new(AtomicBool::new(true)), ..Self::default() }
    }

    fn insert(&self, record: &Record) -> HandlerResult {
        if self.is_down.load(SeqCst) {
            return Err("connection refused".into());
        }

        let row = record.text().parse()?;
        self.rows.lock().unwrap().insert(row);
        Ok(())
    }

    fn work(&self) -> Work {
        let database = self.clone();
        Arc::new(move |record| database.insert(record))
    }

    fn rows(&self) -> usize {
        self.rows.lock().unwrap().len()
    }
}

fn dead_letters() -> FailurePolicy {
    FailurePolicy::retry(3).then(Then::DeadLetter(DEAD.into()))
}

/// An outage that fails every call of a backlog in four partitions.
#[derive(Clone, Copy)]
struct Outage {
    backlog: usize,
    length: Duration,
    most_given_up: usize,
    /// Those of the member.
    properties: &'static [Property<'static>],
}

const TWO_MINUTES: Outage = Outage { backlog: 500, length: secs(120), most_given_up: 7, properties: &[] };
const AN_HOUR: Outage = Outage { backlog: 100_000, length: secs(3_600), most_given_up: 13, properties: &[] };

impl Outage {
    fn check(self, kind: Group, way: Way, policy: FailurePolicy) {
        let cluster = || prepared_for(way, cluster_in(kind, 1), 4).topic(DEAD, 1).topic(RETRIES, 4);

        run_on(cluster, async |cluster| {
            cluster.create_topic("orders", 4);
            let values = Vec::from_iter((0..self.backlog).map(|number| number.to_string()));
            for (batch, partition) in values.chunks(25).zip((0..4).cycle()) {
                cluster
                    .brokers()
                    .append(&orders(partition), &Vec::from_iter(batch.iter().map(String::as_str)));
            }

            let database = Database::down();
            let subscribed =
                SyncWay::new(way).subscribe(topic().streams(2).on_failure(policy), database.work());
            let member = start(cluster, self.properties, subscribed).await;
            sleep(self.length).await;
            assert_kinds(&member, &[FaultKind::RecordHeld]).await;

            database.is_down.store(false, SeqCst);
            let finished = || database.rows() + cluster.records(DEAD).len();
            until("each record has a row or a letter", || finished() >= self.backlog).await;
            recovers(&member).await;

            assert_eq!(finished(), self.backlog);
            assert!((1..=self.most_given_up).contains(&letters(cluster).len()), "{:?}", letters(cluster));
        });
    }

    fn check_each_driver(self) {
        for way in WAYS_OF_EACH_DRIVER {
            self.check(Group::Cooperative, way, dead_letters());
        }

        self.check(Group::Share, Way::Window, dead_letters());
        self.check_last_retry_topic();
    }

    fn check_last_retry_topic(self) {
        let policy = FailurePolicy::retry(0).retry_topics([(RETRIES, secs(5))]);
        self.check(Group::Cooperative, Way::Closure, policy.then(Then::DeadLetter(DEAD.into())));
    }
}

#[test]
fn an_outage_of_two_minutes_costs_seven_records_in_each_way() {
    for way in handler_ways() {
        TWO_MINUTES.check(group_for(way), way, dead_letters());
    }
}

#[test]
fn an_outage_of_two_minutes_costs_seven_records_in_a_share_group() {
    for way in handler_ways().filter(|way| way.works_in(Group::Share)) {
        TWO_MINUTES.check(Group::Share, way, dead_letters());
    }
}

#[test]
fn an_outage_of_two_minutes_costs_seven_records_in_the_last_retry_topic() {
    TWO_MINUTES.check_last_retry_topic();
}

#[test]
fn an_outage_of_two_minutes_costs_seven_records_with_exactly_once() {
    let outage = Outage { properties: &[EXACTLY_ONCE], ..TWO_MINUTES };

    for way in WAYS_OF_EACH_DRIVER {
        outage.check(Group::Cooperative, way, dead_letters());
    }
    outage.check_last_retry_topic();
}

#[test]
fn an_outage_of_an_hour_costs_thirteen_records() {
    AN_HOUR.check(Group::Cooperative, Way::Closure, dead_letters());
}

#[test]
#[ignore = "long run: more sizes"]
fn an_outage_of_an_hour_costs_thirteen_records_with_each_driver() {
    AN_HOUR.check_each_driver();
}

#[test]
fn an_outage_whose_calls_hang_or_panic_costs_as_few() {
    for in_flight in [InFlight::one(), InFlight::by_key(16)] {
        for panics in [false, true] {
            on_brokers(async |cluster| {
                for number in 0..100 {
                    cluster.produce("orders", TestRecord::value(number.to_string()).key(number.to_string()));
                }

                let database = Database::down();
                let shared = database.clone();
                let policy = FailurePolicy::retry(0).then(Then::DeadLetter(DEAD.into()));
                let orders = topic().in_flight(in_flight).timeout(secs(5)).on_failure(policy);
                let subscribed = orders.handle_async(async move |record| {
                    // a call that has begun during the outage still fails after its end
                    if shared.is_down.load(SeqCst) {
                        assert!(!panics, "no connection");
                        std::future::pending::<()>().await;
                    }
                    shared.insert(&record)
                });
                let _member = start(cluster, &[], subscribed).await;
                sleep(secs(120)).await;

                database.is_down.store(false, SeqCst);
                until("all are finished", || database.rows() + letters(cluster).len() == 100).await;
                assert!(letters(cluster).len() <= 7, "{:?}", letters(cluster));
            });
        }
    }
}

/// The times at which the records with these values are given up, from the first call.
async fn times_given_up(cluster: &TestCluster, policy: FailurePolicy, values: &[&str]) -> Vec<Duration> {
    produce_batch(cluster, values);

    let (calls, sink) = Recorder::pair();
    let subscribed = topic().on_failure(policy).handle_async(async move |record| {
        sink.push((record.offset(), Instant::now()));
        match &*record.text() {
            "bad" => Err("invalid".into()),
            "permanent" => Err(HandlerError::permanent("invalid")),
            _ => Ok(()),
        }
    });
    let _member = start(cluster, &[], subscribed).await;

    let bad_records = values.iter().filter(|value| **value != "good").count();
    until("each bad record has its letter", || letters(cluster).len() == bad_records).await;

    let calls = calls.all();
    let last_call = |offset| calls.iter().rfind(|(called, _)| *called == offset).unwrap().1 - calls[0].1;
    Vec::from_iter(letters(cluster).into_iter().map(last_call))
}

fn assert_seconds(policy: FailurePolicy, values: &[&str], expected: &[f64]) {
    on_brokers(async |cluster| {
        let times = times_given_up(cluster, policy, values).await;
        let is_close =
            times.iter().zip(expected).all(|(time, expected)| (time.as_secs_f64() - expected).abs() < 0.25);
        assert!(is_close, "{values:?}: {times:?}");
    });
}

#[test]
fn a_bad_record_among_good_ones_gets_only_its_retries() {
    assert_seconds(dead_letters(), &["bad", "good", "bad", "good", "good", "bad"], &[0.7, 1.4, 2.1]);
}

#[test]
fn five_bad_records_in_a_row_take_25_seconds() {
    assert_seconds(dead_letters(), &["bad"; 5], &[0.7, 2.2, 5.3, 11.6, 24.3]);
}

#[test]
fn a_permanent_error_is_given_up_at_once_and_neither_begins_nor_ends_a_doubt() {
    let values = ["permanent", "permanent", "bad", "permanent", "bad"];
    assert_seconds(dead_letters(), &values, &[0.0, 0.0, 0.7, 0.7, 2.2]);
}

#[test]
fn give_up_at_once_holds_no_record() {
    assert_seconds(dead_letters().give_up_at_once(), &["bad"; 4], &[0.7, 1.4, 2.1, 2.8]);
}

#[test]
fn successes_in_another_partition_free_a_run_of_bad_records() {
    for way in handler_ways() {
        run_on(
            || prepared_for(way, cluster_in(group_for(way), 1), 2).topic(DEAD, 1),
            async |cluster| {
                cluster.create_topic("orders", 2);
                produce_batch(cluster, &["bad"; 20]);

                let orders = topic().streams(2).on_failure(dead_letters());
                let _member =
                    start(cluster, &[], SyncWay::new(way).subscribe(orders, Database::default().work()))
                        .await;
                for number in 0..60 {
                    produce_to(cluster, 1, &[&number.to_string()]);
                    sleep(secs(1)).await;
                }

                assert_eq!(BTreeSet::from_iter(letters(cluster)), BTreeSet::from_iter(0..20));
            },
        );
    }
}

/// All good records are finished before the first bad one has used up its retries.
#[test]
fn bad_records_that_good_ones_have_overtaken_get_only_their_retries() {
    let values = Vec::from_iter((0..2_000).map(|number| if number % 100 == 0 { "bad" } else { "1" }));

    for (kind, way, partitions) in [
        (Group::Cooperative, Way::Window, 4),
        (Group::Share, Way::Window, 4),
        (Group::Cooperative, Way::Closure, 20),
        (Group::Cooperative, Way::Batches, 20),
        (Group::Cooperative, Way::GatheredClosure, 20),
    ] {
        let cluster = || prepared_for(way, cluster_in(kind, 1), partitions).topic(DEAD, 1);

        run_on(cluster, async |cluster| {
            cluster.create_topic("orders", partitions);
            for (hundred, partition) in values.chunks(100).zip((0..partitions as i32).cycle()) {
                // A partition's own records cannot overtake in every way.
                let rotated = [&hundred[1..], &hundred[..1]].concat();
                let records = if way == Way::Window { hundred } else { &rotated };
                cluster.brokers().append(&orders(partition), records);
            }

            let orders = topic().on_failure(dead_letters());
            let _member =
                start(cluster, &[], SyncWay::new(way).subscribe(orders, Database::default().work())).await;

            sleep(secs(8)).await;
            assert_eq!(letters(cluster).len(), 20, "{kind:?}, {way:?}");
        });
    }
}

/// Each call stores its row first, and then waits for another service.
#[test]
fn a_call_that_has_begun_before_an_outage_proves_no_record_bad() {
    for (retries, longest_wait) in
        [(0, Duration::from_millis(200)), (3, Duration::from_millis(50)), (3, secs(10))]
    {
        on_brokers(async |cluster| {
            let values = Vec::from_iter((0..200).map(|number| number.to_string()));
            produce_batch(cluster, &Vec::from_iter(values.iter().map(String::as_str)));

            let database = Database::default();
            let policy = FailurePolicy::retry(retries).then(Then::DeadLetter(DEAD.into()));
            let orders = topic().in_flight(InFlight::window(64)).on_failure(policy);
            let subscribed = orders.handle_async(async move |record| {
                database.is_down.fetch_or(record.offset() == 32, SeqCst);
                database.insert(&record)?;
                sleep(longest_wait * record.offset() as u32 / 32).await;
                HandlerResult::Ok(())
            });
            let _member = start(cluster, &[], subscribed).await;

            sleep(secs(120)).await;
            assert_eq!(letters(cluster).len(), 7, "{retries} retries, {longest_wait:?}");
        });
    }
}

#[test]
fn a_job_fails_if_a_record_stays_held_and_its_advice_finishes_it() {
    for in_flight in [InFlight::one(), InFlight::window(32)] {
        on_brokers(async |cluster| {
            produce_batch(cluster, &["bad"; 20]);
            let run = async |policy| {
                let orders = topic().in_flight(in_flight).on_failure(policy);
                let member = start(cluster, &[], with_closure(orders, Database::default().work())).await;
                member.job().within(secs(3_600)).run().await
            };

            let error = run(dead_letters()).await.unwrap_err();
            assert!(matches!(error, CatchUpError::Blocked { .. }), "{error}");
            assert_mentions(&error.to_string(), &["invalid digit", "give_up_at_once()"]);

            run(dead_letters().give_up_at_once()).await.unwrap();
            assert_eq!(BTreeSet::from_iter(letters(cluster)), BTreeSet::from_iter(0..20));
        });
    }
}

#[test]
fn a_doubt_alone_is_healthy() {
    on_brokers(async |cluster| {
        produce(cluster, &["bad"]);
        let subscribed = with_closure(topic().on_failure(dead_letters()), Database::default().work());
        let member = start(cluster, &[], subscribed).await;
        sleep(secs(120)).await;

        assert_eq!((letters(cluster), member.health().await), (vec![0], Health::Healthy));
    });
}

#[test]
fn health_names_a_held_record_and_its_advice_lifts_the_rule_until_a_success() {
    for kind in [Group::Cooperative, Group::Share] {
        run_way_in(kind, Way::Closure, async |cluster| {
            produce_batch(cluster, &["bad"; 20]);
            let database = Database::default();
            let subscribed = with_closure(topic().on_failure(dead_letters()), database.work());
            let member = start(cluster, &[], subscribed).await;

            let why = fault_with(&member, "give_up_held(").await;
            let offset = letters(cluster).len() as i64;
            assert_mentions(&why, &["invalid digit", &format!(r#"give_up_held("orders", 0, {offset})"#)]);

            let refusal = member.give_up_held("orders", 0, offset + 1).await.unwrap_err();
            assert!(matches!(refusal, SkipError::NotHeld { .. }), "{refusal}");
            member.give_up_held("orders", 0, offset).await.unwrap();
            sleep(secs(30)).await;
            assert_eq!((letters(cluster).len(), member.health().await), (20, Health::Healthy));

            produce(cluster, &["1"]);
            until("a call has succeeded", || database.rows() == 1).await;
            produce_batch(cluster, &["bad"; 20]);
            sleep(secs(30)).await;
            assert_eq!(letters(cluster).len(), 25);
        });
    }
}

#[test]
fn a_lift_on_a_quiet_topic_does_not_last_until_the_next_outage() {
    for retries in [0, 3] {
        on_brokers(async |cluster| {
            produce_batch(cluster, &["bad"; 20]);
            let orders =
                topic().on_failure(FailurePolicy::retry(retries).then(Then::DeadLetter(DEAD.into())));
            let member = start(cluster, &[], with_closure(orders, Database::down().work())).await;

            fault_with(&member, "give_up_held(").await;
            member.give_up_held("orders", 0, letters(cluster).len() as i64).await.unwrap();
            until("the bad records are given up", || letters(cluster).len() == 20).await;
            sleep(secs(40)).await;

            produce_batch(cluster, &["1"; 100]);
            sleep(secs(120)).await;
            assert_eq!(letters(cluster).len(), 27);
        });
    }
}

#[test]
fn the_limit_of_given_up_records_applies_to_held_ones() {
    on_brokers(async |cluster| {
        produce_batch(cluster, &["0"; 20]);
        let orders = topic().on_failure(dead_letters().give_up_at_most(3, 100));
        let member = start(cluster, &[], with_closure(orders, Database::down().work())).await;
        sleep(secs(60)).await;

        assert_eq!((letters(cluster), halted(&member).await.offset), (vec![0, 1, 2], 3));
    });
}

#[test]
fn a_shutdown_neither_waits_for_a_held_record_nor_commits_it() {
    for way in handler_ways() {
        run_way(way, async |cluster| {
            produce_batch(cluster, &["0"; 20]);
            let subscribed =
                SyncWay::new(way).subscribe(topic().on_failure(dead_letters()), Database::down().work());
            let member = start(cluster, &[], subscribed).await;
            sleep(secs(20)).await;

            let began = Instant::now();
            let committed = shut_down(cluster, &member).await.unwrap();
            assert!(began.elapsed() < secs(1), "{:?}", began.elapsed());
            assert!((0..committed).all(|offset| letters(cluster).contains(&offset)), "{committed}");
        });
    }
}
