//! Applies the committed records of one partition of a changelog to a store.

use std::time::Duration;

use futures_util::FutureExt as _;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::state::format::{Change, EXPIRES};
use tokio::sync::SemaphorePermit;
use tokio::time::{Instant, timeout};

use super::advice::Problem;
use super::setup::{Member, StateSetup};
use super::stores::Store;
use crate::data::record::{ReadOptions, Record};
use crate::data::registry::OwnedPartition;
use crate::services::admin::{
    KafkaAdmin, PartitionReadError, PartitionReadOptions, PartitionReader, ReadProgress, ReadUntil, StartAt,
};

/// How many records are applied before the thread's other partitions run.
const RECORDS_PER_STEP: u32 = 2_048;
/// A restore of fewer offsets needs no turn.
const SHORT_RESTORE: u64 = 50_000;
/// A restore that gets no record for so long reports that, and lets another have its turn.
const PATIENCE: Duration = Duration::from_secs(1);
const FETCH_BYTES: i32 = 2 << 20;
/// How long a fetch waits for the end of an open transaction.
const FETCH_WAIT: Duration = Duration::from_millis(100);

/// Why a read has ended before the end of the changelog.
pub(super) enum Interruption {
    /// The store may not match the changelog any more, for this reason.
    Outdated(String),
    Problem(Problem),
}

/// One read of a changelog's partition, from the store's position to the high watermark.
pub(super) struct Reading<'a> {
    setup: &'a StateSetup,
    claim: &'a OwnedPartition,
    reader: PartitionReader,
    turn: Option<SemaphorePermit<'a>>,
    /// The reader's position at the last report.
    reported: Option<i64>,
}

impl<'a> Reading<'a> {
    pub(super) async fn start(
        setup: &'a StateSetup,
        member: &Member,
        claim: &'a OwnedPartition,
        position: Option<i64>,
    ) -> Self {
        // The last stable offset would not do: committed seals can follow the open transaction of a crashed member.
        let mut options = PartitionReadOptions {
            until: ReadUntil::HighWatermark,
            read: ReadOptions::from(&*member.config),
            fetch_bytes: FETCH_BYTES,
            max_wait: FETCH_WAIT,
            backoff: member.config.refresh_leader_backoff,
            retry_in_background: true,
            ..PartitionReadOptions::default()
        };
        options.read.read_committed = true;

        let partition = TopicPartition::new(&*setup.changelog.topic, claim.topic_partition.partition);
        let start = position.map_or(StartAt::Earliest, StartAt::Offset);
        let reader =
            KafkaAdmin::with(member.client.clone()).read_partitions([(partition, start)], options).await;

        Self { setup, claim, reader, turn: None, reported: None }
    }

    /// Reads to the end. The store's position follows each record, so this may be cancelled at any time.
    pub(super) async fn apply_to(mut self, store: &mut Store) -> Result<(), Interruption> {
        let mut left_in_step = 0;

        loop {
            if left_in_step == 0 {
                self.check_size(store)?;
                self.report(store);
                self.wait_for_turn().await;
                left_in_step = RECORDS_PER_STEP;
            }

            // Most records are at hand, and need no timer.
            let next = match self.reader.next().now_or_never() {
                Some(next) => Ok(next),
                None => timeout(PATIENCE, self.reader.next()).await,
            };

            match next {
                Ok(Some(Ok(record))) => {
                    apply(&record, store)?;
                    left_in_step -= 1;
                }
                Ok(Some(Err(error))) => interruption(error).map_or(Ok(()), Err)?,
                Ok(None) => return self.finish(store),
                Err(_) => {
                    self.report(store);
                    self.turn = None;
                    // The next record makes the restore ask for a turn again.
                    left_in_step = 1;
                }
            }
        }
    }

    fn progress(&self) -> Option<ReadProgress> {
        self.reader.progress().next().map(|(_, progress)| progress)
    }

    fn remaining(&self) -> Option<u64> {
        self.progress().map(|progress| (progress.log_end - progress.position).max(0).unsigned_abs())
    }

    /// Ends a restore early that cannot fit. The order of a seal's records can make a state briefly larger than it ever was,
    /// but not twice as large.
    fn check_size(&self, store: &Store) -> Result<(), Interruption> {
        if store.layers.size().bytes / 2 > self.setup.changelog.max_bytes {
            return Err(Interruption::Problem(Problem::TooLarge));
        }
        Ok(())
    }

    /// Lets the thread's other tasks run, and a long restore wait until few others are reading.
    async fn wait_for_turn(&mut self) {
        tokio::task::yield_now().await;
        if self.turn.is_some() || self.remaining().is_none_or(|remaining| remaining < SHORT_RESTORE) {
            return;
        }

        let mut turn = std::pin::pin!(self.setup.turns.acquire());
        while self.turn.is_none() {
            self.turn = timeout(PATIENCE, &mut turn).await.ok().and_then(Result::ok);

            // A restore that stands still gives up its turn, so a wait for one is no standstill.
            if let Some(restore) = &mut self.claim.state_report().restore {
                restore.moved_at = Instant::now();
            }
        }
    }

    fn report(&mut self, store: &Store) {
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
        report.entries = store.layers.size().entries;
        report.bytes = store.layers.size().bytes;

        if let Some(restore) = &mut report.restore {
            restore.remaining = self.remaining();
            restore.obstacle = obstacle;
            if has_moved {
                restore.moved_at = Instant::now();
            }
        }
    }

    fn finish(&mut self, store: &mut Store) -> Result<(), Interruption> {
        let Some(progress) = self.progress() else {
            return Err(Interruption::Outdated("the end of the changelog is unknown".to_owned()));
        };
        if progress.start > progress.high_watermark {
            return Err(Interruption::Outdated("the changelog has become shorter".to_owned()));
        }

        store.position = store.position.max(Some(progress.position.min(progress.log_end)));
        self.report(store);
        Ok(())
    }
}

#[inline]
fn apply(record: &Record, store: &mut Store) -> Result<(), Interruption> {
    match Change::parse(record.key(), record.value(), record.header(EXPIRES)) {
        Ok(Change::Mark(mark)) => store.mark = Some(mark),
        Ok(Change::Write { entry, .. }) => {
            store.layers.restore(record.key().unwrap_or_default().into(), entry);
        }
        Err(error) => {
            let why = format!("the record at offset {} is refused, because {error}", record.offset());
            return Err(Interruption::Problem(Problem::Unreadable(why)));
        }
    }

    store.position = Some(record.offset() + 1);
    Ok(())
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
