//! The handle through which an application produces records.

pub(crate) mod locked;

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use kafka_troupe_proto::producer::LARGEST_RECORD;
use kafka_troupe_proto::progress::{Attempt, Caller, Progress, Refusal};
use kafka_troupe_proto::{Outgoing, OutputProblem};

use super::{Buffer, Collector, OutputError, Written, trace_context};
use crate::data::record::Record;
use crate::data::registry::{Halt, HaltReason, NO_OFFSET, OwnedPartition};
use crate::data::traces::SendSpan;

/// Why a partition stops whose actor has emitted a record that no input would produce again.
const OUTPUT_WITHOUT_INPUT: &str = "PartitionClaim::emit was called while no record was deferred, so a crash \
                                    would lose such output; defer each input until its total is emitted, or \
                                    use Output::send";

/// Writes records with a member's brokers and security settings. Get it from
/// [`Builder::output`](crate::consumer_system::Builder::output); clones are cheap and share one producer.
///
/// ```
/// use kafka_troupe::producer::Outgoing;
/// use kafka_troupe::{Builder, Subscription};
/// fn subscribe(builder: Builder) -> Builder {
///     let out = builder.output();
///     builder.subscription(Subscription::topic("orders").handle_async(async move |order| {
///         out.emit(&order, Outgoing::to("invoices").key(order.key()).value(order.value()))
///     }))
/// }
/// ```
///
/// Partitions that are added to a topic are used within a minute, and a batch that exceeds its topic's limit
/// is split. A broker that refuses compression gets uncompressed batches, and one that refuses a new producer
/// epoch gets a new producer id. All this holds for a `Producer` too.
#[derive(Clone)]
pub struct Output(Arc<Shared>);

struct Shared {
    is_running: AtomicBool,
    /// Takes the records of `emit`.
    collector: Arc<Collector>,
    /// Takes the records of `send`.
    buffer: Arc<Buffer>,
    record_max_bytes: usize,
    /// With transactions, the collector's id. An input's claim must have the same value, so that its offset
    /// and its output are committed in the transactions of one member.
    transactional_writer: Option<u32>,
}

impl fmt::Debug for Output {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Output").field("is_running", &self.0.is_running).finish_non_exhaustive()
    }
}

impl Output {
    /// Emits `record` as a result of `input`, without waiting. Call this while `input` is being handled or is
    /// deferred, or until a pulled `input` is acknowledged.
    ///
    /// The record is sent once the call that emits it has succeeded, and dropped if that call fails. No
    /// commit of `input`'s partition passes `input` until all in-sync replicas have the record. A failed
    /// write is retried without a limit, and shows in the member's health. The record continues `input`'s
    /// trace unless it has a `traceparent` header. With `troupe.exactly.once`, the record and `input`'s
    /// offset are committed in one transaction. In a share group, `input` is accepted once the record is
    /// stored.
    ///
    /// A rebalance, a seek and a shutdown wait for the record within `troupe.drain.timeout.ms`, and a commit
    /// that you request waits up to 30 s. With `troupe.exactly.once`, `commit_record` commits what its record
    /// has emitted so far, and a later `emit` for that record or an earlier one fails.
    ///
    /// With `troupe.exactly.once`, emit a window's total with `PartitionClaim::close_window` instead. Suppose
    /// that the call for record 7 emits the total of 0 to 6 here, acknowledges those, and defers 7. Troupe
    /// cannot tell whether that output belongs to 7, so the committed offset stays at 0 until 7 is
    /// acknowledged. If 7 is still deferred at the next periodic flush, that flush is forced, and closes the
    /// new window early. If the total comes from `close_window`, or from `PartitionClaim::emit` before the
    /// acknowledgement, offset 7 can be committed.
    ///
    /// # Errors
    /// Fails if the record is invalid or exceeds `troupe.output.record.max.bytes`, if `input` is already
    /// acknowledged or its attempt has failed, or if the member is not running. Return the error from the
    /// handler, so that the failure policy applies.
    #[inline]
    pub fn emit<'a, T>(&self, input: &'a Record<T>, mut record: Outgoing<'a>) -> Result<(), OutputError> {
        let span = trace_context::begin_output(&mut record, input, self.0.record_max_bytes);

        match input.source() {
            None if input.locked().is_some() => self.emit_locked(&input.undecoded(), &record, &span),
            source => self.emit_for(source, input.offset(), &record, &span),
        }
    }

    /// Like [`emit`](Self::emit), for a record that is the result of several inputs, such as the sum of a
    /// batch. Pass any of the batch's records as `input`.
    ///
    /// If the topic rejects the record, no input is skipped or dead-lettered for it. The partition waits
    /// instead, until the topic accepts the record or it is
    /// [discarded](crate::ConsumerHandle::discard_output). In a share group, which has no batches, this is
    /// the same as `emit`.
    ///
    /// # Errors
    /// Those of [`emit`](Self::emit).
    pub fn emit_total<'a, T>(
        &self,
        input: &'a Record<T>,
        mut record: Outgoing<'a>,
    ) -> Result<(), OutputError> {
        let Some((claim, attempt)) = input.source() else { return self.emit(input, record) };
        let span = trace_context::begin_output(&mut record, input, self.0.record_max_bytes);

        let error = |problem| OutputError::in_span(record.topic(), problem, &span);
        record.check(self.0.record_max_bytes).map_err(error)?;

        // A total can stand for later records than its input.
        claim.start.note_output_before(claim.positions.delivered());

        let staged = self.stage(claim, input.offset(), &span, |progress| {
            progress.emit_total(
                input.offset(),
                attempt,
                || claim.actor.caller(),
                |out| span.encode(&record, out),
            )
        });
        staged.map_err(error)
    }

    fn emit_for(
        &self,
        source: Option<(&Arc<OwnedPartition>, Attempt)>,
        input: i64,
        record: &Outgoing<'_>,
        span: &SendSpan,
    ) -> Result<(), OutputError> {
        let error = |problem| OutputError::in_span(record.topic(), problem, span);
        record.check(self.0.record_max_bytes).map_err(error)?;

        let Some((claim, attempt)) = source else {
            let why =
                "the input was read without a group, so no commit can wait for its output; use Output::send";
            return Err(error(OutputProblem::Invalid { why }));
        };

        let staged = self.stage(claim, input, span, |progress| {
            progress.emit(input, attempt, || claim.actor.caller(), |out| span.encode(record, out))
        });
        staged.map_err(error)
    }

    /// Emits a record of a partition's actor that has no input. `claim` is `None` unless that actor is
    /// running.
    pub(crate) fn emit_unbound(
        &self,
        claim: Option<&Arc<OwnedPartition>>,
        mut record: Outgoing<'_>,
    ) -> Result<(), OutputError> {
        let span = trace_context::begin(&mut record, self.0.record_max_bytes);

        let error = |problem| OutputError::in_span(record.topic(), problem, &span);
        record.check(self.0.record_max_bytes).map_err(error)?;

        let Some(claim) = claim else {
            let why = "the partition's actor has not started or has ended; use Output::send";
            return Err(error(OutputProblem::Invalid { why }));
        };

        let caller = claim.actor.caller();
        let mut has_inputs = false;
        let staged = self.stage(claim, NO_OFFSET, &span, |progress| {
            has_inputs = progress.is_deferring() || progress.acked() < claim.positions.delivered();
            progress.emit_unbound(caller, |out| span.encode(&record, out));
            Ok(())
        });
        staged.map_err(error)?;

        // The record is still written, because its inputs may be committed already.
        if caller == Caller::Other && !has_inputs && !claim.has_state() {
            stop_for_output_without_input(claim);
        }
        Ok(())
    }

    /// Binds a claim with durable state to this writer, its member's own, and lets `seal` release its work.
    #[cfg(feature = "state")]
    pub(crate) fn seal(&self, claim: &Arc<OwnedPartition>, seal: impl FnOnce(&mut Progress)) {
        let collector = &self.0.collector;

        claim.positions.with(|outbox| {
            // A claim with transactions accepts no other writer.
            outbox.bind(collector.id(), || collector.bind(claim));
            seal(&mut outbox.progress);
        });
    }

    /// Binds a claim to this writer, and lets `stage` add the record of `span`, a result of `input`, to its
    /// output.
    #[inline]
    fn stage(
        &self,
        claim: &Arc<OwnedPartition>,
        input: i64,
        span: &SendSpan,
        stage: impl FnOnce(&mut Progress) -> Result<(), Refusal>,
    ) -> Result<(), OutputProblem> {
        let collector = &self.0.collector;
        if !self.0.is_running.load(Relaxed) {
            return Err(OutputProblem::NotRunning);
        }
        if claim.transactional_writer.get() != self.0.transactional_writer.as_ref() {
            let why = "with troupe.exactly.once, an input and its Output must belong to the same member";
            return Err(OutputProblem::Invalid { why });
        }

        // A seek does not wait for a pulled record that is committed, and nothing repeats that record. So its
        // output must not wait for the next pull. With explicit acknowledgements or transactions, `Progress`
        // refuses such output.
        let is_committed = claim.is_pulled_and_committed(input);
        if is_committed && claim.gate.has_ended() {
            let why =
                "the input is committed, and its partition was sought or released; emit before the commit";
            return Err(OutputProblem::Invalid { why });
        }

        let staged = claim.positions.with(|outbox| {
            let is_bound = outbox.bind(collector.id(), || collector.bind(claim));
            if !is_bound {
                return None;
            }

            if span.is_open() {
                outbox.begin_spans();
            }
            let staged = stage(&mut outbox.progress);
            if let Some(spans) = outbox.spans() {
                spans.staged(span);
            }
            if is_committed && staged.is_ok() {
                outbox.progress.declare_finished(input + 1);
            }
            Some(staged)
        });

        // This returns no error, which would let the failure policy give up a good record.
        claim.check_emit();

        let why = match staged {
            Some(Ok(())) => return Ok(()),
            Some(Err(Refusal::Acknowledged)) => {
                "the input is already acknowledged; emit before the handler returns, or use Output::send"
            }
            Some(Err(Refusal::AttemptEnded)) => {
                "the attempt that received the input has ended; emit with the record of the current attempt"
            }
            None => {
                "the input's partition already emits through the Output of another member; use Output::send"
            }
        };
        Err(OutputProblem::Invalid { why })
    }

    /// Writes a record that belongs to no input, and waits until all in-sync replicas have it. Records are
    /// queued in the order in which their futures are first polled, and concurrent ones share batches. If the
    /// future is dropped, the record may or may not be stored. It is never part of a transaction.
    ///
    /// # Errors
    /// Fails promptly if the record is refused, the topic is missing, an ACL is missing or the member is not
    /// running. Other problems are retried for two minutes. [`OutputError::may_be_stored`] says whether an
    /// attempt may have succeeded.
    pub fn send(
        &self,
        mut record: Outgoing<'_>,
    ) -> impl Future<Output = Result<Written, OutputError>> + Send + use<> {
        let span = trace_context::begin(&mut record, self.0.record_max_bytes);

        // The record is encoded at once, so that the future borrows nothing.
        let shared = Arc::clone(&self.0);
        let topic = record.topic().to_owned();
        let checked = record.check(shared.record_max_bytes);
        let mut encoded = Vec::new();
        if checked.is_ok() {
            record.encode(&mut encoded);
        }

        async move {
            let queued = match checked {
                Ok(()) if shared.is_running.load(Relaxed) => shared.buffer.enqueue(&encoded, &span),
                Ok(()) => Err(OutputProblem::NotRunning),
                Err(problem) => Err(problem),
            };
            drop(encoded);

            let delivery = queued.map_err(|problem| OutputError::in_span(&topic, problem, &span))?;
            drop(span);

            delivery.cancelling().await
        }
    }
}

fn stop_for_output_without_input(claim: &OwnedPartition) {
    if claim.gate.is_halted_as(HaltReason::Failed) {
        return;
    }

    tracing::error!(
        partition = %claim.topic_partition,
        why = OUTPUT_WITHOUT_INPUT,
        "the partition is stopped"
    );
    claim.gate.halt(HaltReason::Failed, Halt::now(OUTPUT_WITHOUT_INPUT));
}

impl Output {
    /// An output that is not running yet. It `is_transactional` if the collector's records go to
    /// transactions.
    pub(crate) fn new(
        collector: Arc<Collector>,
        buffer: Arc<Buffer>,
        record_max_bytes: usize,
        is_transactional: bool,
    ) -> Self {
        Self(Arc::new(Shared {
            is_running: AtomicBool::new(false),
            transactional_writer: is_transactional.then_some(collector.id()),
            collector,
            buffer,
            record_max_bytes: record_max_bytes.min(LARGEST_RECORD),
        }))
    }

    pub(crate) fn collector(&self) -> &Arc<Collector> {
        &self.0.collector
    }

    pub(crate) fn buffer(&self) -> &Arc<Buffer> {
        &self.0.buffer
    }

    pub(crate) fn set_running(&self, is_running: bool) {
        self.0.is_running.store(is_running, Relaxed);
    }
}
