//! Leads a claim to its state, or stops its partition.
//!
//! The claim has read the group's stable offset before this begins. So every seal that belongs to that offset
//! is committed, and no former owner can commit another.
//!
//! ```text
//! check the topic ──▶ read the tail, or all ──▶ judge the mark ──▶ session
//!        ▲                     │ the mark is a former group's       │ a problem that a second attempt confirms
//!        ├──────────── wait until that has released the partition   │
//!        └──────────── resumed, or repaired ◀────────────────── stopped
//! ```
//!
//! A copy on disk is opened first. From then on it is like a store that was parked, and passes the same
//! checks. The first restore into a copy is an *import*: it writes without reading the disk, and ends with a
//! scan that counts and indexes the entries.

use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use actix::ArbiterHandle;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::state::disk::{Cache, DiskError};
use kafka_troupe_proto::state::{Claimant, Continuation, Finding, Mark, judge};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};

use super::advice::{Place, Problem};
use super::checking::{TopicFacts, Unanswered};
use super::disk::{DiskCopy, Occasion, Reuse};
use super::former_groups::{Ownership, committed_offset};
use super::reading::{Interruption, ReadError, Reading, WAIT_FOR_DISK, note_activity};
use super::reporting::report_store;
use super::restore_limits::PlaceInLine;
use super::session::{Session, mark_of};
use super::setup::{Member, StateSetup};
use super::stores::{Currency, LentStore, Owner};
use crate::base::clock;
use crate::base::failure_log::{FailureLog, log_failure};
use crate::base::tasks;
use crate::data::registry::{DiskReport, HaltReason, OwnedPartition, TopicRegistry};
use crate::services::admin::tombstones::longest_lag;

/// The pause before a second attempt. A broker with stale metadata, or an offset that is being committed, can
/// mislead the first.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// How often a stopped partition checks whether its changelog's settings or its disk were repaired.
const RECHECK_INTERVAL: Duration = Duration::from_secs(5);
/// If two copies of a partition fail within this time, the disk is taken to be at fault.
const SECOND_FAILURE_WITHIN: Duration = Duration::from_secs(600);
/// A restore that has not failed for so long is reported as one, and no longer as stopped by its disk.
const DISK_PROBATION: Duration = Duration::from_secs(10);
/// How often a restore looks for a resume, or for the end of a commit.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The restore of one claim's state.
pub(crate) struct Restore {
    pub(crate) setup: Arc<StateSetup>,
    pub(crate) claim: Arc<OwnedPartition>,
    pub(crate) registry: Arc<TopicRegistry>,
    pub(crate) log: FailureLog,
    /// Tells the stream of a stop and of its end.
    pub(crate) halts_changed: Box<dyn Fn() + Send>,
}

/// A restored store, and how its claim continues.
struct Restored {
    store: LentStore,
    continuation: Continuation,
}

impl Restore {
    /// Returns the state, however long that takes. `None` if the member's threads have ended.
    pub(crate) async fn run(self) -> Option<Session> {
        let setup = Arc::clone(&self.setup);
        let member = setup.start();
        let partition = self.claim.topic_partition.clone();

        let Restored { store, continuation } = match setup.restore_thread() {
            Some(thread) => self.run_on(thread, Arc::clone(&member)).await?,
            None => self.run_here(&member).await,
        };
        Some(Session::new(&setup, member, partition, store, continuation))
    }

    /// Dropping the future cancels the restore.
    async fn run_on(self, thread: &ArbiterHandle, member: Arc<Member>) -> Option<Restored> {
        let (mut sender, receiver) = oneshot::channel();

        tasks::spawn_in(thread, move || {
            Box::pin(async move {
                tokio::select! {
                    biased;
                    () = sender.closed() => {}
                    restored = self.run_here(&member) => drop(sender.send(restored)),
                }
            })
        });
        receiver.await.ok()
    }

    async fn run_here(&self, member: &Member) -> Restored {
        let Self { setup, claim, registry, log, halts_changed } = self;
        claim.state_report().max_bytes = setup.changelog.max_bytes;
        if setup.copies.get().is_some() {
            claim.state_report().disk.get_or_insert_with(DiskReport::default);
        }
        let store = setup.stores.borrow(claim.topic_partition.partition).await;

        let mut restoring = Restoring {
            setup,
            member,
            claim,
            registry,
            log,
            store,
            accepted: Vec::new(),
            leader: None,
            is_disk_unwritable: false,
        };
        let continuation = restoring.run(halts_changed).await;
        Restored { store: restoring.store, continuation }
    }
}

struct Restoring<'a> {
    setup: &'a StateSetup,
    member: &'a Member,
    claim: &'a Arc<OwnedPartition>,
    registry: &'a TopicRegistry,
    log: &'a FailureLog,
    store: LentStore,
    /// What an operator has accepted by resuming the partition.
    accepted: Vec<Finding>,
    /// The broker that led the changelog's partition at the last attempt.
    leader: Option<i32>,
    /// An attempt has failed to write to the disk.
    is_disk_unwritable: bool,
}

impl Restoring<'_> {
    async fn run(&mut self, halts_changed: &dyn Fn()) -> Continuation {
        if self.is_restored() {
            // An earlier actor of this claim may have ended before it wrote a mark that was due.
            return Continuation { start_at: None, needs_mark: true };
        }
        self.keep_only_base().await;

        let mut last_problem = None;
        loop {
            let problem = match self.attempt(halts_changed).await {
                Ok(continuation) => return continuation,
                Err(Interruption::Problem(problem)) => problem,
                Err(Interruption::Outdated(why)) => {
                    self.discard(&why);
                    sleep(RETRY_DELAY).await;
                    continue;
                }
                Err(Interruption::Disk(error)) => {
                    self.close_failed_copy(error, halts_changed).await;
                    continue;
                }
            };

            // A waiting partition does not hold memory that the limit does not count.
            self.store.charge_or_discard();
            self.report();

            let is_confirmed = last_problem.as_ref() == Some(&problem);
            if !is_confirmed {
                sleep(RETRY_DELAY).await;
            }

            // A second read would find the same size.
            let lacks_room = matches!(problem, Problem::TooLarge { .. }) && !self.may_have_passed(&problem);
            if is_confirmed || lacks_room {
                self.stop(&problem, halts_changed).await;
            }
            last_problem = Some(problem);
        }
    }

    /// Whether an earlier actor of this claim has run with the store.
    fn is_restored(&self) -> bool {
        let Some(owner) = &self.store.owner else { return false };

        owner.claim.as_ptr() == Arc::as_ptr(self.claim)
            && owner.input_partitions >= self.input_partitions()
            && !self.claim.is_restoring()
            && self.store.disk_failure().is_none()
    }

    /// Drops all that the changelog may lack, once it has what an earlier actor of this claim has sealed.
    async fn keep_only_base(&mut self) {
        while self.claim.positions.progress(|progress| progress.seals().last() > progress.seals().committed())
        {
            sleep(POLL_INTERVAL).await;
        }

        self.store.owner = None;
        self.store.layers.keep_base();
        self.store.uncommitted.clear();
        self.store.charge();
        self.claim.begin_restore(self.store.was_complete);
    }

    fn input_partitions(&self) -> i32 {
        let input = &self.claim.topic_partition;
        let count = self.registry.partition_count(&input.topic).map_or(0, |count| count.get().cast_signed());

        count.max(input.partition + 1)
    }

    async fn attempt(&mut self, halts_changed: &dyn Fn()) -> Result<Continuation, Interruption> {
        let facts = self.topic_facts().await;
        let input_partitions = self.input_partitions();
        self.open_copy().await?;
        self.check_copy(&facts)?;
        check_topic(&facts, input_partitions).map_err(Interruption::Problem)?;
        self.leader = facts.leader_of(&self.changelog());

        // The problem may have passed, or this claim has inherited the stop of its predecessor.
        let mut was_empty = if self.is_disk_unwritable {
            self.catch_up_on_probation(&facts, halts_changed).await?
        } else {
            lift_stop(self.claim, self.store.was_complete, halts_changed);
            self.catch_up(&facts).await?
        };
        let mut former_offset = None;
        if let Some(former_group) = self.former_group() {
            self.store.charge_or_discard();
            self.wait_for_release(&former_group).await;
            former_offset = self.offset_of(&former_group).await;

            let facts = self.topic_facts().await;
            was_empty = self.catch_up(&facts).await?;
        }

        let mut claimant = self.claimant(input_partitions);
        if self.store.mark.is_none() && !claimant.is_added_partition {
            claimant.is_added_partition = self.is_beyond_first_mark().await;
        }

        let mut continuation = match judge(self.store.mark.as_ref(), &claimant, &self.accepted) {
            Ok(continuation) => continuation,
            // Only a read of the whole changelog shows whether the copy or the changelog is at fault.
            Err(Finding::MissingEntries { .. }) if !was_empty => {
                let why = "the member's copy differs from the changelog";
                return Err(Interruption::Outdated(why.to_owned()));
            }
            Err(finding) => return Err(Interruption::Problem(Problem::Judged(finding))),
        };

        // A record that the former group has given up has left no mark. After the input was recreated, the
        // start is 0.
        if let Some(start) = &mut continuation.start_at
            && self.store.mark.as_ref().is_some_and(|mark| mark.next_offset == *start)
        {
            *start = former_offset.unwrap_or(0).max(*start);
        }

        if !self.store.charge_if_room() {
            return Err(Interruption::Problem(Problem::TooLarge { bytes: self.store.layers.size().bytes }));
        }

        self.checkpoint().await?;
        lift_stop(self.claim, self.store.was_complete, halts_changed);

        self.store.owner = Some(Owner { claim: Arc::downgrade(self.claim), input_partitions });
        self.store.committed_due = self.store.layers.first_due().map(|(due, _)| due);
        self.report();
        self.claim.set_changelog_lost(false);
        self.claim.state_report().restore = None;
        Ok(continuation)
    }

    /// Reports if the changelog of the member's copy is gone. Under traffic, that aborts a transaction
    /// before an actor sees it.
    fn check_copy(&self, facts: &TopicFacts) -> Result<(), Interruption> {
        let is_lost = self.store.mark.is_some() && facts.has_replaced(self.store.changelog_id);
        if is_lost {
            self.claim.set_changelog_lost(true);
        }

        if is_lost && facts.partitions == 0 { Err(Interruption::Problem(Problem::Deleted)) } else { Ok(()) }
    }

    fn report(&self) {
        report_store(self.claim, &self.store, &self.setup.changelog, self.claim.committed_seal());
    }

    fn changelog(&self) -> TopicPartition {
        TopicPartition::new(&*self.setup.changelog.topic, self.claim.topic_partition.partition)
    }

    /// Asks the brokers about the changelog until they answer.
    async fn topic_facts(&self) -> Arc<TopicFacts> {
        loop {
            match self.setup.topic_facts().await {
                Ok(facts) => return facts,
                Err(Unanswered { why, is_denied }) => {
                    self.claim.state_report().set_restore_obstacle(Some(why), is_denied);
                }
            }
            sleep(RETRY_DELAY).await;
        }
    }

    /// The earlier name under which this group has written the last mark, if it has.
    fn former_group(&self) -> Option<String> {
        let config = &self.member.config;
        let writer = &self.store.mark.as_ref()?.group;

        let is_former =
            *writer != config.group_id && config.former_group_ids.iter().any(|former| former == writer);
        is_former.then(|| writer.clone())
    }

    /// Waits until no member of `group` owns the partition. The brokers would let both groups write to the
    /// changelog.
    async fn wait_for_release(&self, group: &str) {
        let partition = &self.claim.topic_partition;
        let mut has_waited = false;

        loop {
            match self.setup.former_groups.ownership(&self.member.client, group, partition).await {
                Ownership::Released => break,
                Ownership::Hidden(why) => {
                    let message = "the partition continues although its former group may still own it; stop \
                                   that group, or allow this member to describe it";
                    log_failure!(self.log, warn, message, &why, %partition, former_group = group, why);
                    break;
                }
                Ownership::Unknown(why) => self.note_obstacle(why),
                Ownership::Owned if has_waited => {}
                Ownership::Owned => {
                    tracing::info!(
                        %partition,
                        former_group = group,
                        "the partition waits until its former group has released it"
                    );
                    has_waited = true;

                    if let Some(restore) = &mut self.claim.state_report().restore {
                        restore.former_group = Some(group.to_owned());
                    }
                }
            }
            sleep(POLL_INTERVAL).await;
        }

        if has_waited {
            self.claim.begin_restore(self.store.was_complete);
        }
    }

    /// Asks for the committed offset of a former group until the brokers answer.
    async fn offset_of(&self, group: &str) -> Option<i64> {
        loop {
            match committed_offset(&self.member.client, group, &self.claim.topic_partition).await {
                Ok(offset) => return offset,
                Err(why) => self.note_obstacle(why),
            }
            sleep(RETRY_DELAY).await;
        }
    }

    fn note_obstacle(&self, why: String) {
        let is_denied = false;
        self.claim.state_report().set_restore_obstacle(Some(why), is_denied);
    }

    /// Makes the base equal to the changelog. Returns whether that has taken a read from the beginning.
    async fn catch_up(&mut self, facts: &TopicFacts) -> Result<bool, Interruption> {
        if self.store.position.is_some() && self.store.changelog_id != facts.id {
            self.discard("the changelog was recreated");
        } else if self.store.position.is_some() && self.may_miss_tombstones(facts) {
            self.discard("the member's copy is older than the changelog's delete.retention.ms");
        }
        self.open_copy().await?;
        self.end_import_while(Cache::is_indexing).await?;

        let place = self.setup.restore_limits.join();
        let (began, first_offset) = loop {
            let began = Currency::now();
            let first_offset = self.store.position;

            match self.read(facts, &place, began).await {
                Ok(()) => break (began, first_offset),
                Err(ReadError::GaveWay) => {}
                Err(ReadError::Interrupted(interruption)) => return Err(interruption),
            }
        };

        if self.may_miss_tombstones(facts) {
            let why = "the restore has outlasted the changelog's delete.retention.ms; raise that setting";
            return Err(Interruption::Outdated(why.to_owned()));
        }
        self.store.currency = began;
        self.store.was_complete = true;

        drop(place);
        self.end_import_while(Cache::is_importing).await?;

        let partition = &self.claim.topic_partition;
        let entries = self.store.entries();
        let took = began.lag();
        tracing::info!(
            %partition,
            entries,
            from = first_offset,
            to = self.store.position,
            ?took,
            "the state is restored"
        );
        Ok(first_offset.is_none())
    }

    async fn read(
        &mut self,
        facts: &TopicFacts,
        place: &PlaceInLine<'_>,
        began: Currency,
    ) -> Result<(), ReadError> {
        if self.store.position.is_none() {
            self.store.changelog_id = facts.id;
            self.store.currency = began;
        }

        Reading::start(self.setup, self.member, self.claim, place, &mut self.store).await.run().await
    }

    fn may_miss_tombstones(&self, facts: &TopicFacts) -> bool {
        self.store.currency.lag() > longest_lag(facts.delete_retention, self.store.was_complete)
    }

    fn discard(&mut self, why: &str) {
        let partition = &self.claim.topic_partition;
        log_failure!(
            self.log,
            warn,
            "the state is restored from the beginning of its changelog",
            why,
            %partition,
            why
        );

        self.store.discard();
        if let Some(restore) = &mut self.claim.state_report().restore {
            restore.has_copy = false;
            restore.obstacle = Some(why.to_owned());
        }
    }

    fn claimant(&self, input_partitions: i32) -> Claimant {
        let claim = self.claim;
        let own = Mark {
            seal: self.claim.committed_seal(),
            next_offset: claim.positions.acked(),
            entries: self.store.entries(),
            ..mark_of(claim, self.member, input_partitions)
        };

        // A stamp counts the partitions with which the group began, or none in a recreated topic.
        let first_count = claim.evidence.stamp().map_or(0, |stamp| stamp.partitions);
        let is_added_partition =
            (1..=claim.topic_partition.partition).contains(&first_count) && own.next_offset <= 0;

        let former_groups = self.member.config.former_group_ids.iter().map(str::to_owned).collect();
        Claimant { own, former_groups, is_added_partition }
    }

    /// Whether this partition is unread, and did not exist when partition 0 wrote its last mark.
    ///
    /// The stamps do not always show that. They count no partitions in a topic that is younger than its
    /// group, and a member that starts at the beginning anyway does not read those of other partitions.
    async fn is_beyond_first_mark(&self) -> bool {
        let TopicPartition { topic, partition, .. } = &self.claim.topic_partition;
        if *partition == 0 || self.claim.positions.acked() > 0 {
            return false;
        }

        loop {
            match self.setup.mark_of_first_partition().await {
                Ok(mark) => {
                    return mark.is_some_and(|mark| *mark.topic == **topic && mark.partitions <= *partition);
                }
                Err(why) => self.note_obstacle(why),
            }
            sleep(RETRY_DELAY).await;
        }
    }

    /// Stops the partition, and waits until another attempt is worthwhile.
    async fn stop(&mut self, problem: &Problem, halts_changed: &dyn Fn()) {
        let why = self.explain(problem);
        let is_reported = self.claim.is_stopped_for_state_with(&why);
        if !is_reported {
            let partition = &self.claim.topic_partition;
            log_failure!(
                self.log,
                error,
                "the partition is stopped, because its state cannot be used",
                &why,
                %partition,
                why
            );
            self.claim.stop_for_state(&why);
            halts_changed();
        }

        let recheck_at = problem.is_rechecked().then(|| Instant::now() + RECHECK_INTERVAL);
        while self.claim.is_stopped_for_state() {
            sleep(POLL_INTERVAL).await;

            if recheck_at.is_some_and(|time| Instant::now() >= time) || self.may_have_passed(problem) {
                return;
            }
        }

        self.claim.begin_restore(self.store.was_complete);
        let is_resumed = !self.claim.gate.is_halted_as(HaltReason::Failed);
        if let Problem::Judged(finding) = problem
            && finding.may_be_accepted()
            && is_resumed
        {
            tracing::warn!(
                partition = %self.claim.topic_partition,
                why,
                "the partition was resumed, and keeps its state"
            );
            self.accepted.push(finding.clone());
        }
    }

    /// Whether what the partition lacks may have been supplied: room, or a replica that is whole.
    fn may_have_passed(&self, problem: &Problem) -> bool {
        match problem {
            Problem::TooLarge { bytes } => self.setup.stores.could_fit(*bytes),
            Problem::Judged(Finding::MissingEntries { .. } | Finding::MissingSeals { .. }) => {
                let leader = self.setup.known_facts().and_then(|facts| facts.leader_of(&self.changelog()));
                leader.is_some() && leader != self.leader
            }
            _ => false,
        }
    }

    fn explain(&self, problem: &Problem) -> String {
        let servers = self.member.config.bootstrap_servers.addresses();
        let server = servers.first().map(ToString::to_string).unwrap_or_default();

        let place = Place {
            input: &self.claim.topic_partition,
            input_partitions: self.input_partitions(),
            group: &self.member.config.group_id,
            changelog: &self.setup.changelog.topic,
            max_bytes: self.setup.changelog.max_bytes,
            folder: self.setup.changelog.folder().unwrap_or_default(),
            server: &server,
            leader: self.leader,
        };
        place.explain(problem)
    }
}

/// The copy on disk.
impl Restoring<'_> {
    /// Gives the store a copy that has not failed, if the changelog has a disk.
    async fn open_copy(&mut self) -> Result<(), Interruption> {
        let Some(copies) = self.setup.copies.get() else { return Ok(()) };
        let cluster_id = self.member.client.options.cluster.get().as_deref().unwrap_or_default().to_owned();

        while self.store.copy.is_none() {
            self.note_obstacle(WAIT_FOR_DISK.to_owned());
            let opened = copies.open(self.claim.topic_partition.partition, self.store.reuse).await;
            let opened = opened.map_err(Interruption::Disk)?;

            let now = clock::millis(clock::now());
            match opened.header.as_ref().and_then(|header| header.objection(&cluster_id, now)) {
                Some(why) => self.discard(why),
                None => self.store.adopt(opened, cluster_id.clone()).map_err(Interruption::Disk)?,
            }
        }

        self.store.disk_failure().map_or(Ok(()), |failure| Err(Interruption::Disk(failure.clone())))
    }

    /// Counts and indexes the entries that a restore from the beginning has written to the copy.
    async fn end_import_while(&mut self, is_due: fn(&Cache) -> bool) -> Result<(), Interruption> {
        while self.store.copy.as_ref().is_some_and(|copy| is_due(copy.cache())) {
            note_activity(self.claim, WAIT_FOR_DISK);
            self.await_checkpoints().await?;

            self.store.end_import().map_err(Interruption::Disk)?;
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    async fn await_checkpoints(&mut self) -> Result<(), Interruption> {
        poll_fn(|task| self.store.poll_copy(task, DiskCopy::is_writing)).await.map_err(Interruption::Disk)
    }

    /// Catches up after a full disk. The stop stays at first, or health would change with each failing
    /// attempt.
    async fn catch_up_on_probation(
        &mut self,
        facts: &TopicFacts,
        halts_changed: &dyn Fn(),
    ) -> Result<bool, Interruption> {
        let claim = self.claim;
        let has_copy = self.store.was_complete;
        let mut catching_up = Box::pin(self.catch_up(facts));

        if let Ok(caught_up) = timeout(DISK_PROBATION, &mut catching_up).await {
            return caught_up;
        }
        lift_stop(claim, has_copy, halts_changed);
        catching_up.await
    }

    /// Writes what the restore has read. After a full disk, the partition continues only if that succeeds.
    async fn checkpoint(&mut self) -> Result<(), Interruption> {
        if !self.is_disk_unwritable {
            self.store.tend_copy(Occasion::Milestone);
            return Ok(());
        }

        self.store.tend_copy(Occasion::Demand);
        self.await_checkpoints().await
    }

    /// Makes room on the disk.
    fn delete_moved_copies(&self) {
        let StateSetup { stores, copies, .. } = self.setup;
        stores.drop_moved(Duration::ZERO);

        if let Some(copies) = copies.get() {
            copies.delete_unused(Duration::ZERO, stores.lent_partitions());
        }
    }

    /// Prepares the next attempt, and stops the partition before that unless a new copy is likely to help.
    async fn close_failed_copy(&mut self, error: DiskError, halts_changed: &dyn Fn()) {
        if let DiskError::Damaged(why) = &error {
            let earlier = self.store.copy_failed_at.replace(Instant::now());
            let folder = self.setup.changelog.folder().unwrap_or_default();
            self.discard(&format!("the copy in folder {folder:?} has failed: {why}"));

            if earlier.is_none_or(|time| time.elapsed() >= SECOND_FAILURE_WITHIN) {
                return;
            }
        } else {
            // A checkpoint is atomic, so the copy is still as its last one has left it.
            let reuse = if self.store.copy.is_some() { Reuse::Newest } else { self.store.reuse };
            self.store.reset(reuse);
            self.is_disk_unwritable = true;
        }

        if let DiskError::Unwritable(_) = error {
            self.delete_moved_copies();
        }

        self.report();
        self.stop(&Problem::Disk(error), halts_changed).await;
    }
}

/// Ends a stop for the state, and reports a restore instead.
fn lift_stop(claim: &OwnedPartition, has_copy: bool, halts_changed: &dyn Fn()) {
    if claim.is_stopped_for_state() {
        claim.gate.lift(&[HaltReason::Failed]);
        claim.begin_restore(has_copy);
        halts_changed();
    }
}

fn check_topic(facts: &TopicFacts, input_partitions: i32) -> Result<(), Problem> {
    match (facts.partitions, facts.cleanup_policy.as_deref()) {
        (0, _) => Err(Problem::Missing),
        (count, _) if count < input_partitions as usize => Err(Problem::TooFewPartitions(count)),
        (_, None) => Err(Problem::UnknownPolicy),
        (_, Some("compact")) => facts.problem_of_input.clone().map_or(Ok(()), Err),
        (_, Some(policy)) => Err(Problem::WrongPolicy(policy.to_owned())),
    }
}
