//! Waits until the application has finished its inputs, and explains a stall.

use std::collections::{BTreeMap, BTreeSet};
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::health::Health;
use tokio::time::{Instant, sleep};

use super::fault::{AnyFault, Fault};
use super::fleet::{Fleet, Member};
use super::report::{Cause, Violation};
use super::stage::Stage;
use crate::ConsumerConfig;
use crate::testkit::group::{Position, TestGroup};

const POLL: Duration = Duration::from_millis(500);
/// How often all partitions are inspected while the story plainly cannot end. That takes more work than an
/// idle member.
const INSPECTION_INTERVAL: Duration = Duration::from_secs(5);
/// How long a member without a group gets to start all its partitions. It does not read the others.
const START_WAIT: Duration = Duration::from_secs(20);
/// How long a member gets to notice that a log was replaced. Until then, its offset in the former log looks
/// finished.
const LOG_CHANGE_WAIT: Duration = Duration::from_secs(20);
/// An application that keeps feeding itself makes progress forever. Its story fails after this many events.
const MOST_EVENTS: usize = 1_000_000;

pub(super) struct Completion<'a> {
    stage: &'a Stage,
    fleet: &'a Fleet,
    input_topics: BTreeSet<Arc<str>>,
    /// The topics that each group was seen to read, such as its retry topics.
    read_topics: BTreeMap<String, BTreeSet<Arc<str>>>,
    /// The highest offset that each group has handled or committed in each partition.
    furthest: BTreeMap<String, BTreeMap<TopicPartition, i64>>,
    progressed_at: Instant,
    /// The time since then in which the simulation itself has held the application up.
    injected_wait: Duration,
    inspected_at: Option<Instant>,
    /// An input partition that was not committed at that time.
    uncommitted: Option<Uncommitted>,
}

/// A partition that a group has yet to commit.
struct Uncommitted {
    group: TestGroup,
    partition: TopicPartition,
}

impl<'a> Completion<'a> {
    pub(super) fn new(stage: &'a Stage, fleet: &'a Fleet, input_topics: BTreeSet<Arc<str>>) -> Self {
        Self {
            stage,
            fleet,
            input_topics,
            read_topics: BTreeMap::new(),
            furthest: BTreeMap::new(),
            progressed_at: Instant::now(),
            injected_wait: Duration::ZERO,
            inspected_at: None,
            uncommitted: None,
        }
    }

    /// Returns when every fault has ended and every record is committed. After a stall it fails the run, and
    /// never returns.
    pub(super) async fn wait(mut self) {
        let mut faults = self.stage.report().all_faults();
        let mut unfinished_at = Instant::now();

        loop {
            sleep(POLL).await;
            self.stage.run_checks();

            let faults_now = self.stage.report().all_faults();
            let has_recovered = self.stage.recovered_at.get() > Some(self.progressed_at);
            if faults_now > faults || has_recovered {
                faults = faults_now;
                self.restart_clock();
            } else if self.stage.has_injected_wait() || self.fleet.awaits_expiry() {
                self.injected_wait += POLL;
            }

            if self.can_skip_inspection() {
                unfinished_at = Instant::now();
                continue;
            }

            let mut unfinished = self.unfinished();
            if self.stage.is_disturbed() {
                unfinished.push("a fault has not ended, or a process is restarting".to_owned());
            }
            if unfinished.is_empty() {
                if !self.may_have_changed_logs() || unfinished_at.elapsed() >= LOG_CHANGE_WAIT {
                    return;
                }
                continue;
            }
            unfinished_at = Instant::now();

            let patience = self.stage.settings.patience;
            if self.progressed_at.elapsed().saturating_sub(self.injected_wait) >= patience {
                return self.fail(format!("Nothing has advanced for {patience:?}"), unfinished).await;
            }
            if self.stage.trace.len() >= MOST_EVENTS {
                return self
                    .fail(format!("The story has not ended after {MOST_EVENTS} events"), unfinished)
                    .await;
            }
        }
    }

    /// Whether the story plainly cannot end now, and the time of its last progress need not be exact.
    fn can_skip_inspection(&self) -> bool {
        // Without automatic commits, that time decides when the story ends.
        let commits_itself = |config: &ConsumerConfig| config.has_group() && config.auto_commit_enable;
        let is_recent = self.inspected_at.is_some_and(|at| at.elapsed() < INSPECTION_INTERVAL);
        if !is_recent || !self.fleet.programs().iter().all(|program| commits_itself(&program.config)) {
            return false;
        }

        let is_uncommitted = |Uncommitted { group, partition }: &Uncommitted| !group.has_committed(partition);
        self.stage.is_disturbed() || self.uncommitted.as_ref().is_some_and(is_uncommitted)
    }

    /// Whether a log was truncated, or a fault of the test may have recreated a topic.
    fn may_have_changed_logs(&self) -> bool {
        let changes_logs =
            |fault: &AnyFault| matches!(fault, AnyFault::Own(_) | AnyFault::BuiltIn(Fault::Truncation));
        self.stage.report().faults.keys().any(changes_logs)
    }

    /// Describes what the run still waits for.
    fn unfinished(&mut self) -> Vec<String> {
        self.inspected_at = Some(Instant::now());
        self.uncommitted = None;
        let mut unfinished = Vec::new();

        let running = self.fleet.running();
        if running.is_empty() {
            unfinished.push("no process is running".to_owned());
        }

        let mut groups = BTreeSet::new();
        for member in &running {
            if groups.insert(member.group()) {
                unfinished.extend(self.unfinished_in_group_of(member));
            }
        }

        for topic in &self.input_topics {
            if !self.read_topics.values().any(|topics| topics.contains(topic)) {
                unfinished.push(format!("no member reads the topic {topic}"));
            }
        }

        unfinished
    }

    fn unfinished_in_group_of(&mut self, member: &Member) -> Vec<String> {
        let name = member.group();
        let topics = self.topics_of(name);
        if topics.is_empty() {
            return vec![format!("{} has no partition", member.name())];
        }

        let group = self.stage.cluster().group(name);
        let mut unfinished = Vec::new();
        for position in topics.iter().flat_map(|topic| group.positions(topic)) {
            self.note_progress(name, &position);

            if self.is_finished(member, &position) {
                continue;
            }

            unfinished.push(position.describe());
            if self.input_topics.contains(&position.partition.topic) {
                self.uncommitted = Some(Uncommitted { group: group.clone(), partition: position.partition });
            }
        }

        unfinished
    }

    fn topics_of(&mut self, group: &str) -> BTreeSet<Arc<str>> {
        let brokers = self.stage.cluster().brokers();
        let topics = self.read_topics.entry(group.to_owned()).or_default();

        topics.extend(brokers.owned(group).iter().map(|claim| Arc::clone(&claim.topic_partition.topic)));
        for member in brokers.group(group).members {
            topics.extend(member.assigned.into_iter().map(|partition| partition.topic));
        }

        // a fault of the test may have deleted one
        let existing = brokers.topics();
        topics.retain(|topic| existing.contains_key(topic));
        topics.clone()
    }

    fn note_progress(&mut self, group: &str, position: &Position) {
        let reached = position.handled.max(position.committed).unwrap_or(0);
        let furthest = self.furthest.entry(group.to_owned()).or_default();
        let furthest = furthest.entry(position.partition.clone()).or_default();

        // A retry that is not due yet is no stall.
        if reached > *furthest || position.due_in.is_some() {
            *furthest = reached.max(*furthest);
            self.restart_clock();
        }
    }

    /// Begins the time without progress anew.
    fn restart_clock(&mut self) {
        self.progressed_at = Instant::now();
        self.injected_wait = Duration::ZERO;
    }

    fn is_finished(&self, member: &Member, position: &Position) -> bool {
        let config = &member.program.config;
        if !config.has_group() {
            let is_left_out = position.thread.is_none()
                && self.progressed_at.elapsed() >= START_WAIT
                && !self.stage.cluster().brokers().owned(member.group()).is_empty();
            return position.is_handled() || is_left_out;
        }

        let may_never_commit =
            !config.auto_commit_enable && self.progressed_at.elapsed() >= self.stage.settings.commit_wait;
        position.is_committed()
            || (may_never_commit && position.is_handled())
            || self.has_only_markers_left(position)
    }

    /// Whether the rest of a log holds only transaction markers and aborted records, which no commit needs to
    /// pass.
    fn has_only_markers_left(&self, position: &Position) -> bool {
        if self.input_topics.contains(&position.partition.topic) {
            return false;
        }

        let records = self.stage.cluster().brokers().records(&position.partition);
        records.is_ok_and(|records| records.last().is_none_or(|last| position.committed > Some(last.offset)))
    }

    async fn fail(&self, what: String, unfinished: Vec<String>) {
        let mut lines = vec![format!("{what}:")];
        lines.extend(unfinished);

        for member in self.fleet.running() {
            let name = member.name();
            let Some(handle) = member.handle() else {
                lines.push(format!("{name} has not started its member"));
                continue;
            };

            match handle.health().await {
                Health::Failing { why } => lines.push(format!("{name} is failing: {}", why.join("; "))),
                health => lines.push(format!("the health of {name} is {health:?}")),
            }
        }

        self.stage.fail(Violation::new(Cause::Stall, "", lines.join("\n  ")));
        pending::<()>().await;
    }
}
