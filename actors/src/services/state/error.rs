//! The error of an operation on durable state.

use std::path::PathBuf;

use kafka_troupe_proto::state::format::{Key, Kind};

use crate::services::writer::OutputError;

/// The most bytes of a key that a message shows.
const SHOWN_KEY_BYTES: usize = 100;

/// Why an operation on a [`State`](super::State) or a [`Map`](super::Map) has failed. It has changed nothing.
/// Return the error from the handler.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StateError {
    /// Only the call of a record or a timer may write or emit, because nothing would repeat any other write
    /// after a crash.
    #[error(
        "durable state changes only in the call of a record or a timer; produce a record to the input topic \
         instead"
    )]
    OutsideCall,
    /// The actor that had this state has ended.
    #[error("the actor of this state has ended; use the state that its successor has received")]
    Ended,
    /// The name of a map or a timer is empty or too long.
    #[error("the name of a map or a timer must have 1 to 255 bytes, and this one has {0}")]
    InvalidName(usize),
    /// The write would exceed [`Changelog::max_bytes`](super::Changelog::max_bytes). Its record is retried,
    /// whatever the failure policy says, until you raise the limit or add members. Without record time, the
    /// partition's timers and expiries wait for that record, and so make no room. If the handler panics
    /// instead of returning this error, the partition stops.
    #[error(
        "the member's durable state has reached its limit of {max_bytes} bytes; raise Changelog::max_bytes, \
         or add members"
    )]
    #[non_exhaustive]
    Full {
        /// The limit.
        max_bytes: usize,
    },
    /// With `Changelog::on_disk`: the running call has changed more entries than memory may hold until they
    /// are committed. Its record is retried, as for [`Full`](Self::Full).
    #[error(
        "a single call has changed more than {limit} bytes of durable state; let it change less, or raise \
         Changelog::max_bytes above that"
    )]
    #[non_exhaustive]
    CallTooLarge {
        /// `Changelog::max_bytes`, or 8 MiB if that is more.
        limit: usize,
    },
    /// The key and its value do not fit one record, because they exceed the changelog's `max.message.bytes`
    /// or `troupe.output.record.max.bytes`. If the failure policy stops the partition for this, it continues
    /// by itself once the changelog's `max.message.bytes` is high enough. A higher value takes effect within
    /// seconds.
    #[error(
        "{entry} has {bytes} bytes, and only {limit} fit a record of the changelog; store less under one \
         key, or raise {setting}"
    )]
    #[non_exhaustive]
    TooLarge {
        /// Names the entry.
        entry: String,
        /// The bytes of its key and its value.
        bytes: usize,
        /// The most bytes that fit.
        limit: usize,
        /// The setting that decides the limit.
        setting: &'static str,
    },
    /// The codec has refused a value.
    #[error("{entry} cannot be encoded: {why}")]
    #[non_exhaustive]
    Unencodable {
        /// Names the entry.
        entry: String,
        /// The codec's error.
        why: String,
    },
    /// A stored value or key cannot be read as its type. In the call of a record or a timer, this stops the
    /// partition, and no record is skipped or dead-lettered for it.
    #[error("{entry} cannot be decoded: {why}; run a version of the application that can read it")]
    #[non_exhaustive]
    Undecodable {
        /// Names the entry.
        entry: String,
        /// The codec's error.
        why: String,
    },
    /// The call of a record or a timer has used `now`, `put_for` or `wake_after`, and the changelog has no
    /// clock. This stops the partition, and no record is skipped or dead-lettered for it.
    #[error(
        "now, put_for and wake_after need a clock, and the Changelog has none; add .record_time(grace) to \
         count time by the records' timestamps, or .wall_clock() to count it from each call"
    )]
    NoClock,
    /// With `Changelog::on_disk`: the copy on disk cannot be used. Whatever the call returns, it does not
    /// count. The state is restored, and a new actor gets the record or the timer again.
    #[error("the copy of the state in {folder:?} has failed: {why}; try again when the state is restored")]
    #[non_exhaustive]
    Disk {
        /// The folder of the changelog's copies.
        folder: PathBuf,
        /// The error of the disk.
        why: String,
    },
    /// The emitted record is invalid or too large.
    #[error(transparent)]
    Output(#[from] OutputError),
}

/// Names the entry with this encoded key in a message.
pub(super) fn describe(encoded: &[u8]) -> String {
    let Some(Key { kind, name, key }) = Key::parse(encoded) else { return "an entry".to_owned() };

    let name = name.escape_ascii();
    let shown = key[..key.len().min(SHOWN_KEY_BYTES)].escape_ascii();
    match kind {
        Kind::Value => format!("key \"{shown}\" of map {name}"),
        Kind::Timer => format!("timer {name} of key \"{shown}\""),
    }
}
