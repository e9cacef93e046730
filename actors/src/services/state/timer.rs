//! The message of a durable timer.

use std::fmt;
use std::time::SystemTime;

use actix::Message;
use kafka_troupe_proto::state::ShortBytes;
use kafka_troupe_proto::state::format::{self, Kind};

use super::error::describe;
use super::keys::sealed::Decode;
use super::{Key, StateError};
use crate::base::clock;
use crate::data::record::HandlerResult;

/// Tells an actor that a time has come which it has passed to [`State::wake_at`](super::State::wake_at).
///
/// The call may read, write and emit like that of a record. If it succeeds, all that commits together with
/// the timer's deletion, so the timer takes effect once. Otherwise it is called again after a backoff, and
/// the partition's later timers wait. With [record time](super::Changelog::record_time), so do its later
/// records. The failure policy does not apply, but the subscription's timeout does.
#[derive(Clone)]
pub struct Timer {
    /// The encoded key of its entry.
    pub(super) entry: ShortBytes,
    due: i64,
}

impl Message for Timer {
    type Result = HandlerResult;
}

impl Timer {
    /// The name under which the timer was set.
    pub fn name(&self) -> &str {
        self.parts().and_then(|parts| str::from_utf8(parts.name).ok()).unwrap_or_default()
    }

    /// The key for which the timer was set, such as `timer.key::<String>()`.
    ///
    /// Only the key's bytes are stored, so read it as the type that has set it. `7_i64` read as a `u64`
    /// is 9223372036854775815.
    ///
    /// # Errors
    /// [`StateError::Undecodable`] if the bytes cannot be a `K`, such as an integer of another width.
    pub fn key<K: Key>(&self) -> Result<K, StateError> {
        self.parts()
            .and_then(|parts| Decode::decode(parts.key))
            .ok_or_else(|| other_key_type::<K>(&self.entry))
    }

    /// The time for which the timer was set, in whole milliseconds. It fires no earlier.
    pub fn time(&self) -> SystemTime {
        clock::time_of(self.due)
    }
}

impl Timer {
    pub(super) fn new(entry: ShortBytes, due: i64) -> Self {
        Self { entry, due }
    }

    fn parts(&self) -> Option<format::Key<'_>> {
        format::Key::parse(&self.entry)
    }

    pub(crate) fn due_millis(&self) -> i64 {
        self.due
    }

    /// Whether this only deletes a value that has expired. The actor does not receive such a timer.
    pub(crate) fn is_expiry(&self) -> bool {
        is_value(&self.entry)
    }

    /// Whether both have the same name, key and time.
    pub(crate) fn is(&self, other: &Self) -> bool {
        self.due == other.due && self.entry == other.entry
    }

    /// Names the timer to an operator. Every member computes the same number.
    pub(crate) fn number(&self) -> u32 {
        format::timer_number(&self.entry, self.due)
    }
}

/// Whether this encoded key is that of a map's value.
#[inline]
pub(super) fn is_value(entry: &[u8]) -> bool {
    format::Key::parse(entry).is_none_or(|parts| parts.kind == Kind::Value)
}

/// The error for an entry whose key is no `K`.
pub(super) fn other_key_type<K>(entry: &[u8]) -> StateError {
    let why = format!("its key is no {}", std::any::type_name::<K>());
    StateError::Undecodable { entry: describe(entry), why }
}

impl fmt::Display for Timer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&describe(&self.entry))
    }
}

impl fmt::Debug for Timer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Timer")
            .field("name", &self.name())
            .field("time", &self.time())
            .finish_non_exhaustive()
    }
}
