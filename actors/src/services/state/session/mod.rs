//! One actor's use of one partition's state: its calls, and the seals of their work. `on_disk` has what a
//! session does only with a copy on disk.

mod on_disk;

use std::cell::{Cell, Ref, RefCell};
use std::ops::Bound;
use std::rc::Rc;
use std::sync::Arc;
use std::time::SystemTime;

use futures_util::future::LocalBoxFuture;
use kafka_troupe_proto::group::start::TopicIdentity;
use kafka_troupe_proto::kafka::list_offsets::LATEST;
use kafka_troupe_proto::progress::{Caller, Progress};
use kafka_troupe_proto::state::{Continuation, Entry, Layers, Mark, ShortBytes, View, format};
use kafka_troupe_proto::{Outgoing, TopicPartition};

use super::changelog::Clock;
use super::checking::RecordLimit;
use super::disk::Occasion;
use super::error::describe;
use super::former_groups::Ownership;
use super::record_time::RecordTime;
use super::reporting::report_store;
use super::setup::{Member, StateSetup};
use super::stores::{Currency, Lack, LentStore, UncommittedSeal};
use super::timer::is_value;
use super::{Changelog, State, StateError, Timer};
use crate::base::clock;
use crate::base::failure_log::log_failure;
use crate::data::record::{HandlerError, HandlerResult, Record};
use crate::data::registry::OwnedPartition;
use crate::services::admin::KafkaAdmin;

/// The bytes of keys and values at which a seal is due. Each seal must fit a transaction.
const SEAL_BYTES: usize = 256 << 10;
/// The output at which a seal of timers is due. It is small, because no timeout of a transaction lowers it.
const TIMER_OUTPUT_BYTES: usize = 32 << 10;

/// A restored state. The driver, the [`State`] and its maps share it.
#[derive(Clone)]
pub(crate) struct Session(Rc<Shared>);

struct Shared {
    setup: Arc<StateSetup>,
    member: Arc<Member>,
    partition: TopicPartition,
    input_partitions: i32,
    record_limit: Cell<RecordLimit>,
    is_input_compacted: Cell<bool>,
    /// `None` if calls follow the wall clock.
    record_time: Option<RecordTime>,
    continuation: Continuation,
    has_disk: bool,
    /// With a disk: the memory that the writes of the running call keep from being evicted.
    call_bytes: Cell<usize>,
    /// `None` once the actor has ended.
    store: RefCell<Option<LentStore>>,
    /// Set while the actor runs.
    claim: RefCell<Option<Arc<OwnedPartition>>>,
    call: RefCell<Option<Call>>,
    /// The record time of the running call, in Unix milliseconds. `None` if it gets the wall clock.
    call_time: Cell<Option<i64>>,
    /// With record time: the earliest timer that the running or the last call of a timer has set.
    follower: RefCell<Option<Timer>>,
    unsealed: Cell<Unsealed>,
    is_seal_full: Cell<bool>,
    /// Why a write of the running call was refused. For lack of room, the call is retried without a limit if
    /// it fails.
    lack: Cell<Option<Lack>>,
    /// Why the partition must stop.
    stop_cause: RefCell<Option<String>>,
}

/// What the running call handles.
enum Call {
    Record(Record),
    Timer,
}

/// The calls that have succeeded since the last seal.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Unsealed {
    Nothing,
    /// Only calls of timers, or a mark is due without a call.
    Timers,
    /// At least one call of a record.
    Records,
}

/// The mark of a claim, without its seal, offset and entries.
pub(super) fn mark_of(claim: &OwnedPartition, member: &Member, input_partitions: i32) -> Mark {
    let topic_id = match claim.evidence.stamp().and_then(|stamp| stamp.topic) {
        Some(TopicIdentity::Id(id)) => id.0.to_vec(),
        Some(TopicIdentity::Node(_)) | None => Vec::new(),
    };

    Mark {
        format: format::FORMAT,
        group: member.config.group_id.clone(),
        topic: claim.topic_partition.topic.to_string(),
        topic_id,
        partitions: input_partitions,
        ..Mark::default()
    }
}

/// Whether no further write should join the next seal of this claim.
#[inline]
fn is_seal_full(store: &LentStore, claim: &OwnedPartition) -> bool {
    store.layers.open_bytes() >= SEAL_BYTES.min(claim.credit.unit_limit.bytes()) || store.is_ahead_of_disk()
}

/// The life of the actor.
impl Session {
    /// Takes a store that has an owner.
    pub(super) fn new(
        setup: &Arc<StateSetup>,
        member: Arc<Member>,
        partition: TopicPartition,
        store: LentStore,
        continuation: Continuation,
    ) -> Self {
        let owner = store.owner.as_ref().expect("a restore ends by naming the store's owner");
        let facts = setup.known_facts().expect("a restore begins by reading the changelog's settings");
        let record_limit = facts.record_limit(&member.config);

        Self(Rc::new(Shared {
            setup: Arc::clone(setup),
            member,
            partition,
            input_partitions: owner.input_partitions,
            record_limit: Cell::new(record_limit),
            is_input_compacted: Cell::new(false),
            record_time: setup.changelog.grace().map(RecordTime::new),
            continuation,
            has_disk: store.copy.is_some(),
            call_bytes: Cell::new(0),
            store: RefCell::new(Some(store)),
            claim: RefCell::default(),
            call: RefCell::default(),
            call_time: Cell::new(None),
            follower: RefCell::default(),
            unsealed: Cell::new(Unsealed::Nothing),
            is_seal_full: Cell::new(false),
            lack: Cell::new(None),
            stop_cause: RefCell::default(),
        }))
    }

    pub(crate) fn state(&self) -> State {
        State::new(self.clone())
    }

    pub(crate) fn changelog(&self) -> &Changelog {
        &self.0.setup.changelog
    }

    pub(super) fn partition(&self) -> &TopicPartition {
        &self.0.partition
    }

    /// The partition count of the input topic for which the state was restored.
    pub(crate) fn input_partitions(&self) -> i32 {
        self.0.input_partitions
    }

    /// Whether the input is a fed topic that has become compacted since the restore.
    pub(crate) fn is_input_compacted(&self) -> bool {
        self.0.is_input_compacted.get()
    }

    /// Where the partition must start, because the group has no offset.
    pub(crate) fn start_at(&self) -> Option<i64> {
        self.0.continuation.start_at
    }

    /// Checks that the former group, if that has written the last mark, has not returned since the restore.
    /// Only this group's first mark keeps it away, and the application's factory may have taken long.
    pub(crate) async fn check_former_group(&self) -> Result<(), String> {
        let Shared { setup, member, partition, store, .. } = &*self.0;
        let restored = store.borrow().as_ref().and_then(|store| Some((store.mark.clone()?, store.position?)));
        let Some((mark, position)) = restored.filter(|(mark, _)| mark.group != member.config.group_id) else {
            return Ok(());
        };

        match setup.former_groups.ownership(&member.client, &mark.group, partition).await {
            Ownership::Owned => return Err(format!("the former group {:?} has returned", mark.group)),
            Ownership::Unknown(why) => return Err(why),
            Ownership::Released | Ownership::Hidden(_) => {}
        }

        let changelog = TopicPartition::new(&*setup.changelog.topic, partition.partition);
        let end = KafkaAdmin::with(member.client.clone()).offset_at(&changelog, LATEST).await?;
        if end > position {
            return Err(format!(
                "the former group {:?} has written to the changelog since the restore",
                mark.group
            ));
        }
        Ok(())
    }

    /// Lets the actor run under `claim`, which differs from the restored one after a
    /// [start offset](Self::start_at). Returns whether the changelog needs a new mark.
    pub(crate) fn begin(&self, claim: &Arc<OwnedPartition>) -> bool {
        if let Some(store) = &mut *self.0.store.borrow_mut() {
            let seal = store.mark.as_ref().map_or(0, |mark| mark.seal);
            claim.positions.progress(|progress| {
                // An earlier actor of the same claim has done this, and may have sealed since.
                if progress.seals().last() < seal {
                    progress.continue_seals(seal);
                }
            });

            if let Some(owner) = &mut store.owner {
                owner.claim = Arc::downgrade(claim);
            }
        }

        self.0.claim.replace(Some(Arc::clone(claim)));
        self.review();
        claim.state_report().restore = None;

        self.0.continuation.needs_mark
    }

    /// Seals the work of the successful calls, and parks the state.
    pub(crate) fn end(&self) {
        self.abandon_call();
        self.seal();
        self.review();

        if let Some(claim) = self.0.claim.take() {
            claim.actor.set_calling(false);
        }
        self.0.store.take();
    }

    /// Parks the state of an actor that has not started.
    pub(crate) fn end_unless_begun(&self) {
        if self.0.claim.borrow().is_some() {
            return;
        }

        // Only another restore gives the next actor its start offset, without which `auto.offset.reset` would
        // decide. It also waits for a former group that has returned.
        let Some(mut store) = self.0.store.take() else { return };
        let is_of_former_group =
            store.mark.as_ref().is_some_and(|mark| mark.group != self.0.member.config.group_id);

        if self.start_at().is_some() || is_of_former_group {
            store.owner = None;
        }
    }

    /// Moves the committed seals into the base, begins a checkpoint if one is due, and updates the status.
    pub(crate) fn review(&self) {
        let claim = self.0.claim.borrow();
        let mut store = self.0.store.borrow_mut();
        let (Some(claim), Some(store)) = (&*claim, &mut *store) else { return };

        let seals = claim.positions.progress(|progress| progress.seals().clone());
        store.layers.commit(seals.committed());
        store.position = store.position.max(seals.committed_end());

        let committed = store.uncommitted.partition_point(|seal| seal.mark.seal <= seals.committed());
        let last_committed = store.uncommitted.drain(..committed).next_back();
        if let Some(seal) = last_committed {
            store.mark = Some(seal.mark);
            store.committed_due = seal.first_due;
        }

        // Nobody else writes to the changelog under this claim's lease, and what the base lacks is being
        // committed now.
        if !claim.gate.is_fenced() {
            store.currency = Currency::now();
        }

        store.tend_copy(Occasion::Routine);
        report_store(claim, store, self.changelog(), seals.committed());
    }

    /// Follows the changelog's settings, and reports if the changelog is gone.
    pub(crate) fn review_changelog(&self) {
        let claim = self.0.claim.borrow();
        let store = self.0.store.borrow();
        let (Some(claim), Some(store)) = (&*claim, &*store) else { return };
        let Some(facts) = self.0.setup.known_facts() else { return };

        self.0.record_limit.set(facts.record_limit(&self.0.member.config));
        self.0.is_input_compacted.set(self.0.setup.is_input_compacted());

        let is_lost = facts.has_replaced(store.changelog_id);
        let newly_lost = claim.set_changelog_lost(is_lost);
        if let Some(why) = newly_lost {
            let partition = &self.0.partition;
            log_failure!(
                self.0.setup.log,
                error,
                "the partition's state exists only in memory",
                &why,
                %partition,
                why
            );
        }
    }

    /// Whether the last call has failed for lack of something that it would get now. This is true once for
    /// each such call.
    pub(crate) fn take_supplied_lack(&self) -> bool {
        let mut store = self.0.store.borrow_mut();
        let Some(store) = &mut *store else { return false };

        let is_supplied = |lack: &mut Lack| match *lack {
            Lack::Room(bytes) => self.0.setup.stores.could_fit(bytes),
            Lack::RecordSize(bytes) => bytes <= self.0.record_limit.get().bytes,
        };
        store.lack.take_if(is_supplied).is_some()
    }

    pub(crate) fn has_entries(&self) -> bool {
        self.0.store.borrow().as_ref().is_some_and(|store| store.entries() > 0)
    }
}

/// Calls.
impl Session {
    /// Prepares the call of a record with this timestamp, which record time needs before each record. Returns
    /// the time up to which timers must fire first, if there are any.
    ///
    /// In a backlog, most records follow the expiry of an earlier one's value. So this deletes expired values
    /// itself, if their deletions can [join the next seal](Self::has_unsealed_record).
    #[inline]
    pub(crate) fn timers_before_record(&self, timestamp: i64) -> Option<i64> {
        let record_time = self.0.record_time.as_ref()?;
        let time = record_time.of_record(timestamp);
        self.0.call_time.set(time);

        let until = record_time.timers_before(time?);
        let claim = self.0.claim.borrow();
        let mut store = self.0.store.borrow_mut();
        let (claim, store) = claim.as_ref().zip(store.as_mut())?;

        loop {
            let (_, key) = store.layers.first_due().filter(|(due, _)| *due <= until)?;
            if !is_value(key) || !self.has_unsealed_record() || is_seal_full(store, claim) {
                return Some(until);
            }

            // If the disk has failed, the record waits until the driver has ended the actor.
            let key = key.clone();
            if store.prepare_write(&key, None).is_err() {
                return Some(until);
            }

            // Only a write that adds bytes can lack room.
            let _ = store.layers.write(key, None, |_| true);
            store.layers.succeed();
            store.charge();
        }
    }

    #[inline]
    pub(crate) fn begin_record(&self, record: Record) {
        self.0.call.replace(Some(Call::Record(record)));
        self.0.call_bytes.set(0);
    }

    /// Begins the call of a timer by deleting it, so that the call may set it again. If the disk fails, the
    /// call must be ended without the actor.
    pub(crate) fn begin_timer(&self, timer: &Timer) -> HandlerResult {
        self.0.call.replace(Some(Call::Timer));
        self.0.call_bytes.set(0);
        self.0.call_time.set(self.0.record_time.as_ref().map(|_| timer.due_millis()));
        self.0.follower.take();

        Ok(self.write(timer.entry.clone(), None)?)
    }

    /// Deletes a timer or an expired value, without a call of the actor.
    pub(crate) fn delete(&self, timer: &Timer) -> HandlerResult {
        let deleted = self.begin_timer(timer);
        self.end_call(deleted)
    }

    /// With record time: the earliest timer that the last call of a timer has set.
    pub(crate) fn take_follower(&self) -> Option<Timer> {
        self.0.follower.take()
    }

    pub(crate) fn is_in_call(&self) -> bool {
        self.0.call.borrow().is_some()
    }

    /// Keeps or drops the writes of the running call, and returns the result to which the failure policy
    /// applies.
    #[inline]
    pub(crate) fn end_call(&self, result: HandlerResult) -> HandlerResult {
        // In none of these cases is the record at fault, and the handler's error may have lost that mark.
        let result = match (&*self.0.stop_cause.borrow(), result) {
            (Some(why), _) => Err(HandlerError::transient(why.clone())),
            _ if self.has_disk_failed() => Err(HandlerError::transient("the copy on disk has failed")),
            (None, Err(error)) => Err(self.judge_error(error)),
            (None, Ok(())) => Ok(()),
        };

        match result {
            Ok(()) => self.keep_call(),
            Err(_) => self.abandon_call(),
        }
        result
    }

    #[inline]
    fn keep_call(&self) {
        let call = self.0.call.take();
        let claim = self.0.claim.borrow();
        let mut store = self.0.store.borrow_mut();
        let (Some(claim), Some(store)) = (&*claim, &mut *store) else { return };

        store.layers.succeed();
        self.0.lack.set(None);
        self.0.is_seal_full.set(is_seal_full(store, claim));

        let Some(Call::Record(record)) = call else {
            self.0.unsealed.set(self.0.unsealed.get().max(Unsealed::Timers));
            claim.positions.progress(Progress::timer_succeeded);

            if claim.positions.progress(|progress| progress.staged_memory()) >= TIMER_OUTPUT_BYTES {
                self.0.is_seal_full.set(true);
            }
            return;
        };

        store.lack = None;
        if self.0.unsealed.replace(Unsealed::Records) == Unsealed::Nothing {
            claim.positions.progress(Progress::hold);
        }
        if self.0.record_time.is_some() && self.0.call_time.get().is_none() {
            self.report_untimed(claim, &record);
        }
    }

    #[cold]
    fn report_untimed(&self, claim: &OwnedPartition, record: &Record) {
        claim.state_report().untimed_records += 1;

        let why = match record.timestamp() {
            Some(_) => {
                "its timestamp is ahead by more than the grace; correct the producer's clock, or raise the \
                 grace"
            }
            None => {
                "it has no timestamp; let the producer set one, or set message.timestamp.type=LogAppendTime"
            }
        };
        log_failure!(
            self.0.setup.log,
            warn,
            "a record got the wall clock instead of record time, so its result may depend on downtime",
            why,
            partition = %self.0.partition,
            offset = record.offset(),
            timestamp = record.timestamp(),
            why
        );
    }

    /// Drops the writes of the running call, if there is one. The driver drops the output of a record.
    pub(crate) fn abandon_call(&self) {
        let Some(call) = self.0.call.take() else { return };
        let lack = self.0.lack.take();

        if let Some(store) = &mut *self.0.store.borrow_mut() {
            store.layers.fail();
            store.charge();
            store.lack = lack;
        }
        if let (Call::Timer, Some(claim)) = (call, &*self.0.claim.borrow()) {
            claim.positions.progress(Progress::timer_failed);
        }
    }

    /// Replaces a handler's error with a transient one if the call has lacked room.
    #[cold]
    fn judge_error(&self, error: HandlerError) -> HandlerError {
        let lack_of_room = self.lack_of_room();

        if let Some(claim) = &*self.0.claim.borrow() {
            claim.state_report().is_full_join = lack_of_room.is_some() && self.0.setup.fed_topic.is_some();
        }
        lack_of_room.map_or(error, HandlerError::transient)
    }

    /// The error of a write of the running call for which there was no room.
    #[cold]
    pub(crate) fn lack_of_room(&self) -> Option<String> {
        let Some(Lack::Room(_)) = self.0.lack.get() else { return None };
        if self.0.has_disk {
            return Some(StateError::CallTooLarge { limit: self.call_limit() }.to_string());
        }

        let full = StateError::Full { max_bytes: self.changelog().max_bytes };
        if self.0.setup.fed_topic.is_some() {
            return Some(format!("{full}; a join needs room for its longest backlog or stopped source"));
        }

        let has_overdue = self.first_due().is_some_and(|due| due <= clock::millis(clock::now()));
        if has_overdue && self.0.record_time.is_none() {
            let prevention = "with Changelog::record_time, they would make room during a backlog";
            return Some(format!("{full}; due timers and expiries wait for this record, and {prevention}"));
        }
        if self.0.record_time.is_some() {
            return Some(format!("{full}; in a backlog, all partitions can have their most entries at once"));
        }
        Some(full.to_string())
    }

    /// Why the partition must stop, if a call has met a value that it cannot decode, or has read the time
    /// without a clock. The call must have ended.
    pub(crate) fn take_stop_cause(&self) -> Option<String> {
        self.0.stop_cause.take()
    }
}

/// Seals and timers.
impl Session {
    /// Makes a seal due, even if no call has succeeded.
    pub(crate) fn hold(&self) {
        if let Some(claim) = &*self.0.claim.borrow() {
            self.0.unsealed.set(self.0.unsealed.get().max(Unsealed::Timers));
            claim.positions.progress(Progress::hold);
        }
    }

    /// Whether work waits for a seal.
    pub(crate) fn is_holding(&self) -> bool {
        self.0.unsealed.get() != Unsealed::Nothing
    }

    /// Whether the next seal has the call of a record. Only then may timers wait for that seal too: the
    /// unfinished record keeps an offset reset from beginning, and gives their output its place before that
    /// of later records.
    #[inline]
    pub(crate) fn has_unsealed_record(&self) -> bool {
        self.0.unsealed.get() == Unsealed::Records
    }

    /// Whether no further call should join the next seal.
    #[inline]
    pub(crate) fn is_seal_full(&self) -> bool {
        self.0.is_seal_full.get()
    }

    /// Releases the work of the successful calls: their output, each key that they have changed, and a mark.
    pub(crate) fn seal(&self) {
        self.0.is_seal_full.set(false);
        if self.0.unsealed.replace(Unsealed::Nothing) == Unsealed::Nothing {
            return;
        }
        self.review();

        let claim = self.0.claim.borrow();
        let mut store = self.0.store.borrow_mut();
        let (Some(claim), Some(store)) = (&*claim, &mut *store) else { return };

        let record = || Outgoing::to(&*self.0.setup.changelog.topic).partition(self.0.partition.partition);
        let mut mark = mark_of(claim, &self.0.member, self.0.input_partitions);
        mark.entries = store.layers.successful_size().entries + store.entries_only_on_disk();
        mark.sign(store.writer, store.mark.as_ref());

        self.0.member.output.seal(claim, |progress| {
            progress.seal(|sealing| {
                mark.seal = sealing.number();
                mark.next_offset = sealing.next_offset();

                for (key, entry) in store.layers.seal(mark.seal) {
                    sealing.push(|out| format::write(record(), key, entry).encode(out));
                }
                sealing.push(|out| format::write_mark(record(), &mark).encode(out));
            });
        });

        let first_due = store.layers.first_successful_due().map(|(due, _)| due);
        store.uncommitted.push_back(UncommittedSeal { mark, first_due });
    }

    /// The earliest time of a timer or an expiry, in Unix milliseconds. Memory always has that one.
    pub(crate) fn first_due(&self) -> Option<i64> {
        let (due, _) = self.layers().ok()?.first_due()?;
        Some(due)
    }

    /// The timer or the expiry with that time.
    pub(crate) fn first_timer(&self) -> Option<Timer> {
        let layers = self.layers().ok()?;
        let (due, entry) = layers.first_due()?;
        Some(Timer::new(entry.clone(), due))
    }

    /// Whether this timer is set, with its time.
    pub(crate) fn has_timer(&self, timer: &Timer) -> Result<bool, StateError> {
        let layers = self.layers_with(&timer.entry)?;
        Ok(layers.get(&timer.entry, View::Successful).and_then(Entry::due) == Some(timer.due_millis()))
    }

    /// Waits until the partition has handled the input that exists now. Yields `false` if it is stopped or
    /// revoked before.
    pub(crate) fn catch_up(&self) -> LocalBoxFuture<'static, bool> {
        (self.0.member.catch_up)(self.0.partition.clone())
    }
}

/// What the actor does.
impl Session {
    /// The layers, which are right about `key`.
    #[inline]
    pub(super) fn layers_with(&self, key: &ShortBytes) -> Result<Ref<'_, Layers>, StateError> {
        self.loaded(|store| store.load(key))
    }

    /// The layers, which are right about the first key between these bounds that begins with `prefix`.
    #[inline]
    pub(super) fn layers_with_first(
        &self,
        bounds: (Bound<&ShortBytes>, Bound<&ShortBytes>),
        prefix: &[u8],
    ) -> Result<Ref<'_, Layers>, StateError> {
        self.loaded(|store| store.load_first(bounds, prefix, self.view()))
    }

    #[inline]
    fn layers(&self) -> Result<Ref<'_, Layers>, StateError> {
        let layers =
            Ref::filter_map(self.0.store.borrow(), |store| store.as_ref().map(|store| &store.layers));
        layers.map_err(|_| StateError::Ended)
    }

    /// Whether the code that is running now belongs to the call of a record or a timer. While a call awaits
    /// something, the actor handles other messages.
    #[inline]
    pub(super) fn view(&self) -> View {
        match &*self.0.claim.borrow() {
            Some(claim) if claim.actor.caller() == Caller::Call => View::OfCall,
            _ => View::Successful,
        }
    }

    /// The time of the code that is running now, unless it gets the wall clock.
    #[inline]
    pub(super) fn record_time(&self) -> Option<i64> {
        self.0.call_time.get().filter(|_| self.view() == View::OfCall)
    }

    /// The time of the code that is running now. Outside a call that is the wall clock's with any clock, so
    /// only a call needs the choice.
    #[inline]
    pub(super) fn now(&self) -> Result<SystemTime, StateError> {
        if self.changelog().clock == Clock::Unchosen && self.view() == View::OfCall {
            return Err(self.stop_for(StateError::NoClock));
        }

        Ok(self.record_time().map_or_else(clock::now, clock::time_of))
    }

    #[inline]
    pub(super) fn require_call(&self) -> Result<(), StateError> {
        if self.view() == View::OfCall {
            return Ok(());
        }

        self.layers()?;
        Err(StateError::OutsideCall)
    }

    /// Sets or deletes an entry for the running call.
    #[inline]
    pub(super) fn write(&self, key: ShortBytes, entry: Option<Entry>) -> Result<(), StateError> {
        if let Some(entry) = &entry {
            self.check_size(&key, entry)?;
        }

        let mut store = self.0.store.borrow_mut();
        let store = store.as_mut().ok_or(StateError::Ended)?;
        let stores = &self.0.setup.stores;

        if self.0.has_disk {
            self.prepare_write(store, &key, entry.as_ref())?;
        }

        let mut growth = 0;
        let is_written = store.layers.write(key, entry, |bytes| {
            growth = bytes;
            self.0.has_disk || stores.has_room(bytes)
        });

        if !is_written {
            let of_call = store.layers.size().bytes + growth;
            self.0.lack.set(Some(Lack::Room(of_call.saturating_sub(store.layers.successful_size().bytes))));
            return Err(StateError::Full { max_bytes: stores.max_bytes });
        }

        store.charge();
        Ok(())
    }

    /// Sets a timer for the running call.
    pub(super) fn set_timer(&self, timer: Timer) -> Result<(), StateError> {
        let is_follower = self.0.record_time.is_some()
            && matches!(*self.0.call.borrow(), Some(Call::Timer))
            && self
                .0
                .follower
                .borrow()
                .as_ref()
                .is_none_or(|earlier| timer.due_millis() < earlier.due_millis());
        let follower = is_follower.then(|| timer.clone());

        let entry = Entry::new(&[], Some(timer.due_millis()));
        self.write(timer.entry, Some(entry))?;

        if follower.is_some() {
            self.0.follower.replace(follower);
        }
        Ok(())
    }

    /// Refuses an entry now, which would otherwise abort every transaction of the member.
    #[inline]
    fn check_size(&self, key: &[u8], entry: &Entry) -> Result<(), StateError> {
        let RecordLimit { bytes: limit, setting } = self.0.record_limit.get();
        let bytes = key.len() + entry.value.len();

        if bytes > limit {
            if self.0.lack.get().is_none() {
                self.0.lack.set(Some(Lack::RecordSize(bytes)));
            }
            return Err(StateError::TooLarge { entry: describe(key), bytes, limit, setting });
        }
        Ok(())
    }

    /// Makes `error` stop the partition if a call has met it, whatever that call returns. Returns `error`.
    #[cold]
    pub(super) fn stop_for(&self, error: StateError) -> StateError {
        if self.view() == View::OfCall {
            self.0.stop_cause.replace(Some(error.to_string()));
        }
        error
    }

    /// Emits a record for the running call.
    pub(super) fn emit(&self, record: Outgoing<'_>) -> Result<(), StateError> {
        self.require_call()?;
        let output = &self.0.member.output;

        match &*self.0.call.borrow() {
            Some(Call::Record(input)) => Ok(output.emit(input, record)?),
            Some(Call::Timer) => Ok(output.emit_unbound(self.0.claim.borrow().as_ref(), record)?),
            None => Err(StateError::OutsideCall),
        }
    }
}
