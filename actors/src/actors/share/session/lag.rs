//! Keeps the lag of a member's partitions, and reports one that delivers nothing although it has lag.
//!
//! A broker does not count aborted records as finished until some member acknowledges a record. If they fill
//! all the partition's locks, it delivers no record that could be acknowledged. Under `read_uncommitted`,
//! only another member can block a partition, and that member reports it.
//!
//! The brokers report no lag at all before a partition's first acknowledgement, so the member then derives it
//! from the log.

use std::collections::BTreeMap;
use std::time::Duration;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::CollectTree;
use kafka_troupe_proto::kafka::describe_share_group_offsets::ShareProgress;
use kafka_troupe_proto::kafka::list_offsets::{EARLIEST, LATEST};
use kafka_troupe_proto::share::{Observation, Standstill};
use tokio::time::timeout;

use crate::actors::share::member::Subject;
use crate::actors::share::{Member, now};
use crate::base::tasks::Erase as _;
use crate::services::admin::KafkaAdmin;

/// The time for all requests of one update.
const TIMEOUT: Duration = Duration::from_secs(10);

type ProgressByPartition = BTreeMap<TopicPartition, ShareProgress>;

pub(super) struct LagWatch {
    admin: KafkaAdmin,
    /// The first log end that the member has seen of each partition without a start offset.
    first_ends: BTreeMap<TopicPartition, i64>,
    standstills: BTreeMap<TopicPartition, Standstill>,
}

impl LagWatch {
    pub(super) fn new(member: &Member) -> Self {
        let admin = KafkaAdmin::with(member.parts.client.routine());
        Self { admin, first_ends: BTreeMap::new(), standstills: BTreeMap::new() }
    }

    pub(super) async fn update(&mut self, member: &Member) {
        let mut known = ProgressByPartition::new();
        // What the brokers have not reported in time stays unknown.
        let _ = timeout(TIMEOUT, self.read(member, &mut known).erased()).await;

        let keys = Vec::from_iter(member.state().partitions.keys().cloned());
        for key in keys {
            let progress = known.get(&key).copied().unwrap_or_default();
            member.count(&key, |figures| figures.lag = progress.lag.map(i64::unsigned_abs));

            let cause = self.standstill_cause(member, &key, progress);
            member.set_problem(Subject::Progress(key), cause);
        }
    }

    /// Fills `known` step by step, so that a timeout keeps what has arrived.
    async fn read(&mut self, member: &Member, known: &mut ProgressByPartition) {
        let Ok(reported) = self.admin.share_progress(&member.parts.config.group_id).await else { return };
        *known =
            reported.into_iter().filter_map(|(key, progress)| Some((key, progress.ok()?))).collect_tree();

        let is_assigned = |key| member.state().partitions.get(key).is_some_and(|figures| figures.is_assigned);
        let unstarted =
            known.iter().filter(|(key, progress)| progress.start_offset.is_none() && is_assigned(*key));
        let unstarted = Vec::from_iter(unstarted.map(|(key, _)| key.clone()));
        self.first_ends.retain(|key, _| unstarted.contains(key));
        if unstarted.is_empty() {
            return;
        }

        let starts_at_beginning = member.state().settings.starts_at_beginning();
        let log_starts = if starts_at_beginning {
            self.admin.log_positions(&unstarted, EARLIEST).await
        } else {
            BTreeMap::new()
        };

        for (key, end) in self.admin.log_positions(&unstarted, LATEST).await {
            let Ok(Some(end)) = end else { continue };

            // A group that does not start at the beginning must still finish what has arrived since the first
            // look.
            let first_end = *self.first_ends.entry(key.clone()).or_insert(end);
            let start = log_starts.get(&key).and_then(|start| start.clone().ok()?).unwrap_or(first_end);

            known.entry(key).or_default().lag = Some((end - start).max(0));
        }
    }

    /// Returns the likely cause, if the partition has stood still for longer than a job may take.
    fn standstill_cause(
        &mut self,
        member: &Member,
        key: &TopicPartition,
        progress: ShareProgress,
    ) -> Option<String> {
        let Some(observation) = observe(member, key, progress) else {
            self.standstills.remove(key);
            return None;
        };

        let config = &member.parts.config;
        let settings = member.state().settings.clone();
        let standstill = self.standstills.entry(key.clone()).or_default();
        let lasted = standstill.observe(observation, settings.lock_limit())?;

        (lasted >= config.handler_stuck).then(|| settings.explain_standstill(config, observation.lag))
    }
}

/// Returns `None` unless the member fetches the partition, and holds none of its records.
fn observe(member: &Member, key: &TopicPartition, progress: ShareProgress) -> Option<Observation> {
    let is_wanted = member.backlog.wants(key);
    let state = member.state();
    let figures = state.partitions.get(key)?;
    if !is_wanted || !figures.is_assigned || figures.locked > 0 || !state.settings.may_read_committed() {
        return None;
    }

    let fetches: u64 = state.fetchers.values().map(|fetcher| fetcher.status.requests).sum();
    Some(Observation {
        at: now(),
        start_offset: progress.start_offset,
        lag: figures.lag?,
        acquired: figures.acquired,
        rounds: fetches / state.assignment.len().max(1) as u64,
    })
}
