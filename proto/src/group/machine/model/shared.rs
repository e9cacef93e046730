//! Copy-on-write parts of a state. A step changes few parts, and cloning and hashing the rest would dominate a search.

use std::hash::{Hash, Hasher};
use std::ops::{Deref, DerefMut};
use std::sync::{Arc, OnceLock};

/// A value that its clones share until one is modified. Its hash is cached.
#[derive(Clone, Debug, Default, Eq)]
pub struct Shared<T>(Arc<(T, OnceLock<u64>)>);

impl<T> From<T> for Shared<T> {
    fn from(value: T) -> Self {
        Self(Arc::new((value, OnceLock::new())))
    }
}

impl<T> Deref for Shared<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0.0
    }
}

impl<T: Clone> DerefMut for Shared<T> {
    fn deref_mut(&mut self) -> &mut T {
        let (value, hash) = Arc::make_mut(&mut self.0);
        hash.take();
        value
    }
}

impl<T: PartialEq> PartialEq for Shared<T> {
    fn eq(&self, other: &Self) -> bool {
        **self == **other
    }
}

impl<T: Hash> Hash for Shared<T> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        let (value, hash) = &*self.0;
        state.write_u64(*hash.get_or_init(|| {
            let mut hasher = Mixer(0);
            value.hash(&mut hasher);
            hasher.finish()
        }));
    }
}

/// A hasher built on the mixing function of SplitMix64, which stays cheap in an unoptimised build.
pub struct Mixer(pub u64);

impl Mixer {
    /// Returns a pseudo-random number in `0..limit`.
    pub fn below(&mut self, limit: usize) -> usize {
        self.write_usize(0);
        (self.0 % limit as u64) as usize
    }
}

impl Hasher for Mixer {
    fn write_u64(&mut self, word: u64) {
        let mut z = (self.0 ^ word).wrapping_add(0x9e37_79b9_7f4a_7c15);
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        self.0 = z ^ (z >> 31);
    }

    fn write_usize(&mut self, word: usize) {
        self.write_u64(word as u64);
    }

    fn write(&mut self, mut bytes: &[u8]) {
        while let [byte, rest @ ..] = bytes {
            self.write_u64(*byte as u64);
            bytes = rest;
        }
    }

    fn finish(&self) -> u64 {
        self.0
    }
}
