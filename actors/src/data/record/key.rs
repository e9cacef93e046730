//! Lets a decoder of values read a key.

use super::Record;

impl Record {
    /// A copy whose value is the key.
    #[inline]
    pub(crate) fn with_key_as_value(&self) -> Self {
        let mut copy = self.clone();
        copy.raw.value = copy.raw.key;
        copy
    }
}
