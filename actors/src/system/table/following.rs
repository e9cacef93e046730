//! # Follower: the handler of a table's member
//!
//! - *Mailbox*: the topic's batches, which go to the [`Loader`].
//! - *State*: a task that repeats a *check*: it waits until the member has caught up, and then publishes the
//!   map. It shares the thread with the batches, so the map changes only while the task awaits.
//! - *Supervision*: recreated by its stream after a panic. The `Loader` survives.
//! - *Talks to*: the member's `ConsumerSystem` (log ends, the topic's settings, seeks).

use std::hash::Hash;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe_proto::health::GRACE;
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};

use super::loading::{Change, Loader};
use super::retention::Retention;
use super::served::{Served, Settings};
use super::{TableError, TableProblem};
use crate::base::sync::lock;
use crate::data::lease::BootInstant;
use crate::data::record::HandlerResult;
use crate::data::record::batch::RecordBatch;
use crate::services::admin::tombstones::TRUSTED_LAG;
use crate::system::consumer_system::catching_up::{Goal, POLL_INTERVAL, Reminder, Scope, Wait};
use crate::system::consumer_system::{CatchUpError, ConsumerHandle};

/// The pause between two checks of a map that lookups use.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// What the successive actors of one table share.
pub(super) struct Shared<K, V> {
    pub(super) settings: Settings,
    pub(super) loader: Mutex<Loader<K, V>>,
    /// Publishes the map and the state of the table to lookups.
    pub(super) served: watch::Sender<Served<K, V>>,
    /// Set once the member has been spawned.
    pub(super) member: watch::Receiver<Option<ConsumerHandle>>,
    /// Ends the pause between two checks, because the application waits in `Table::caught_up`.
    pub(super) check_now: Arc<Notify>,
}

pub(super) struct Follower<K, V> {
    shared: Arc<Shared<K, V>>,
}

impl<K, V> Follower<K, V> {
    pub(super) fn new(shared: Arc<Shared<K, V>>) -> Self {
        Self { shared }
    }
}

impl<K: Eq + Hash + 'static, V: 'static> Actor for Follower<K, V> {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        let shared = Arc::clone(&self.shared);

        ctx.spawn(fut::wrap_future(async move {
            let member = match shared.member.clone().wait_for(Option::is_some).await {
                Ok(member) => member.clone(),
                // the member has failed to start
                Err(_) => None,
            };
            let Some(member) = member else { return };

            let retention = Retention::default();
            let checker = Checker { shared, member, retention, slow_loads: 0, has_warned_of_topic: false };

            // the only error is the end of the member
            let _ = checker.run().await;
        }));
    }
}

impl<K: Eq + Hash + 'static, V: 'static> Handler<RecordBatch<Change<K, V>>> for Follower<K, V> {
    type Result = HandlerResult;

    fn handle(&mut self, batch: RecordBatch<Change<K, V>>, _: &mut Context<Self>) -> HandlerResult {
        lock(&self.shared.loader).apply(batch)
    }
}

/// The follower's task, which checks again and again that the map has caught up with its topic.
struct Checker<K, V> {
    shared: Arc<Shared<K, V>>,
    member: ConsumerHandle,
    retention: Retention,
    /// How many loads in a row have outlasted the topic's tombstones.
    slow_loads: u32,
    has_warned_of_topic: bool,
}

/// How the map relates to the member's claims.
enum Review {
    /// The map has all that the claims have delivered.
    Sound,
    /// The map cannot be judged yet: a partition has no position or a new read epoch, or must be read again.
    /// The list has those of the last kind, and may be empty.
    Unsettled(Vec<Rewind>),
    /// The map was replaced or is full, so the check is over.
    Discarded,
}

/// A seek to the start of a partition's log.
struct Rewind {
    partition: i32,
    log_start: i64,
}

impl<K: Eq + Hash + 'static, V: 'static> Checker<K, V> {
    async fn run(mut self) -> Result<(), CatchUpError> {
        while !lock(&self.shared.loader).is_full() {
            self.check().await?;

            let is_served = lock(&self.shared.loader).is_served();
            let pause = if is_served { CHECK_INTERVAL } else { POLL_INTERVAL };
            let _ = timeout(pause, self.shared.check_now.notified()).await;
        }

        // the table reports that it is full, so a failure to pause only wastes fetches
        let _ = self.member.pause_topic(&*self.shared.settings.topic).await;
        Ok(())
    }

    /// Waits until the map has all records that exist now, and then publishes or replaces it. Returns early
    /// if the map is discarded meanwhile.
    async fn check(&mut self) -> Result<(), CatchUpError> {
        let began = BootInstant::now();
        let map_number = lock(&self.shared.loader).map_number();
        let subscribed_topics = Scope::Stage(0);
        let mut goal = Goal::new(&self.member, subscribed_topics);
        let mut reminder = Reminder::new();
        let mut has_read_retention = false;

        loop {
            goal.list_if_due().await?;
            self.judge_missing_topic(&mut goal);

            let waits = goal.waits();
            let review = self.review(&goal, map_number);

            match (review, Wait::most_relevant(&waits)) {
                (Review::Discarded, _) => return Ok(()),
                (Review::Unsettled(rewinds), wait) => {
                    if let Some(wait) = wait
                        && rewinds.is_empty()
                    {
                        self.report(wait, began);
                    }

                    for Rewind { partition, log_start } in rewinds {
                        // the next review repeats a seek that has failed
                        let _ = self.member.seek(&self.shared.settings.topic, partition, log_start).await;
                    }
                }
                (Review::Sound, Some(wait)) => {
                    reminder.note(wait);
                    self.report(wait, began);
                }
                (Review::Sound, None) => {
                    let exposed = self.exposure(&goal);
                    let is_safe_under_any_retention = self.retention.is_known() && exposed < TRUSTED_LAG;
                    if has_read_retention || is_safe_under_any_retention {
                        self.conclude(began, exposed);
                        return Ok(());
                    }

                    // The map can change during this request, so it is reviewed again afterwards.
                    self.retention.read(&self.member, &self.shared.settings).await;
                    has_read_retention = true;
                    continue;
                }
            }

            sleep(POLL_INTERVAL).await;
        }
    }

    /// Applies `troupe.allow.missing.topics` only to a topic that has never existed. An empty map for a
    /// deleted topic would deny keys that the application has just read.
    fn judge_missing_topic(&mut self, goal: &mut Goal) {
        let mut loader = lock(&self.shared.loader);
        loader.has_seen_topic |= goal.logs().next().is_some();
        if loader.has_seen_topic {
            goal.require_topics();
        }

        if goal.tolerates_missing_topic() && !self.has_warned_of_topic {
            self.has_warned_of_topic = true;
            tracing::warn!(
                topic = %self.shared.settings.topic,
                "the table's topic does not exist, or an ACL hides it, and troupe.allow.missing.topics=true \
                 makes every lookup find nothing; check the name, or call TableBuilder::require_topic to \
                 make lookups fail instead"
            );
        }
    }

    /// Compares the claims with the map that had `map_number` when the check began.
    ///
    /// A partition without records delivers no batch, so only this review notices its new read epoch.
    fn review(&self, goal: &Goal, map_number: u64) -> Review {
        let mut loader = lock(&self.shared.loader);
        let mut rewinds = Vec::new();
        let mut is_unsettled = false;

        for (key, log) in goal.logs() {
            let Ok(log) = log else { continue };

            let epoch = match log.claim.map(|claim| claim.read_epoch()) {
                Some(epoch) if epoch.from >= 0 => epoch,
                // the partition has no claim yet, or its claim has no position
                _ => {
                    is_unsettled = true;
                    continue;
                }
            };
            let is_new_epoch = loader.observe(key.partition, epoch);
            is_unsettled |= is_new_epoch;

            match loader.coverage.start_of(key.partition) {
                // a new leader can report an earlier start, which does not make a loaded map wrong
                Some(from) if from <= log.start || loader.is_served() => {}
                Some(_) => loader.restart("a partition was not read from its start"),
                None => rewinds.push(Rewind { partition: key.partition, log_start: log.start }),
            }
        }

        if loader.map_number() != map_number || loader.is_full() {
            Review::Discarded
        } else if is_unsettled || !rewinds.is_empty() {
            Review::Unsettled(rewinds)
        } else {
            Review::Sound
        }
    }

    /// For how long the cleaner could remove tombstones that a map which has just caught up had not read.
    fn exposure(&self, goal: &Goal) -> Duration {
        let mut loader = lock(&self.shared.loader);
        for (key, log) in goal.logs() {
            if let Ok(log) = log {
                loader.coverage.reached(key.partition, log.goal);
            }
        }

        match loader.coverage.exposed_since() {
            Some(since) => BootInstant::now().since(since),
            None => Duration::ZERO,
        }
    }

    /// Publishes or replaces a map that has caught up in the check that `began` then. `exposed` is its
    /// [`exposure`](Self::exposure).
    fn conclude(&mut self, began: BootInstant, exposed: Duration) {
        let mut loader = lock(&self.shared.loader);

        if self.member.partition_count(&self.shared.settings.topic) < loader.coverage.partitions() {
            loader.restart("partitions of the topic have disappeared");
        } else if exposed > self.retention.limit(loader.is_served()) {
            if !loader.is_served() {
                self.slow_loads += 1;
            }
            loader.restart(
                "the table was behind for longer than delete.retention.ms, so it may have missed tombstones",
            );
        } else {
            self.slow_loads = 0;
            loader.publish(began);
        }
    }

    /// Shows lookups and the status what the check waits for.
    fn report(&self, wait: &Wait, began: BootInstant) {
        let failure = self.failure(wait);
        let bytes = lock(&self.shared.loader).bytes();

        self.shared.served.send_modify(|served| {
            served.is_recovering |= failure.is_some();
            served.failure = failure;
            served.waiting_for = Some(wait.to_string());
            served.bytes = bytes;
            served.is_held_by_transaction =
                matches!(wait, Wait::Transaction { .. }) && BootInstant::now().since(began) >= GRACE;
        });
    }

    /// The error for lookups, if the table cannot follow its topic at present.
    fn failure(&self, wait: &Wait) -> Option<TableError> {
        let why = match wait {
            Wait::Failed(error) => error.to_string(),
            // one slow load may have met an outage
            _ if self.slow_loads > 1 => {
                format!(
                    "each load takes longer than {:?}, so it could miss tombstones; raise the topic's \
                     delete.retention.ms",
                    self.retention.limit_of_load()
                )
            }
            _ => return None,
        };

        Some(self.shared.settings.error(TableProblem::Blocked, why))
    }
}
