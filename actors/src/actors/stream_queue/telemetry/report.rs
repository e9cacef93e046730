//! The status of a stream, shared so that nobody has to wait for the handler's thread to read it.

use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, MutexGuard};

use super::meter::Meter;
use super::restart_loop::Endings;
use super::unreadable::UnreadablePartitions;
use crate::actors::stream_queue::{Credit, Failure, HandlerEnding, PassedOver, Unreadable};
use crate::base::actor_meter::ActorMetrics;
use crate::base::sync::lock;
use crate::data::registry::{OwnedPartition, TopicRegistry};

/// The status of one stream.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub(crate) struct StreamStatus {
    /// `topic-index`, or the index alone for a topic filter's stream.
    pub(crate) name: String,
    /// Chunks queued or being handled.
    pub(crate) queued_chunks: usize,
    /// The size of the chunks queued or being handled.
    pub(crate) queued_bytes: usize,
    /// Records being handled now. Pulled streams count one per partition being handled.
    pub(crate) in_flight: usize,
    /// The total number of chunks received.
    pub(crate) chunks: u64,
    /// The number of handler restarts.
    pub(crate) handler_restarts: u64,
    /// The error of the last unreadable chunk.
    pub(crate) last_error: Option<String>,
    /// Partitions that are blocked by an unreadable record.
    pub(crate) unreadable: Vec<Unreadable>,
    /// Records that the failure policy or the application skipped.
    pub(crate) skipped: u64,
    /// The last skipped record.
    pub(crate) last_skipped: Option<PassedOver>,
    /// Records that were written to a dead-letter topic.
    pub(crate) dead_letters: u64,
    /// The last dead-lettered record.
    pub(crate) last_dead_letter: Option<PassedOver>,
    /// Why a failure policy has stopped the stream.
    pub(crate) stopped: Option<String>,
    /// Set while the handler keeps ending right after it is created.
    pub(crate) handler_ending: Option<HandlerEnding>,
}

/// Written by a stream and read by any thread. The lock is never held while application code runs.
#[derive(Clone, Default)]
pub(crate) struct StreamReport {
    reported: Arc<Mutex<Reported>>,
    pub(crate) meter: Meter,
}

#[derive(Default)]
pub(crate) struct Reported {
    pub(crate) status: StreamStatus,
    pub(crate) unreadable: UnreadablePartitions,
    pub(crate) endings: Endings,
    /// Records that the handler has now, where several are in flight.
    pub(crate) running: Arc<AtomicU32>,
}

impl StreamReport {
    pub(crate) fn with(meter: Meter) -> Self {
        Self { reported: Arc::default(), meter }
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, Reported> {
        lock(&self.reported)
    }

    pub(crate) fn count_skipped(&self, records: u64, last: Failure) {
        let status = &mut self.lock().status;
        status.skipped += records;
        status.last_skipped = Some(last.into());
    }

    /// How often the stream's handler was restarted, unless another stream counts that for the same actor.
    pub(crate) fn handler_restarts(&self) -> u64 {
        self.meter.actor().restarts_of_shared_actor().unwrap_or_else(|| self.lock().status.handler_restarts)
    }

    /// Forgets the state of the stream's previous actor, and keeps what it has counted.
    pub(crate) fn restart(&self) {
        let mut reported = self.lock();
        let mut status = std::mem::take(&mut reported.status);
        status.stopped = None;

        *reported = Reported { status, ..Reported::default() };
    }

    /// The figures of all handlers of the stream with this name.
    pub(crate) fn describe_handler_actor(&self, stream: &str) -> ActorMetrics {
        ActorMetrics {
            messages: self.meter.describe(stream).calls,
            restarts: self.handler_restarts(),
            ..self.meter.actor().describe(format!("handler/{stream}"))
        }
    }

    /// The current status of the stream that has this name and credit. `claims` lists the member's
    /// partitions.
    pub(crate) fn describe(
        &self,
        name: &str,
        credit: &Arc<Credit>,
        registry: &TopicRegistry,
        claims: &[Arc<OwnedPartition>],
    ) -> StreamStatus {
        let own_claims = || claims.iter().filter(|claim| Arc::ptr_eq(&claim.credit, credit));
        let held = own_claims().filter(|claim| claim.gate.is_held()).count();
        let delivered =
            own_claims().map(|claim| registry.counted_of(claim)).map(|(records, _bytes)| records).sum();
        let (queued_chunks, queued_bytes) = credit.used();
        let handler_restarts = self.handler_restarts();

        let mut reported = self.lock();
        StreamStatus {
            name: name.to_owned(),
            queued_chunks,
            queued_bytes,
            handler_restarts,
            in_flight: held.max(reported.running.load(Relaxed) as usize),
            unreadable: reported.unreadable.still_blocked(),
            handler_ending: reported.endings.restart_loop(delivered),
            ..reported.status.clone()
        }
    }
}
