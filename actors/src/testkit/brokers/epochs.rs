//! Leader epochs (KIP-320).

use kafka_protocol::messages as wire;
use kafka_troupe_proto::TopicPartition;

use super::{MemoryBrokers, Partition, State};

const FENCED_LEADER_EPOCH: i16 = 74;
const UNKNOWN_LEADER_EPOCH: i16 = 75;

impl MemoryBrokers {
    /// Sets a partition's leader epoch, which new batches carry. By default, epochs are neither reported nor checked.
    pub fn set_leader_epoch(&self, partition: &TopicPartition, epoch: i32) {
        self.with(partition, |it| it.begin_epoch(epoch));
        self.shared().changed.notify_waiters();
    }

    /// Sets whether a partition's leader refuses to list any offset but the earliest, as it does after its election until
    /// its followers have fetched (KIP-207).
    #[doc(hidden)]
    pub fn withhold_high_watermark(&self, partition: &TopicPartition, is_withheld: bool) {
        self.with(partition, |it| it.lacks_high_watermark = is_withheld);
    }

    /// Keeps only the batches that lie entirely before `offset`, as an unclean leader election does, and raises the
    /// leader epoch if the partition has one. Returns the new log end offset, or `None` if the partition does not exist.
    pub fn truncate(&self, partition: &TopicPartition, offset: i64) -> Option<i64> {
        let end = self.with(partition, |it| {
            it.log.truncate(offset);
            if let Some(epoch) = it.epoch {
                it.begin_epoch(epoch + 1);
            }
            it.log.end()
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

    /// Rejects a request that names another leader epoch.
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
        use wire::offset_for_leader_epoch_response::{EpochEndOffset, OffsetForLeaderTopicResult};
        let topics = request.topics.into_iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|asked| {
                let answer = EpochEndOffset::default().with_partition(asked.partition);
                let led = self.led(broker, &topic.topic, asked.partition);
                match led.and_then(|led| led.check_epoch(asked.current_leader_epoch).map(|()| led)) {
                    Err(code) => answer.with_error_code(code),
                    Ok(led) => {
                        let (epoch, end) = led.log.epoch_end(asked.leader_epoch).unwrap_or((-1, -1));
                        answer.with_leader_epoch(epoch).with_end_offset(end)
                    }
                }
            });
            let partitions = partitions.collect();
            OffsetForLeaderTopicResult::default().with_partitions(partitions).with_topic(topic.topic.clone())
        });
        wire::OffsetForLeaderEpochResponse::default().with_topics(topics.collect())
    }
}
