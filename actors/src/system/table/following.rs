//! # Follower: the handler of a table's member
//!
//! - *Mailbox*: the topic's batches, which go to the [`Load`].
//! - *State*: a task that waits in *rounds* until the member has caught up, and then publishes the map. It shares the
//!   thread with the batches, so the map changes only while the task awaits.
//! - *Supervision*: recreated by its stream after a panic. The `Load` survives.
//! - *Talks to*: the member's `ConsumerSystem` (log ends, the topic's settings, seeks).

use std::hash::Hash;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe_proto::health::GRACE;
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};

use super::loading::{Change, Load};
use super::retention::{LEAST_OUTAGE, Retention};
use super::served::{Served, Settings};
use super::{TableError, TableProblem};
use crate::base::sync::lock;
use crate::data::lease::BootInstant;
use crate::data::record::HandlerResult;
use crate::data::record::batch::RecordBatch;
use crate::system::consumer_system::catching_up::{Goal, POLL, Reminder, Scope, Wait};
use crate::system::consumer_system::{CatchUpError, ConsumerHandle};

/// The pause between two rounds.
const PAUSE: Duration = Duration::from_secs(1);

/// What the successive actors of one table share.
pub(super) struct Shared<K, V> {
    pub(super) settings: Settings,
    pub(super) load: Mutex<Load<K, V>>,
    pub(super) served: watch::Sender<Served<K, V>>,
    /// Set once the member has been spawned.
    pub(super) member: watch::Receiver<Option<ConsumerHandle>>,
    /// Ends the pause, because the application waits.
    pub(super) hurry: Arc<Notify>,
}

pub(super) struct Follower<K, V>(pub(super) Arc<Shared<K, V>>);

impl<K: Eq + Hash + 'static, V: 'static> Actor for Follower<K, V> {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        let shared = Arc::clone(&self.0);
        ctx.spawn(fut::wrap_future(async move {
            let member = shared.member.clone().wait_for(Option::is_some).await.ok().and_then(|it| it.clone());
            if let Some(member) = member {
                let retention = Retention::default();
                let rounds = Rounds { shared, member, retention, slow_loads: 0, has_warned_of_topic: false };

                // the only error is the end of the member
                let _ = rounds.run().await;
            }
        }));
    }
}

impl<K: Eq + Hash + 'static, V: 'static> Handler<RecordBatch<Change<K, V>>> for Follower<K, V> {
    type Result = HandlerResult;

    fn handle(&mut self, batch: RecordBatch<Change<K, V>>, _: &mut Context<Self>) -> HandlerResult {
        lock(&self.0.load).apply(batch)
    }
}

struct Rounds<K, V> {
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
    /// The map is not ready to be judged. These partitions must return to the starts of their logs.
    Unsettled(Vec<(i32, i64)>),
    /// The map was replaced or is full, so the round is over.
    Void,
}

impl<K: Eq + Hash + 'static, V: 'static> Rounds<K, V> {
    async fn run(mut self) -> Result<(), CatchUpError> {
        while !lock(&self.shared.load).is_full() {
            self.round().await?;
            let pause = if lock(&self.shared.load).is_served() { PAUSE } else { POLL };
            let _ = timeout(pause, self.shared.hurry.notified()).await;
        }
        // the table reports that it is full, so a failure to pause only wastes fetches
        let _ = self.member.pause_topic(&*self.shared.settings.topic).await;
        Ok(())
    }

    async fn round(&mut self) -> Result<(), CatchUpError> {
        let (began, number) = (BootInstant::now(), lock(&self.shared.load).number());
        let (mut goal, mut reminder) = (Goal::new(&self.member, Scope::Stage(0)), Reminder::new());
        let mut has_read_retention = false;
        loop {
            goal.list_if_due().await?;
            self.judge_missing_topic(&mut goal);

            let waits = goal.waits();
            match (self.review(&goal, number), Wait::chief(&waits)) {
                (Review::Void, _) => return Ok(()),
                (Review::Unsettled(rewinds), wait) => {
                    wait.filter(|_| rewinds.is_empty()).into_iter().for_each(|wait| self.report(wait, began));
                    for (partition, start) in rewinds {
                        // the next review repeats a seek that has failed
                        let _ = self.member.seek(&self.shared.settings.topic, partition, start).await;
                    }
                }
                (Review::Sound, Some(wait)) => {
                    reminder.note(wait);
                    self.report(wait, began);
                }
                (Review::Sound, None) => {
                    let exposed = self.exposure(&goal);
                    if has_read_retention || (self.retention.is_known() && exposed < LEAST_OUTAGE) {
                        self.conclude(began, exposed);
                        return Ok(());
                    }
                    self.retention.read(&self.member, &self.shared.settings).await;
                    has_read_retention = true;
                    continue;
                }
            }
            sleep(POLL).await;
        }
    }

    /// Applies `troupe.allow.missing.topics` only to a topic that has never existed. An empty map for a deleted topic
    /// would deny keys that the application has just read.
    fn judge_missing_topic(&mut self, goal: &mut Goal) {
        let mut load = lock(&self.shared.load);
        load.has_seen_topic |= goal.logs().next().is_some();
        if load.has_seen_topic {
            goal.require_topics();
        }

        if goal.tolerates_missing_topic() && !std::mem::replace(&mut self.has_warned_of_topic, true) {
            tracing::warn!(
                topic = %self.shared.settings.topic,
                "the table's topic does not exist, or an ACL hides it, and troupe.allow.missing.topics=true makes every \
                 lookup find nothing; check the name, or call TableBuilder::require_topic to make lookups fail instead"
            );
        }
    }

    /// Compares the claims with the map of this `number`. A partition without records shows its new pass only here.
    fn review(&self, goal: &Goal, number: u64) -> Review {
        let mut load = lock(&self.shared.load);
        let (mut rewinds, mut is_unsettled) = (Vec::new(), false);
        for (key, log) in goal.logs() {
            let Ok(log) = log else { continue };
            let Some(pass) = log.claim.map(|claim| claim.read_epoch()).filter(|pass| pass.from >= 0) else {
                is_unsettled = true;
                continue;
            };
            is_unsettled |= load.observe(key.partition, pass);
            match load.coverage.start_of(key.partition) {
                // a new leader can report an earlier start, which does not make a loaded map wrong
                Some(from) if from <= log.start || load.is_served() => {}
                Some(_) => load.restart("a partition was not read from its start"),
                None => rewinds.push((key.partition, log.start)),
            }
        }
        match () {
            () if load.number() != number || load.is_full() => Review::Void,
            () if is_unsettled || !rewinds.is_empty() => Review::Unsettled(rewinds),
            () => Review::Sound,
        }
    }

    /// For how long the cleaner could remove tombstones that a map which has just caught up had not read.
    fn exposure(&self, goal: &Goal) -> Duration {
        let coverage = &mut lock(&self.shared.load).coverage;
        for (key, log) in goal.logs() {
            log.iter().for_each(|log| coverage.reached(key.partition, log.goal));
        }
        coverage.exposed_since().map_or(Duration::ZERO, |since| BootInstant::now().since(since))
    }

    /// Publishes or replaces a map that has caught up.
    fn conclude(&mut self, began: BootInstant, exposed: Duration) {
        let mut load = lock(&self.shared.load);
        if self.member.partition_count(&self.shared.settings.topic) < load.coverage.partitions() {
            load.restart("partitions of the topic have disappeared");
        } else if exposed > self.retention.limit(load.is_served()) {
            self.slow_loads += u32::from(!load.is_served());
            load.restart(
                "the table was behind for longer than delete.retention.ms, so it may have missed tombstones",
            );
        } else {
            self.slow_loads = 0;
            load.publish(began);
        }
    }

    fn report(&self, wait: &Wait, began: BootInstant) {
        let (failure, bytes) = (self.failure(wait), lock(&self.shared.load).bytes());
        self.shared.served.send_modify(|served| {
            served.is_recovering |= failure.is_some();
            (served.failure, served.waiting_for, served.bytes) = (failure, Some(wait.to_string()), bytes);
            served.is_held_up =
                matches!(wait, Wait::Transaction(..)) && BootInstant::now().since(began) >= GRACE;
        });
    }

    fn failure(&self, wait: &Wait) -> Option<TableError> {
        let why = match wait {
            Wait::Failed(error) => error.to_string(),
            // one slow load may have met an outage
            _ if self.slow_loads > 1 => format!(
                "each load takes longer than {:?}, so it could miss tombstones; raise the topic's delete.retention.ms",
                self.retention.limit(false)
            ),
            _ => return None,
        };
        Some(self.shared.settings.error(TableProblem::Blocked, why))
    }
}
