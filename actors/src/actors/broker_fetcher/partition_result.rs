//! Interprets one partition's part of a fetch response.

use kafka_troupe_proto::kafka::error_code::{Disposition, ErrorCode};
use kafka_troupe_proto::kafka::fetch::FetchedPartition;
use kafka_troupe_proto::kafka::records;

use crate::clients::brokers::Acl;

/// The result of a fetch for one partition.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum PartitionResult {
    /// No new records.
    Nothing,
    /// At least one complete batch.
    Records { next_offset: i64, bytes: usize, leader_epoch: i32 },
    /// Only a partial batch (before Fetch 3). `size` is its full size and `next_offset` the offset after it,
    /// as far as its header has arrived.
    Oversize { size: Option<usize>, next_offset: Option<i64> },
    /// Another replica is nearer (KIP-392).
    ReadFrom(i32),
    /// The partition must be returned to the manager.
    Failed(Disposition, String),
}

/// Interprets the response to a fetch at offset `asked`. `follows` means that the broker is not the leader.
pub(super) fn interpret(
    topic: &str,
    asked: i64,
    follows: bool,
    fetched: &FetchedPartition,
) -> PartitionResult {
    if let Err(error) = fetched.error.ok() {
        return refused(topic, asked, follows, error);
    }
    if fetched.records.is_empty() {
        return match fetched.preferred_read_replica {
            Some(replica) => PartitionResult::ReadFrom(replica),
            None => PartitionResult::Nothing,
        };
    }

    let extent = records::extent(&fetched.records);
    let retry =
        |why: String| PartitionResult::Failed(Disposition::Retry, format!("fetch at offset {asked}: {why}"));

    match (extent.next_offset, extent.error) {
        (Some(next_offset), _) if next_offset > asked => PartitionResult::Records {
            next_offset,
            bytes: extent.complete_bytes,
            leader_epoch: extent.leader_epoch,
        },
        (_, Some(error)) => retry(error.to_string()),
        (Some(next_offset), None) => retry(format!("the records end before offset {next_offset}")),
        (None, None) => {
            // A message set of the old formats has the offset of its last record.
            let last_offset = extent.partial.and_then(|partial| partial.base_offset);
            let next_offset = last_offset.filter(|last| *last >= asked).map(|last| last.saturating_add(1));
            let size = extent.partial.and_then(|partial| partial.size);
            PartitionResult::Oversize { size, next_offset }
        }
    }
}

/// The result for a partition that the response lists with an error code.
fn refused(topic: &str, asked: i64, follows: bool, error: ErrorCode) -> PartitionResult {
    match error.disposition() {
        // A follower's log range may differ from the leader's, so only the leader may cause a reset.
        Disposition::ResetOffset if follows => PartitionResult::Failed(
            Disposition::FindLeader,
            format!("fetch at offset {asked} from a follower: {error}; retrying at the leader"),
        ),
        disposition => PartitionResult::Failed(
            disposition,
            format!("fetch at offset {asked}: {}", Acl::Read.explain(error, topic)),
        ),
    }
}
