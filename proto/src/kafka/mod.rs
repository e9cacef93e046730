//! The Kafka wire protocol, as far as Troupe needs it: framing, requests, responses, record batches.
//!
//! A length field never causes an allocation beyond the size of its frame, and decompression stops at the
//! caller's limit. Byte strings and record sets are slices of the frame. A decoded response takes at most 24
//! bytes per byte of its frame, or 48 in the flexible versions of JoinGroup, OffsetCommit and OffsetFetch.
//! Flexible versions (KIP-482) are supported only where needed: for topic ids, group types, group membership,
//! share groups and the client's name.
//!
//! | module | what |
//! |---|---|
//! | [`wire`] | [`wire::Reader`] and [`wire::Writer`]: the primitive types |
//! | [`frame`] | size prefix, request header, correlation id, the [`frame::Request`] and [`frame::Response`] traits |
//! | [`error_code`] | broker error codes and how to handle each ([`error_code::Disposition`]) |
//! | [`api_versions`], [`metadata`], [`list_offsets`], [`fetch`], [`find_coordinator`], [`offset_commit`], [`offset_fetch`], [`offset_for_leader_epoch`], [`list_groups`], [`describe_groups`], [`consumer_group_describe`], [`delete_groups`], [`offset_delete`], [`sasl`], [`produce`] | one file per API |
//! | [`records`] | lazy decoding and encoding of record batches (magic 2) and message sets (magic 0 and 1) |
//! | [`offsets_topic`] | the records of `__consumer_offsets`, and the partition that stores a group |
//! | [`compression`] | gzip, snappy, lz4 and zstd into reused, bounded buffers |
//!
//! # Conventions
//! - A parameter `what` is the name of a field, which is used only in a [`wire::WireError`].
//! - A constant `..._FROM` is the first version of a message with some field or feature.
//! - A read whose result is dropped skips a field that Troupe does not use.
//!
//! # Decoding rules
//! - The magic is read per batch, because one response may contain all three formats.
//! - The next fetch offset comes from a batch's last offset delta, not from its last record: compaction
//!   leaves gaps and empty batches. [`records::extent`] finds it without decoding.
//! - A truncated last batch is normal. If no batch is complete, the first is oversize
//!   (`RecordSetExtent::is_oversize`) and needs a larger fetch.
//! - Decoding stops at a corrupt entry, after returning the records before it. To skip the entry, the caller
//!   reads or fetches again from the `resume_at` of the [`records::RecordsError`].
//! - The incorrect LZ4 header checksum of old clients is accepted below magic 2, regardless of the broker's
//!   version: any broker may still store such entries.

pub mod api_versions;
pub mod compression;
pub mod consumer_group_describe;
pub mod delete_groups;
pub mod describe_groups;
pub mod error_code;
pub mod fetch;
pub mod find_coordinator;
pub mod frame;
pub mod list_groups;
pub mod list_offsets;
pub mod metadata;
pub mod offset_commit;
pub mod offset_delete;
pub mod offset_fetch;
pub mod offset_for_leader_epoch;
pub mod offsets_topic;
pub mod produce;
pub mod records;
pub mod sasl;
pub mod wire;

// Group membership, share groups, producer ids and topics.
pub mod consumer_group_heartbeat;
pub mod consumer_protocol;
pub mod create_partitions;
pub mod create_topics;
pub mod delete_topics;
pub mod describe_configs;
pub mod describe_share_group_offsets;
pub mod heartbeat;
pub mod init_producer_id;
pub mod join_group;
pub mod leave_group;
pub mod share_fetch;
pub mod share_group_describe;
pub mod share_group_heartbeat;
pub mod sync_group;
pub mod transactions;

#[cfg(test)]
mod judge_tests;

/// Decodes a hex sample, ignoring spaces.
#[cfg(test)]
fn unhex(hex: &str) -> bytes::Bytes {
    let digits = hex.replace(' ', "");
    let byte = |at: usize| u8::from_str_radix(&digits[at..at + 2], 16).expect("hex");
    (0..digits.len()).step_by(2).map(byte).collect()
}
