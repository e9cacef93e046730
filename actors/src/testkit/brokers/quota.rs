//! A quota for the scripts of Troupe's own tests. Not part of the stable API.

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
        self.add(request.body.len()).map_or(Fate::Respond, Fate::Throttle)
    }

    /// Counts a fetch response, unless it is throttled: a broker then does not send its records.
    #[cfg(feature = "share")]
    pub(super) fn charge_fetch(&self, size: usize) -> Option<Duration> {
        let excess = self.add(size).filter(|it| it.as_millis() > 0)?;
        if let Some((_, bytes)) = lock(&self.samples).back_mut() {
            *bytes -= size;
        }
        Some(excess)
    }

    /// Returns the time until the rate is back at the quota, if it is above.
    fn add(&self, size: usize) -> Option<Duration> {
        let mut samples = lock(&self.samples);
        samples.retain(|(began, _)| began.elapsed() < SAMPLE * SAMPLES);
        match samples.back_mut().filter(|(began, _)| began.elapsed() < SAMPLE) {
            Some((_, bytes)) => *bytes += size,
            None => samples.push_back((Instant::now(), size)),
        }
        let window = samples[0].0.elapsed().max(SAMPLE * (SAMPLES - 1));
        let bytes: usize = samples.iter().map(|(_, bytes)| bytes).sum();
        Duration::from_secs_f64(bytes as f64 / self.bytes_per_second).checked_sub(window)
    }
}
