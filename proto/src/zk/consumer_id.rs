//! Member and thread ids, and their order for partition assignment.

use std::cmp::Ordering;
use std::fmt;
use std::sync::Arc;

use thiserror::Error;

/// Name of one member, `<group>_<host>-<epoch millis>-<hex8>`: the name of its node below `ids`. Cheap to
/// clone.
///
/// Generated once per member and kept across session expiry. Sorts like a Java string; see
/// [`ConsumerThreadId`].
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct ConsumerId(Arc<str>);

impl ConsumerId {
    /// A fresh id from the group, the host's name, the time in epoch milliseconds and the high half of a
    /// random UUID.
    ///
    /// Like the old consumer, this uses the first eight digits of the UUID's unpadded hex form.
    pub fn generate(group: &str, host: &str, epoch_millis: u64, uuid_high: u64) -> Self {
        let uuid_hex = format!("{uuid_high:x}");
        Self(format!("{group}_{host}-{epoch_millis}-{uuid_hex:.8}").into())
    }

    /// An id with a fixed second part, the property `consumer.id`: `<group>_<consumer.id>`.
    pub fn configured(group: &str, consumer_id: &str) -> Self {
        Self(format!("{group}_{consumer_id}").into())
    }

    /// The id as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for ConsumerId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for ConsumerId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl Ord for ConsumerId {
    fn cmp(&self, other: &Self) -> Ordering {
        self.0.encode_utf16().cmp(other.0.encode_utf16())
    }
}

impl PartialOrd for ConsumerId {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// Name of one thread (stream) of one member, `<consumer id>-<index>`: the data of the owner nodes. Cheap to
/// clone.
///
/// The sort order determines the assignment, so it must match the old consumer's: Java's comparison of the
/// **whole text** by UTF-16 code units. Hence `x-10` sorts before `x-2`, and the threads of `x` and `x-1`
/// interleave.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct ConsumerThreadId {
    text: Arc<str>,
    /// The position of the last dash.
    dash: usize,
}

/// Text that is not `<consumer id>-<index>`, as found in an owner node.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{0:?} is not a consumer thread id: it should be <consumer id>-<index>")]
pub struct ThreadIdError(String);

impl ConsumerThreadId {
    /// Thread number `index`, from 0, of the member `consumer`.
    pub fn new(consumer: &str, index: u32) -> Self {
        Self { text: format!("{consumer}-{index}").into(), dash: consumer.len() }
    }

    /// Reads the data of an owner node: the index is what follows the last dash, in plain decimal.
    #[doc(hidden)]
    pub fn parse(text: &str) -> Result<Self, ThreadIdError> {
        let invalid = || ThreadIdError(text.to_owned());
        let (consumer, digits) = text.rsplit_once('-').ok_or_else(invalid)?;
        let index = digits.parse().map_err(|_| invalid())?;

        // The indexes `+1` and `01` parse as well, but no consumer writes them.
        let id = Self::new(consumer, index);
        if consumer.is_empty() || id.as_str() != text {
            return Err(invalid());
        }

        Ok(id)
    }

    /// The id of the member that runs this thread.
    pub fn consumer(&self) -> &str {
        &self.text[..self.dash]
    }

    /// The thread's number within its member, from 0 (per topic for static subscriptions).
    pub fn index(&self) -> u32 {
        self.text[self.dash + 1..].parse().expect("both constructors write a u32 after the dash")
    }

    /// The id as stored in owner nodes.
    pub fn as_str(&self) -> &str {
        &self.text
    }
}

impl fmt::Display for ConsumerThreadId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl fmt::Debug for ConsumerThreadId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl Ord for ConsumerThreadId {
    fn cmp(&self, other: &Self) -> Ordering {
        self.text.encode_utf16().cmp(other.text.encode_utf16())
    }
}

impl PartialOrd for ConsumerThreadId {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn ids_are_made_as_the_old_consumer_makes_them() {
        let id = ConsumerId::generate("lcsg1", "vm", 1795989640439, 0x8f02_c2d2_1234_5678);
        assert_eq!(id.as_str(), "lcsg1_vm-1795989640439-8f02c2d2");
        assert_eq!(ConsumerThreadId::new(id.as_str(), 0).to_string(), "lcsg1_vm-1795989640439-8f02c2d2-0");
        assert_eq!(ConsumerId::configured("lcsg5", "fix").as_str(), "lcsg5_fix");
    }

    #[test]
    fn uuid_hex_is_unpadded() {
        assert_eq!(ConsumerId::generate("g", "h", 1, 0x0012_3456_789a_bcde).as_str(), "g_h-1-12345678");
        assert_eq!(ConsumerId::generate("g", "h", 1, 0xabc).as_str(), "g_h-1-abc");
    }

    #[test]
    fn order_is_java_string_order_of_the_whole_thread_id() {
        let ids = ["10", "9", "B-1-x", "a-c-1-x", "a.c-1-x", "b-1-x"];
        assert!(ids.map(|id| ConsumerId(id.into())).is_sorted());
        let threads = ["x-0", "x-1", "x-1-0", "x-1-1", "x-10", "x-2", "x-9"];
        let threads = threads.map(|text| ConsumerThreadId::parse(text).unwrap());
        assert!(threads.is_sorted(), "{threads:?}");
        // U+FFFD is one unit above the surrogates of U+10000, though its code point is below
        assert!(ConsumerId("\u{10000}".into()) < ConsumerId("\u{fffd}".into()));
    }

    #[test]
    fn invalid_thread_ids_are_rejected() {
        for text in ["", "x", "x-", "-1", "x-01", "x-+1", "x-1\n", "x-99999999999"] {
            assert!(ConsumerThreadId::parse(text).is_err(), "{text:?}");
        }
        assert!(ConsumerThreadId::parse("x\n").unwrap_err().to_string().contains(r#""x\n""#));
    }

    proptest! {
        #[test]
        fn thread_ids_round_trip_from_their_text(consumer in ".+", index: u32) {
            let id = ConsumerThreadId::new(&consumer, index);
            prop_assert_eq!((id.consumer(), id.index()), (consumer.as_str(), index));
            prop_assert_eq!(ConsumerThreadId::parse(id.as_str()).unwrap(), id);
        }
    }
}
