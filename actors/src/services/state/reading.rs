//! Reads the committed records of one partition of a changelog into a store, within the limits that all
//! restores share.

use std::future::poll_fn;
use std::mem::take;
use std::pin::pin;
use std::time::Duration;

use futures_util::FutureExt as _;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::state::Mark;
use kafka_troupe_proto::state::disk::DiskError;
use kafka_troupe_proto::state::format::FormatError;
use tokio::sync::SemaphorePermit;
use tokio::time::{Instant, sleep, timeout};

use super::advice::Problem;
use super::disk::{DiskCopy, Occasion};
use super::passes::{Pass, Step};
use super::reporting::report_size;
use super::restore_limits::{Length, PlaceInLine, Verdict};
use super::setup::{Member, StateSetup};
use super::stores::LentStore;
use crate::data::record::{ReadOptions, Record};
use crate::data::registry::{LONGEST_STANDSTILL, OwnedPartition};
use crate::services::admin::{
    KafkaAdmin, PartitionReadError, PartitionReadOptions, PartitionReader, ReadProgress, ReadUntil, StartAt,
};

/// After records of this size, a restore checks its limits and lets the thread's other partitions run.
const BYTES_PER_STEP: usize = 256 << 10;
/// A restore that gets no record for so long reports that, and lets another have its turn.
const PATIENCE: Duration = Duration::from_secs(1);
/// How often a restore looks at the others while it waits for their memory.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// How long a fetch waits for the end of an open transaction.
const FETCH_WAIT: Duration = Duration::from_millis(100);

/// Why an attempt of a restore has ended without a state.
pub(super) enum Interruption {
    /// The store may not match the changelog any more, for this reason.
    Outdated(String),
    /// The store's copy has failed.
    Disk(DiskError),
    Problem(Problem),
}

/// What a restore reports while it waits for its disk.
pub(super) const WAIT_FOR_DISK: &str = "it waits for its disk";

/// Why a read has ended before the end of the changelog.
pub(super) enum ReadError {
    /// The restore has discarded its work, because all restores together held too much. It is now the first
    /// in their line.
    GaveWay,
    Interrupted(Interruption),
}

impl From<Interruption> for ReadError {
    fn from(interruption: Interruption) -> Self {
        Self::Interrupted(interruption)
    }
}

/// One read of a changelog's partition, from the store's position to the high watermark.
pub(super) struct Reading<'a> {
    setup: &'a StateSetup,
    member: &'a Member,
    claim: &'a OwnedPartition,
    place: &'a PlaceInLine<'a>,
    store: &'a mut LentStore,
    reader: PartitionReader,
    pass: Pass,
    is_from_beginning: bool,
    /// The store's mark from before this read, until the changelog's next mark has been compared with it.
    unconfirmed_mark: Option<Mark>,
    turn: Option<Turn<'a>>,
    /// The reader's position at the last report.
    reported: Option<i64>,
}

/// What follows the records of a [`Step`].
enum AfterStep {
    More,
    EndOfPass,
    EndOfLog,
}

/// The permission to fetch.
struct Turn<'a> {
    length: Length,
    _permit: SemaphorePermit<'a>,
}

fn changelog_of(setup: &StateSetup, claim: &OwnedPartition) -> TopicPartition {
    TopicPartition::new(&*setup.changelog.topic, claim.topic_partition.partition)
}

/// Finds the ends of the changelog's partition. The reader fetches nothing until it is polled.
async fn start_reader(
    setup: &StateSetup,
    member: &Member,
    claim: &OwnedPartition,
    position: Option<i64>,
) -> PartitionReader {
    // The last stable offset would not do: committed seals can follow the open transaction of a crashed
    // member.
    let mut options = PartitionReadOptions {
        until: ReadUntil::HighWatermark,
        read: ReadOptions::from(&*member.config),
        fetch_bytes: setup.restore_limits.fetch_bytes(),
        max_wait: FETCH_WAIT,
        backoff: member.config.refresh_leader_backoff,
        retry_in_background: true,
        ..PartitionReadOptions::default()
    };
    options.read.read_committed = true;

    let start = position.map_or(StartAt::Earliest, StartAt::Offset);
    KafkaAdmin::with(member.client.clone())
        .read_partitions([(changelog_of(setup, claim), start)], options)
        .await
}

/// The records.
impl<'a> Reading<'a> {
    pub(super) async fn start(
        setup: &'a StateSetup,
        member: &'a Member,
        claim: &'a OwnedPartition,
        place: &'a PlaceInLine<'a>,
        store: &'a mut LentStore,
    ) -> Self {
        Self {
            setup,
            member,
            claim,
            place,
            reader: start_reader(setup, member, claim, store.position).await,
            pass: Pass::default(),
            is_from_beginning: store.position.is_none(),
            unconfirmed_mark: store.mark.clone(),
            store,
            turn: None,
            reported: None,
        }
    }

    /// Reads to the end. The store's position follows each step, so this may be cancelled at any time.
    pub(super) async fn run(mut self) -> Result<(), ReadError> {
        loop {
            self.read_pass().await?;

            let Some(next_pass) = take(&mut self.pass).finish(self.store) else { return Ok(()) };
            self.pass = next_pass;

            // The keys of the finished passes are final, so the state has at least their size.
            let bytes = self.store.layers.size().bytes;
            if !self.setup.stores.could_fit(bytes) {
                return Err(Interruption::Problem(Problem::TooLarge { bytes }).into());
            }

            self.turn = None;
            self.reader = start_reader(self.setup, self.member, self.claim, None).await;
        }
    }

    async fn read_pass(&mut self) -> Result<(), ReadError> {
        loop {
            self.wait_for_disk().await?;
            self.check_memory().await?;
            self.report();
            self.wait_for_turn().await;
            if self.turn.is_none() {
                continue;
            }

            let (step, next) = self.gather().await?;
            self.confirm_mark(&step)?;
            self.pass.apply(step, self.store).map_err(Interruption::Disk)?;

            match next {
                AfterStep::More => tokio::task::yield_now().await,
                AfterStep::EndOfPass => return Ok(()),
                AfterStep::EndOfLog => return Ok(self.finish()?),
            }
        }
    }

    /// Fails if the changelog may have lost the store's last writes, and has grown beyond them again.
    fn confirm_mark(&mut self, step: &Step) -> Result<(), Interruption> {
        if let Some(next) = step.first_mark()
            && let Some(own) = self.unconfirmed_mark.take()
            && !next.continues(&own)
        {
            let why = "the changelog's next mark does not continue the member's copy";
            return Err(Interruption::Outdated(why.to_owned()));
        }
        Ok(())
    }

    /// Waits for a record, and takes those that are at hand after it.
    async fn gather(&mut self) -> Result<(Step, AfterStep), ReadError> {
        let most_bytes = match self.store.copy {
            None => BYTES_PER_STEP.min(self.setup.changelog.max_bytes / 64),
            Some(_) => self.store.bytes_per_step_on_disk(),
        };
        let mut step = Step::default();
        let mut next = self.wait_for_next().await?;

        loop {
            match next {
                None => return Ok((step, AfterStep::EndOfLog)),
                Some(Ok(record)) if self.pass.ends_before(record.offset()) => {
                    return Ok((step, AfterStep::EndOfPass));
                }
                Some(Ok(record)) => step.add(&record).map_err(|error| refusal(error, record.offset()))?,
                Some(Err(error)) => interruption(error).map_or(Ok(()), Err)?,
            }

            // A restore that has given up its turn asks for one again when records arrive.
            let may_continue = self.turn.is_some() && step.bytes() < most_bytes;
            match may_continue.then(|| self.reader.next().now_or_never()).flatten() {
                Some(at_hand) => next = at_hand,
                None => return Ok((step, AfterStep::More)),
            }
        }
    }

    /// Returns `None` at the end of the changelog.
    async fn wait_for_next(&mut self) -> Result<Option<Result<Record, PartitionReadError>>, ReadError> {
        loop {
            match timeout(PATIENCE, self.reader.next()).await {
                Ok(next) => return Ok(next),
                Err(_) => self.stand_still().await?,
            }
        }
    }

    fn progress(&self) -> Option<ReadProgress> {
        self.reader.progress().next().map(|(_, progress)| progress)
    }

    fn remaining(&self) -> Option<u64> {
        self.progress().map(|progress| (progress.log_end - progress.position).max(0).unsigned_abs())
    }

    fn report(&mut self) {
        let position = self.progress().map(|progress| progress.position);
        let has_moved = std::mem::replace(&mut self.reported, position) != position;

        let obstacle = match self.reader.unavailable().next() {
            Some((_, why)) => Some(why.to_owned()),
            None if has_moved => None,
            None => position.map(|offset| {
                format!("it gets no record from offset {offset}, where a transaction may be open")
            }),
        };

        let mut report = self.claim.state_report();
        report_size(&mut report, self.store);
        report.set_restore_obstacle(obstacle, self.reader.is_denied());

        if let Some(restore) = &mut report.restore {
            restore.remaining = self.remaining();
            if has_moved {
                restore.moved_at = Instant::now();
            }
        }
    }

    fn finish(&mut self) -> Result<(), Interruption> {
        let Some(progress) = self.progress() else {
            return Err(Interruption::Outdated("the end of the changelog is unknown".to_owned()));
        };
        if progress.start > progress.high_watermark {
            return Err(Interruption::Outdated("the changelog has become shorter".to_owned()));
        }

        self.store.position = self.store.position.max(Some(progress.position.min(progress.log_end)));
        self.report();
        Ok(())
    }
}

/// The limits that all restores share.
impl Reading<'_> {
    /// Lets the others go first, because no record arrives.
    async fn stand_still(&mut self) -> Result<(), ReadError> {
        self.store.tend_copy(Occasion::Routine);
        self.report();
        self.turn = None;

        // If a merely slow restore lost its place, all could discard their work in turn, and none would end.
        let moved_at = self.claim.state_report().restore.as_ref().map(|restore| restore.moved_at);
        if moved_at.is_some_and(|time| time.elapsed() >= LONGEST_STANDSTILL) {
            self.place.move_to_end();
        }
        self.check_memory().await
    }

    /// Waits until few other restores of this one's length are fetching. Ends without a turn if the restore
    /// must free memory.
    async fn wait_for_turn(&mut self) {
        let length = Length::of(self.remaining());
        if self.turn.as_ref().is_some_and(|turn| turn.length == length || turn.length == Length::Long) {
            return;
        }

        let turns = self.setup.restore_limits.turns(length);
        self.turn = turns.try_acquire().ok().map(|permit| Turn { length, _permit: permit });
        if self.turn.is_some() {
            return;
        }

        // Or each waiting restore would hold a fetch.
        if let Some(position) = self.store.position.filter(|position| self.reported == Some(*position)) {
            self.reader.seek(&self.setup.changelog.topic, self.claim.topic_partition.partition, position);
        }

        let mut acquiring = pin!(turns.acquire());
        while self.turn.is_none() && self.verdict() != Verdict::GiveWay {
            self.note_wait("it waits until other partitions have read their changelogs");

            let permit = timeout(PATIENCE, &mut acquiring).await.ok().and_then(Result::ok);
            self.turn = permit.map(|permit| Turn { length, _permit: permit });
        }
    }

    /// Begins the checkpoints that are due, and waits while they hold too much memory.
    async fn wait_for_disk(&mut self) -> Result<(), Interruption> {
        let written = poll_fn(|task| {
            let polled = self.store.poll_copy(task, DiskCopy::is_behind);
            if polled.is_pending() {
                let is_denied = false;
                self.claim.state_report().set_restore_obstacle(Some(WAIT_FOR_DISK.to_owned()), is_denied);
            }
            polled
        });
        written.await.map_err(Interruption::Disk)
    }

    fn verdict(&self) -> Verdict {
        self.place.hold(self.store.uncharged(), self.setup.stores.room_for_restores())
    }

    /// Keeps the entries of all restores within their bound.
    async fn check_memory(&mut self) -> Result<(), ReadError> {
        loop {
            match self.verdict() {
                Verdict::Continue => return Ok(()),
                // The tail that follows an abort is short, and not worth the loss of a whole copy.
                _ if self.store.was_complete && self.store.charge_if_room() => {}
                Verdict::AwaitOthers => {
                    self.note_wait("it waits until other restores have freed their memory");
                    sleep(POLL_INTERVAL).await;
                }
                Verdict::Shrink if self.is_from_beginning => {
                    // A quarter of the limit lets the pass read on for a while.
                    let slack = self.setup.changelog.max_bytes / 4;
                    self.pass.shrink(self.store, self.setup.stores.room_for_restores() - slack);
                    return Ok(());
                }
                Verdict::Shrink | Verdict::GiveWay => {
                    self.give_way().await;
                    return Err(ReadError::GaveWay);
                }
            }
        }
    }

    /// Discards the restore's work, and waits until it is the first in the line.
    async fn give_way(&mut self) {
        self.turn = None;
        self.reader.leave(&changelog_of(self.setup, self.claim));
        self.store.discard();

        self.verdict();
        self.report();

        while !self.place.is_first() {
            self.note_wait("it waits for the memory that earlier restores need");
            sleep(POLL_INTERVAL).await;
        }
    }

    /// A restore that stands still gives up its turn and its place, so a wait for those is no standstill.
    fn note_wait(&self, why: &str) {
        note_activity(self.claim, why);
    }
}

/// Reports what a restore does while it gets no further record, and that this is no standstill.
pub(super) fn note_activity(claim: &OwnedPartition, what: &str) {
    if let Some(restore) = &mut claim.state_report().restore {
        restore.moved_at = Instant::now();
        restore.obstacle = Some(what.to_owned());
        restore.is_denied = false;
    }
}

#[cold]
fn refusal(error: FormatError, offset: i64) -> Interruption {
    Interruption::Problem(Problem::Unreadable(format!(
        "the record at offset {offset} is refused, because {error}"
    )))
}

/// What an error of the reader means for the restore. `None` if the reader keeps trying.
fn interruption(error: PartitionReadError) -> Option<Interruption> {
    match error {
        PartitionReadError::Retrying { .. } | PartitionReadError::Unavailable { .. } => None,
        PartitionReadError::OutOfRange { offset, .. } => {
            Some(Interruption::Outdated(format!("the changelog no longer has offset {offset}")))
        }
        PartitionReadError::Recreated { .. }
        | PartitionReadError::Truncated { .. }
        | PartitionReadError::NoSuchPartition { .. } => Some(Interruption::Outdated(error.to_string())),
        PartitionReadError::Unreadable(_)
        | PartitionReadError::TooLarge { .. }
        | PartitionReadError::Refused { .. } => {
            Some(Interruption::Problem(Problem::Unreadable(error.to_string())))
        }
    }
}
