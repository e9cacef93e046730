//! Several records of one stream in flight at once.

mod blame;
mod by_partition;
mod gathered;
mod isolation;
mod journal;
mod policies;

use std::hash::{DefaultHasher, Hash, Hasher};

use crate::harness::*;
use journal::Journal;

/// What a handler does with a record.
#[derive(Clone, Copy, Debug)]
enum Step {
    After(u64),
    Fail,
    Panic,
}

/// Chooses the step from a record's partition, offset and attempt.
trait Plan: Fn(i32, i64, u32) -> Step + Send + Sync + 'static {}

impl<F: Fn(i32, i64, u32) -> Step + Send + Sync + 'static> Plan for F {}

/// A handler that follows `plan` and reports to `journal`.
fn worker<P: Plan>(
    member: &'static str,
    limit: InFlight,
    journal: &Journal,
    plan: P,
) -> impl AsyncFn(Record) -> HandlerResult + use<P> {
    let journal = journal.clone();
    async move |record| {
        let running = journal.begin(member, limit, &record);
        let (partition, offset) = (record.partition(), record.offset());
        let step = plan(partition, offset, journal.begun(partition, offset));
        sleep(millis(if let Step::After(time) = step { time } else { offset as u64 % 7 })).await;
        match step {
            Step::Fail => return Err("as planned".into()),
            Step::Panic => panic!("as planned"),
            Step::After(_) => running.done(),
        }
        Ok(())
    }
}

const OFTEN: Property = ("auto.commit.interval.ms", "100");
const SMALL: [Property; 1] = [("fetch.message.max.bytes", "500")];

fn limits(most: usize) -> [InFlight; 2] {
    [InFlight::window(most), InFlight::by_key(most)]
}

/// Appends batches of 10 records that cycle through `keys` keys. Every fifth record has no key.
fn produce_keyed(cluster: &TestCluster, partition: i32, count: usize, keys: usize) {
    let names: Vec<_> = (0..keys).map(|key| format!("k{key}")).collect();
    let key = |number: usize| (number % 5 != 4).then(|| names[number % keys].as_str());
    let records: Vec<_> = (0..count).map(|number| (key(number), "value")).collect();
    for batch in records.chunks(10) {
        cluster.brokers().append_keyed(&orders(partition), batch);
    }
}

async fn working(
    cluster: &TestCluster,
    limit: InFlight,
    plan: impl Plan,
    properties: &[Property<'_>],
) -> (ConsumerHandle, Journal) {
    working_under(cluster, FailurePolicy::default(), limit, plan, properties).await
}

async fn working_under(
    cluster: &TestCluster,
    policy: FailurePolicy,
    limit: InFlight,
    plan: impl Plan,
    properties: &[Property<'_>],
) -> (ConsumerHandle, Journal) {
    let journal = Journal::default();
    observe_commits(cluster, &journal);
    let subscribed =
        topic().in_flight(limit).on_failure(policy).handle_async(worker("a", limit, &journal, plan));
    (start(cluster, &[&[OFTEN], properties].concat(), subscribed).await, journal)
}

fn observe_commits(cluster: &TestCluster, journal: &Journal) {
    let journal = journal.clone();
    cluster.zookeeper().observe(move |path, node| {
        let partition = path.strip_prefix("/consumers/g/offsets/orders/").map(str::parse);
        let offset = node.map(|node| String::from_utf8_lossy(&node.data).parse());
        if let (Some(Ok(partition)), Some(Ok(offset))) = (partition, offset) {
            journal.committed(partition, offset);
        }
    });
}

#[test]
fn fifty_records_of_100_ms_each_take_100_ms_across_chunks_and_partitions() {
    run_timed(async |cluster| {
        cluster.create_topic("orders", 5);
        (0..5).for_each(|partition| produce_keyed(cluster, partition, 10, 100));
        let limit = InFlight::window(50);

        let (handle, journal) =
            working(cluster, limit, |_, _, _| Step::After(100), &[("queued.max.message.chunks", "5")]).await;
        until("every record is handled", || (0..5).all(|partition| journal.handled(partition) == 10)).await;
        assert_eq!((journal.took().as_millis(), journal.most()), (100, 50));
        handle.shutdown().await;
        assert!((0..5).all(|partition| committed(cluster, partition) == Some(10)));
        journal.check();
    });
}

#[test]
fn the_status_counts_the_records_in_flight() {
    for (limit, most) in [(InFlight::window(8), 8), (InFlight::one(), 1)] {
        run(async move |cluster| {
            produce_keyed(cluster, 0, 20, 3);
            let (handle, journal) = working(cluster, limit, |_, _, _| Step::After(500), &[]).await;
            let in_flight = async || status(&handle).await.streams[0].in_flight;
            until_promptly("it is busy", || journal.most() == most).await;
            assert_eq!(in_flight().await as usize, most, "{limit:?}");
            until_promptly("every record is handled", || journal.handled(0) == 20).await;
            assert_eq!(in_flight().await, 0, "{limit:?}");
            handle.shutdown().await;
        });
    }
}

#[test]
fn the_committed_offset_stops_at_the_first_unfinished_record() {
    run(async |cluster| {
        produce_keyed(cluster, 0, 1_000, 3);
        let limit = InFlight::window(8);
        let plan = |_, offset: i64, _| Step::After(if offset == 15 { 30_000 } else { 1 });
        let (handle, journal) = working(cluster, limit, plan, &SMALL).await;
        until("all but one are done", || journal.order().len() == 999).await;
        sleep(secs(20)).await;
        assert_eq!((journal.handled(0), committed(cluster, 0)), (15, Some(15)));
        until("every record is handled", || journal.handled(0) == 1_000).await;
        assert_eq!(journal.again(), 0);
        assert_eq!(shut_down(cluster, &handle).await, Some(1_000));
        journal.check();
    });
}

#[test]
fn a_retry_delays_only_the_records_that_must_stay_ordered_behind_it() {
    for (limit, expected) in [
        (InFlight::window(4), [1, 2, 3, 4, 0]),
        (InFlight::by_key(4), [1, 3, 0, 2, 4]),
        (InFlight::by_partition(4), [0, 1, 2, 3, 4]),
        (InFlight::one(), [0, 1, 2, 3, 4]),
    ] {
        run(async |cluster| {
            let keys = ["a", "b", "a", "b", "a"].map(|key| (Some(key), "value"));
            cluster.brokers().append_keyed(&orders(0), &keys);
            let plan = |_, offset, count| match (offset, count) {
                (0, 1 | 2) => Step::Fail,
                _ => Step::After(1),
            };
            let (handle, journal) = working(cluster, limit, plan, &[]).await;
            until("every record is handled", || journal.handled(0) == 5).await;
            let order: Vec<_> = journal.order().into_iter().map(|(_, offset)| offset).collect();
            assert_eq!(order, expected, "{limit:?}");
            assert_eq!(shut_down(cluster, &handle).await, Some(5));
            journal.check();
        });
    }
}

#[test]
fn records_that_await_a_retry_count_towards_the_limit() {
    run_timed(async |cluster| {
        produce_keyed(cluster, 0, 100, 100);
        let plan = |_, _, count| if count < 4 { Step::Fail } else { Step::After(1) };
        let (handle, journal) = working(cluster, InFlight::window(5), plan, &[]).await;
        sleep(millis(500)).await;
        assert!(journal.begun(0, 4) > 1 && journal.begun(0, 5) == 0, "those that wait for a retry count");
        until("every record is handled", || journal.handled(0) == 100).await;
        handle.shutdown().await;
        journal.check();
    });
}

#[test]
fn a_release_waits_for_running_records_but_not_for_retries() {
    run_timed(async |cluster| {
        produce_keyed(cluster, 0, 10, 100);
        let plan = |_, offset: i64, _| match offset {
            3 => Step::Fail,
            _ => Step::After(1_000),
        };
        let (handle, journal) = working(cluster, InFlight::window(10), plan, &[]).await;
        until_promptly("the third has failed and waits", || journal.begun(0, 3) == 1).await;
        sleep(millis(50)).await;
        let began = Instant::now();
        handle.shutdown().await;
        let took = began.elapsed().as_millis();
        assert!((900..1_100).contains(&took), "the others were waited for, the third was not: {took} ms");
        assert_eq!((committed(cluster, 0), journal.order().len()), (Some(3), 9));
        journal.check();
    });
}

#[test]
fn a_result_that_arrives_after_the_partition_was_lost_is_ignored() {
    run(async |cluster| {
        produce_keyed(cluster, 0, 10, 100);
        let plan = |_, offset, count| match (offset, count) {
            (0, 1) => Step::After(60_000),
            (0, _) => Step::After(20_000),
            (1.., _) => Step::After(1_000),
            _ => Step::Fail,
        };
        let (handle, journal) = working(cluster, InFlight::by_key(20), plan, &[]).await;
        until_promptly("all but the first are done", || journal.order().len() == 9).await;
        cluster.zookeeper().expire(cluster.zookeeper().sessions_of("a")[0]);
        until_promptly("they come again", || journal.begun(0, 9) == 2).await;
        assert_eq!(journal.begun(0, 0), 1, "its key is taken by the one that was cut off");
        until_promptly("the first is done", || journal.handled(0) == 10).await;
        sleep(secs(5)).await;
        assert_eq!(journal.begun(0, 0), 2, "it has begun again");
        assert_eq!(committed(cluster, 0), Some(0), "the late answer is of another claim");
        until("it is done again", || journal.order().len() == 20).await;
        assert_eq!(shut_down(cluster, &handle).await, Some(10));
        journal.check();
    });
}

#[test]
fn a_damaged_batch_blocks_later_records_and_is_refetched() {
    run(async |cluster| {
        produce_keyed(cluster, 0, 60, 100);
        cluster.brokers().damage(&orders(0), 25);
        let plan = |_, offset: i64, _| Step::After(if offset == 3 { 10_000 } else { 5 });
        let small = [("fetch.message.max.bytes", "500")];
        let (handle, journal) = working(cluster, InFlight::window(100), plan, &small).await;
        until("all before it but one is done", || journal.order().len() == 19).await;
        sleep(secs(5)).await;
        assert_eq!((journal.order().len(), journal.begun(0, 20)), (19, 0));
        until("the last before it is done", || journal.handled(0) == 20).await;
        sleep(secs(20)).await;
        assert_eq!((journal.begun(0, 20), journal.begun(0, 30), journal.again()), (0, 0, 0));
        cluster.brokers().damage(&orders(0), 25);
        until("every record is handled", || journal.handled(0) == 60).await;
        assert_eq!(journal.again(), 0);
        assert_eq!(shut_down(cluster, &handle).await, Some(60));
        journal.check();
    });
}

/// A number that looks random.
fn drawn(of: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    of.hash(&mut hasher);
    hasher.finish()
}

/// Random ends, failures and panics, while a second member comes and goes and sessions expire.
fn check_random_faults(seed: u64, limit: InFlight) {
    const RECORDS: usize = 1_000;
    run_timed(async |cluster| {
        cluster.create_topic("orders", 3);
        (0..3).for_each(|partition| produce_keyed(cluster, partition, RECORDS, 40));
        let journal = Journal::default();
        observe_commits(cluster, &journal);
        let plan =
            move |partition: i32, offset: i64, count: u32| match drawn((seed, partition, offset, count))
                % 1_000
            {
                0 => Step::Panic,
                1..20 => Step::Fail,
                20..25 => Step::After(3_000),
                other => Step::After(other % 50),
            };
        let properties = [OFTEN, ("fetch.message.max.bytes", "2000"), ("rebalance.backoff.ms", "500")];
        let start = async |name| {
            let subscribed = topic().in_flight(limit).handle_async(worker(name, limit, &journal, plan));
            builder(cluster, name, &properties).subscription(subscribed).start().await.unwrap()
        };
        let first = start("a").await;
        let is_done = || (0..3).all(|partition| journal.handled(partition) == RECORDS as i64);
        for round in 0..100 {
            let pause = async |what| {
                sleep(millis(200 + drawn((seed, round, what)) % 3_000)).await;
            };
            let second = start("b").await;
            pause(1).await;
            match drawn((seed, round)) % 3 {
                0 => cluster
                    .zookeeper()
                    .sessions_of("a")
                    .into_iter()
                    .for_each(|id| cluster.zookeeper().expire(id)),
                1 => cluster
                    .zookeeper()
                    .sessions_of("b")
                    .into_iter()
                    .for_each(|id| cluster.zookeeper().expire(id)),
                _ => {}
            }
            pause(2).await;
            second.shutdown().await;
            if is_done() {
                break;
            }
        }
        let began = Instant::now();
        until_promptly("every record is handled", is_done).await;
        assert!(began.elapsed() < PATIENCE);
        // after an expiry, the owner may still be repeating records that are already handled
        let is_committed = || (0..3).all(|partition| committed(cluster, partition) == Some(RECORDS as i64));
        until("every record is committed", is_committed).await;
        first.shutdown().await;
        assert!(is_committed());
        assert!(journal.again() > 0, "nothing went wrong");
        journal.check();
    });
}

#[test]
fn random_faults_lose_no_record_and_commit_none_early() {
    limits(16).into_iter().for_each(|limit| check_random_faults(0, limit));
    check_random_faults(0, InFlight::by_partition(2));
}

#[test]
#[ignore = "long run: more seeds"]
fn random_faults_with_more_seeds() {
    for seed in (troupe_audit::seed(1)..).take(2) {
        limits(16).into_iter().for_each(|limit| check_random_faults(seed, limit));
        check_random_faults(seed, InFlight::by_partition(2));
    }
}
