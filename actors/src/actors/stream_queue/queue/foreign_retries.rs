//! Keeps the retries of other groups from a handler.
//!
//! A *foreign retry* is a record of a retry topic that has failed in another group. It is passed over only if
//! that group reads it itself. After `billing` was renamed to `invoicing`, nobody would handle the retries
//! of `billing`, so the first of them stops its partition.

use std::sync::Arc;
use std::time::Duration;

use actix::WeakRecipient;
use actix::prelude::*;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::kafka::records::dated_batches;
use kafka_troupe_proto::letters::group_other_than;
use tokio::time::sleep;

use crate::actors::stream_queue::delivery::reader::for_each_record;
use crate::actors::stream_queue::failure::policy::PARTITION_STOPPED;
use crate::actors::stream_queue::{Failure, FetchedChunk, StreamQueue, StreamReport};
use crate::data::registry::OwnedPartition;

/// The time between two questions about the group at whose retry a partition is stopped.
const ASK_INTERVAL: Duration = Duration::from_secs(5);

/// How far another group reads a partition itself.
#[derive(Clone, Copy, Default)]
pub(crate) struct Reach {
    /// The offset below which it does. That is `i64::MAX` if a member owns the partition, and otherwise the
    /// committed offset. It is 0 if neither is known.
    pub(crate) end: i64,
    /// A member may own the partition, but is not yet known to be running.
    pub(crate) has_unconfirmed_owner: bool,
}

/// Asks how far another group reads a partition itself.
#[derive(Message)]
#[rtype(result = "Reach")]
pub(crate) struct ReachOfGroup {
    pub(crate) group: String,
    pub(crate) partition: TopicPartition,
}

/// The foreign retries that one group has in a chunk.
struct ForeignRetries {
    claim: Arc<OwnedPartition>,
    group: String,
    first: i64,
    /// The offsets after the first, in ascending order.
    later: Vec<i64>,
}

impl StreamQueue {
    /// Returns the batches of a retry topic's chunk before its first foreign retry. If there is none, the
    /// partition waits until that retry may be passed over.
    pub(crate) fn admit_own_retries(
        &mut self,
        mut chunk: FetchedChunk,
        ctx: &mut Context<Self>,
    ) -> Option<FetchedChunk> {
        if chunk.is_screened {
            return Some(chunk);
        }
        let Some(member) = self.parts.other_groups.clone() else { return Some(chunk) };
        let Some(foreign) = self.first_foreign_retries(&chunk) else {
            chunk.is_screened = true;
            return Some(chunk);
        };

        let batch = dated_batches(&chunk.records, foreign.first).next();
        if let Some(batch) = batch.filter(|batch| batch.base_offset > chunk.fetch_offset) {
            let rest = chunk.split_off(batch.position, batch.base_offset);
            self.queues.put_back(rest);
            chunk.is_screened = true;
            return Some(chunk);
        }

        let passed_over = foreign.pass_over(member, self.report.clone(), self.group().to_owned());
        self.hold_back(&chunk, passed_over, ctx);
        None
    }

    /// Finds the chunk's first foreign retry that is not given up, and the others of the same group. The
    /// names in `troupe.former.group.ids` count as this group.
    fn first_foreign_retries(&self, chunk: &FetchedChunk) -> Option<ForeignRetries> {
        let handling = self.parts.handler.as_ref()?.handling();
        let mut own_names = vec![&*handling.settings.group];
        own_names.extend(handling.settings.former_groups.iter());

        let claim = &chunk.partition;
        let options = &self.parts.options;
        let offsets = chunk.fetch_offset.max(claim.positions.acked())..chunk.next_offset;
        let mut found: Option<ForeignRetries> = None;
        for_each_record(chunk, options, &mut options.decompressor(), offsets, |record| {
            let Some(group) = group_other_than(record.headers(), &own_names) else { return };
            let offset = record.offset();
            if claim.omits(offset).is_some() {
                return;
            }

            match &mut found {
                Some(retries) if retries.group == group => retries.later.push(offset),
                Some(_) => {}
                None => {
                    let claim = Arc::clone(claim);
                    found = Some(ForeignRetries { claim, group, first: offset, later: Vec::new() });
                }
            }
        });
        found
    }
}

impl ForeignRetries {
    /// Waits until the group reads the first retry itself, and gives up each one that it reads. Meanwhile the
    /// partition is reported as stopped, unless a member of that group may own it.
    async fn pass_over(self, member: WeakRecipient<ReachOfGroup>, report: StreamReport, own_group: String) {
        let mut is_stop_logged = false;
        let mut is_wait_logged = false;

        loop {
            let reach = self.reach(&member).await;
            if self.first < reach.end {
                return self.exclude_below(reach.end, &report);
            }

            if !reach.has_unconfirmed_owner {
                let stop = self.report_stop();
                if !is_stop_logged {
                    is_stop_logged = true;
                    let advice = stop.advice(&own_group);
                    tracing::error!(failure = %stop, %advice, "{PARTITION_STOPPED}");
                }
            } else if !is_wait_logged {
                is_wait_logged = true;
                tracing::warn!(
                    partition = %self.claim.topic_partition,
                    offset = self.first,
                    other_group = self.group,
                    "a retry of another group waits until that group has committed past it or is known to \
                     be running; give each group its own retry topics"
                );
            }
            sleep(ASK_INTERVAL).await;
        }
    }

    async fn reach(&self, member: &WeakRecipient<ReachOfGroup>) -> Reach {
        let partition = self.claim.topic_partition.clone();
        let question = ReachOfGroup { group: self.group.clone(), partition };

        // The member's address is not kept, because that would keep the member from ending.
        let Some(reply) = member.upgrade().map(|member| member.send(question)) else {
            return Reach::default();
        };
        reply.await.unwrap_or_default()
    }

    fn report_stop(&self) -> Failure {
        let group = &self.group;
        let why = format!(
            "the record is a retry of group {group:?}, which neither reads this partition nor has committed \
             past it. If that was the name of this group, add it to troupe.former.group.ids; otherwise start \
             that group, or skip the record"
        );
        let stop = Failure { partition: Arc::clone(&self.claim), offset: self.first, why, attempts: 1 };

        self.claim.problems.set_retry(stop.offset, stop.attempts, &stop.why);
        self.claim.problems.report_stopped(stop.offset);
        stop.name();
        stop
    }

    /// Keeps the retries below `reach`, of which the first is one, from being delivered.
    fn exclude_below(self, reach: i64, report: &StreamReport) {
        let Self { claim, group, first, mut later } = self;
        later.retain(|offset| *offset < reach);

        claim.problems.clear_retry(first);
        claim.exclude(first);
        for offset in &later {
            claim.exclude(*offset);
        }

        let records = 1 + later.len() as u64;
        let last = later.last().copied().unwrap_or(first);
        let why = format!(
            "the record is a retry of group {group:?}, which reads it itself; give each group its own retry \
             topics"
        );
        tracing::warn!(
            partition = %claim.topic_partition,
            records,
            last,
            why,
            "retries of another group are skipped"
        );
        report.count_skipped(records, Failure { partition: claim, offset: last, why, attempts: 0 });
    }
}
