//! Members beside Java's share consumer, long jobs, and advice that is followed with Kafka's own tools.

use kafka_troupe::config::Coordination;
use kafka_troupe::error::StartError;
use kafka_troupe::status::{Health, SharePartitionStatus};
use kafka_troupe::{
    ConsumerConfig, ConsumerHandle, ConsumerSystem, FailurePolicy, Subscribed, Subscription, Then,
};
use troupe_cluster::secure::{Listener, PASSWORD, Resource, SecureCluster, login};

use super::{cluster, run_script};
use crate::support::*;

pub const EARLIEST: (&str, &str) = ("share.auto.offset.reset", "earliest");
const LOCK: Duration = Duration::from_secs(5);
const SHORT_LOCKS: (&str, &str) = ("share.record.lock.duration.ms", "5000");

/// The offset and the delivery count of each call.
pub type Calls = Arc<Mutex<Vec<(i64, u16)>>>;

pub fn start(
    cluster: &Cluster,
    group: &str,
    properties: &str,
    subscribed: Subscribed,
) -> Result<ConsumerHandle, StartError> {
    let config = ConsumerConfig::builder().bootstrap_servers(cluster.bootstrap()).group_id(group);
    let config = config.coordination(Coordination::Share).properties(properties).build().unwrap();
    ConsumerSystem::builder(config).subscription(subscribed).start().wait()
}

/// A handler that takes `time` for each record, and blocks its thread if the record says so.
pub fn working(topic: &str, time: Duration, calls: &Calls) -> Subscribed {
    let calls = Arc::clone(calls);
    Subscription::topic(topic).handle_async(async move |job| {
        calls.lock().unwrap().push((job.offset(), job.delivery_count().unwrap()));
        if job.text() == "blocking" {
            std::thread::sleep(time);
        } else {
            tokio::time::sleep(time).await;
        }
        anyhow::Ok(())
    })
}

pub fn idle(topic: &str) -> Subscribed {
    working(topic, Duration::ZERO, &Calls::default())
}

pub fn figures(member: &ConsumerHandle) -> SharePartitionStatus {
    member.status().wait().unwrap().share.unwrap().partitions.into_values().next().unwrap_or_default()
}

/// Creates a topic with one partition, and configures the group of the same name.
pub fn prepare(cluster: &Cluster, name: &str, settings: &[(&str, &str)], jobs: &[&str]) {
    cluster.create_topic(name, 1, 1).unwrap();
    cluster.set_group_config(name, settings).unwrap();
    cluster.produce(name, jobs.iter().map(|it| ProduceRecord::value(*it))).unwrap();
}

#[test]
fn java_and_troupe_divide_one_partition_and_handle_each_record_once() {
    let (cluster, name, calls) = (cluster(), "beside-java", Calls::default());
    prepare(cluster, name, &[EARLIEST], &["first"]);
    let (journal, time) = (cluster.folder().join(name), Duration::from_millis(10));
    let properties = ["group.id=beside-java", "max.poll.records=10", "share.acquire.mode=record_limit"];
    let mut java =
        cluster.reporting_share_member(V4_4_0, name, (&journal, "java"), time, &properties).unwrap();
    let of_java = || {
        let text = std::fs::read_to_string(&journal).unwrap_or_default();
        let field =
            |line: &str, name| line.split('\t').find_map(|it| it.strip_prefix(name)?.parse::<u16>().ok());
        Vec::from_iter(
            text.lines().filter_map(|it| Some((i64::from(field(it, "Offset:")?), field(it, "Delivery:")?))),
        )
    };
    java.join().unwrap();
    until_value("Java's first record", of_java, |it| it.len() == 1);
    let member = start(cluster, name, "", working(name, time, &calls)).unwrap();
    until_value("an assignment", || figures(&member), |it| it.is_assigned);
    assert_eq!(member.group().wait().unwrap().members.len(), 2);
    cluster.produce(name, (1..600).map(|_| "job".into())).unwrap();
    until_value("all records", || of_java().len() + calls.lock().unwrap().len(), |count| *count >= 600);
    java.leave().unwrap();
    assert_eq!(member.shutdown().wait().cut_off, [""; 0]);
    let both = [of_java(), calls.lock().unwrap().clone()];
    assert!(both.iter().all(|it| it.len() > 1), "{both:?}");
    let mut all = both.concat();
    all.sort_unstable();
    assert_eq!(all, Vec::from_iter((0..600).map(|offset| (offset, 1))));
}

#[test]
fn a_job_that_lasts_three_locks_is_delivered_once() {
    let (cluster, name, calls) = (cluster(), "three-locks", Calls::default());
    prepare(cluster, name, &[EARLIEST, SHORT_LOCKS], &["awaiting", "blocking"]);
    // the third member would get a job whose lock expired
    let join =
        |()| start(cluster, name, "troupe.handler.stuck.ms=2000", working(name, 3 * LOCK, &calls)).unwrap();
    let members = [(); 3].map(join);
    let stuck = || {
        BTreeSet::from_iter(
            members.iter().flat_map(|it| it.status().wait().unwrap().snapshot.stuck).map(|it| it.offset),
        )
    };
    until_value("both calls in the status", stuck, |it| it.len() == 2);
    until_value("both jobs", || members.iter().map(|it| figures(it).accepted).sum(), |sum: &u64| *sum == 2);
    calls.lock().unwrap().sort_unstable();
    assert_eq!(*calls.lock().unwrap(), [(0, 1), (1, 1)]);
    for member in members {
        assert_eq!(member.status().wait().unwrap().share.unwrap().lock_duration, Some(LOCK));
        assert_eq!(member.shutdown().wait().cut_off, [""; 0]);
    }
}

#[test]
fn after_the_commands_of_the_manual_the_brokers_keep_a_rejected_record() {
    let (cluster, name) = (cluster(), "from-the-manual");
    cluster.create_topic(name, 1, 1).unwrap();
    cluster.produce(name, ["existing".into()]).unwrap();
    for line in include_str!("../../../docs/share-groups.md").lines().filter(|it| it.starts_with("kafka-")) {
        run_script(cluster, &line.replace("localhost:9092", &cluster.bootstrap()).replace("workers", name));
    }
    let skipping = Subscription::topic(name).on_failure(FailurePolicy::retry(0).then(Then::Skip));
    let member = start(cluster, name, "", skipping.handle_async(async |_| Err("on purpose"))).unwrap();
    until_value(
        "the brokers' letter",
        || cluster.log_end_offsets("dlq.share").unwrap(),
        |ends| ends.contains(&1),
    );
    let share = || member.status().wait().unwrap().share.unwrap();
    let share =
        until_value("the group's settings", share, |it| it.dead_letter_topic.as_deref() == Some("dlq.share"));
    assert_eq!(share.delivery_limit, Some(5));
    member.shutdown().wait();
}

#[test]
fn a_group_that_starts_at_the_end_is_refused_only_while_it_is_new() {
    let (cluster, name) = (cluster(), "at-the-end");
    cluster.create_topic(name, 1, 1).unwrap();
    let error = start(cluster, name, "", idle(name)).unwrap_err();
    assert_contains(&error.to_string(), &["the share group is new", "share.auto.offset.reset=earliest"]);

    let first = start(cluster, name, "auto.offset.reset=latest", idle(name)).unwrap();
    start(cluster, name, "", idle(name)).unwrap().shutdown().wait();

    // a job is skipped if it precedes the first fetch
    until("an accepted job", || {
        cluster.produce(name, ["job".into()]).unwrap();
        figures(&first).accepted > 0
    });
    first.shutdown().wait();
    start(cluster, name, "", idle(name)).unwrap().shutdown().wait();
}

#[test]
fn an_old_broker_and_a_consumer_group_of_the_same_name_fail_the_start() {
    for version in [V0_8_2_2, V4_1_1] {
        let error = start(Cluster::shared(version), "too-old", "", idle("too-old")).unwrap_err();
        assert_contains(&error.to_string(), &["is too old", "Kafka 4.2 or later"]);
    }
    let (cluster, name) = (cluster(), "name-is-taken");
    cluster.create_topic(name, 1, 1).unwrap();
    cluster.client().commit_offset(name, name, 0, 0).unwrap();
    let error = start(cluster, name, "", idle(name)).unwrap_err();
    assert_contains(&error.to_string(), &["is not a share group", "choose another group.id"]);
}

#[test]
#[ignore = "long run: rare set-up"]
fn a_cluster_that_is_not_set_up_names_its_fix() {
    let (builder, factor) = (
        || Cluster::builder().kafka(V4_4_0).zookeepers(0),
        "share.coordinator.state.topic.replication.factor",
    );
    let cluster = builder().broker_property(factor, "3").start().unwrap();
    let error = start(&cluster, "g", "socket.timeout.ms=10000", idle("g")).unwrap_err().to_string();
    assert_contains(&error, &["only 1 of 3 brokers"]);
    drop(cluster);
    let advised = error.split(' ').filter_map(|word| word.split_once('='));
    let cluster = advised
        .fold(builder().broker_property(factor, "3"), |it, (key, value)| it.broker_property(key, value));
    let cluster = cluster.start().unwrap();
    run_script(
        &cluster,
        &format!(
            "kafka-features.sh --bootstrap-server {} disable --feature share.version",
            cluster.bootstrap()
        ),
    );
    prepare(&cluster, "g", &[EARLIEST], &["job"]);
    let error = start(&cluster, "g", "", idle("g")).unwrap_err().to_string();
    run_script(&cluster, error.split_once("; run ").expect(&error).1);
    let member = until("the feature is on", || start(&cluster, "g", "", idle("g")));
    until_value("the job", || figures(&member), |it| it.accepted == 1);
    member.shutdown().wait();
}

#[test]
fn the_least_acls_suffice_and_a_lock_outlasts_sasl_sessions() {
    let (cluster, name, calls) = (SecureCluster::shared_of(V4_4_0), "secured", Calls::default());
    prepare(cluster, name, &[EARLIEST, SHORT_LOCKS], &["job"]);
    let file = |password| {
        cluster.client_file(Listener::Reauth)
            + &login("SCRAM-SHA-512", "bob", password)
            + "auto.offset.reset=earliest"
    };
    assert!(matches!(start(cluster, name, &file("wrong"), idle(name)), Err(StartError::Security(_))));
    for (advice, operation, resource) in [
        ("grant DescribeConfigs on the group", "DESCRIBE_CONFIGS", Resource::Group(name)),
        ("grant Read on group secured", "READ", Resource::Group(name)),
        ("grant Read on topic secured", "READ", Resource::Topic(name)),
    ] {
        assert_contains(
            &start(cluster, name, &file(PASSWORD), idle(name)).unwrap_err().to_string(),
            &[advice],
        );
        cluster.grant("bob", operation, resource);
    }
    let member = start(cluster, name, &file(PASSWORD), working(name, 2 * LOCK, &calls)).unwrap();
    until_value("the job", || figures(&member), |it| (it.accepted, it.lag) == (1, Some(0)));
    assert_eq!((calls.lock().unwrap().clone(), member.health().wait()), (vec![(0, 1)], Health::Healthy));
    member.shutdown().wait();
}
