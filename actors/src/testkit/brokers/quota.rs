//! Quotas for Troupe's own tests. Not part of the stable API.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Mutex;
use std::time::Duration;

use tokio::time::Instant;

use super::{Fate, MemoryBrokers, ScriptedRequest};
use crate::base::sync::lock;

/// The defaults of `quota.window.num` and `quota.window.size.seconds`.
const SAMPLE_COUNT: u32 = 11;
const SAMPLE_LENGTH: Duration = Duration::from_secs(1);

/// The `consumer_byte_rate` of all client ids.
#[derive(Default)]
pub(super) struct FetchQuotas {
    bytes_per_second: Option<usize>,
    /// By broker and client id.
    used: BTreeMap<(i32, String), Quota>,
}

impl MemoryBrokers {
    /// Limits the bytes per second that each client id fetches from each broker. The response to a fetch
    /// above the quota has only a throttle time. A share fetch still acquires its records.
    #[doc(hidden)]
    pub fn set_fetch_quota(&self, bytes_per_second: Option<usize>) {
        self.state().fetch_quotas = FetchQuotas { bytes_per_second, used: BTreeMap::new() };
    }
}

impl FetchQuotas {
    /// The most bytes of one response, because a larger one would always be throttled
    /// (`ClientQuotaManager.maxValueInQuotaWindow`).
    pub(super) fn most_bytes(&self) -> i32 {
        let window = SAMPLE_LENGTH * (SAMPLE_COUNT - 1);
        let bytes = self.bytes_per_second.map(|rate| rate * window.as_secs() as usize);
        bytes.and_then(|bytes| i32::try_from(bytes).ok()).unwrap_or(i32::MAX)
    }

    /// Counts a response of `size` bytes. Returns the throttle time if it exceeds the client's quota.
    pub(super) fn charge(&mut self, broker: i32, client_id: &str, size: usize) -> Option<Duration> {
        let rate = self.bytes_per_second?;
        let quota = self.used.entry((broker, client_id.to_owned())).or_insert_with(|| Quota::new(rate));
        quota.charge_fetch(size)
    }
}

/// Measures a rate as Kafka does: over at least ten seconds, even if the client has been writing for less.
#[doc(hidden)]
pub struct Quota {
    bytes_per_second: f64,
    /// Oldest first.
    samples: Mutex<VecDeque<Sample>>,
}

/// The bytes that were counted within one [`SAMPLE_LENGTH`] of time.
struct Sample {
    began: Instant,
    bytes: usize,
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

    /// Counts a fetch response, unless it is throttled: a broker then does not send its records, and
    /// takes them off the quota again (`ClientQuotaManager.unrecordQuotaSensor`). Returns the throttle time.
    fn charge_fetch(&self, size: usize) -> Option<Duration> {
        let throttle_time = self.add(size)?;
        if throttle_time.as_millis() == 0 {
            return None;
        }

        if let Some(current) = lock(&self.samples).back_mut() {
            current.bytes -= size;
        }
        Some(throttle_time)
    }

    /// Counts `size` bytes. Returns the time until the rate is back at the quota, if it is above.
    ///
    /// The window is at least as long as all samples but one (`Rate.windowSize`). So with a quota of 100
    /// bytes per second, a first request of 1,500 bytes is throttled for 15 - 10 = 5 seconds.
    fn add(&self, size: usize) -> Option<Duration> {
        let mut samples = lock(&self.samples);
        samples.retain(|sample| sample.began.elapsed() < SAMPLE_LENGTH * SAMPLE_COUNT);

        match samples.back_mut() {
            Some(current) if current.began.elapsed() < SAMPLE_LENGTH => current.bytes += size,
            _ => samples.push_back(Sample { began: Instant::now(), bytes: size }),
        }

        let window = samples[0].began.elapsed().max(SAMPLE_LENGTH * (SAMPLE_COUNT - 1));
        let bytes: usize = samples.iter().map(|sample| sample.bytes).sum();
        let time_at_quota = Duration::from_secs_f64(bytes as f64 / self.bytes_per_second);
        time_at_quota.checked_sub(window)
    }
}
