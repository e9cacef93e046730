//! Leader epochs (KIP-320).

use kafka_protocol::messages as wire;
use kafka_troupe_proto::TopicPartition;
use wire::offset_for_leader_epoch_request::OffsetForLeaderPartition;
use wire::offset_for_leader_epoch_response::{EpochEndOffset, OffsetForLeaderTopicResult};

use super::log::EpochEnd;
use super::{MemoryBrokers, NO_LEADER_EPOCH, NO_OFFSET, Partition, State};

const FENCED_LEADER_EPOCH: i16 = 74;
const UNKNOWN_LEADER_EPOCH: i16 = 75;

impl MemoryBrokers {
    /// Sets a partition's leader epoch, which new batches carry. By default, epochs are neither reported nor
    /// checked.
    pub fn set_leader_epoch(&self, partition: &TopicPartition, epoch: i32) {
        self.with(partition, |stored| stored.begin_epoch(epoch));
        self.shared().changed.notify_waiters();
    }

    /// Sets whether a partition's leader refuses to list any offset but the earliest, as it does after its
    /// election until its followers have fetched (KIP-207).
    #[doc(hidden)]
    pub fn withhold_high_watermark(&self, partition: &TopicPartition, is_withheld: bool) {
        self.with(partition, |stored| stored.lacks_high_watermark = is_withheld);
    }

    /// Keeps only the batches that lie entirely before `offset`, as an unclean leader election does, and
    /// raises the leader epoch if the partition has one. Returns the new log end offset, or `None` if the
    /// partition does not exist.
    ///
    /// A transaction that loses only its abort marker is open again. One that loses only its commit marker
    /// stays committed, whereas Kafka would reopen it too.
    pub fn truncate(&self, partition: &TopicPartition, offset: i64) -> Option<i64> {
        let end = self.with(partition, |stored| {
            stored.log.truncate(offset);
            stored.begin_next_epoch();
            stored.log.end()
        });

        self.shared().changed.notify_waiters();
        end
    }
}

impl Partition {
    fn begin_epoch(&mut self, epoch: i32) {
        self.epoch = Some(epoch);
        self.log.begin_epoch(epoch);
    }

    /// Raises the leader epoch, if the partition has one.
    pub(super) fn begin_next_epoch(&mut self) {
        if let Some(epoch) = self.epoch {
            self.begin_epoch(epoch + 1);
        }
    }

    /// Rejects a request that names another leader epoch (`Partition.checkCurrentLeaderEpoch`). A negative
    /// one means that the client knows none, and passes.
    pub(super) fn check_epoch(&self, asked: i32) -> Result<(), i16> {
        match self.epoch {
            Some(epoch) if asked > epoch => Err(UNKNOWN_LEADER_EPOCH),
            Some(epoch) if (0..epoch).contains(&asked) => Err(FENCED_LEADER_EPOCH),
            _ => Ok(()),
        }
    }
}

impl State {
    /// Responds to OffsetForLeaderEpoch.
    pub(super) fn epoch_ends(
        &self,
        broker: i32,
        request: wire::OffsetForLeaderEpochRequest,
    ) -> wire::OffsetForLeaderEpochResponse {
        let mut response = wire::OffsetForLeaderEpochResponse::default();

        for topic in request.topics {
            let mut partitions = Vec::new();
            for asked in &topic.partitions {
                let result = EpochEndOffset::default().with_partition(asked.partition);
                partitions.push(match self.epoch_end(broker, &topic.topic, asked) {
                    Ok(end) => result.with_leader_epoch(end.epoch).with_end_offset(end.offset),
                    Err(code) => result.with_error_code(code),
                });
            }

            let result = OffsetForLeaderTopicResult::default().with_topic(topic.topic);
            response.topics.push(result.with_partitions(partitions));
        }
        response
    }

    /// The end of the requested epoch in one partition. An epoch that the leader does not know is no error
    /// (`Partition.lastOffsetForLeaderEpoch`).
    fn epoch_end(&self, broker: i32, topic: &str, asked: &OffsetForLeaderPartition) -> Result<EpochEnd, i16> {
        let partition = self.check_leader(broker, topic, asked.partition)?;
        partition.check_epoch(asked.current_leader_epoch)?;

        let undefined = EpochEnd { epoch: NO_LEADER_EPOCH, offset: NO_OFFSET };
        Ok(partition.log.epoch_end(asked.leader_epoch).unwrap_or(undefined))
    }
}
