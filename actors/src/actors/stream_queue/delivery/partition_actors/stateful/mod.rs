//! Drives an actor with durable state: delivers its records through a [`PartitionHost`], fires its timers
//! between two of them, and seals its work.
//!
//! | Module | Job |
//! |---|---|
//! | `loading` | Restores the state, and runs the application's factory |
//! | `attempts` | Makes each call an attempt, whose writes count only if it succeeds |
//! | `timers` | Decides when a timer may fire |
//! | `troubles` | Reports a timer that fails or repeats without end |
//! | `record_time` | Holds a record back until the timers before its timestamp have fired |
//!
//! A seal needs neither the actor nor the lease, because it only hands the work of successful calls to the
//! claim's outbox. So the driver also seals while a call is running, and when its actor ends.
//!
//! With a disk, the driver waits between two calls while checkpoints are behind. If the copy fails, it ends
//! the actor without blaming a record or a timer, and the state is restored for the next one.

mod attempts;
mod loading;
mod record_time;
mod timers;
mod troubles;

use std::any::Any;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context as Task, Poll, ready};
use std::time::Duration;

use kafka_troupe_proto::group::Decision;
use tokio::time::{Instant, Sleep, sleep};

use super::host::PartitionHost;
use crate::actors::stream_queue::HaltsChanged;
use crate::actors::stream_queue::delivery::handler::answer::{Answer, Later};
use crate::actors::stream_queue::delivery::parts::DriverParts;
use crate::actors::stream_queue::turns::turn::OwnTurns;
use crate::base::failure_log::log_failure;
use crate::base::occupancy::Stay;
use crate::data::record::HandlerResult;
use crate::data::registry::{Gate, HaltReason, OwnedPartition, Round, TopicRegistry};
use crate::services::state::{Session, Timer};
use attempts::StateCallee;
pub(crate) use loading::{is_cancellable, launch, loader};
use record_time::InRecordTime;
use timers::Timers;

/// How long the work of a successful call waits for that of further calls, while the partition has a backlog.
const SEAL_AFTER: Duration = Duration::from_millis(20);
/// How often an idle driver updates its base and the status.
const REVIEW_INTERVAL: Duration = Duration::from_secs(1);
/// How often a driver that waits for its disk looks for a commit.
const COMMIT_POLL: Duration = Duration::from_millis(20);
/// How many timers fire before records and the actor's mailbox are served.
const TIMERS_PER_BURST: u32 = 256;
/// With record time: how often records and the timers between them take turns before the actor's mailbox is
/// served.
const BURSTS_PER_POLL: u32 = 32;

/// The driver of one partition's actor with durable state.
struct StateDriver {
    host: PartitionHost,
    session: Session,
    registry: Arc<TopicRegistry>,
    /// Runs from the first unsealed call until the seal is due.
    seal_timer: Option<Pin<Box<Sleep>>>,
    review_timer: Pin<Box<Sleep>>,
    timers: Timers,
    /// Keeps timers from holding the stream's thread, because the stream grants them no turns.
    turns: OwnTurns,
    burst: Option<Burst>,
    /// How often the claim's positions had been set at the last poll.
    jumps: u64,
    /// The changelog's mark is missing or outdated, so a seal is due even without a call.
    needs_mark: bool,
}

/// Timers that fire in a row. The burst holds the gate until they are sealed, or have joined the seal of a
/// record.
struct Burst {
    round: Round,
    /// A record is held back for these timers.
    precedes_record: bool,
    /// The timer whose call has not answered yet.
    calling: Option<Timer>,
    answer: Option<Later>,
    /// Counts the handler as busy.
    _busy: Stay,
}

impl StateDriver {
    fn new(
        parts: DriverParts,
        claim: Arc<OwnedPartition>,
        session: Session,
        address: Arc<dyn Any + Send + Sync>,
    ) -> Self {
        let needs_mark = session.begin(&claim);
        let registry = Arc::clone(&parts.registry);
        let host = PartitionHost::new(parts, claim, address);

        Self {
            jumps: host.claim.positions.jumps(),
            timers: Timers::new(&host.claim, &session),
            host,
            session,
            registry,
            seal_timer: None,
            review_timer: Box::pin(sleep(REVIEW_INTERVAL)),
            turns: OwnTurns::default(),
            burst: None,
            needs_mark,
        }
    }

    /// Delivers records and timers until the driver has to wait. Ready when the actor must end.
    fn poll(&mut self, callee: &mut dyn StateCallee, task: &mut Task<'_>) -> Poll<()> {
        if self.host.poll_ended(task).is_ready() {
            return Poll::Ready(());
        }
        self.host.wake_on_close(task);
        self.review(task);

        let unused = self.host.borrow_buffers();
        let polled = self.deliver(callee, task);
        self.host.return_buffers(unused);

        if !self.session.is_in_call()
            && let Some(why) = self.session.take_stop_cause()
        {
            self.stop(&why);
        }
        if self.is_seal_due(task) {
            self.seal();
        }

        // The next poll ends the actor.
        if self.session.has_disk_failed() && !self.session.is_in_call() {
            task.waker().wake_by_ref();
        }

        self.host.claim.actor.changed.notify_waiters();
        polled
    }

    /// Does what no call causes: once a second, and after an offset reset.
    fn review(&mut self, task: &mut Task<'_>) {
        while self.review_timer.as_mut().poll(task).is_ready() {
            self.review_timer.as_mut().reset(Instant::now() + REVIEW_INTERVAL);
            self.session.review();
            self.session.review_changelog();
            self.continue_if_supplied();
        }

        let jumps = self.host.claim.positions.jumps();
        if std::mem::replace(&mut self.jumps, jumps) == jumps {
            return;
        }

        self.needs_mark = true;
        self.timers = Timers::new(&self.host.claim, &self.session);
        if self.session.has_entries() {
            let partition = &self.host.claim.topic_partition;
            tracing::warn!(
                %partition,
                offset = self.host.claim.positions.acked(),
                "the offset was reset; the partition keeps its durable state"
            );
        }
    }

    /// Ends a stop at a call that has failed for lack of room, or of a larger `max.message.bytes`, once that
    /// is supplied.
    fn continue_if_supplied(&mut self) {
        let claim = &self.host.claim;

        // The other partitions of a stopped stream would stay behind, so that needs an operator.
        let stops_stream = self.host.driver.handling().on_failure.give_up() == Decision::StopStream;
        let is_stopped =
            claim.is_stopped_for_state() || (claim.gate.is_halted_as(HaltReason::Failed) && !stops_stream);
        if !is_stopped || !self.session.take_supplied_lack() {
            return;
        }

        let partition = &claim.topic_partition;
        tracing::info!(%partition, "the partition continues, because its write fits now");
        claim.retry();
        self.host.driver.queue().do_send(HaltsChanged(vec![Arc::clone(claim)]));
    }

    /// Whether the copy on disk has failed, or the input topic has more partitions than the state was
    /// restored for, or is a fed topic that has become compacted.
    fn needs_restore(&self) -> bool {
        let count = self.registry.partition_count(&self.host.claim.topic_partition.topic);
        let has_grown =
            count.is_some_and(|count| i64::from(count.get()) > i64::from(self.session.input_partitions()));

        has_grown || self.session.is_input_compacted() || self.session.has_disk_failed()
    }

    fn deliver(&mut self, callee: &mut dyn StateCallee, task: &mut Task<'_>) -> Poll<()> {
        // Records follow each burst, or timers that do not answer at once would keep them waiting until the
        // last has fired.
        let is_turn_of_records = self.burst.is_some();
        ready!(self.finish_burst(callee, task));

        // The next restore replaces a failed copy, or stops the partition after a change of the topic.
        if self.host.claim.gate.is_closed() || self.needs_restore() {
            return self.host.driver.finish_record(callee, task);
        }

        if self.session.is_ahead_of_disk() {
            ready!(self.host.driver.finish_record(callee, task));
            ready!(self.wait_for_disk(task));
        }

        let wants_burst = !is_turn_of_records && self.wants_burst(task);
        if wants_burst {
            ready!(self.host.driver.finish_record(callee, task));

            if !callee.is_waiting() {
                self.begin_burst(callee, task);
                ready!(self.finish_burst(callee, task));
            }
        }

        if callee.is_waiting() {
            // Actix polls this future again when the wait is over, unless the actor is stopping.
            task.waker().wake_by_ref();
            return Poll::Pending;
        }

        let delivered = match self.session.changelog().grace() {
            None => self.host.driver.poll(callee, task),
            Some(_) => self.deliver_in_record_time(callee, task),
        };
        if self.host.driver.is_actor_invalid() {
            return Poll::Ready(());
        }

        // A record may have set a timer that is due before the next poll.
        if self.wants_burst(task) && !wants_burst {
            task.waker().wake_by_ref();
        }
        delivered
    }

    /// Ready when checkpoints have freed enough memory for further calls. They can write only what has
    /// committed.
    fn wait_for_disk(&mut self, task: &mut Task<'_>) -> Poll<()> {
        self.seal();

        let polled = self.session.poll_disk(task);
        let next_look = Instant::now() + COMMIT_POLL;
        if polled.is_pending() && next_look < self.review_timer.deadline() {
            self.review_timer.as_mut().reset(next_look);
            task.waker().wake_by_ref();
        }
        polled
    }

    /// Delivers records, each after the timers that precede its timestamp. Ready when the stream has ended.
    fn deliver_in_record_time(&mut self, callee: &mut dyn StateCallee, task: &mut Task<'_>) -> Poll<()> {
        // The sequential driver wakes this task whenever it holds a record back.
        for _ in 0..BURSTS_PER_POLL {
            if self.timers.hold_up_record() || callee.is_waiting() {
                break;
            }

            let mut in_record_time = InRecordTime::new(callee, &self.session);
            let delivered = self.host.driver.poll(&mut in_record_time, task);
            let awaited_timers = in_record_time.awaited_timers;

            self.timers.fire_before_record(awaited_timers);
            if awaited_timers.is_none() {
                return delivered;
            }

            if !callee.is_waiting() {
                self.begin_burst(callee, task);
                ready!(self.finish_burst(callee, task));
            }
        }
        Poll::Pending
    }

    /// Whether a timer or a mark is due. Otherwise this makes `task` wake when a timer may be.
    fn wants_burst(&mut self, task: &mut Task<'_>) -> bool {
        self.timers.poll_due(task) || self.needs_mark
    }

    /// Fires the due timers, until one does not answer at once.
    fn begin_burst(&mut self, callee: &mut dyn StateCallee, task: &mut Task<'_>) {
        if self.turns.poll(task).is_pending() {
            return;
        }

        let gate = &self.host.claim.gate;
        let round = gate.round();

        // Entering a halted gate wakes all who watch it, and so would keep this task running.
        if gate.check(round) != Gate::Open || gate.enter(round) != Gate::Open {
            // The sequential driver must see the gate too, and return its chunk.
            self.timers.fire_before_record(None);
            return self.timers.wait_for_gate(task);
        }
        self.host.keep_gate();

        let _busy = self.host.driver.handling().meter.actor().begin_work();
        let precedes_record = self.timers.hold_up_record();
        self.burst = Some(Burst { round, precedes_record, calling: None, answer: None, _busy });

        // An offset reset waits for a fetched record. If that waited for the reset, neither would continue.
        let claim = &self.host.claim;
        let may_fire = if precedes_record { !claim.positions.is_full() } else { claim.may_fire_timers() };
        if !may_fire {
            return self.timers.wait_for_gate(task);
        }

        if std::mem::take(&mut self.needs_mark) {
            self.session.hold();
        }

        for _ in 0..TIMERS_PER_BURST {
            let has_fired = self.fire_next(callee);
            if !has_fired || self.turns.is_over() {
                break;
            }
        }

        // The next poll continues, or begins the wait for the next timer.
        task.waker().wake_by_ref();
    }

    /// Fires the first due timer, and returns whether the burst may continue.
    fn fire_next(&mut self, callee: &mut dyn StateCallee) -> bool {
        let Some(burst) = &mut self.burst else { return false };
        if self.host.claim.gate.check(burst.round) != Gate::Open
            || self.host.claim.positions.is_full()
            || callee.is_waiting()
        {
            return false;
        }

        let Some(timer) = self.timers.next() else { return false };
        if timer.is_expiry() || self.timers.troubles.take_skip(&timer) {
            return self.session.delete(&timer).is_ok();
        }

        burst.calling = Some(timer.clone());
        match callee.fire(timer) {
            Answer::Now(result) => self.timer_answered(result),
            Answer::Later(later) => {
                burst.answer = Some(later.within(self.host.driver.handling().timeout));
                false
            }
        }
    }

    /// Applies the result of a timer's call, and returns whether it has succeeded.
    fn timer_answered(&mut self, result: HandlerResult) -> bool {
        let Some(burst) = &mut self.burst else { return false };
        burst.answer = None;
        let Some(timer) = burst.calling.take() else { return false };

        let Err(error) = result else {
            self.timers.succeeded(&timer);
            return true;
        };

        if self.session.has_disk_failed() {
            return false;
        }

        let partition = &self.host.claim.topic_partition;
        let why = format!("{timer}: {error:#}");
        log_failure!(
            self.host.driver.handling().log,
            warn,
            "a timer has failed; retrying",
            &why,
            %partition,
            why
        );
        self.timers.troubles.failed(&timer, why);
        false
    }

    /// Waits for the running call of a timer, seals the burst, and leaves the gate.
    fn finish_burst(&mut self, callee: &mut dyn StateCallee, task: &mut Task<'_>) -> Poll<()> {
        let Some(burst) = &mut self.burst else { return Poll::Ready(()) };

        if let Some(answer) = &mut burst.answer {
            let result = ready!(answer.poll(callee, task));
            self.timer_answered(result);
        }

        // With a timer between each two records, a seal for each burst would more than double the changelog.
        let precedes_record = self.burst.take().is_some_and(|burst| burst.precedes_record);
        let joins_records =
            precedes_record && self.session.has_unsealed_record() && !self.timers.hold_up_record();
        if !joins_records {
            self.seal();
        }

        self.host.leave_gate();
        Poll::Ready(())
    }

    /// Whether there is work to seal now. Otherwise this makes `task` wake when there is.
    fn is_seal_due(&mut self, task: &mut Task<'_>) -> bool {
        if !self.session.is_holding() {
            return false;
        }

        let positions = &self.host.claim.positions;
        let is_idle = self.host.driver.is_between_turns() && positions.fetched() <= positions.acked();
        if is_idle || positions.is_full() || self.session.is_seal_full() {
            return true;
        }

        let timer = self.seal_timer.get_or_insert_with(|| Box::pin(sleep(SEAL_AFTER)));
        timer.as_mut().poll(task).is_ready()
    }

    fn seal(&mut self) {
        self.seal_timer = None;
        self.session.seal();
    }

    /// Stops the partition until it is resumed, because its state cannot be used.
    fn stop(&mut self, why: &str) {
        let partition = &self.host.claim.topic_partition;
        tracing::error!(%partition, why, "the partition is stopped, because its state cannot be used");
        self.host.claim.stop_for_state(why);
        self.host.driver.queue().do_send(HaltsChanged(vec![Arc::clone(&self.host.claim)]));
    }
}

/// The host is dropped after this, which lets a drain finish.
impl Drop for StateDriver {
    fn drop(&mut self) {
        // A handler that unwraps the error of an undecodable value, a missing clock or a full state must not
        // get its record given up either.
        let unusable = self.session.take_stop_cause().or_else(|| self.session.lack_of_room());
        if let Some(why) = unusable {
            self.stop(&why);
            self.host.driver.release();
        }

        // Nor is a record or a timer at fault if its handler unwraps the error of the disk.
        let has_disk_failed = self.session.has_disk_failed();
        if has_disk_failed {
            self.host.driver.release();
        }

        if let Some(burst) = &mut self.burst {
            burst.answer = None;

            let is_at_fault = !self.host.claim.gate.is_closed() && !has_disk_failed;
            if let Some(timer) = burst.calling.take().filter(|_| is_at_fault) {
                self.timers.troubles.failed(&timer, format!("{timer}: the actor has panicked or stopped"));
            }
        }

        let needs_restore = self.needs_restore();
        self.session.end();

        if needs_restore && !self.host.claim.gate.is_closed() {
            let has_copy = true;
            self.host.claim.begin_restore(has_copy);
        }
        self.host.retire_actor();
    }
}
