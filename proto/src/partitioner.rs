//! How producers map a record's key to a partition.

use std::num::NonZeroU32;

/// The hash by which a topic's producers choose the partition of a record with a key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Partitioner {
    /// The default of Kafka's Java producer, and librdkafka's `murmur2_random`.
    #[default]
    Murmur2,
    /// librdkafka's default, `consistent_random`, which rust-rdkafka and confluent-kafka use. That
    /// partitioner sends an empty key to a random partition.
    Crc32,
}

impl Partitioner {
    /// The partitioner that librdkafka calls `name`. Its variants without `_random` differ only for records
    /// without a key.
    #[doc(hidden)]
    pub fn named(name: &str) -> Option<Self> {
        match name {
            "murmur2_random" | "murmur2" => Some(Self::Murmur2),
            "consistent_random" | "consistent" => Some(Self::Crc32),
            _ => None,
        }
    }

    /// Returns the partition of `key` in a topic that has this many `partitions`.
    pub fn partition_of(self, key: &[u8], partitions: NonZeroU32) -> i32 {
        let hash = match self {
            // Java clears the sign bit.
            Self::Murmur2 => murmur2(key) & 0x7fff_ffff,
            Self::Crc32 => crc32fast::hash(key),
        };
        (hash % partitions).cast_signed()
    }
}

/// Kafka's `Utils.murmur2`.
fn murmur2(bytes: &[u8]) -> u32 {
    const SEED: u32 = 0x9747_b28c;
    const MULTIPLIER: u32 = 0x5bd1_e995;

    let mut hash = SEED ^ bytes.len() as u32;
    let (words, rest) = bytes.as_chunks::<4>();
    for word in words {
        let mixed = u32::from_le_bytes(*word).wrapping_mul(MULTIPLIER);
        let mixed = (mixed ^ mixed >> 24).wrapping_mul(MULTIPLIER);
        hash = hash.wrapping_mul(MULTIPLIER) ^ mixed;
    }

    if !rest.is_empty() {
        hash = (hash ^ little_endian(rest)).wrapping_mul(MULTIPLIER);
    }

    hash = (hash ^ hash >> 13).wrapping_mul(MULTIPLIER);
    hash ^ hash >> 15
}

/// Reads up to four bytes as a little-endian number.
#[inline(always)]
fn little_endian(bytes: &[u8]) -> u32 {
    bytes.iter().rev().fold(0, |number, byte| number << 8 | u32::from(*byte))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Vectors of Kafka's own `UtilsTest`.
    #[test]
    fn keys_are_hashed_as_by_kafka() {
        let vectors: [(&[u8], i32); 6] = [
            (b"21", -973_932_308),
            (b"foobar", -790_332_482),
            (b"a-little-bit-long-string", -985_981_536),
            (b"a-little-bit-longer-string", -1_486_304_829),
            (b"lkjh234lh9fiuh90y23oiuhsafujhadof229phr9h19h89h8", -58_897_971),
            (b"abc", 479_470_107),
        ];
        for (key, hash) in vectors {
            assert_eq!(murmur2(key).cast_signed(), hash, "{key:?}");
        }
    }

    #[test]
    fn the_hash_is_reduced_to_a_partition_as_by_the_producers() {
        let of = |partitioner: Partitioner, key: &[u8]| {
            partitioner.partition_of(key, NonZeroU32::new(1000).unwrap())
        };
        // Java clears the sign bit, and librdkafka divides the unsigned checksum 0xcbf43926
        assert_eq!((of(Partitioner::Murmur2, b"foobar"), of(Partitioner::Crc32, b"123456789")), (166, 262));
    }
}
