//! No input makes a decoder panic, loop or exceed its memory bound. Feeds arbitrary bytes and single-byte mutations of
//! valid messages to the decoders of responses, record sets and the offsets topic.
//!
//! A counting allocator measures memory. The tests of `compression` cover zstd's C allocations.

mod offsets_topic;
mod records;
mod responses;
mod samples;
mod share_samples;

use peak_alloc::PeakAlloc;
use std::sync::{Mutex, MutexGuard, PoisonError};

#[global_allocator]
static MEMORY: PeakAlloc = PeakAlloc;
/// Serialises the tests, because all threads share the counter.
static ONE_AT_A_TIME: Mutex<()> = Mutex::new(());
/// The allowance for the test harness's own allocations.
const SLACK: usize = 16 << 10;

fn alone() -> MutexGuard<'static, ()> {
    ONE_AT_A_TIME.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The peak memory that `run` allocates.
fn peak_of<T>(run: impl FnOnce() -> T) -> usize {
    MEMORY.reset_peak_usage();
    let before = MEMORY.current_usage();
    let result = run();
    let peak = MEMORY.peak_usage();
    drop(result);
    peak.saturating_sub(before)
}

/// Replaces each byte in turn with the values that distort lengths and counts most.
fn changed(valid: &[u8]) -> impl Iterator<Item = (usize, Vec<u8>)> {
    (0..valid.len()).flat_map(move |at| {
        let old = valid[at];
        [0, 1, 0x7f, 0x80, 0xff, old ^ 0x80, old.wrapping_add(1)].into_iter().map(move |byte| {
            let mut bytes = valid.to_vec();
            bytes[at] = byte;
            (at, bytes)
        })
    })
}

/// Deterministic random inputs. Half use only small bytes, because large ones fail most messages at once.
fn arbitrary(count: usize) -> impl Iterator<Item = Vec<u8>> {
    let mut state = 0x9e37_79b9_7f4a_7c15_u64;
    let mut next = move || {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        state
    };
    (0..count).map(move |index| {
        let length = (next() % 400) as usize;
        let mask = if index % 2 == 0 { 0xff } else { 0x03 };
        (0..length).map(|_| next() as u8 & mask).collect()
    })
}
