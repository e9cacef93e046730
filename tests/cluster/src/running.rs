//! Access to a cluster that another process runs, through its state file and control socket.

use crate::{Client, ClusterError, KafkaVersion, ProduceRecord, znodes::Znodes};
use std::{
    collections::BTreeMap,
    fs,
    io::{Read, Write as _},
    net::Shutdown,
    os::unix::net::UnixStream,
    path::Path,
};

/// A cluster that is already running.
#[derive(Debug)]
pub struct Running {
    endpoints: BTreeMap<String, String>,
}

impl Running {
    /// Finds the cluster through the state file of `cargo cluster up`.
    ///
    /// # Errors
    /// [`ClusterError::Invalid`] if the file does not exist or its cluster has stopped.
    pub fn find(state: &Path) -> Result<Self, ClusterError> {
        let none =
            || ClusterError::Invalid("no cluster is running: start one with `cargo cluster up`".into());
        let text = fs::read_to_string(state).map_err(|_| none())?;
        let pairs = text.lines().filter_map(|line| line.split_once('='));
        let running =
            Self { endpoints: pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect() };
        if running.connect().is_err() {
            // a signal stopped the cluster and left the file behind
            fs::remove_file(state).map_err(ClusterError::io(format!("remove {}", state.display())))?;
            return Err(none());
        }
        Ok(running)
    }

    /// Finds the brokers (1.0 or later) that are registered in a ZooKeeper.
    ///
    /// # Errors
    /// [`ClusterError`] if ZooKeeper is unreachable or no broker is registered.
    pub fn at(zookeeper: &str) -> Result<Self, ClusterError> {
        let brokers = Znodes::open(zookeeper).and_then(|mut znodes| znodes.broker_addresses());
        let brokers = brokers.map_err(ClusterError::io(format!("look for brokers in {zookeeper}")))?;
        if brokers.is_empty() {
            return Err(ClusterError::Invalid(format!("no broker is registered in {zookeeper}")));
        }
        let endpoints = [("zookeeper", zookeeper.to_owned()), ("bootstrap", brokers.join(","))];
        Ok(Self { endpoints: endpoints.map(|(key, value)| (key.to_owned(), value)).into() })
    }

    /// The value for `zookeeper.connect`.
    pub fn zookeeper(&self) -> &str {
        self.endpoints.get("zookeeper").map_or("", String::as_str)
    }

    /// The value for `bootstrap.servers`.
    pub fn bootstrap(&self) -> &str {
        self.endpoints.get("bootstrap").map_or("", String::as_str)
    }

    /// A client of the running brokers.
    ///
    /// # Errors
    /// [`ClusterError::Invalid`] if the state file names a release that is not known.
    pub fn client(&self) -> Result<Client, ClusterError> {
        let client = Client::new(self.bootstrap());
        Ok(match self.endpoints.get("kafka") {
            Some(oldest) => {
                let oldest = oldest.parse::<KafkaVersion>();
                let oldest = oldest.map_err(|error| ClusterError::Invalid(error.to_string()))?;
                client.of_version(oldest, self.zookeeper())
            }
            None => client,
        })
    }

    /// Creates a topic and produces `records` to it. Does nothing if the topic exists.
    ///
    /// # Errors
    /// As [`Client::create_topic`] and [`Client::produce`].
    pub fn fill<R: Into<ProduceRecord>>(
        &self,
        topic: &str,
        partitions: i32,
        records: impl IntoIterator<Item = R>,
    ) -> Result<(), ClusterError> {
        self.fill_with(topic, partitions, &[], records)
    }

    /// Like [`Self::fill`], for a topic with these settings.
    pub(crate) fn fill_with<R: Into<ProduceRecord>>(
        &self,
        topic: &str,
        partitions: i32,
        configs: &[(&str, &str)],
        records: impl IntoIterator<Item = R>,
    ) -> Result<(), ClusterError> {
        let client = self.client()?;
        if client.partitions(topic)?.is_empty() {
            client.create_topic_with(topic, partitions, 1, configs)?;
            let count = client.produce(topic, records.into_iter().map(Into::into))?;
            println!("created topic {topic} with {count} records");
        }
        Ok(())
    }

    /// The offsets that a group has stored in ZooKeeper, by partition of one topic.
    ///
    /// # Errors
    /// [`ClusterError::Io`] if ZooKeeper does not answer.
    pub fn zookeeper_offsets(&self, group: &str, topic: &str) -> Result<BTreeMap<i32, i64>, ClusterError> {
        let read = Znodes::open(self.zookeeper()).and_then(|mut znodes| znodes.offsets(group, topic));
        read.map_err(ClusterError::io(format!("offsets of {group} in {}", self.zookeeper())))
    }

    /// Sends a command to the cluster and waits for it to complete.
    ///
    /// # Errors
    /// [`ClusterError`] if the command fails or the cluster has stopped.
    pub fn order(&self, order: &str) -> Result<(), ClusterError> {
        let answer = self.ask(order).map_err(ClusterError::io(format!("send the command `{order}`")))?;
        match answer.trim_end() {
            "" => Ok(()),
            error => Err(ClusterError::Invalid(error.to_owned())),
        }
    }

    fn ask(&self, order: &str) -> std::io::Result<String> {
        let (mut socket, mut answer) = (self.connect()?, String::new());
        writeln!(socket, "{order}")?;
        socket.shutdown(Shutdown::Write)?;
        socket.read_to_string(&mut answer)?;
        Ok(answer)
    }

    fn connect(&self) -> std::io::Result<UnixStream> {
        let control = self.endpoints.get("control").ok_or(std::io::ErrorKind::NotFound)?;
        UnixStream::connect(control)
    }
}
