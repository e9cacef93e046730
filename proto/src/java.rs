//! The Java hash arithmetic that Kafka uses to distribute partitions and groups.

use std::num::NonZeroU32;

/// Java's `String.hashCode`: computed over UTF-16 code units, wrapping at 32 bits.
pub fn java_hash(text: &str) -> i32 {
    text.encode_utf16().fold(0_i32, |hash, unit| hash.wrapping_mul(31).wrapping_add(i32::from(unit)))
}

/// Kafka's `Utils.abs(hash) % count` since 0.8.2, which maps `i32::MIN` to 0. Kafka 0.8.1 cleared the sign
/// bit instead (KAFKA-1469).
pub fn java_index(hash: i32, count: NonZeroU32) -> u32 {
    hash.checked_abs().unwrap_or(0).unsigned_abs() % count
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn java_index_samples() {
        let seven = NonZeroU32::new(7).expect("not 0");
        for (hash, index) in [(0, 0), (8, 1), (-8, 1), (i32::MAX, 1), (-i32::MAX, 1), (i32::MIN, 0)] {
            assert_eq!(java_index(hash, seven), index, "{hash}");
        }
    }
}
