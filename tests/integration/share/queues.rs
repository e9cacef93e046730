//! Queues with a job that crashes its worker, with uneven jobs, with gaps, and with large batches.

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use kafka_troupe::admin::KafkaAdmin;
use kafka_troupe::status::{Health, SharePartitionStatus};
use kafka_troupe::{ConsumerConfig, ConsumerHandle, InFlight, Subscription};
use kafka_troupe_actors::chaos::Vanish;

use super::members::{Calls, EARLIEST, figures, idle, prepare, start, working};
use super::{cluster, run_script};
use crate::support::*;
use crate::tools::produce::produce;
use crate::tools::support::troupe_line;

/// What the workers of a crash loop have done.
struct CrashLoop {
    finished: BTreeSet<i64>,
    crashes: usize,
    /// The last deliveries that the workers have announced before their crashes.
    announced: u64,
    /// The most records that a worker held at its crash.
    most_locked: u64,
    survivor: ConsumerHandle,
}

/// Restarts a worker with 32 places whenever the job `fatal` has ended it, until the group has no lag.
fn run_crash_loop(cluster: &Cluster, name: &str) -> CrashLoop {
    let finished = Arc::new(Mutex::new(BTreeSet::new()));
    let mut announced = 0;
    let mut most_locked = 0;

    for crashes in 0..10 {
        let is_dead = Arc::new(AtomicBool::new(false));
        let (dying, finishing) = (Arc::clone(&is_dead), Arc::clone(&finished));
        let jobs = Subscription::topic(name).in_flight(InFlight::window(32)).handle_async(async move |job| {
            let is_fatal = job.text() == "fatal";
            if job.text() != "instant" {
                tokio::time::sleep(Duration::from_millis(if is_fatal { 100 } else { 300 })).await;
            }

            if dying.fetch_or(is_fatal, SeqCst) || is_fatal {
                std::future::pending::<()>().await;
            }
            finishing.lock().unwrap().insert(job.offset());
            anyhow::Ok(())
        });

        let worker = start(cluster, name, "", jobs).unwrap();
        until("a crash or no lag", || is_dead.load(SeqCst) || figures(&worker).lag == Some(0));
        if !is_dead.load(SeqCst) {
            let finished = finished.lock().unwrap().clone();
            return CrashLoop { finished, crashes, announced, most_locked, survivor: worker };
        }

        announced += figures(&worker).last_deliveries;
        most_locked = most_locked.max(figures(&worker).locked);
        // the member may end before it responds
        let _ = worker.address().send(Vanish).wait();
    }
    panic!("the brokers never give up the fatal job");
}

fn jobs_with_a_fatal_one() -> Vec<&'static str> {
    let mut jobs = vec!["good"; 66];
    jobs[5] = "fatal";
    jobs
}

fn good_offsets() -> BTreeSet<i64> {
    (0..66).filter(|offset| *offset != 5).collect()
}

/// Creates a dead-letter topic for the brokers, and returns its name.
fn create_letter_topic(cluster: &Cluster, group: &str) -> String {
    let topic = format!("dlq.{group}");
    cluster.create_topic_with(&topic, 1, 1, &[("errors.deadletterqueue.group.enable", "true")]).unwrap();
    topic
}

#[test]
fn only_the_job_that_crashes_its_worker_is_dropped_and_the_tool_redrives_it() {
    let (cluster, name) = (cluster(), "crash-loop");
    let letters = create_letter_topic(cluster, name);
    let settings = [
        EARLIEST,
        ("errors.deadletterqueue.topic.name", &letters),
        ("errors.deadletterqueue.copy.record.enable", "true"),
    ];
    prepare(cluster, name, &settings, &jobs_with_a_fatal_one());

    let outcome = run_crash_loop(cluster, name);
    outcome.survivor.shutdown().wait();
    assert_eq!((outcome.finished, outcome.crashes), (good_offsets(), 5));
    until("the letter", || cluster.log_end_offsets(&letters).unwrap() == [1]);

    let tool = |line: &str| {
        troupe_line(&format!(
            "dead-letters {line} --topic {letters} --bootstrap-server {}",
            cluster.bootstrap()
        ))
    };
    let [letter] = tool("list --output json").rows().try_into().unwrap();
    assert_eq!([&letter["format"], &letter["group"], &letter["value"]], ["broker", name, "fatal"]);
    assert_eq!([&letter["origin"]["offset"], &letter["attempts"]], [5, 5]);

    let redrive = format!("redrive --group {name} --execute");
    let advice = tool(&redrive).assert(2, "names no retry topic").advice().remove(0);
    tool(&format!("{redrive} {advice}")).assert(0, "letters redriven: 1 of 1").assert(0, "without headers");

    let consume = format!("consume --topic {name} --partition 0 --offset 66 --max-messages 1");
    assert_eq!(
        troupe_line(&format!("{consume} --bootstrap-server {}", cluster.bootstrap())).printed(),
        ["fatal"]
    );
}

/// Appends this many jobs with the value `instant`, in batches of 1,000.
fn produce_instant(cluster: &Cluster, name: &str, jobs: usize) {
    for batch in vec!["instant"; jobs].chunks(1_000) {
        cluster.produce(name, batch.iter().copied().map(ProduceRecord::value)).unwrap();
    }
}

#[test]
fn a_crash_loop_after_a_long_run_of_instant_jobs_drops_only_the_fatal_job() {
    let (cluster, name) = (cluster(), "quick-crash-loop");
    prepare(cluster, name, &[EARLIEST], &[]);
    produce_instant(cluster, name, 30_000);
    cluster.produce(name, jobs_with_a_fatal_one().into_iter().map(ProduceRecord::value)).unwrap();
    produce_instant(cluster, name, 1_000);

    let outcome = run_crash_loop(cluster, name);
    outcome.survivor.shutdown().wait();

    let unfinished = Vec::from_iter((0..31_066).filter(|offset| !outcome.finished.contains(offset)));
    assert_eq!(unfinished, [30_005]);
    assert!(outcome.most_locked > 64, "{}", outcome.most_locked);
}

#[test]
fn a_job_that_has_hung_through_three_deployments_holds_up_no_other_and_can_be_skipped() {
    let (cluster, name) = (cluster(), "hung-last");
    prepare(cluster, name, &[EARLIEST], &["hung"]);

    let calls = Calls::default();
    let deploy = |deployment: usize| {
        let noted = Arc::clone(&calls);
        let jobs = Subscription::topic(name).in_flight(InFlight::window(8)).handle_async(async move |job| {
            noted.lock().unwrap().push((job.offset(), job.delivery_count().unwrap()));
            if job.text() == "hung" {
                std::future::pending::<()>().await;
            }
            anyhow::Ok(())
        });

        let member = start(cluster, name, "troupe.handler.stuck.ms=2000\ntroupe.drain.timeout.ms=100", jobs);
        until("the hung call", || calls.lock().unwrap().len() == deployment);
        member.unwrap()
    };
    for deployment in 1..=3 {
        deploy(deployment).shutdown().wait();
    }

    let member = deploy(4);
    assert_eq!(calls.lock().unwrap()[3], (0, 4));
    cluster.produce(name, vec![ProduceRecord::value("other"); 50]).unwrap();
    until("the other jobs", || figures(&member).accepted == 50);

    until("the skip", || member.skip(name, 0, 0).wait().is_ok());
    cluster.produce(name, vec![ProduceRecord::value("other"); 50]).unwrap();
    until_value("no lock", || figures(&member), |figures| figures.accepted == 100 && figures.locked == 0);
    assert_eq!(figures(&member).rejected, 1);
    member.shutdown().wait();
}

#[test]
fn a_job_that_blocks_its_thread_keeps_no_other_job_locked() {
    let (cluster, name) = (cluster(), "blocked-thread");
    prepare(cluster, name, &[EARLIEST], &[]);
    produce_instant(cluster, name, 30_000);
    let last_batch = [vec!["instant"; 501], vec!["blocking"], vec!["instant"; 498]].concat();
    cluster.produce(name, last_batch.into_iter().map(ProduceRecord::value)).unwrap();

    let blocker = Arc::new(Mutex::new(()));
    let blocking = Arc::clone(&blocker);
    let blocked = blocker.lock().unwrap();

    let jobs = Subscription::topic(name).streams(2).in_flight(InFlight::window(1));
    let jobs = jobs.handle_async(async move |job| {
        if job.text() == "blocking" {
            drop(blocking.lock());
        }
        anyhow::Ok(())
    });
    let member = start(cluster, name, "", jobs).unwrap();

    until_value("the other jobs", || figures(&member), |figures| figures.accepted == 30_999);
    drop(blocked);
    until("the blocking job", || figures(&member).accepted == 31_000);
    member.shutdown().wait();
}

#[test]
fn a_letter_without_a_copy_of_its_record_is_listed_and_not_redriven() {
    let (cluster, name) = (cluster(), "uncopied");
    let letters = create_letter_topic(cluster, name);
    prepare(cluster, name, &[EARLIEST, ("errors.deadletterqueue.topic.name", &letters)], &["bad"]);

    let skip = kafka_troupe::FailurePolicy::retry(0).then(kafka_troupe::Then::Skip);
    let skipping = Subscription::topic(name).on_failure(skip).handle_async(async |_| Err("on purpose"));
    let member = start(cluster, name, "", skipping).unwrap();
    until("the letter", || cluster.log_end_offsets(&letters).unwrap() == [1]);
    member.shutdown().wait();

    let flags = format!("--topic {letters} --group {name} --bootstrap-server {}", cluster.bootstrap());
    troupe_line(&format!("dead-letters list {flags}")).assert(0, "letters: 1, other records: 0");

    let redriven = troupe_line(&format!("dead-letters redrive --to-source --execute {flags}"));
    redriven.assert(0, "the first is about uncopied-0 offset 0").assert(0, "letters redriven: 0 of 0");
    assert_contains(&redriven.lines.concat(), &["leave: the brokers kept no copy"]);
    assert_eq!(cluster.log_end_offsets(name).unwrap(), [1]);
}

on_versions!([V4_4_0], long [V4_2_0]: the_delivery_limit_of_the_brokers_applies);

fn the_delivery_limit_of_the_brokers_applies(version: KafkaVersion) {
    let builder = Cluster::builder().kafka(version).zookeepers(0);
    let cluster = builder.broker_property("group.share.delivery.count.limit", "3").start().unwrap();
    prepare(&cluster, "three", &[EARLIEST], &jobs_with_a_fatal_one());

    let outcome = run_crash_loop(&cluster, "three");
    assert_eq!(outcome.survivor.status().wait().unwrap().share.unwrap().delivery_limit, Some(3));
    assert_eq!((outcome.finished, outcome.crashes), (good_offsets(), 3));
    assert!(outcome.announced > 0);
    outcome.survivor.shutdown().wait();
}

#[test]
fn an_aborted_transaction_that_fills_the_locks_is_reported_and_the_advice_works() {
    let (cluster, name, calls) = (cluster(), "large-abort", Calls::default());
    prepare(cluster, name, &[EARLIEST, ("share.isolation.level", "read_committed")], &[]);

    let mut producer = cluster.java_producer(V4_4_0, &[("transactional.id", name)]).unwrap();
    producer.begin().unwrap();
    (0..2_500).for_each(|_| producer.send(name, &JavaRecord::default()).unwrap());
    producer.flush().unwrap();
    producer.abort().unwrap();
    until("the marker", || cluster.log_end_offsets(name).unwrap() == [2_501]);
    cluster.produce(name, ["job".into()]).unwrap();

    let member =
        start(cluster, name, "troupe.handler.stuck.ms=1000", working(name, Duration::ZERO, &calls)).unwrap();
    let state = || (member.health().wait(), figures(&member));
    let (health, _) = until_value("the fault", state, |(health, _)| !health.is_ready());
    let Health::Failing { why } = health else { panic!("{health:?}") };
    assert_contains(&why[0], &["large-abort-0 has lag, but delivers nothing", "aborted transaction"]);
    assert_eq!(*calls.lock().unwrap(), []);

    run_script(cluster, why[0].split_once(", run ").unwrap().1);
    until_value("the job", state, |(health, figures)| *health == Health::Healthy && figures.accepted == 1);
    member.shutdown().wait();
}

#[test]
fn three_workers_divide_slow_jobs_after_a_burst_of_instant_ones() {
    divide_slow_jobs("uneven", 1_000);
}

#[test]
fn three_workers_return_and_divide_slow_jobs_after_a_long_run_of_instant_ones() {
    let returned = divide_slow_jobs("uneven-long", 30_000);
    assert!(returned > 0);
}

/// Gives three workers 45 slow jobs behind the `instant` ones, and returns how many jobs they have returned.
fn divide_slow_jobs(name: &str, instant: usize) -> u64 {
    let cluster = cluster();
    prepare(cluster, name, &[EARLIEST], &[]);

    let slow_jobs = [(); 3].map(|()| Calls::default());
    let workers = slow_jobs.each_ref().map(|calls| {
        let calls = Arc::clone(calls);
        let jobs = Subscription::topic(name).handle_async(async move |job| {
            if job.text() == "slow" {
                tokio::time::sleep(Duration::from_millis(300)).await;
                calls.lock().unwrap().push((job.offset(), job.delivery_count().unwrap()));
            }
            anyhow::Ok(())
        });
        start(cluster, name, "", jobs).unwrap()
    });
    until("all assignments", || workers.iter().all(|worker| figures(worker).is_assigned));

    let jobs = [vec!["instant"; instant], vec!["slow"; 45]].concat();
    cluster.produce(name, jobs.into_iter().map(ProduceRecord::value)).unwrap();

    let counts = || slow_jobs.each_ref().map(|calls| calls.lock().unwrap().len());
    let counts = until_value("all jobs", counts, |counts| counts.iter().sum::<usize>() == 45);
    assert!(counts.iter().all(|count| *count <= 22), "{counts:?}");

    let sum = |figure: fn(SharePartitionStatus) -> u64| workers.iter().map(figures).map(figure).sum::<u64>();
    let returned = sum(|figures| figures.returned);
    assert_eq!((sum(|figures| figures.redelivered), sum(|figures| figures.released)), (returned, 0));

    for worker in workers {
        worker.shutdown().wait();
    }
    returned
}

/// The fetches of a member, and their bytes.
fn traffic(member: &ConsumerHandle) -> (u64, u64) {
    let broker = member.status().wait().unwrap().snapshot.brokers.remove(0);
    (broker.requests, broker.bytes)
}

#[test]
fn a_compacted_queue_needs_few_fetches() {
    let (cluster, name) = (cluster(), "compacted-queue");
    let settings = [("cleanup.policy", "compact"), ("segment.ms", "100"), ("min.cleanable.dirty.ratio", "0")];
    cluster.create_topic_with(name, 1, 1, &settings).unwrap();
    cluster.set_group_config(name, &[EARLIEST]).unwrap();

    // one offset in 500 has a key of its own
    let keyed = |key: String| ProduceRecord { key: Some(key.into()), ..ProduceRecord::value("job") };
    let key_at = |offset: i32| if offset % 500 == 250 { offset.to_string() } else { "replaced".to_owned() };
    cluster.produce(name, (0..20_000).map(key_at).map(keyed)).unwrap();

    let config = ConsumerConfig::builder().bootstrap_servers(cluster.bootstrap());
    let admin = KafkaAdmin::from_config(config).wait().unwrap();
    let count = async || {
        let mut reader = admin.read_topic(name).await.unwrap();
        let mut records = 0;
        while reader.next().await.is_some() {
            records += 1;
        }
        records
    };
    let jobs = until("the cleaner", || {
        // the cleaner omits the last segment
        cluster.produce(name, [keyed("replaced".to_owned())]).unwrap();
        Some(count().wait()).filter(|records| *records < 300)
    });

    let member = start(cluster, name, "", idle(name)).unwrap();
    until("the last job of the gaps", || figures(&member).accepted >= 40);
    let (fetches, _) = traffic(&member);
    assert!(fetches < 500, "{fetches} fetches for {jobs} jobs");
    member.shutdown().wait();
}

#[test]
fn the_batch_size_that_the_warning_names_shrinks_the_fetches_of_a_queue() {
    let (cluster, name) = (cluster(), "small-batches");
    prepare(cluster, name, &[EARLIEST], &[]);
    let property = "troupe.output.batch.max.bytes";
    produce(cluster, &format!("{name} --batch-size 4096"), b"").assert(0, property);

    let jobs = format!("{}\n", "x".repeat(450)).repeat(1_000);
    produce(cluster, &format!("{name} --producer-property {property}=4096"), jobs.as_bytes())
        .assert(0, "stored: 1000");

    let member = start(cluster, name, "", idle(name)).unwrap();
    until("all jobs", || figures(&member).accepted == 1_000);

    // a fetch of 8 jobs touches at most two batches, and one of fewer jobs gets at least one
    let (fetches, bytes) = traffic(&member);
    assert!(
        bytes <= fetches * 2 * 4_200 && bytes < 10 * jobs.len() as u64,
        "{bytes} bytes in {fetches} fetches"
    );
    member.shutdown().wait();
}
