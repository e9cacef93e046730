//! One actor's use of one partition's state: its calls, and the seals of their work.

use std::cell::{Cell, Ref, RefCell};
use std::rc::Rc;
use std::sync::Arc;

use futures_util::future::LocalBoxFuture;
use kafka_troupe_proto::group::start::TopicIdentity;
use kafka_troupe_proto::progress::{Caller, Progress};
use kafka_troupe_proto::state::{Continuation, Entry, Layers, Mark, ShortBytes, View, format};
use kafka_troupe_proto::{Outgoing, TopicPartition};

use super::checking::RecordLimit;
use super::error::describe;
use super::setup::{Member, StateSetup};
use super::stores::LentStore;
use super::{State, StateError, Timer};
use crate::data::lease::BootInstant;
use crate::data::record::{HandlerError, HandlerResult, Record};
use crate::data::registry::OwnedPartition;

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
    record_limit: RecordLimit,
    continuation: Continuation,
    /// `None` once the actor has ended.
    store: RefCell<Option<LentStore>>,
    /// Set while the actor runs.
    claim: RefCell<Option<Arc<OwnedPartition>>>,
    call: RefCell<Option<Call>>,
    /// Calls have succeeded since the last seal.
    is_holding: Cell<bool>,
    is_seal_full: Cell<bool>,
    /// Why the running call must be retried without a limit, if it fails.
    lacks_room: Cell<Option<String>>,
    /// Why the partition must stop.
    undecodable: RefCell<Option<String>>,
}

/// What the running call handles.
enum Call {
    Record(Record),
    Timer,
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

        Self(Rc::new(Shared {
            setup: Arc::clone(setup),
            member,
            partition,
            input_partitions: owner.input_partitions,
            record_limit: owner.record_limit,
            continuation,
            store: RefCell::new(Some(store)),
            claim: RefCell::default(),
            call: RefCell::default(),
            is_holding: Cell::new(false),
            is_seal_full: Cell::new(false),
            lacks_room: Cell::new(None),
            undecodable: RefCell::default(),
        }))
    }

    pub(crate) fn state(&self) -> State {
        State::new(self.clone())
    }

    pub(super) fn partition(&self) -> &TopicPartition {
        &self.0.partition
    }

    /// The partition count of the input topic for which the state was restored.
    pub(crate) fn input_partitions(&self) -> i32 {
        self.0.input_partitions
    }

    /// Where the partition must start, because the group has no offset.
    pub(crate) fn start_at(&self) -> Option<i64> {
        self.0.continuation.start_at
    }

    /// Lets the actor run under `claim`, which differs from the restored one after a [start offset](Self::start_at). Returns
    /// whether the changelog needs a new mark.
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

        claim.state_report().restore = None;
        self.0.claim.replace(Some(Arc::clone(claim)));
        self.review();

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

        // Only another restore gives the next actor its start offset, without which `auto.offset.reset` would decide.
        if let Some(mut store) = self.0.store.take()
            && self.start_at().is_some()
        {
            store.owner = None;
        }
    }

    /// Moves the committed seals into the base, and updates the status.
    pub(crate) fn review(&self) {
        let claim = self.0.claim.borrow();
        let mut store = self.0.store.borrow_mut();
        let (Some(claim), Some(store)) = (&*claim, &mut *store) else { return };

        let seals = claim.positions.progress(|progress| progress.seals().clone());
        store.layers.commit(seals.committed());
        store.position = store.position.max(seals.committed_end());

        while store.uncommitted_marks.front().is_some_and(|mark| mark.seal <= seals.committed()) {
            store.mark = store.uncommitted_marks.pop_front();
        }

        // Nobody else writes to the changelog under this claim's lease, and what the base lacks is being committed now.
        if !claim.gate.is_fenced() {
            store.current_at = BootInstant::now();
        }

        let size = store.layers.size();
        let mut report = claim.state_report();
        report.entries = size.entries;
        report.bytes = size.bytes;
    }

    pub(crate) fn has_entries(&self) -> bool {
        self.layers().is_ok_and(|layers| layers.size().entries > 0)
    }
}

/// Calls.
impl Session {
    #[inline]
    pub(crate) fn begin_record(&self, record: Record) {
        self.0.call.replace(Some(Call::Record(record)));
    }

    /// Begins the call of a timer by deleting it, so that the call may set it again.
    pub(crate) fn begin_timer(&self, timer: &Timer) {
        self.0.call.replace(Some(Call::Timer));

        // Only a write that adds bytes can fail.
        let _ = self.write(timer.entry.clone(), None);
    }

    /// Deletes a timer or an expired value, without a call of the actor.
    pub(crate) fn delete(&self, timer: &Timer) {
        self.begin_timer(timer);
        let _ = self.end_call(Ok(()));
    }

    pub(crate) fn is_in_call(&self) -> bool {
        self.0.call.borrow().is_some()
    }

    /// Keeps or drops the writes of the running call, and returns the result to which the failure policy applies.
    #[inline]
    pub(crate) fn end_call(&self, result: HandlerResult) -> HandlerResult {
        // In neither case is the record at fault, and the handler's error may have lost that mark.
        let result = match (&*self.0.undecodable.borrow(), self.0.lacks_room.take()) {
            (Some(why), _) => Err(HandlerError::transient(why.clone())),
            (None, Some(why)) if result.is_err() => Err(HandlerError::transient(why)),
            _ => result,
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
        let limit = SEAL_BYTES.min(claim.credit.unit_limit.bytes());
        self.0.is_seal_full.set(store.layers.open_bytes() >= limit);

        let was_holding = self.0.is_holding.replace(true);
        if matches!(call, Some(Call::Timer)) {
            claim.positions.progress(Progress::timer_succeeded);

            if claim.positions.progress(|progress| progress.staged_memory()) >= TIMER_OUTPUT_BYTES {
                self.0.is_seal_full.set(true);
            }
        } else if !was_holding {
            claim.positions.progress(Progress::hold);
        }
    }

    /// Drops the writes of the running call, if there is one. The driver drops the output of a record.
    pub(crate) fn abandon_call(&self) {
        let Some(call) = self.0.call.take() else { return };
        self.0.lacks_room.take();

        if let Some(store) = &mut *self.0.store.borrow_mut() {
            store.layers.fail();
            store.charge();
        }
        if let (Call::Timer, Some(claim)) = (call, &*self.0.claim.borrow()) {
            claim.positions.progress(Progress::timer_failed);
        }
    }

    /// The error of a write of the running call for which there was no room.
    pub(crate) fn take_lack_of_room(&self) -> Option<String> {
        self.0.lacks_room.take()
    }

    /// Why the partition must stop, if a call has met a value that it cannot decode. The call must have ended.
    pub(crate) fn take_undecodable(&self) -> Option<String> {
        self.0.undecodable.take()
    }
}

/// Seals and timers.
impl Session {
    /// Makes a seal due, even if no call has succeeded.
    pub(crate) fn hold(&self) {
        if let Some(claim) = &*self.0.claim.borrow() {
            self.0.is_holding.set(true);
            claim.positions.progress(Progress::hold);
        }
    }

    /// Whether work waits for a seal.
    pub(crate) fn is_holding(&self) -> bool {
        self.0.is_holding.get()
    }

    /// Whether no further call should join the next seal.
    #[inline]
    pub(crate) fn is_seal_full(&self) -> bool {
        self.0.is_seal_full.get()
    }

    /// Releases the work of the successful calls: their output, each key that they have changed, and a mark.
    pub(crate) fn seal(&self) {
        self.0.is_seal_full.set(false);
        if !self.0.is_holding.replace(false) {
            return;
        }
        self.review();

        let claim = self.0.claim.borrow();
        let mut store = self.0.store.borrow_mut();
        let (Some(claim), Some(store)) = (&*claim, &mut *store) else { return };

        let record = || Outgoing::to(&*self.0.setup.changelog.topic).partition(self.0.partition.partition);
        let mut mark = mark_of(claim, &self.0.member, self.0.input_partitions);
        mark.entries = store.layers.successful_entries();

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
        store.uncommitted_marks.push_back(mark);
    }

    /// The earliest time of a timer or an expiry, in Unix milliseconds.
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

    /// Waits until the partition has handled the input that exists now. Yields `false` if it is stopped or revoked before.
    pub(crate) fn catch_up(&self) -> LocalBoxFuture<'static, bool> {
        (self.0.member.catch_up)(self.0.partition.clone())
    }
}

/// What the actor does.
impl Session {
    #[inline]
    pub(super) fn layers(&self) -> Result<Ref<'_, Layers>, StateError> {
        let layers =
            Ref::filter_map(self.0.store.borrow(), |store| store.as_ref().map(|store| &store.layers));
        layers.map_err(|_| StateError::Ended)
    }

    /// Whether the code that is running now belongs to the call of a record or a timer. While a call awaits something, the
    /// actor handles other messages.
    #[inline]
    pub(super) fn view(&self) -> View {
        match &*self.0.claim.borrow() {
            Some(claim) if claim.actor.caller() == Caller::Call => View::OfCall,
            _ => View::Successful,
        }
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

        let is_written = store.layers.write(key, entry, |bytes| stores.has_room(bytes));
        if !is_written {
            let error = StateError::Full { max_bytes: stores.max_bytes };
            self.0.lacks_room.set(Some(error.to_string()));
            return Err(error);
        }

        store.charge();
        Ok(())
    }

    /// Refuses an entry now, which would otherwise abort every transaction of the member.
    #[inline]
    fn check_size(&self, key: &[u8], entry: &Entry) -> Result<(), StateError> {
        let RecordLimit { bytes: limit, setting } = self.0.record_limit;
        let bytes = key.len() + entry.value.len();

        if bytes > limit {
            return Err(StateError::TooLarge { entry: describe(key), bytes, limit, setting });
        }
        Ok(())
    }

    /// Makes an undecodable value stop the partition, if a call has read it. Returns `error`.
    #[cold]
    pub(super) fn undecodable(&self, error: StateError) -> StateError {
        if self.view() == View::OfCall {
            self.0.undecodable.replace(Some(error.to_string()));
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
