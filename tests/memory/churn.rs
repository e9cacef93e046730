//! The changes that one member lives through, in rounds that are all alike but for their names.

use std::time::Duration;

use axum::Router;
use kafka_troupe::testkit::{TestCluster, TestRecord};
use kafka_troupe::web::{self, Dashboard};
use kafka_troupe::{ConsumerHandle, TopicPartition};
use kafka_troupe_actors::testkit::MemoryProcess;
use tokio::time::sleep;
use troupe_ways::Group;

use crate::application::{self, FAILING, GOOD, PANICKING, Question, Reader};
use crate::page::{self, Page};

/// How many topics with new names a round creates and deletes.
pub const TOPICS_PER_ROUND: usize = 7;

const GROUP: &str = "billing";
/// The topic that each round creates again.
const RECREATED: &str = "events-recreated";
/// The topic that is never deleted.
const LASTING: &str = "events-lasting";
/// The interval of the dashboard's samples.
const SAMPLING: Duration = Duration::from_secs(2);

pub struct Churn {
    cluster: TestCluster,
    /// The member that stays.
    member: ConsumerHandle,
    routes: Router,
    /// The time between two changes.
    step: Duration,
}

impl Churn {
    pub async fn start(group: Group, step: Duration) -> Self {
        let cluster = cluster_with_timers(group, step).topic(LASTING, 2);
        let member = join(&cluster, "resident").await.member;
        let routes = web::router("", &Dashboard::new([member.clone()]));
        Self { cluster, member, routes, step }
    }

    pub async fn open_page(&self) -> Page {
        Page::open(&self.routes).await
    }

    pub async fn run_round(&self, round: usize) {
        // Numbers have a fixed width, so that later names take no more memory.
        let mut topics =
            Vec::from_iter((0..TOPICS_PER_ROUND).map(|index| format!("events-{round:04}-{index}")));
        topics.push(RECREATED.to_owned());

        for topic in &topics {
            self.cluster.create_topic(topic, 1);
            self.produce(topic, FAILING);
            self.produce(topic, GOOD);
        }
        self.produce(&topics[0], PANICKING);
        self.produce(LASTING, GOOD);
        sleep(self.step).await;

        let visitor = join(&self.cluster, &format!("visitor-{round:04}")).await;
        self.cluster.create_topic(&topics[0], 2);
        sleep(self.step).await;

        let page = self.open_page().await;
        sleep(SAMPLING).await;
        drop(page);

        visitor.leave().await;
        self.cluster.stop_broker(1);
        sleep(self.step).await;

        self.cluster.start_broker(1);
        self.cluster.expire_session(&self.member).await;
        sleep(self.step).await;

        // The partition may have no actor at this moment, but the member notes the topic anyway.
        let _ = self.member.ask_key::<Reader>(&topics[0], "key").send(Question).await;

        let paths = ["/metrics", "/status", "/group", "/history"];
        drop(page::get(&self.routes, paths[round % paths.len()]).await);

        for topic in &topics {
            self.cluster.delete_topic(topic);
        }
        sleep(self.step).await;

        self.clean_servers(&topics);
    }

    fn produce(&self, topic: &str, value: &str) {
        self.cluster.produce(topic, TestRecord::value(value).partition(0));
    }

    /// Removes the round's records, and the znodes that a group leaves behind for the `deleted` topics.
    fn clean_servers(&self, deleted: &[String]) {
        let lasting = TopicPartition::new(LASTING, 0);
        let committed = self.cluster.group(GROUP).committed(LASTING, 0);
        self.cluster.brokers().delete_before(&lasting, committed.unwrap_or(0));

        // The brokers in memory never evict the fetch session of a member that has left.
        for broker in self.cluster.brokers().up() {
            self.cluster.brokers().forget_sessions(broker);
        }

        let zookeeper = self.cluster.zookeeper();
        for topic in deleted {
            for folder in ["offsets", "owners", "topics"] {
                let path = format!("/consumers/{GROUP}/{folder}/{topic}");
                for partition in zookeeper.children(&path) {
                    zookeeper.remove(&format!("{path}/{partition}"));
                }
                zookeeper.remove(&path);
            }
        }
    }

    /// A member that had stopped working would not grow either.
    pub async fn assert_everything_happened(&self, rounds: usize) {
        self.cluster.group(GROUP).until_committed(LASTING).await;

        let status = self.member.status().await.unwrap();
        let rebalances = status.rebalances.as_ref().map_or(0, |rebalances| rebalances.count);
        println!("{rebalances} rebalances and {} records", status.records);

        assert!(rebalances as usize >= 4 * rounds, "{rebalances} rebalances");
        assert!(status.records as usize >= rounds * TOPICS_PER_ROUND, "{} records", status.records);
    }
}

/// Creates a cluster whose members notice any change within a `step`. No timer is shorter than that needs,
/// because each tick costs CPU time.
fn cluster_with_timers(group: Group, step: Duration) -> TestCluster {
    let millis = |time: Duration| time.as_millis().to_string();
    let heartbeat = step / 2;

    let cluster = group
        .cluster(2)
        .property("metadata.max.age.ms", &millis(step * 3 / 4))
        .property("auto.commit.interval.ms", &millis(step * 3 / 2))
        .property("fetch.wait.max.ms", &millis(step / 2));

    match group {
        Group::ZooKeeper | Group::Bridge => cluster.property("zookeeper.session.timeout.ms", "30000"),
        Group::Eager | Group::Cooperative | Group::Static => {
            cluster.property("heartbeat.interval.ms", &millis(heartbeat))
        }
        Group::Consumer => {
            cluster.brokers().set_consumer_session(Duration::from_secs(45), heartbeat);
            cluster
        }
        Group::Share | Group::None => cluster,
    }
}

struct Joined {
    member: ConsumerHandle,
    process: MemoryProcess,
}

impl Joined {
    /// Also ends the simulated process, which would outlive its member.
    async fn leave(self) {
        self.member.shutdown().await;
        self.process.kill();
    }
}

async fn join(cluster: &TestCluster, id: &str) -> Joined {
    let config = cluster.config(GROUP).property("consumer.id", id).build().unwrap();

    let starting = cluster.start_process(config, async |builder| {
        let member = builder.subscription(application::subscription()).start().await.unwrap();
        Joined { member, process: MemoryProcess::current().unwrap() }
    });
    starting.await
}
