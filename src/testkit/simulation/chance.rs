//! Seeded random numbers.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use fastrand::Rng;

/// Hashes a seed with the name of a choice. Unlike a draw from a [`Chance`], the result does not depend on
/// which other choices exist, so a new choice changes no other choice of any seed.
pub fn hash_of(seed: u64, name: &str) -> u64 {
    // FNV-1a, because the standard library's hash may change between Rust versions
    let mut hash: u64 = 0xcbf2_9ce4_8422_2325;
    for byte in name.bytes().chain(seed.to_le_bytes()) {
        hash = (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
    }

    // the finaliser of SplitMix64, because callers use the low bits
    hash = (hash ^ (hash >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    hash = (hash ^ (hash >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    hash ^ (hash >> 31)
}

/// Whether a seed makes the choice with this name, as one seed in `once_in` does.
pub fn chooses(seed: u64, name: &str, once_in: u64) -> bool {
    hash_of(seed, name).is_multiple_of(once_in)
}

/// The option that a seed picks for the choice with this name.
pub fn picks<T: Copy>(seed: u64, name: &str, options: &[T]) -> T {
    let index = hash_of(seed, name) % options.len() as u64;
    options[index as usize]
}

/// A stream of random numbers, shared by its clones.
#[derive(Clone, Debug)]
pub struct Chance(Arc<Mutex<Rng>>);

impl Chance {
    /// Creates one of the seed's independent streams.
    pub fn new(seed: u64, stream: u64) -> Self {
        Self(Arc::new(Mutex::new(Rng::with_seed(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) ^ stream))))
    }

    /// Draws from the stream.
    pub fn draw<T>(&self, draw: impl FnOnce(&mut Rng) -> T) -> T {
        draw(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// True once in `times`.
    pub fn once_in(&self, times: u32) -> bool {
        self.draw(|rng| rng.u32(..times) == 0)
    }

    /// From `low` to `high` milliseconds.
    pub fn millis(&self, low: u64, high: u64) -> Duration {
        Duration::from_millis(self.draw(|rng| rng.u64(low..=high)))
    }

    /// Picks an element, or `None` from an empty slice.
    pub fn one_of<T: Clone>(&self, all: &[T]) -> Option<T> {
        self.draw(|rng| rng.choice(all).cloned())
    }
}
