//! A produce quota for the scripts of Troupe's own tests. Not part of the stable API.

use std::collections::VecDeque;
use std::sync::Mutex;
use std::time::Duration;

use tokio::time::Instant;

use super::{Fate, ScriptedRequest};
use crate::base::sync::lock;

/// The defaults of `quota.window.num` and `quota.window.size.seconds`.
const SAMPLES: u32 = 11;
const SAMPLE: Duration = Duration::from_secs(1);

/// Measures a rate as Kafka does: over at least ten seconds, even if the client has been writing for less.
#[doc(hidden)]
pub struct Quota {
    bytes_per_second: f64,
    samples: Mutex<VecDeque<(Instant, usize)>>,
}

impl Quota {
    /// A quota of which nothing is used yet.
    pub fn new(bytes_per_second: usize) -> Self {
        Self { bytes_per_second: bytes_per_second as f64, samples: Mutex::default() }
    }

    /// Counts a Produce request, and throttles it until the measured rate would be back at the quota.
    pub fn charge(&self, request: &ScriptedRequest) -> Fate {
        let mut samples = lock(&self.samples);
        samples.retain(|(began, _)| began.elapsed() < SAMPLE * SAMPLES);
        match samples.back_mut().filter(|(began, _)| began.elapsed() < SAMPLE) {
            Some((_, bytes)) => *bytes += request.body.len(),
            None => samples.push_back((Instant::now(), request.body.len())),
        }
        let window = samples[0].0.elapsed().max(SAMPLE * (SAMPLES - 1));
        let bytes: usize = samples.iter().map(|(_, bytes)| bytes).sum();
        let excess = Duration::from_secs_f64(bytes as f64 / self.bytes_per_second).checked_sub(window);
        excess.map_or(Fate::Respond, Fate::Throttle)
    }
}
