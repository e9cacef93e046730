//! One share group and its topic, on real brokers or the testkit's, with members that send single requests.

use std::ops::Range;

use kafka_troupe_actors::broker_connection::{BrokerConnection, ConnectOptions, Transport};
use kafka_troupe_actors::testkit::{MemoryBrokers, ShareSupport};
use kafka_troupe_proto::kafka::consumer_group_heartbeat::ConsumerGroupHeartbeatResponse;
use kafka_troupe_proto::kafka::describe_configs::DescribeConfigsRequest;
use kafka_troupe_proto::kafka::describe_share_group_offsets::DescribeShareGroupOffsetsRequest;
use kafka_troupe_proto::kafka::frame::Request;
use kafka_troupe_proto::kafka::metadata::MetadataRequest;
use kafka_troupe_proto::kafka::records::NewRecord;
use kafka_troupe_proto::kafka::share_fetch::{
    Ack, PartitionId, ShareAcknowledgeRequest, ShareFetchRequest, ShareResponse, ShareSession,
};
use kafka_troupe_proto::kafka::share_group_heartbeat::ShareGroupHeartbeatRequest;
use kafka_troupe_proto::{ErrorCode, TopicPartition};
use troupe_cluster::until_async;

use crate::support::*;

/// The size of each record's value.
pub const VALUE_BYTES: usize = 100;

/// Ranges of offsets, each with its delivery count.
pub type Acquired = Vec<(Range<i64>, i16)>;

pub enum Servers<'a> {
    Real(&'a Cluster),
    Memory(MemoryBrokers),
}

pub struct Stage<'a> {
    servers: Servers<'a>,
    /// The name of the group and of its topic, which has one partition. It is also the client id.
    pub name: Arc<str>,
}

impl<'a> Stage<'a> {
    pub fn new(servers: Servers<'a>, name: &str) -> Self {
        let stage = Self { servers, name: format!("share-{name}").into() };
        stage.create_topic(&stage.name, &[]);
        stage
    }

    pub fn create_topic(&self, name: &str, settings: &[(&str, &str)]) {
        match &self.servers {
            Servers::Real(cluster) => cluster.create_topic_with(name, 1, 1, settings).unwrap(),
            Servers::Memory(brokers) => brokers.create_topic(name, 1),
        }
    }

    /// Changes the group's settings, and makes it read from the beginning.
    pub fn configure(&self, settings: &[(&str, &str)]) {
        let settings = [&[("share.auto.offset.reset", "earliest")], settings].concat();
        match &self.servers {
            Servers::Real(cluster) => cluster.set_group_config(&self.name, &settings).unwrap(),
            Servers::Memory(brokers) => brokers.set_group_config(&self.name, &settings),
        }
    }

    /// Appends one batch.
    pub fn produce(&self, count: usize) {
        let value = "x".repeat(VALUE_BYTES);
        let values = vec![value.as_str(); count];
        match &self.servers {
            Servers::Real(cluster) => {
                _ = cluster.produce(&self.name, values.into_iter().map(ProduceRecord::value)).unwrap();
            }
            Servers::Memory(brokers) => _ = brokers.append(&self.partition(), &values),
        }
    }

    /// Fills an empty log with a committed record, its marker, an aborted record and its marker.
    pub fn produce_transactions(&self) {
        match &self.servers {
            Servers::Real(cluster) => {
                let mut producer =
                    cluster.java_producer(V4_4_0, &[("transactional.id", &self.name)]).unwrap();
                for commits in [true, false] {
                    producer.begin().unwrap();
                    producer.send(&self.name, &JavaRecord::default()).unwrap();
                    producer.flush().unwrap();
                    if commits { producer.commit().map(drop) } else { producer.abort() }.unwrap();
                }
                until("the last marker", || cluster.log_end_offsets(&self.name).unwrap() == [4]);
            }
            Servers::Memory(brokers) => {
                for commits in [true, false] {
                    brokers.append_in_transaction(&self.partition(), &NewRecord::default());
                    brokers.append_marker(&self.partition(), commits);
                }
            }
        }
    }

    pub fn set_fetch_quota(&self, bytes_per_second: u32) {
        match &self.servers {
            Servers::Real(cluster) => {
                cluster.client().set_fetch_quota(&self.name, Some(bytes_per_second)).unwrap();
            }
            Servers::Memory(brokers) => brokers.set_fetch_quota(Some(bytes_per_second as usize)),
        }
    }

    /// Sets `share.version` to 0 in the whole cluster.
    pub fn disable_share_groups(&self) {
        match &self.servers {
            Servers::Real(cluster) => {
                run_tool(cluster, "FeatureCommand", &["disable", "--feature", "share.version"]);
            }
            Servers::Memory(brokers) => brokers.set_share_support(ShareSupport::Off),
        }
    }

    /// Moves the partition to the other of two brokers.
    pub async fn move_leader(&self) {
        let next = 1 - self.locate(&self.name).await.1;
        match &self.servers {
            Servers::Real(cluster) => {
                let (file, topic) = (cluster.folder().join("move.json"), &self.name);
                let plan =
                    format!(r#"{{"partitions":[{{"topic":"{topic}","partition":0,"replicas":[{next}]}}]}}"#);
                std::fs::write(&file, plan).unwrap();
                let arguments = ["--execute", "--reassignment-json-file", file.to_str().unwrap()];
                run_tool(cluster, "reassign.ReassignPartitionsCommand", &arguments);
            }
            Servers::Memory(brokers) => brokers.set_leader(&self.partition(), Some(next)),
        }
        until_async("the new leader", async || self.locate(&self.name).await.1 == next).await;
    }

    pub fn partition(&self) -> TopicPartition {
        TopicPartition::new(&*self.name, 0)
    }

    async fn connect(&self, broker: i32) -> BrokerConnection {
        let mut options = ConnectOptions::new(&*self.name, troupe_cluster::PATIENCE);
        let (host, port) = match &self.servers {
            Servers::Real(cluster) => ("127.0.0.1".to_owned(), cluster.broker(broker as usize).port()),
            Servers::Memory(brokers) => {
                options.transport = Transport::Memory { brokers: brokers.clone(), client: "raw".into() };
                (format!("broker-{broker}"), 9092)
            }
        };
        BrokerConnection::connect(&host, port, options).await.unwrap()
    }

    /// Sends a request to the group's coordinator.
    pub async fn ask<R: Request>(&self, request: &R) -> R::Response {
        let coordinator = match &self.servers {
            Servers::Real(cluster) => cluster.client().coordinator(&self.name).unwrap(),
            Servers::Memory(brokers) => brokers.coordinator().unwrap(),
        };
        self.connect(coordinator).await.call(request).await.unwrap()
    }

    /// The id and the leader of a topic's partition.
    async fn locate(&self, topic: &str) -> (PartitionId, i32) {
        let topic = self.ask(&MetadataRequest { topics: Some(vec![topic.into()]) }).await.topics.remove(0);
        ((topic.id.unwrap(), 0), topic.partitions[0].leader.unwrap())
    }

    pub async fn setting(&self, resource_type: i8, name: &str, key: &str) -> String {
        let described =
            self.ask(&DescribeConfigsRequest { resource_type, name: name.into(), keys: None }).await;
        let found = described.results[0].configs.iter().find(|(its, _)| &**its == key);
        found
            .and_then(|(_, value)| value.as_deref())
            .unwrap_or_else(|| panic!("no {key} in {described:?}"))
            .to_owned()
    }

    pub async fn until_lag(&self, lag: i64) {
        until_async(&format!("a lag of {lag}"), async || {
            let offsets = self.ask(&DescribeShareGroupOffsetsRequest { group: Arc::clone(&self.name) }).await;
            match offsets.partitions.iter().find(|(partition, _)| *partition == self.partition()) {
                Some((_, Ok(progress))) if progress.lag == Some(lag) => Ok(()),
                _ => Err(format!("{offsets:?}")),
            }
        })
        .await;
    }

    pub async fn heartbeat(&self, member: &str, epoch: i32) -> ConsumerGroupHeartbeatResponse {
        self.heartbeat_for(&self.name, member, epoch).await
    }

    async fn heartbeat_for(&self, topic: &str, member: &str, epoch: i32) -> ConsumerGroupHeartbeatResponse {
        use ErrorCode::{CoordinatorLoadInProgress, CoordinatorNotAvailable, NotCoordinator};
        let (group, topics) = (Arc::clone(&self.name), Some(vec![topic.into()]));
        let request = ShareGroupHeartbeatRequest { group, member: member.into(), epoch, rack: None, topics };
        until_async("a loaded coordinator", async || {
            let response = self.ask(&request).await;
            match response.error {
                CoordinatorLoadInProgress | CoordinatorNotAvailable | NotCoordinator => Err(response.error),
                _ => Ok(response),
            }
        })
        .await
    }

    /// Configures the group, appends one batch, and returns the member `a`.
    pub async fn begin(&self, records: usize, settings: &[(&str, &str)]) -> Member {
        self.configure(settings);
        self.produce(records);
        self.join("a").await
    }

    pub async fn join(&self, member: &str) -> Member {
        self.join_for(&self.name, member).await
    }

    /// Returns a member that is assigned the topic's partition, and has a connection to its leader but no session.
    pub async fn join_for(&self, topic: &str, member: &str) -> Member {
        let mut epoch = ShareGroupHeartbeatRequest::JOIN;
        until_async("an assignment", async || {
            let response = self.heartbeat_for(topic, member, epoch).await;
            assert_eq!(response.error, ErrorCode::None);
            epoch = response.epoch;
            !response.assignment.expect("the request names its topics").is_empty()
        })
        .await;
        let (partition, leader) = self.locate(topic).await;
        let session =
            ShareSession { group: Arc::clone(&self.name), member: member.into(), epoch: ShareSession::OPEN };
        Member { connection: self.connect(leader).await, session, partition, is_exact: true }
    }
}

fn run_tool(cluster: &Cluster, class: &str, arguments: &[&str]) {
    let servers = cluster.bootstrap();
    let arguments = [&["--bootstrap-server", &servers], arguments].concat();
    super::run_class(cluster, class, &arguments);
}

/// A share session. Dropping it closes its connection.
pub struct Member {
    connection: BrokerConnection,
    pub session: ShareSession,
    partition: PartitionId,
    pub is_exact: bool,
}

impl Member {
    pub async fn fetch_with(
        &mut self,
        max_records: i32,
        max_wait_ms: i32,
        acks: &[(Range<i64>, Ack)],
    ) -> ShareResponse {
        let request = ShareFetchRequest {
            session: self.session.advance(),
            max_wait_ms,
            min_bytes: 1,
            max_bytes: 1 << 20,
            max_records,
            is_exact: self.is_exact,
            partitions: [(self.partition, acks.to_vec())].into(),
            forgotten: Vec::new(),
        };
        self.connection.call(&request).await.unwrap()
    }

    /// Fetches once, with a short wait.
    pub async fn poll(&mut self) -> Acquired {
        acquired(&self.fetch_with(500, 100, &[]).await)
    }

    /// Fetches until a response has records.
    pub async fn fetch(&mut self, max_records: i32) -> ShareResponse {
        let fetch =
            async || Some(self.fetch_with(max_records, 500, &[]).await).filter(|it| !acquired(it).is_empty());
        until_async("records", fetch).await
    }

    pub async fn take(&mut self, max_records: i32) -> Acquired {
        acquired(&self.fetch(max_records).await)
    }

    pub async fn ack(&mut self, offsets: Range<i64>, ack: Ack) -> Result<(), ErrorCode> {
        self.ack_all(&[(offsets, ack)]).await
    }

    /// Returns the error of the request, or else that of the partition.
    pub async fn ack_all(&mut self, acks: &[(Range<i64>, Ack)]) -> Result<(), ErrorCode> {
        let partitions = [(self.partition, acks.to_vec())].into();
        let request = ShareAcknowledgeRequest { session: self.session.advance(), partitions };
        let mut response = self.connection.call(&request).await.unwrap().0;
        response.result.and_then(|()| response.partitions.remove(0).acknowledged).map_err(|it| it.error)
    }
}

/// What a successful response has acquired. Adjacent ranges with the same count are merged.
pub fn acquired(response: &ShareResponse) -> Acquired {
    assert_eq!(response.result, Ok(()));
    let mut merged = Acquired::new();
    for (offsets, count) in response.partitions.iter().flat_map(|it| it.acquired.clone()) {
        match merged.last_mut() {
            Some((last, its)) if last.end == offsets.start && *its == count => last.end = offsets.end,
            _ => merged.push((offsets, count)),
        }
    }
    merged
}
