//! A consumer group and one of its topics, observed from outside.

use std::cell::RefCell;
use std::path::PathBuf;
use std::rc::Rc;

use kafka_troupe::DeadLetter;
use prost::Message as _;

use super::history::Journal;
use super::load::Load;
use super::zk_log::{Follower, Node};
use super::*;

/// Offsets by partition.
pub type Offsets = BTreeMap<i32, i64>;

/// A member that can leave its group cleanly.
pub trait Leave {
    type Report;

    fn leave(self) -> Self::Report;
}

pub struct Group<'a> {
    pub cluster: &'a Cluster,
    /// The cluster whose ZooKeeper has the group's nodes.
    pub home: &'a Cluster,
    pub name: String,
    pub topic: String,
    pub(super) journal: Arc<Mutex<Journal>>,
    pub(super) load: RefCell<Option<Load>>,
    /// The settings of all members, if brokers coordinate the group.
    pub(super) on_brokers: Option<Vec<String>>,
    zookeeper: Rc<RefCell<Follower>>,
}

impl<'a> Group<'a> {
    /// A group and a new topic of the same name, on the version's shared cluster.
    pub fn shared(version: KafkaVersion, name: &str, partitions: i32) -> Self {
        Self::new(Cluster::shared(version), name, partitions)
    }

    /// A group and a new topic of the same name.
    pub fn new(cluster: &'a Cluster, name: &str, partitions: i32) -> Self {
        Self::without_topic(cluster, name).create(partitions)
    }

    pub fn without_topic(cluster: &'a Cluster, name: &str) -> Self {
        let (journal, load, on_brokers) = Default::default();
        let zookeeper = Rc::new(RefCell::new(Follower::new(cluster, name)));
        Self {
            cluster,
            home: cluster,
            name: name.to_owned(),
            topic: name.to_owned(),
            journal,
            load,
            on_brokers,
            zookeeper,
        }
    }

    /// The same group, observed on another topic.
    pub fn on(&self, topic: &str) -> Self {
        let (journal, zookeeper) = (Arc::clone(&self.journal), Rc::clone(&self.zookeeper));
        Self {
            topic: topic.to_owned(),
            journal,
            zookeeper,
            home: self.home,
            on_brokers: self.on_brokers.clone(),
            ..Self::without_topic(self.cluster, &self.name)
        }
    }

    /// Keeps the group's nodes in another cluster's ZooKeeper.
    pub fn at_home_in(self, home: &'a Cluster) -> Self {
        Self { home, zookeeper: Rc::new(RefCell::new(Follower::new(home, &self.name))), ..self }
    }

    /// Creates the topic.
    pub fn create(self, partitions: i32) -> Self {
        self.cluster.create_topic(&self.topic, partitions, 1).unwrap();
        self
    }

    /// A member's properties, with frequent commits. `more` overrides them.
    pub fn properties(&self, member: &str, more: &[&str]) -> BTreeMap<String, String> {
        let lines = match &self.on_brokers {
            Some(settings) => self.broker_properties(member, settings),
            None => self.zookeeper_properties(member),
        };
        let pairs =
            lines.split_whitespace().chain(more.iter().copied()).map(|line| line.split_once('=').unwrap());
        pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
    }

    fn zookeeper_properties(&self, member: &str) -> String {
        let mut lines = format!(
            "zookeeper.connect={} group.id={} consumer.id={member} {LONG_SESSION} \
             rebalance.backoff.ms=1000 auto.commit.interval.ms=100",
            self.home.zookeeper_connect(),
            self.name
        );
        if self.cluster.broker(0).version().is_kraft() {
            lines += &format!(" bootstrap.servers={} metadata.max.age.ms=500", self.cluster.bootstrap());
        }
        lines
    }

    /// The file to which member processes append their deliveries.
    pub fn output(&self) -> PathBuf {
        self.cluster.folder().join(format!("{}.{}.out", self.name, self.topic))
    }

    /// The first segment file of a partition on broker 0.
    pub fn segment(&self, partition: i32) -> PathBuf {
        self.cluster.broker(0).data().join(format!("{}-{partition}/00000000000000000000.log", self.topic))
    }

    /// The topic's deliveries so far.
    pub fn history(&self) -> History {
        self.journal.lock().unwrap().history(&self.topic, &self.output())
    }

    pub fn delivered(&self) -> usize {
        self.history().deliveries.len()
    }

    pub fn zookeeper(&self) -> Rc<GroupHistory> {
        self.zookeeper.borrow_mut().read(self.home)
    }

    #[track_caller]
    pub fn registration(&self, member: &str) -> Node {
        self.zookeeper().node(&format!("ids/{}_{member}", self.name)).expect("not registered").clone()
    }

    #[track_caller]
    pub fn session(&self, member: &str) -> i64 {
        self.registration(member).session.expect("a registration is ephemeral")
    }

    /// The owning thread (`member-index`) of each owned partition, in order.
    pub fn owners(&self) -> Vec<String> {
        self.zookeeper().owners(&self.topic).into_values().collect()
    }

    /// All tenures of a partition, in order.
    pub fn tenures(&self, partition: i32) -> Vec<Tenure> {
        self.zookeeper().tenures_of(&self.topic, partition).cloned().collect()
    }

    pub fn ends(&self) -> Offsets {
        (0..).zip(self.cluster.log_end_offsets(&self.topic).unwrap()).collect()
    }

    /// The partition and the offset of the source of each dead letter in the topic.
    pub fn dead_letters(&self) -> Vec<(i32, i64)> {
        let records = self.cluster.java_consume(&self.topic, &[]).unwrap();
        let letters =
            records.iter().map(|record| DeadLetter::decode(record.value.as_deref().unwrap()).unwrap());

        letters.map(|letter| (letter.partition, letter.offset)).collect()
    }

    pub fn in_zookeeper(&self) -> Offsets {
        self.zookeeper().committed(&self.topic)
    }

    pub fn in_kafka(&self) -> Offsets {
        self.cluster.client().committed_offsets(&self.name, &self.topic).unwrap()
    }

    /// Every commit in `__consumer_offsets`, in order: the partition, and the offset or a tombstone.
    pub fn kafka_commits(&self) -> Vec<(i32, Option<i64>)> {
        let all = self.cluster.stored_offsets().unwrap().into_iter();
        all.filter(|it| it.group == self.name && it.topic == self.topic)
            .map(|it| (it.partition, it.offset))
            .collect()
    }

    /// Waits until exactly these threads own the partitions from 0 on.
    #[track_caller]
    pub fn wait_for_owners(&self, threads: &[&str]) {
        let expected: BTreeMap<i32, String> = (0..).zip(threads.iter().map(|it| (*it).to_owned())).collect();
        until_value(
            &format!("owners {threads:?}"),
            || self.zookeeper().owners(&self.topic),
            |now| *now == expected,
        );
    }

    /// Waits until `store` ([`Self::in_zookeeper`] or [`Self::in_kafka`]) holds the log end offsets.
    #[track_caller]
    pub fn wait_for_ends(&self, store: fn(&Self) -> Offsets) {
        let ends = self.ends();
        until_value(&format!("commits of {ends:?}"), || store(self), |now| *now == ends);
    }

    /// Waits until `store` holds at least these offsets.
    #[track_caller]
    pub fn wait_for_offsets(&self, store: fn(&Self) -> Offsets, least: &Offsets) {
        let reached = |now: &Offsets| least.iter().all(|(at, offset)| now.get(at) >= Some(offset));
        until_value(&format!("commits of at least {least:?}"), || store(self), reached);
    }

    /// Waits until the offset of every partition has grown in `store`.
    #[track_caller]
    pub fn wait_for_growth(&self, store: fn(&Self) -> Offsets) {
        let before = store(self);
        let least = self.ends().into_keys().map(|at| (at, before.get(&at).unwrap_or(&0) + 1));
        self.wait_for_offsets(store, &least.collect());
    }

    /// Waits until the whole topic has been delivered.
    #[track_caller]
    pub fn wait_for_all(&self) -> History {
        let ends = self.ends();
        until("delivery of every record", || {
            let history = self.history();
            history.covers(&ends).map(|()| history)
        })
    }

    #[track_caller]
    pub fn wait_for_total(&self, count: usize) {
        until_value(&format!("{count} deliveries"), || self.delivered(), |now| *now >= count);
    }

    #[track_caller]
    pub fn wait_for_more(&self, count: usize) {
        self.wait_for_total(self.delivered() + count);
    }

    /// Waits until a partition has had `count` deliveries in total.
    #[track_caller]
    pub fn wait_for_partition(&self, partition: i32, count: usize) {
        let what = format!("{count} deliveries of partition {partition}");
        until_value(&what, || self.history().of(partition).count(), |now| *now >= count);
    }

    /// Waits for 20 more deliveries of each of these partitions.
    #[track_caller]
    pub fn wait_for_flow(&self, partitions: std::ops::Range<i32>) {
        let before = self.history();
        for partition in partitions {
            self.wait_for_partition(partition, before.of(partition).count() + 20);
        }
    }

    /// Checks the invariants of [`History::check`] and returns the number of duplicates.
    #[track_caller]
    pub fn check(&self) -> usize {
        let history = self.history();
        history.check(&self.zookeeper());
        history.duplicates()
    }

    /// Asserts that no registration and no owner node is left.
    #[track_caller]
    pub fn check_empty(&self) {
        assert_eq!((self.zookeeper().children("ids"), self.owners()), (vec![], vec![]));
    }

    /// Stops the load, waits for every record, lets the members leave, and returns the result of [`Self::check`].
    #[track_caller]
    pub fn finish_at_least_once(&self, members: impl IntoIterator<Item: Leave>) -> usize {
        self.stop_load();
        self.wait_for_all();
        members.into_iter().for_each(|member| drop(member.leave()));
        self.check()
    }

    /// Like [`Self::finish_at_least_once`], but allows no duplicates.
    #[track_caller]
    pub fn finish(&self, members: impl IntoIterator<Item: Leave>) {
        assert_eq!(self.finish_at_least_once(members), 0, "duplicates");
    }
}
