//! # StreamQueue: the chunks of one stream (= consumer thread), in a queue per partition
//!
//! Several partitions may share one stream. Fetchers send chunks while the stream has [`Credit`], and the
//! queue passes them one at a time to its consumer. The consumer is a [`KafkaStream`] or a handler with the
//! driver of its mode (`delivery`). An actor runs that driver in its context, and a closure in a plain task.
//! A `supervised` or [attached](Attach) actor does so on its own thread, and the stream neither stops nor
//! recreates it. With one actor per partition (`partition_actors`), each is a consumer of its own queue.
//! One with durable state starts after its restore, and fires its timers between records (`stateful`). With
//! `InFlight::by_partition`, the consumer has turns of several partitions at once.
//!
//! - *Mailbox*: requests [`NextChunk`], `NextTurn`, [`Clear`], [`Describe`], [`Stop`]; events
//!   [`FetchedChunk`], [`ChunkFailed`], [`HandlerGone`], [`HaltsChanged`], `Claimed`, `Loaded`, `TurnEnded`,
//!   `WaitEnded`, `AwaitDecoder`; decisions of the failure policy ([`PartitionFailed`], [`StreamFailed`],
//!   [`Skipped`], `GivenUp`); [`DeadLettered`] once a letter is stored; `ActorEnded`, `ActorReplaced` and
//!   `StandInRelieved`, if the handler is an actor of the application.
//! - *State*: the queues, the consumer's pending requests, the partitions with their gaps and read errors,
//!   the handler factory, failures that survive handler restarts, and the failure that stopped the stream.
//!   The status is shared (`telemetry/report.rs`), because this actor runs on the handler's thread and cannot
//!   reply while the handler blocks.
//! - *Supervision*: reports its own panic through an [`ExitGuard`]. Restarts its handler with a backoff, then
//!   resumes at the acknowledged position.
//! - *Talks to*: the `FetcherManager`, to refetch a partition, the registry, to list its partitions, and the
//!   `OffsetCommitter`, to store a start offset that an actor has chosen. It asks the member about another
//!   group whose retry it finds ([`ReachOfGroup`]). The drivers put dead letters and retries into their
//!   claim's outbox, from which the `Writer` takes them.
//!
//! # Scheduling
//! The same rules apply to every way to consume.
//!
//! - **Turns.** Partitions take turns, round-robin. A turn ends with its chunk, or before the first record or
//!   batch that would begin after 100 ms. The consumer returns an unfinished chunk, and the next turn resumes
//!   at the partition's position. Between turns the thread runs its other tasks. Records that have waited for
//!   their key take turns too.
//! - **Waits.** A partition that waits for a retry, its decoder or its output gets no turn and is not
//!   fetched.
//! - **Memory.** Each partition queues up to `queued.max.message.chunks`, and all share
//!   `troupe.queued.max.bytes`. When slow or waiting partitions hold all those bytes while another has
//!   nothing, the stream lowers the fetch size to a share per partition and evicts the largest queue, which
//!   is fetched again. Eviction averages at most 1 MiB a second. The fetch size grows back whenever the
//!   consumer runs out of records. A fetch that has grown for a distant broker raises the number of chunks in
//!   proportion, but not the bytes. A chunk cannot be evicted during its turn, so partitions that have turns
//!   at the same time always keep to their shares.
//!
//! # Parts
//! Each part imports only those below it, which `layer_tests.rs` checks. The one exception is that any part
//! may hold the address of the `StreamQueue`. A message to it is therefore declared in the part that sends
//! it.
//!
//! | Part | Contains |
//! |---|---|
//! | `mod.rs`, `queue` | The `StreamQueue` actor: it grants turns, stops partitions and recreates handlers |
//! | `delivery/factory` | The choice of a driver for a subscription |
//! | `delivery/supervised` | The actor that Troupe restarts for the application, in which many drivers run |
//! | `delivery/{pull,partition_actors,gathering,concurrent,sequential}` | The drivers, from the top |
//! | The rest of `delivery` | What drivers share: their inputs, two ways to read a chunk, and the calls of a handler |
//! | `failure` | The failure policy's `Executor`, dead letters and retries, and the failures that outlive a handler |
//! | `turns` | The consumer's side of turns, waits and the gate |
//! | `handling`, `mode` | A subscription's settings |
//! | `doubt` | Whether a subscription's failures may be those of an outage, which slows down giving up |
//! | `telemetry` | The status, the meter and the spans |
//! | `shared_actor` | What the streams of one actor share: its life, its thread's turns, its meter, and the blame for its end |
//! | `errors` | Descriptions of a failed record, a timeout and a panic |

mod delivery;
mod doubt;
mod errors;
mod failure;
mod handling;
mod mode;
mod queue;
mod shared_actor;
mod telemetry;
mod turns;

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use actix::WeakRecipient;
use actix::prelude::*;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::OrderedMap;
use tokio::time::Instant;

pub use crate::data::record::ReadOptions;
pub use crate::data::registry::{Credit, FetchedChunk};
pub(crate) use delivery::cancelling::leave_to_driver;
pub(crate) use delivery::commit_after::CommitAfter;
pub(crate) use delivery::commit_after::{CommitDue, Tally};
pub(crate) use delivery::factory::{HandlerFactory, StreamHandler};
pub(crate) use delivery::handler::{Actors, Host, SharedClosure};
pub(crate) use delivery::outbound;
pub use delivery::partition_actors::{Flush, PartitionClaim, Receipt};
use delivery::parts::{DriverParts, SharedDecompressor};
pub use delivery::pull::KafkaStream;
pub(crate) use delivery::pull::acknowledging::OpenRecords;
pub use delivery::pull::acknowledging::{AckToken, AckTokenError};
pub use delivery::pull::blocking::{BlockingStream, PullError};
pub use delivery::pull::decoded::DecodedStream;
pub(crate) use delivery::pull::seeking::{SeekTarget, StreamSeek, TakenBack};
pub use delivery::sequential::Attach;
pub(crate) use delivery::sequential::records::RecordHost;
pub(crate) use delivery::sequential::{Addressed, ExistingActor};
pub(crate) use delivery::supervised::{Supervised, SupervisedRecords};
pub(crate) use errors::cause::{CancelledBySkip, Postponed};
pub(crate) use errors::failed_record::{Failure, PassedOver};
pub(crate) use errors::panicking::{Ending, panic_error};
use failure::known_failures::{FailedWith, KnownFailures};
pub(crate) use failure::lost_actor::ActorReplaced;
pub(crate) use failure::messages::{
    ChunkFailed, DeadLettered, HaltsChanged, HandlerGone, PartitionFailed, Skipped, StreamFailed,
};
pub(crate) use handling::{Handling, StreamHandling};
pub(crate) use mode::Mode;
pub(crate) use queue::foreign_retries::{Reach, ReachOfGroup};
pub(crate) use queue::partition_actors::Claimed;
use queue::partition_actors::PartitionActorEntry;
use queue::queues::Queues;
pub(crate) use queue::streams::{StreamHandle, Streams};
pub(crate) use shared_actor::SharedParts;
pub(crate) use shared_actor::blame::INTERRUPTED;
pub(crate) use shared_actor::blame::{Blame, CallView, EndSeen, OtherCauses};
pub(crate) use shared_actor::isolation::{Admission, AdmittedCall};
pub(crate) use shared_actor::supervision::{ServedMember, Supervision};
pub(crate) use shared_actor::suspects::{Called, Survival};
pub(crate) use shared_actor::target::{AnyTarget, Current, Damage, Mailbox, Target};
pub use telemetry::meter::HandlerStatus;
pub(crate) use telemetry::report::StreamReport;
pub(crate) use telemetry::report::StreamStatus;
pub(crate) use telemetry::restart_loop::HandlerEnding;
pub(crate) use telemetry::unreadable::Unreadable;
pub(crate) use turns::messages::NextChunk;
pub(crate) use {
    delivery::in_flight::{Cancelled, Pending, PendingOutcome},
    delivery::sequential::records::{RecordCallee, RecordDriver},
    doubt::CallStart,
    errors::{advice::Advice, cause::Cause},
    failure::{
        lost_actor::why_stopped,
        policy::{Marks, PARTITION_STOPPED, RetryReport},
    },
    turns::turn::OwnTurns,
};

use crate::actors::broker_fetcher::Assigned;
use crate::actors::fetcher_manager::{FetcherManager, StartFetching};
use crate::actors::offset_committer::OffsetCommitter;
use crate::base::mailbox::Address;
use crate::base::mailbox::metered;
use crate::base::panics::panic_of;
use crate::base::supervise::{ExitGuard, RestartBudget, Slot};
use crate::data::record::ConsumeError;
use crate::data::registry::{Halt, HaltReason, Joint, OwnedPartition, TopicRegistry};
use crate::services::dead_letters::DeadLetters;
pub(crate) use failure::letters::{Destination, Letter};

/// Drops the queued chunks of partitions whose claims were closed.
#[derive(Message)]
#[rtype(result = "()")]
pub(crate) struct Clear(pub(crate) Vec<TopicPartition>);

/// Requests the stream's [`StreamStatus`].
#[derive(Message)]
#[rtype(result = "StreamStatus")]
pub(crate) struct Describe;

/// Ends the stream and notifies its consumer.
#[derive(Message)]
#[rtype(result = "()")]
pub(crate) struct Stop;

/// The settings and dependencies of a [`StreamQueue`].
pub(crate) struct StreamParts {
    /// The stream's name in logs and metrics.
    pub(crate) name: String,
    /// The queue limits, shared with the stream's partitions and their fetchers.
    pub(crate) credit: Arc<Credit>,
    /// How chunks are turned into records.
    pub(crate) options: ReadOptions,
    /// The handler factory; `None` for a pulled stream.
    pub(crate) handler: Option<StreamHandler>,
    /// The counter of acknowledged records, if `commit_after` is enabled.
    pub(crate) commit_after: Option<Arc<CommitAfter>>,
    /// The handle to the dead-letter writer, if a subscription names a dead-letter topic.
    pub(crate) letters: Option<DeadLetters>,
    /// The partitions that the member owns.
    pub(crate) registry: Arc<TopicRegistry>,
    /// The fetcher manager, for refetching partitions.
    pub(crate) fetchers: Slot<FetcherManager>,
    /// Answers for the groups whose retries the stream finds. Set if the stream reads a retry topic.
    pub(crate) other_groups: Option<WeakRecipient<ReachOfGroup>>,
    /// Reports a panic to the parent.
    pub(crate) guard: ExitGuard,
}

impl StreamParts {
    /// The inputs of a driver for the whole stream. For a partition's actor, the caller then sets `claim` and
    /// `decompressor`.
    fn for_driver(
        &self,
        queue: Address<StreamQueue>,
        factory: &StreamHandler,
        instance: u64,
        known_failures: KnownFailures,
    ) -> DriverParts {
        DriverParts {
            queue,
            options: self.options,
            commit_tally: Tally::new(self.commit_after.clone()),
            instance,
            known_failures,
            dead_letters: self.letters.clone(),
            handling: Arc::clone(factory.handling()),
            running: Arc::default(),
            credit: Arc::clone(&self.credit),
            registry: Arc::clone(&self.registry),
            claim: None,
            decompressor: Arc::default(),
        }
    }
}

/// The actor that queues one stream's chunks and supervises its handler. See the
/// [module documentation](self).
pub(crate) struct StreamQueue {
    parts: StreamParts,
    queues: Queues,
    /// When the stream last yielded to its runtime between two turns.
    yielded: Instant,
    /// No queue is evicted before this time.
    next_eviction: Instant,
    /// A timer will call `make_room`.
    will_make_room: bool,
    /// The shares of the stream's bytes will be computed again once the mailbox is read.
    will_divide_bytes: bool,
    /// The consumer's requests, while no chunk is ready. Only a consumer of several partitions at once has
    /// more than one.
    waiting: VecDeque<turns::messages::Request>,
    /// The consumers, if each partition has its own actor.
    partition_actors: OrderedMap<TopicPartition, PartitionActorEntry>,
    decompressor: SharedDecompressor,
    committer: Slot<OffsetCommitter>,
    /// The partitions to refetch after a handler restart.
    partitions: OrderedMap<TopicPartition, Arc<OwnedPartition>>,
    /// Partitions that are being refetched because a chunk was missing.
    gaps: BTreeSet<TopicPartition>,
    /// Failures that survive handler restarts.
    known: KnownFailures,
    /// The failure that stopped the stream.
    failed: Option<Failure>,
    /// Why the last instance of the handler has ended.
    last_ending: Ending,
    /// How many records had been handled at the handler's last restart.
    delivered_at_restart: u64,
    /// The number of the current handler instance.
    instance: u64,
    budget: RestartBudget,
    /// The actor has received [`Stop`]. A stop by the failure policy is in `failed` instead.
    stopped: bool,
    report: StreamReport,
}

impl StreamQueue {
    /// Creates an actor that publishes its status in `report`.
    pub(crate) fn new(parts: StreamParts, report: StreamReport, committer: Slot<OffsetCommitter>) -> Self {
        report.restart();

        Self {
            parts,
            queues: Queues::default(),
            yielded: Instant::now(),
            next_eviction: Instant::now(),
            will_make_room: false,
            will_divide_bytes: false,
            waiting: VecDeque::new(),
            partition_actors: OrderedMap::new(),
            decompressor: Arc::default(),
            committer,
            partitions: OrderedMap::new(),
            gaps: BTreeSet::new(),
            known: KnownFailures::default(),
            failed: None,
            last_ending: Ending::Unknown,
            delivered_at_restart: 0,
            instance: 0,
            budget: RestartBudget::default(),
            stopped: false,
            report,
        }
    }

    fn launch_handler(&mut self, ctx: &mut Context<Self>) {
        let Some(factory) = &self.parts.handler else { return };
        if self.stopped || self.has_partition_actors() {
            return;
        }

        self.known.clean();
        let delivered = self.delivered();
        let parts = self.parts.for_driver(Address::of(ctx), factory, self.instance, self.known.clone());
        self.report.lock().running = Arc::clone(&parts.running);

        let panic = panic_of(|| factory.launch(parts));
        if let Some(message) = &panic {
            self.report.meter.actor().count_panic(message.clone());
        }
        self.report.lock().endings.note_creation(delivered, panic);
    }

    /// The number of records handled from the stream's current partitions.
    fn delivered(&self) -> u64 {
        let records_of = |claim: &Arc<OwnedPartition>| {
            let (records, _bytes) = self.parts.registry.counted_of(claim);
            records
        };

        self.assigned_partitions().iter().map(records_of).sum()
    }

    /// Requests the missing records once. Chunks past the gap are dropped until they arrive.
    fn fill_gap(&mut self, claim: &Arc<OwnedPartition>, ctx: &mut Context<Self>) {
        let is_new_gap = self.gaps.insert(claim.topic_partition.clone());
        if is_new_gap {
            let assigned = Assigned { partition: Arc::clone(claim), stream: ctx.address().recipient() };
            self.parts.fetchers.do_send(StartFetching(vec![assigned]));
        }
    }

    /// Drops the queued chunks, and refetches every partition that is not halted from its acknowledged
    /// position.
    fn refetch(&mut self, ctx: &mut Context<Self>) {
        self.partitions.retain(|_, claim| !claim.gate.is_closed());

        let mut restarted = Vec::new();
        for claim in self.partitions.values() {
            let has_restarted = claim.restart_delivery();
            if has_restarted {
                restarted.push(Arc::clone(claim));
            }
        }

        self.drop_stale();
        self.fetch_anew(restarted, ctx);
    }

    /// Asks the fetchers to start these partitions again, at their fetched positions.
    fn fetch_anew(&mut self, claims: impl IntoIterator<Item = Arc<OwnedPartition>>, ctx: &mut Context<Self>) {
        let stream = ctx.address().recipient();

        let mut assigned = Vec::new();
        for claim in claims {
            self.gaps.remove(&claim.topic_partition);
            assigned.push(Assigned { partition: claim, stream: stream.clone() });
        }

        self.parts.fetchers.do_send(StartFetching(assigned));
    }

    /// Moves a partition to `next`, past unreadable records that are already given up, and refetches from
    /// there.
    fn skip_unreadable(
        &mut self,
        claim: &Arc<OwnedPartition>,
        next: i64,
        error: &ConsumeError,
        ctx: &mut Context<Self>,
    ) {
        claim.positions.advance_delivered(next);
        claim.positions.ack(next);

        // The halt is lifted at once. It only ends the round, which makes the queued chunks stale.
        claim.gate.halt(HaltReason::Unreadable, Halt::now(&error.to_string()));
        claim.gate.lift(&[HaltReason::Unreadable]);

        self.drop_stale();
        self.proceed(claim, ctx);
    }
}

metered!(StreamQueue);

impl Actor for StreamQueue {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Self::Context) {
        self.divide_bytes_soon(ctx);
        self.launch_handler(ctx);

        // The previous instance of this actor may have ended with `ActorReplaced` in its mailbox.
        self.continue_with_new_actor(ctx);
    }
}

impl Handler<FetchedChunk> for StreamQueue {
    type Result = ();

    fn handle(&mut self, mut chunk: FetchedChunk, ctx: &mut Self::Context) {
        chunk.leave_mailbox();
        let claim = Arc::clone(&chunk.partition);

        // A halted partition refetches these records when it resumes.
        if claim.gate.is_closed() || claim.gate.is_halted() {
            return;
        }
        let is_stopped = self.stop_with_stream(&claim);
        if is_stopped {
            return;
        }

        self.partitions.insert(claim.topic_partition.clone(), Arc::clone(&claim));
        // The chunk either continues at the partition's fetched position, lies before it, or leaves a gap
        // after it.
        match chunk.take_in() {
            Joint::Next => {}
            Joint::Repeated => return,
            Joint::Gap => return self.fill_gap(&claim, ctx),
        }
        self.gaps.remove(&claim.topic_partition);

        self.report.lock().status.chunks += 1;
        self.queues.push(chunk);

        self.offer(ctx);
        self.offer_to(&claim.topic_partition, ctx);
        self.make_room(ctx);
    }
}

impl Handler<Clear> for StreamQueue {
    type Result = ();

    fn handle(&mut self, Clear(partitions): Clear, ctx: &mut Self::Context) {
        self.drop_stale();
        if self.has_partition_actors() {
            self.queues.remove_empty();
        }
        self.divide_bytes_soon(ctx);

        for partition in partitions {
            self.ensure_partition_actor(&partition, ctx);
            if self.partitions.get(&partition).is_some_and(|claim| claim.gate.is_closed()) {
                self.partitions.remove(&partition);
                self.gaps.remove(&partition);
            }
        }
    }
}

impl Handler<ChunkFailed> for StreamQueue {
    type Result = ();

    fn handle(&mut self, ChunkFailed { partition: claim, error }: ChunkFailed, ctx: &mut Self::Context) {
        if claim.gate.is_closed() {
            return;
        }

        // Records that are given up are passed only once all earlier ones are acknowledged. If offset 7 were
        // still with the handler, passing an unreadable batch from 8 to 20 would acknowledge 7 too.
        let positions = &claim.positions;
        let is_reached = positions.acked() == positions.delivered() && !claim.gate.is_halted();
        let end_of_given_up = claim.omits(error.offset);
        if let Some(next) = end_of_given_up
            && is_reached
            && positions.acked() < next
        {
            return self.skip_unreadable(&claim, next, &error, ctx);
        }

        self.report.lock().status.last_error = Some(error.to_string());
        let unreadable = self.report.lock().unreadable.failed(&claim, error, &self.parts.name, self.group());
        let Unreadable { error, since, attempts } = unreadable;
        let input = claim.blocking_input(error.offset..error.resume_at, &error.why, attempts);
        claim.remember_named(input);

        let halt = Halt { offset: Some(error.offset), since, attempts, ..Halt::now(&error.to_string()) };
        claim.gate.halt(HaltReason::Unreadable, halt);

        // The queued chunks lie past the error, so delivering them would skip the unreadable records.
        self.drop_stale();

        ctx.run_later(telemetry::unreadable::pause_after(attempts), move |this, ctx| {
            claim.gate.retry_unreadable();
            this.proceed(&claim, ctx);
        });
    }
}

impl Handler<Describe> for StreamQueue {
    type Result = MessageResult<Describe>;

    fn handle(&mut self, _: Describe, _: &mut Self::Context) -> Self::Result {
        let StreamParts { name, credit, registry, .. } = &self.parts;
        MessageResult(self.report.describe(name, credit, registry, &registry.all()))
    }
}

impl Handler<Stop> for StreamQueue {
    type Result = ();

    fn handle(&mut self, _: Stop, ctx: &mut Self::Context) {
        self.parts.guard.dismiss();
        self.stopped = true;
        self.queues = Queues::default();
        self.partition_actors.clear();

        for waiting in self.waiting.drain(..) {
            // The consumer may already be gone.
            let _ = waiting.send(None);
        }
        ctx.stop();
    }
}

#[cfg(test)]
mod tests;
