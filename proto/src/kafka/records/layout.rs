//! The positions of the fixed fields of an entry, and the bits of its attributes.
//!
//! A position counts bytes from the start of the entry. All fixed fields are big-endian.

/// The bytes of the *entry head*: the offset field and the size field, which every entry begins with.
pub(super) const ENTRY_HEAD: usize = 12;

/// The size of the header of a batch, with the entry head. The records follow it.
pub(super) const BATCH_HEADER: usize = 61;

/// The attribute of an entry whose timestamp was set by the broker.
pub(super) const LOG_APPEND: i16 = 0x08;
/// The attribute of a batch that belongs to a transaction.
pub(crate) const TRANSACTIONAL: i16 = 0x10;
/// The attribute of a batch that holds a marker instead of records.
pub(super) const CONTROL: i16 = 0x20;
/// The attribute of a compacted batch whose base timestamp is the time from which its tombstones may be
/// removed.
pub(super) const DELETE_HORIZON: i16 = 0x40;

/// The positions of the fields that all formats share.
pub(super) mod entry_at {
    pub(crate) const OFFSET: usize = 0;
    /// The size counts the bytes after the entry head.
    pub(crate) const SIZE: usize = 8;
    pub(crate) const MAGIC: usize = 16;
}

/// The positions of the other fields of a batch (magic 2).
pub(super) mod batch_at {
    pub(crate) const LEADER_EPOCH: usize = 12;
    /// The checksum is a CRC-32C of everything from the attributes on.
    pub(crate) const CHECKSUM: usize = 17;
    pub(crate) const ATTRIBUTES: usize = 21;
    pub(crate) const LAST_OFFSET_DELTA: usize = 23;
    pub(crate) const BASE_TIMESTAMP: usize = 27;
    pub(crate) const MAX_TIMESTAMP: usize = 35;
    pub(crate) const PRODUCER_ID: usize = 43;
    pub(crate) const RECORD_COUNT: usize = 57;
}

/// The positions of the other fields of a message (magic 0 and 1). The value follows the key.
pub(super) mod message_at {
    /// The checksum is a CRC-32 of everything from the magic on.
    pub(crate) const CHECKSUM: usize = 12;
    pub(crate) const ATTRIBUTES: usize = 17;
    /// Only magic 1 has a timestamp.
    pub(crate) const TIMESTAMP: usize = 18;
    pub(crate) const KEY_WITHOUT_TIMESTAMP: usize = 18;
    pub(crate) const KEY_AFTER_TIMESTAMP: usize = 26;
}
