//! Responds to ListOffsets.

use kafka_protocol::messages::list_offsets_request::ListOffsetsPartition;
use kafka_protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use kafka_protocol::messages::{ListOffsetsRequest, ListOffsetsResponse};
use kafka_troupe_proto::kafka::list_offsets::{EARLIEST, LATEST};

use super::stored::first_since;
use super::{LEADER_NOT_AVAILABLE, NO_OFFSET, NO_TIMESTAMP, Partition, READ_COMMITTED, State};

const OFFSET_NOT_AVAILABLE: i16 = 78;

impl State {
    /// Finds the requested offsets. Unlike a real broker, this reports neither their timestamps nor their
    /// leader epochs.
    pub(super) fn list_offsets(
        &self,
        broker: i32,
        request: ListOffsetsRequest,
        version: i16,
    ) -> ListOffsetsResponse {
        let throttle_ms = if version >= 2 { self.throttle_ms } else { 0 };
        let mut response = ListOffsetsResponse::default().with_throttle_time_ms(throttle_ms);

        for topic in request.topics {
            let mut partitions = Vec::new();
            for asked in &topic.partitions {
                let found = self
                    .check_leader(broker, &topic.name, asked.partition_index)
                    .and_then(|partition| partition.find_offset(asked, request.isolation_level, version));

                let listed =
                    ListOffsetsPartitionResponse::default().with_partition_index(asked.partition_index);
                partitions.push(match found {
                    Err(code) => listed.with_error_code(code),
                    Ok(offset) if version == 0 => listed.with_old_style_offsets(Vec::from_iter(offset)),
                    Ok(offset) => {
                        listed.with_offset(offset.unwrap_or(NO_OFFSET)).with_timestamp(NO_TIMESTAMP)
                    }
                });
            }

            let listed = ListOffsetsTopicResponse::default().with_name(topic.name);
            response.topics.push(listed.with_partitions(partitions));
        }
        response
    }
}

impl Partition {
    /// Finds the offset for a timestamp (`Partition.fetchOffsetForTimestamp`). `None` if no record matches.
    fn find_offset(
        &self,
        asked: &ListOffsetsPartition,
        isolation_level: i8,
        version: i16,
    ) -> Result<Option<i64>, i16> {
        self.check_epoch(asked.current_leader_epoch)?;

        // A new leader must not report a lower offset than the previous one did (KIP-207). A real one still
        // serves a search by time that ends below its high watermark.
        if self.lacks_high_watermark && asked.timestamp != EARLIEST {
            return Err(if version >= 5 { OFFSET_NOT_AVAILABLE } else { LEADER_NOT_AVAILABLE });
        }

        let visible_end =
            if isolation_level == READ_COMMITTED { self.log.stable_end() } else { self.log.end() };

        Ok(match asked.timestamp {
            EARLIEST => Some(self.log.start()),
            LATEST => Some(visible_end),
            // Version 0 searches by the times of segments (`UnifiedLog.legacyFetchOffsetsBefore`). This log
            // counts as one segment with the time 0, so a later time finds nothing.
            time if version == 0 => (time <= 0).then(|| self.log.start()),
            // A match that the client may not fetch yet counts as none (`ReplicaManager.fetchOffset`).
            time => first_since(&self.log, time).filter(|offset| *offset < visible_end),
        })
    }
}
