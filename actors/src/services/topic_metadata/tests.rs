use std::sync::Mutex;

use kafka_troupe_proto::config::ServerAddress;

use super::*;
use crate::base::supervise::{ChildExited, ExitGuard};
use crate::base::sync::lock;
use crate::clients::broker_connection::{ConnectOptions, Transport};
use crate::clients::brokers::BrokerAddress;
use crate::testkit::{MemoryBrokers, clock};

/// The reported changes, oldest first.
type Reported = Arc<Mutex<Vec<Changes>>>;

struct Parent;

impl Actor for Parent {
    type Context = Context<Self>;
}

impl Handler<ChildExited> for Parent {
    type Result = ();

    fn handle(&mut self, exited: ChildExited, _: &mut Context<Self>) {
        panic!("{exited:?}");
    }
}

fn start(brokers: &MemoryBrokers, servers: &[&str]) -> (Addr<TopicMetadata>, Reported) {
    let reported = Reported::default();
    let heard = Arc::clone(&reported);
    let mut connect = ConnectOptions::new("test", Duration::from_secs(30));
    connect.transport = Transport::Memory { brokers: brokers.clone(), client: "test".to_owned() };
    let parts = TopicMetadataParts {
        connect,
        interval: Duration::from_secs(5),
        backoff: Duration::from_millis(200),
        tell: Box::new(move |changes| lock(&heard).push(changes)),
        guard: ExitGuard::new("topic-metadata", 1, Parent.start().recipient()),
    };
    let servers = Vec::from_iter(servers.iter().map(|host| ServerAddress::new(*host, 9092)));
    let cluster = Cluster::with_seeds(BrokerAddress::seeds(&servers));
    (TopicMetadata::new(parts, &cluster, ALL_TOPICS).start(), reported)
}

/// Runs a test once the first poll of `count` brokers with the topic `a` has been reported.
fn after_first_poll(
    count: i32,
    servers: &[&str],
    test: impl AsyncFnOnce(&MemoryBrokers, &Addr<TopicMetadata>, &Reported),
) {
    clock::on_paused_clock(async {
        let brokers = MemoryBrokers::new(count);
        brokers.create_topic("a", 1);
        let (metadata, reported) = start(&brokers, servers);
        assert_eq!(read(&metadata).await.expect("an answer").topics["a"].partitions, [0]);
        assert_eq!(take(&reported).len(), 1, "the first answer is news");
        test(&brokers, &metadata, &reported).await;
        metadata.do_send(Stop);
    });
}

async fn read(metadata: &Addr<TopicMetadata>) -> Result<Arc<MetadataSnapshot>, MetadataError> {
    metadata.send(ReadTopics).await.expect("it runs")
}

fn take(reported: &Reported) -> Vec<Changes> {
    std::mem::take(&mut lock(reported))
}

async fn status(metadata: &Addr<TopicMetadata>) -> TopicMetadataStatus {
    metadata.send(Describe).await.expect("it runs")
}

async fn pass(time: Duration) {
    tokio::time::sleep(time).await;
}

/// Long enough for one poll and a confirmation by a second broker.
const POLL: Duration = Duration::from_millis(5400);

#[test]
fn a_change_is_reported_once_within_one_interval() {
    after_first_poll(2, &["broker-0"], async |brokers, _, reported| {
        brokers.create_topic("a", 3);
        pass(POLL).await;
        let changes = take(reported);
        assert_eq!(changes.len(), 1);
        assert!(!changes[0].topics && !changes[0].brokers);
        assert!(changes[0].partitions.contains("a"));
        pass(POLL * 3).await;
        assert!(take(reported).is_empty(), "nothing changed");
    });
}

#[test]
fn concurrent_readers_share_one_fresh_poll() {
    after_first_poll(1, &["broker-0"], async |brokers, metadata, _| {
        pass(Duration::from_secs(2)).await;
        let polls = status(metadata).await.polls;
        brokers.create_topic("b", 1);
        let all = futures_util::future::join_all((0..10).map(|_| read(metadata))).await;
        assert!(all.iter().all(|snapshot| snapshot.as_ref().is_ok_and(|it| it.topics.contains_key("b"))));
        assert_eq!(status(metadata).await.polls, polls + 1);
    });
}

#[test]
fn polling_fails_over_to_a_discovered_broker() {
    after_first_poll(2, &["nowhere", "broker-0"], async |brokers, metadata, reported| {
        brokers.stop(0);
        pass(POLL).await;
        let changes = take(reported);
        assert_eq!(changes.len(), 1);
        assert!(changes[0].brokers && !changes[0].topics && changes[0].partitions.is_empty());
        assert_eq!(status(metadata).await.last_error, None);
    });
}

#[test]
fn a_failed_poll_keeps_the_known_topics() {
    after_first_poll(1, &["broker-0"], async |brokers, metadata, reported| {
        brokers.stop(0);
        pass(POLL * 4).await;
        assert!(read(metadata).await.expect("what was known").topics.contains_key("a"));
        assert!(take(reported).is_empty());
        assert!(status(metadata).await.last_error.is_some_and(|why| why.contains("broker-0:9092")));
        brokers.start(0);
        pass(POLL).await;
        assert_eq!(status(metadata).await.last_error, None);
        assert!(take(reported).is_empty(), "it is as it was");
    });
}

#[test]
fn the_error_before_the_first_response_names_the_brokers() {
    clock::on_paused_clock(async {
        let brokers = MemoryBrokers::new(1);
        brokers.create_topic("a", 1);
        brokers.stop(0);
        let (metadata, reported) = start(&brokers, &["broker-0"]);
        let why = read(&metadata).await.expect_err("nobody answers").to_string();
        assert!(
            why.starts_with("cannot get metadata from bootstrap.servers: broker at broker-0:9092: "),
            "{why}"
        );
        brokers.start(0);
        pass(POLL).await;
        assert_eq!(take(&reported).len(), 1, "the first response is reported");
        metadata.do_send(Stop);
    });
}

#[test]
fn deleted_and_recreated_topics_are_reported() {
    after_first_poll(2, &["broker-0"], async |brokers, metadata, reported| {
        let first = read(metadata).await.expect("an answer").topics["a"].id;
        brokers.delete_topic("a");
        pass(POLL).await;
        assert!(take(reported)[0].topics);
        assert!(!read(metadata).await.expect("an answer").topics.contains_key("a"));
        brokers.create_topic("a", 1);
        pass(POLL).await;
        take(reported);
        brokers.delete_topic("a");
        brokers.create_topic("a", 1);
        pass(POLL).await;
        let changes = take(reported);
        assert!(!changes[0].topics && changes[0].partitions.contains("a"), "recreated between two polls");
        assert_ne!(read(metadata).await.expect("an answer").topics["a"].id, first);
    });
}

/// The broker has restarted, or is cut off from its controller.
#[test]
fn a_topic_that_one_broker_does_not_know_is_not_gone() {
    clock::on_paused_clock(async {
        let brokers = MemoryBrokers::new(2);
        brokers.create_topic("a", 1);
        brokers.create_topic("b", 1);
        let (metadata, reported) = start(&brokers, &["broker-0", "broker-1"]);
        read(&metadata).await.expect("an answer");
        take(&reported);
        brokers.keep_from(0, "a");
        pass(POLL * 3).await;
        assert!(take(&reported).is_empty(), "the other knows better");
        // broker 1 is polled from now on
        brokers.keep_from(1, "a");
        pass(POLL).await;
        assert!(take(&reported).is_empty());
        brokers.delete_topic("a");
        pass(POLL).await;
        assert!(take(&reported)[0].partitions.contains("a"), "both say so");
        metadata.do_send(Stop);
    });
}

/// A restarted broker learns the broker list before the topics.
#[test]
fn a_topic_briefly_omitted_by_the_only_broker_is_kept() {
    after_first_poll(1, &["broker-0"], async |brokers, metadata, reported| {
        brokers.keep_from(0, "a");
        pass(POLL).await;
        assert!(read(metadata).await.expect("what was known").topics.contains_key("a"));
        brokers.keep_from(0, "another");
        pass(POLL * 2).await;
        assert!(take(reported).is_empty());
        brokers.delete_topic("a");
        pass(POLL * 2).await;
        assert!(take(reported)[0].partitions.contains("a"), "it goes on saying so");
    });
}

#[test]
fn a_broker_with_an_outdated_topic_id_is_polled_last() {
    after_first_poll(2, &["broker-0"], async |brokers, metadata, _| {
        let id = read(metadata).await.expect("an answer").topics["a"].id.expect("an id");
        let asked = Arc::<Mutex<Vec<i32>>>::default();
        let seen = Arc::clone(&asked);
        brokers.set_watch(Arc::new(move |request| {
            if request.api == 3 {
                lock(&seen).push(request.broker);
            }
        }));
        metadata.do_send(Outdated { topic: "a".into(), id });
        pass(POLL * 2).await;
        assert_eq!(lock(&asked)[..2], [1, 0]);
    });
}

#[test]
fn a_burst_of_poll_now_causes_one_early_poll() {
    after_first_poll(1, &["broker-0"], async |brokers, metadata, reported| {
        let polls = status(metadata).await.polls;
        brokers.create_topic("b", 1);
        (0..10).for_each(|_| metadata.do_send(PollNow));
        pass(Duration::from_millis(250)).await;
        assert!(take(reported)[0].topics);
        assert_eq!(status(metadata).await.polls, polls + 1, "asked often, looked once");
        pass(Duration::from_secs(1)).await;
        assert_eq!(status(metadata).await.polls, polls + 1);
    });
}

#[test]
fn a_broker_with_stale_metadata_hides_no_new_partitions() {
    for (is_prompted, within) in [(false, POLL * 8), (true, POLL)] {
        after_first_poll(2, &["broker-0"], async |brokers, metadata, reported| {
            brokers.freeze_metadata(0);
            brokers.create_topic("a", 2);
            if is_prompted {
                metadata.do_send(PollNow);
            }
            pass(within).await;
            assert_eq!(take(reported).len(), 1, "prompted: {is_prompted}");
            pass(POLL * 30).await;
            assert!(take(reported).is_empty(), "the stale broker takes nothing back");
        });
    }
}

#[test]
fn a_broker_with_stale_metadata_does_not_bring_back_the_id_of_a_recreated_topic() {
    clock::on_paused_clock(async {
        let brokers = MemoryBrokers::new(3);
        brokers.create_topic("a", 1);
        brokers.freeze_metadata(1);
        brokers.delete_topic("a");
        brokers.create_topic("a", 1);
        let (metadata, reported) = start(&brokers, &["broker-0"]);
        pass(POLL * 30).await;
        assert_eq!(take(&reported).len(), 1, "only the first answer is news");
        metadata.do_send(Stop);
    });
}
