//! Reads the last mark of a changelog's partition, without restoring its state.
//!
//! A mark names the group and the input's partition count, which also concern the other partitions.

use std::time::Duration;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::config::ConsumerConfig;
use kafka_troupe_proto::state::Mark;
use kafka_troupe_proto::state::format::{Change, EXPIRES};

use crate::clients::brokers::ClusterClient;
use crate::data::record::ReadOptions;
use crate::services::admin::{KafkaAdmin, PartitionReadError, PartitionReadOptions, ReadUntil, StartAt};

/// Each committed transaction ends with a mark, so only aborted ones make a longer read necessary.
const STARTS: [StartAt; 3] = [StartAt::BeforeEnd(16), StartAt::BeforeEnd(1 << 16), StartAt::Earliest];
/// How long the partition may lack a responding leader.
const PATIENCE: Duration = Duration::from_secs(10);

/// Returns the last mark before any open transaction. The error says why the brokers have not answered.
///
/// The result is `None` if the partition has no mark. It also is if an ACL denies the topic or its records
/// cannot be read, because the restore reports those faults.
pub(crate) async fn last_mark(
    client: &ClusterClient,
    config: &ConsumerConfig,
    changelog: &TopicPartition,
) -> Result<Option<Mark>, String> {
    let admin = KafkaAdmin::with(client.clone());
    let mut options = PartitionReadOptions {
        until: ReadUntil::LogEnd,
        read: ReadOptions::from(config),
        patience: PATIENCE,
        ..PartitionReadOptions::default()
    };
    options.read.read_committed = true;

    for start in STARTS {
        let mut reader = admin.read_partitions([(changelog.clone(), start)], options.clone()).await;
        let mut last = None;

        while let Some(next) = reader.next().await {
            let record = match next {
                Ok(record) => record,
                Err(
                    PartitionReadError::Refused { .. }
                    | PartitionReadError::Unreadable(_)
                    | PartitionReadError::TooLarge { .. },
                ) => return Ok(None),
                Err(error) => return Err(error.to_string()),
            };

            match Change::parse(record.key(), record.value(), record.header(EXPIRES)) {
                Ok(Change::Mark(mark)) => last = Some(mark),
                Ok(Change::Write { .. }) => {}
                Err(_) => return Ok(None),
            }
        }

        let has_read_all = reader.progress().all(|(_, progress)| progress.start == 0);
        if last.is_some() || has_read_all {
            return Ok(last);
        }
    }
    Ok(None)
}
