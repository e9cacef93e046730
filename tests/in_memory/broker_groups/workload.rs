//! Members that work through a backlog at 100 ms per record, and a journal of their deliveries.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;

use troupe_audit::Audit;

use super::*;

pub const PARTITIONS: usize = 4;
/// The session timeout under every protocol.
pub const SESSION: Duration = secs(9);
pub const PER_RECORD: Duration = millis(100);

#[derive(Clone, Debug)]
pub struct Delivery {
    pub member: &'static str,
    pub partition: TopicPartition,
    pub offset: i64,
    pub at: Instant,
}

#[derive(Clone)]
pub struct Workload {
    cluster: TestCluster,
    journal: Recorder<Delivery>,
    /// How long each of these members takes for a record.
    pace: Arc<Mutex<BTreeMap<&'static str, Duration>>>,
    /// Once set, handlers return at once.
    is_finishing: Arc<AtomicBool>,
}

impl Workload {
    /// Gives `orders` its partitions, each with a backlog of a minute.
    pub fn new(cluster: &TestCluster) -> Self {
        cluster.brokers().set_consumer_session(SESSION, secs(1));
        let session = SESSION.as_millis().to_string();
        let cluster = cluster
            .clone()
            .property("session.timeout.ms", &session)
            .property("heartbeat.interval.ms", "1000");
        let workload = Self {
            cluster,
            journal: Recorder::default(),
            pace: Arc::default(),
            is_finishing: Arc::default(),
        };
        workload.grow("orders", PARTITIONS, 600);
        workload
    }

    /// Creates or grows a topic, and appends records to each of its partitions.
    pub fn grow(&self, topic: &str, partitions: usize, records: usize) {
        self.cluster.create_topic(topic, partitions);
        for partition in 0..partitions as i32 {
            self.cluster.brokers().append(&TopicPartition::new(topic, partition), &vec!["x"; records]);
        }
    }

    /// Starts a member with a stream for each partition of `orders`.
    pub async fn join(&self, member: &'static str, properties: &[Property<'_>]) -> ConsumerHandle {
        self.subscribe(member, &["orders"], properties).await
    }

    pub async fn subscribe(
        &self,
        member: &'static str,
        topics: &[&str],
        properties: &[Property<'_>],
    ) -> ConsumerHandle {
        let mut builder = builder(&self.cluster, member, properties);
        for topic in topics {
            let workload = self.clone();
            let subscription = Subscription::topic(*topic).streams(PARTITIONS as u32);
            builder = builder
                .subscription(subscription.handle_async(async move |it| workload.work(member, it).await));
        }
        builder.start().await.unwrap()
    }

    async fn work(&self, member: &'static str, record: Record) -> HandlerResult {
        let partition = TopicPartition::new(record.topic(), record.partition());
        self.journal.push(Delivery { member, partition, offset: record.offset(), at: Instant::now() });
        if !self.is_finishing.load(SeqCst) {
            let time = self.pace.lock().unwrap().get(member).copied().unwrap_or(PER_RECORD);
            sleep(time).await;
        }
        Ok(())
    }

    /// Waits until the group has settled and its members have worked for two seconds.
    pub async fn flowing(&self, members: usize) {
        settled(&self.cluster, members).await;
        sleep(secs(2)).await;
    }

    /// Makes the next record in each of a member's streams take this long.
    pub async fn stall(&self, member: &'static str, time: Duration) {
        self.pace.lock().unwrap().insert(member, time);
        sleep(PER_RECORD * 2).await;
        self.pace.lock().unwrap().remove(member);
    }

    pub fn deliveries(&self, which: impl Fn(&Delivery) -> bool) -> Vec<Delivery> {
        self.journal.all().into_iter().filter(which).collect()
    }

    /// The partitions that the group coordinator assigns to a member.
    pub fn share(&self, member: &str) -> BTreeSet<TopicPartition> {
        let members = self.cluster.brokers().group("g").members.into_iter();
        members.filter(|it| *it.process == format!("g_{member}")).flat_map(|it| it.assigned).collect()
    }

    pub fn generation(&self) -> i32 {
        self.cluster.brokers().group("g").generation
    }

    /// The longest time without a delivery of the partition, from `since` until now.
    pub fn longest_pause(&self, partition: &TopicPartition, since: Instant) -> Duration {
        let deliveries = self.deliveries(|it| it.partition == *partition && it.at >= since);
        let times: Vec<_> =
            [since].into_iter().chain(deliveries.iter().map(|it| it.at)).chain([Instant::now()]).collect();
        times.windows(2).map(|it| it[1] - it[0]).max().unwrap()
    }

    /// Lets the members finish and commit all topics at full speed, and checks that no record was skipped. Returns the
    /// number of redeliveries.
    pub async fn finish(&self) -> usize {
        self.is_finishing.store(true, SeqCst);
        for topic in self.cluster.brokers().topics().keys() {
            group(&self.cluster).until_committed(topic).await;
        }
        let mut audit = Audit::default();
        self.journal
            .all()
            .iter()
            .try_for_each(|it| audit.handled_in_order(&it.partition, it.offset))
            .unwrap();
        for (topic, count) in self.cluster.brokers().topics() {
            for partition in (0..count as i32).map(|it| TopicPartition::new(topic.clone(), it)) {
                let end = self.cluster.brokers().range(&partition).map(|(_, end)| end);
                assert_eq!(Some(audit.next(&partition)), end, "the deliveries of {partition}");
            }
        }
        audit.repeated() as usize
    }
}
