//! Random numbers for ids that must differ between processes.

use std::hash::{BuildHasher, RandomState};

/// Returns a random number. On the paused clock the numbers of a thread are the same in every run, so that a
/// simulation repeats exactly.
pub(crate) fn unique() -> u64 {
    #[cfg(feature = "testkit")]
    if let Some(number) = super::clock::paused::next_number() {
        return number;
    }

    // `RandomState` is seeded by the operating system, and each instance has other keys.
    RandomState::new().hash_one(())
}
