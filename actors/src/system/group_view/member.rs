//! Reads a view inside a member, using its known brokers and its ZooKeeper session, if it has one.

use std::collections::BTreeMap;
use std::sync::Arc;

use kafka_troupe_proto::config::{ConsumerConfig, Coordination, OffsetsStorage};
use kafka_troupe_proto::schemas::group::v1::GroupView;

use super::{GroupViewError, PATIENCE, ReaderParts};
use crate::base::supervise::ExitGuard;
use crate::clients::brokers::ClusterClient;
use crate::services::admin::group::assembled::{Found, Taking};
use crate::services::admin::group::brokers::Brokers;
use crate::services::admin::group::nodes::Nodes;
use crate::services::admin::group::reading::{Known, Reading, TopicsFrom};

/// Reads a view for the `GroupReader`, which caches it.
pub(super) struct ViewReader {
    config: Arc<ConsumerConfig>,
    consumer_id: String,
    reading: Reading,
    brokers: Brokers,
}

impl ViewReader {
    /// Also returns the guard of `parts`, which the actor keeps.
    pub(super) fn new(parts: ReaderParts) -> (Self, ExitGuard) {
        let ReaderParts { config, consumer_id, session, metadata, brokers, connect, guard } = parts;

        let topics_from = if config.bootstrap_servers.is_empty() {
            TopicsFrom::ZooKeeper
        } else {
            TopicsFrom::Metadata(metadata)
        };
        let reading = Reading {
            group: config.group_id.clone(),
            nodes: Nodes::new(&config.group_id, Arc::new(session)),
            kept_out: config.kept_out_topics(),
            topics_from,
            shows_left_offsets: false,
        };

        let client = ClusterClient::new(&brokers, connect).routine();
        let brokers = Brokers::new(&config, client);

        (Self { config, consumer_id, reading, brokers }, guard)
    }

    /// Fails only if the members cannot be listed. Other errors are part of the view.
    pub(super) async fn read(&self) -> Result<GroupView, GroupViewError> {
        let stopwatch = Taking::begun();
        let group = &self.config.group_id;
        let kafka = &self.brokers.admin;

        let read = match self.config.zookeeper() {
            Some(_) => self.reading.read(BTreeMap::new(), Some(kafka)).await,
            None if self.config.coordination == Coordination::Share => self.reading.read_share(kafka).await,
            None => self.reading.read_without_nodes(kafka).await,
        };
        let (mut found, known_topics) = read.map_err(|why| GroupViewError::new(group, why))?;
        self.add_broker_offsets(&known_topics, &mut found).await;

        let view = stopwatch.ended(group, found, &known_topics);
        Ok(GroupView { consumer_id: self.consumer_id.clone(), ..view })
    }

    /// Adds a share group's start offsets and lags, or the reasons why they are missing.
    async fn add_share_progress(&self, found: &mut Found) {
        let partitions = match self.brokers.admin.share_progress(&self.config.group_id).await {
            Ok(partitions) => partitions,
            Err(error) => {
                found.errors.push(error.to_string());
                return;
            }
        };

        let mut first_error = None;
        for (key, progress) in partitions {
            match progress {
                Ok(progress) => {
                    found.share_progress.insert(key, progress);
                }
                Err(why) if first_error.is_none() => {
                    first_error = Some(format!("start offset of {key}: {why}"));
                }
                Err(_) => {}
            }
        }

        found.errors.extend(first_error);
    }

    pub(super) fn took_too_long(&self) -> GroupViewError {
        let why = format!("the read timed out after {PATIENCE:?}; try again");
        GroupViewError::new(&self.config.group_id, why)
    }

    /// Adds log end offsets and offsets committed to Kafka, or the reasons why they are missing.
    async fn add_broker_offsets(&self, known_topics: &Known, found: &mut Found) {
        let keys = known_topics.existing(&found.partitions);
        if keys.is_empty() {
            return;
        }

        let is_share = self.config.coordination == Coordination::Share;
        if is_share {
            // before the log ends, so that no start offset lies beyond its end
            self.add_share_progress(found).await;
        }

        let in_kafka = async {
            match self.config.offsets_storage {
                OffsetsStorage::Kafka if !is_share => self.brokers.committed(&keys).await,
                _ => Ok(BTreeMap::new()),
            }
        };
        let ((ends, errors), in_kafka) = tokio::join!(self.brokers.log_ends(&keys), in_kafka);

        found.log_ends = ends;
        found.errors.extend(errors);
        match in_kafka {
            Ok(committed) => found.committed_kafka = committed,
            Err(why) => found.errors.push(why),
        }
    }
}
