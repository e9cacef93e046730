//! The handle through which an application produces records.

use std::error::Error;
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use actix::Addr;
use kafka_troupe_proto::config::ConsumerConfig;
use kafka_troupe_proto::kafka::compression::compress;
use kafka_troupe_proto::producer::{LARGEST_RECORD, Packing};
use kafka_troupe_proto::progress::{Attempt, Progress, Refusal};
use kafka_troupe_proto::{Compression, CompressionError, Outgoing, OutputProblem, Partitioner};
use tokio::time::{Instant, timeout_at};

use super::submission::new_sender;
use super::{Announced, Stop, Submission, Writer, Written, trace_context};
use crate::base::supervise::Slot;
use crate::base::sync::lock;
use crate::data::record::{MarkedError, Record};
use crate::data::registry::{Binding, OwnedPartition};

/// How long [`Output::send`] retries: the Java producer's default `delivery.timeout.ms`.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(120);
/// How long [`Output::send`] waits for a new topic or partition to appear in the metadata.
const PROPAGATION: Duration = Duration::from_secs(1);

/// Writes records with a member's brokers and security settings. Get it from
/// [`Builder::output`](crate::consumer_system::Builder::output); clones are cheap and share one producer.
///
/// ```
/// # use kafka_troupe_actors::{Subscription, consumer_system::Builder};
/// # use kafka_troupe_proto::Outgoing;
/// fn subscribe(builder: Builder) -> Builder {
///     let out = builder.output();
///     builder.subscription(Subscription::topic("orders").handle_async(async move |order| {
///         out.emit(&order, Outgoing::to("invoices").key(order.key()).value(order.value()))
///     }))
/// }
/// ```
#[derive(Clone)]
pub struct Output(Arc<Shared>);

struct Shared {
    writer: Slot<Writer>,
    is_running: AtomicBool,
    /// The claims that have released records since the last collection, with their sender numbers.
    announced: Mutex<Vec<(u64, Weak<OwnedPartition>)>>,
    codec: Compression,
    linger: Duration,
    max_bytes: usize,
    record_max_bytes: usize,
    /// With `troupe.exactly.once`: the transactional id, and the output that sends records outside the transactions.
    transactional: Option<(Arc<str>, Output)>,
}

impl fmt::Debug for Output {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Output").field("is_running", &self.0.is_running).finish_non_exhaustive()
    }
}

impl Output {
    /// Emits `record` as a result of `input`, without waiting. Call this while `input` is being handled or is deferred.
    ///
    /// The record is sent once the call that emits it has succeeded, and dropped if that call fails. No commit of
    /// `input`'s partition passes `input` until all in-sync replicas have the record. A failed write is retried without a
    /// limit, and shows in the member's health. The record continues `input`'s trace unless it has a `traceparent` header.
    /// With `troupe.exactly.once`, the record and `input`'s offset are committed in one transaction.
    ///
    /// # Errors
    /// Fails if the record is invalid or exceeds `troupe.output.record.max.bytes`, if `input` is already acknowledged or
    /// its attempt has failed, or if the member is not running. Return the error from the handler, so that the failure
    /// policy applies.
    #[inline]
    pub fn emit<'a, T>(&self, input: &'a Record<T>, mut record: Outgoing<'a>) -> Result<(), OutputError> {
        trace_context::add(&mut record, input.headers());
        self.emit_for(input.source(), input.offset(), &record)
    }

    fn emit_for(
        &self,
        source: Option<(&Arc<OwnedPartition>, Attempt)>,
        input: i64,
        record: &Outgoing<'_>,
    ) -> Result<(), OutputError> {
        let why =
            "the input was read without a group, so no commit can wait for its output; use Output::send";
        let staged = record.check(self.0.record_max_bytes).and_then(|()| {
            let (claim, attempt) = source.ok_or(OutputProblem::Invalid { why })?;
            self.stage(claim, |it| it.emit(input, attempt, || claim.actor.caller(), |out| record.encode(out)))
        });
        staged.map_err(|problem| OutputError::new(record.topic(), problem))
    }

    /// Emits a record of a partition's actor that has no input. `claim` is `None` unless that actor is running.
    pub(crate) fn emit_unbound(
        &self,
        claim: Option<&Arc<OwnedPartition>>,
        mut record: Outgoing<'_>,
    ) -> Result<(), OutputError> {
        trace_context::add(&mut record, std::iter::empty());
        let why = "the partition's actor has not started or has ended; use Output::send";
        let staged = record.check(self.0.record_max_bytes).and_then(|()| {
            let claim = claim.ok_or(OutputProblem::Invalid { why })?;
            self.stage(claim, |progress| {
                progress.emit_unbound(claim.actor.caller(), |out| record.encode(out));
                Ok(())
            })
        });
        staged.map_err(|problem| OutputError::new(record.topic(), problem))
    }

    /// Binds a claim to this writer, and lets `stage` add to its output.
    #[inline]
    pub(crate) fn stage(
        &self,
        claim: &Arc<OwnedPartition>,
        stage: impl FnOnce(&mut Progress) -> Result<(), Refusal>,
    ) -> Result<(), OutputProblem> {
        let writer = self.id();
        if !self.0.is_running.load(Relaxed) {
            return Err(OutputProblem::NotRunning);
        }
        if claim.transactional_writer.get() != self.direct().and(Some(&writer)) {
            let why = "with troupe.exactly.once, an input and its Output must belong to the same member";
            return Err(OutputProblem::Invalid { why });
        }
        let staged =
            claim.positions.with(|it| it.bind(writer, || self.bind(claim)).then(|| stage(&mut it.progress)));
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

    #[cold]
    fn bind(&self, claim: &Arc<OwnedPartition>) -> Binding {
        let (shared, entry) = (Arc::clone(&self.0), (new_sender(), Arc::downgrade(claim)));
        let sender = entry.0;
        let announce = Box::new(move |may_linger: bool| {
            let mut announced = lock(&shared.announced);
            announced.push(entry.clone());
            if announced.len() == 1 || !may_linger {
                shared.writer.do_send(Announced { may_linger });
            }
        });
        Binding { writer: self.id(), sender, announce, max_bytes: self.0.max_bytes }
    }

    /// Writes a record that belongs to no input, and waits until all in-sync replicas have it. The future needs a tokio
    /// runtime. Records are queued in the order in which their futures are first polled, and concurrent ones share
    /// batches. If the future is dropped, the record may or may not be stored. It is never part of a transaction.
    ///
    /// # Errors
    /// Fails promptly if the record is refused, the topic is missing, an ACL is missing or the member is not running.
    /// Other problems are retried for two minutes. An attempt without a response may have stored the record.
    pub fn send(
        &self,
        mut record: Outgoing<'_>,
    ) -> impl Future<Output = Result<Written, OutputError>> + Send + use<> {
        trace_context::add(&mut record, std::iter::empty());
        let (this, topic, mut encoded) =
            (self.direct().unwrap_or(self).clone(), record.topic().to_owned(), Vec::new());
        let checked = record.check(self.0.record_max_bytes).map(|()| record.encode(&mut encoded));
        let written = async move {
            let writer = checked.and(this.0.writer.get().ok_or(OutputProblem::NotRunning))?;
            let (mut submission, began) = (Submission::new(writer, encoded, this.packing()), Instant::now());
            let mut last = None;
            while let Ok(attempt) = timeout_at(began + DELIVERY_TIMEOUT, submission.attempt()).await {
                use OutputProblem::*;
                match attempt {
                    Err(UnknownTopic { .. } | UnknownPartition { .. }) if began.elapsed() < PROPAGATION => {}
                    Err(problem) if !problem.is_lasting() && problem != NotRunning => last = Some(problem),
                    ended => return ended,
                }
            }
            Err(last.unwrap_or_else(|| OutputProblem::NoAnswer {
                why: format!("waited {DELIVERY_TIMEOUT:?} for the brokers"),
            }))
        };
        async move { written.await.map_err(|problem| OutputError::new(&topic, problem)) }
    }
}

impl Output {
    /// The output of a member. An invalid codec is left to [`check`](Self::check).
    pub(crate) fn of(config: &ConsumerConfig) -> Self {
        let codec = codec(config).unwrap_or(Compression::None);
        Self(Arc::new(Shared {
            transactional: config.exactly_once.then(|| (transactional_id(config), Self::unlimited(codec))),
            linger: config.output_linger,
            max_bytes: config.output_max_bytes as usize,
            record_max_bytes: LARGEST_RECORD.min(config.output_record_max_bytes as usize),
            ..Shared::new(codec)
        }))
    }

    /// An output for [`send`](Self::send) alone, which leaves the size limit to the brokers.
    pub(crate) fn unlimited(codec: Compression) -> Self {
        Self(Arc::new(Shared::new(codec)))
    }

    /// Validates the properties that a configuration may also hold for another producer.
    pub(crate) fn check(config: &ConsumerConfig) -> Result<Partitioner, String> {
        codec(config)?;
        match config.partitioner.trim() {
            "murmur2_random" => Ok(Partitioner::Murmur2),
            "consistent_random" => Ok(Partitioner::Crc32),
            other => Err(format!(
                "partitioner is {other:?}; set murmur2_random (as in Java) or consistent_random (as in librdkafka)"
            )),
        }
    }

    pub(crate) fn writer(&self) -> &Slot<Writer> {
        &self.0.writer
    }

    /// Tells outputs apart.
    pub(crate) fn id(&self) -> usize {
        Arc::as_ptr(&self.0).addr()
    }

    pub(super) fn transactional_id(&self) -> Option<&Arc<str>> {
        self.0.transactional.as_ref().map(|(id, _)| id)
    }

    pub(super) fn direct(&self) -> Option<&Self> {
        self.0.transactional.as_ref().map(|(_, direct)| direct)
    }

    /// Makes the writer collect and send now.
    pub(crate) fn wake(&self) {
        self.0.writer.do_send(Announced { may_linger: false });
    }

    pub(crate) fn started(&self, writer: Addr<Writer>) {
        self.0.writer.set(writer);
        self.0.is_running.store(true, Relaxed);
        // an announcement may have gone to the previous instance
        self.0.writer.do_send(Announced { may_linger: true });
    }

    pub(crate) fn stop(&self) {
        self.0.is_running.store(false, Relaxed);
        self.0.writer.do_send(Stop);
        self.0.writer.clear();
        self.direct().into_iter().for_each(Self::stop);
    }

    pub(super) fn take_announced(&self) -> Vec<(u64, Weak<OwnedPartition>)> {
        std::mem::take(&mut lock(&self.0.announced))
    }

    pub(crate) fn packing(&self) -> Packing {
        Packing { codec: self.0.codec, from_magic: 0 }
    }

    pub(super) fn linger(&self) -> Duration {
        self.0.linger
    }
}

impl Shared {
    fn new(codec: Compression) -> Self {
        let (writer, is_running, announced, linger, max_bytes, transactional) = Default::default();
        Self {
            writer,
            is_running,
            announced,
            codec,
            linger,
            max_bytes,
            record_max_bytes: LARGEST_RECORD,
            transactional,
        }
    }
}

/// A static member's id outlives the process, so that its successor aborts the open transaction at once.
fn transactional_id(config: &ConsumerConfig) -> Arc<str> {
    let random = || format!("{:016x}", std::hash::BuildHasher::hash_one(&std::hash::RandomState::new(), ()));
    let prefix = config.transactional_id_prefix.as_deref().unwrap_or_default();
    format!("{prefix}{}-{}", config.group_id, config.group_instance_id.clone().unwrap_or_else(random)).into()
}

fn codec(config: &ConsumerConfig) -> Result<Compression, String> {
    let name = config.compression_type.trim();
    let mut codecs = (0..).map_while(|number| Compression::from_attributes(number).ok());
    match codecs.find(|it| it.to_string().eq_ignore_ascii_case(name)) {
        Some(codec) if codec == Compression::None || compress(codec, &[]).is_some() => Ok(codec),
        Some(codec) => Err(format!("compression.type: {}", CompressionError::NotBuilt(codec))),
        None => Err(format!("compression.type is {name:?}; set none, gzip, snappy, lz4 or zstd")),
    }
}

/// An [`Output`] did not accept or store a record.
///
/// If a handler returns this error, it counts as [permanent](crate::HandlerError::permanent) where the record itself is
/// the cause, and otherwise as [transient](crate::HandlerError::transient).
#[derive(Debug)]
#[non_exhaustive]
pub struct OutputError {
    /// The topic that the record was addressed to.
    pub topic: String,
    /// What went wrong.
    pub problem: OutputProblem,
    mark: MarkedError,
}

impl OutputError {
    #[cold]
    fn new(topic: &str, problem: OutputProblem) -> Self {
        let mark = if problem.is_of_record() { MarkedError::permanent } else { MarkedError::transient };
        Self { topic: topic.to_owned(), mark: mark(problem.clone()), problem }
    }
}

impl fmt::Display for OutputError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "cannot write to topic {}: {}", self.topic.escape_debug(), self.problem)
    }
}

impl Error for OutputError {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        self.mark.source()
    }
}
