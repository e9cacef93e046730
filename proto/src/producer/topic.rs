//! Chooses the partitions of one topic's records, and keeps its metadata fresh.

use std::num::NonZeroU32;
use std::sync::Arc;

use super::batch::{Batch, Batches, Queued};
use super::outgoing::Target;
use super::partition::Partition;
use super::{BATCH_BYTES, Backoff, Effect, Interest, Leaders, OutputProblem, Shared, Ticket};
use crate::{Partitioner, TopicPartition};

/// The age at which the metadata of a topic in use is refreshed.
const REFRESH_MS: u64 = 30_000;
/// Records without a key stay with one partition for this many bytes, as in the Java producer.
const STICKY_BYTES: usize = 16 << 10;

/// The unstored records of one topic, and what is known of its partitions.
pub(super) struct Topic {
    name: Arc<str>,
    pub(super) partitions: Vec<Partition>,
    /// The partitions that the topic no longer has, the lowest last. They have no records, but keep their
    /// sequences.
    ///
    /// If stale metadata has hidden partition 3, that partition returns. At sequence 0 of the same epoch, its
    /// leader could take a new batch for a duplicate of the first, and confirm it without storing it.
    retired: Vec<Partition>,
    /// Since when each successful lookup has shown fewer partitions than `partitions` has.
    fewer_since: Option<u64>,

    /// Records that wait for the topic or for their partition to be found.
    unrouted: Batches,
    /// Delays the next lookup for the unrouted records.
    backoff: Backoff,
    refresh_at: u64,
    /// When the topic got its last record.
    pub(super) used_at: u64,
    pub(super) is_looking_up: bool,
    sticky: StickyPartition,
}

/// The partition that currently gets the records without a key.
struct StickyPartition {
    index: usize,
    bytes_left: usize,
}

impl Topic {
    /// `seed` decides at which partition the records without a key begin.
    pub(super) fn new(name: Arc<str>, seed: u16) -> Self {
        Self {
            name,
            partitions: Vec::new(),
            retired: Vec::new(),
            fewer_since: None,
            unrouted: Batches::default(),
            backoff: Backoff::default(),
            refresh_at: 0,
            used_at: 0,
            is_looking_up: false,
            sticky: StickyPartition { index: seed.into(), bytes_left: 0 },
        }
    }

    #[inline(always)]
    pub(super) fn push(&mut self, record: Queued<'_>, partitioner: Partitioner) {
        match self.choose(record, partitioner) {
            Some(index) => self.partitions[index].push(record),
            None => self.unrouted.push(record, BATCH_BYTES),
        }
    }

    /// The index of a record's partition, or `None` if the topic is not known to have that partition.
    #[inline(always)]
    fn choose(&mut self, record: Queued<'_>, partitioner: Partitioner) -> Option<usize> {
        let count = NonZeroU32::new(self.partitions.len() as u32)?;

        let index = match (record.target, record.key()) {
            (Target::Exactly(partition), _) => partition,
            (Target::Modulo(number) | Target::Letter(number), _) => {
                number.rem_euclid(count.get().cast_signed())
            }
            (Target::ByKey, Some(key)) if !key.is_empty() || partitioner != Partitioner::Crc32 => {
                partitioner.partition_of(key, count)
            }
            (Target::ByKey, _) => return Some(self.choose_sticky(record.body.len(), count.get() as usize)),
        };

        (index.cast_unsigned() < count.get()).then_some(index as usize)
    }

    /// Chooses among `count` partitions for a record of `bytes` without a key.
    fn choose_sticky(&mut self, bytes: usize, count: usize) -> usize {
        let is_available = |index: &usize| {
            let partition = &self.partitions[*index];
            partition.leader.is_some() && partition.backoff.failures == 0
        };

        let sticky = &mut self.sticky;
        if sticky.bytes_left == 0 || sticky.index >= count || !is_available(&sticky.index) {
            let next_available = (1..=count).map(|step| (sticky.index + step) % count).find(is_available);
            sticky.index = next_available.unwrap_or(sticky.index % count);
            sticky.bytes_left = STICKY_BYTES;
        }

        sticky.bytes_left = sticky.bytes_left.saturating_sub(bytes);
        sticky.index
    }

    /// Whether the topic has no records, and metadata that is too old to route the next ones.
    pub(super) fn is_idle(&self, now: u64) -> bool {
        now >= self.refresh_at + REFRESH_MS && !self.is_looking_up && self.batches().next().is_none()
    }

    /// Advances the partitions to the current time, and requests a lookup if one is needed. Returns when the
    /// next wait ends.
    pub(super) fn tick(&mut self, shared: &mut Shared) -> Option<u64> {
        let now = shared.now;

        // A transactional producer keeps an idle topic for its sequences, so the metadata is refreshed even
        // without records.
        let forced_refresh = shared.transaction.is_some().then_some(self.refresh_at);

        let partition_waits = self.partitions.iter_mut().flat_map(|partition| partition.tick(now));
        let waits = partition_waits.chain([self.backoff.until]).chain(forced_refresh);
        let next_wait_end = waits.filter(|end| *end > now).min();

        let is_due = self.is_due(now) || forced_refresh.is_some_and(|at| at <= now);
        let needs_metadata = |partition: &Partition| {
            partition.is_due(now) && (partition.leader.is_none() || self.refresh_at <= now)
        };
        if !self.is_looking_up && (is_due || self.partitions.iter().any(needs_metadata)) {
            self.is_looking_up = true;
            shared.effects.push(Effect::LookUp(Arc::clone(&self.name)));
        }

        next_wait_end
    }

    pub(super) fn batches(&self) -> impl Iterator<Item = &Batch> {
        self.batches_except(|_| false)
    }

    /// The unrouted batches, and those of the partitions that are not left out.
    pub(super) fn batches_except(
        &self,
        is_left_out: impl Fn(&Partition) -> bool,
    ) -> impl Iterator<Item = &Batch> {
        let partitions = self.partitions.iter().filter(move |partition| !is_left_out(partition));
        partitions.flat_map(Partition::batches).chain(&self.unrouted.queue)
    }

    /// The number of batches in the longest queue, if all unrouted ones were to join it.
    pub(super) fn depth(&self) -> usize {
        let longest = self.partitions.iter().map(|partition| partition.batches().count()).max();
        longest.unwrap_or(0) + self.unrouted.queue.len()
    }

    /// Whether unrouted records need a lookup.
    fn is_due(&self, now: u64) -> bool {
        !self.unrouted.queue.is_empty() && self.backoff.until <= now
    }

    /// Applies the result of a lookup, and reports a failure for the records that still have no leader.
    pub(super) fn looked_up(&mut self, leaders: Leaders, shared: &mut Shared) {
        self.is_looking_up = false;
        self.refresh_at = shared.now + REFRESH_MS;

        match &leaders {
            Ok(leaders) => self.resize(leaders, shared),
            // The leaders that are known would accept the records.
            Err(OutputProblem::UnsafeTopic { .. }) => {
                self.partitions.iter_mut().for_each(|partition| partition.leader = None);
            }
            Err(_) => {}
        }

        for (index, partition) in self.partitions.iter_mut().enumerate() {
            let problem = match leaders.as_ref().map(|leaders| leaders.get(index)) {
                Ok(Some(Ok(_))) => continue,
                Ok(Some(Err(why))) => OutputProblem::NoLeader { why: why.clone() },
                Ok(None) => {
                    OutputProblem::NoLeader { why: format!("partition {index} is not in the metadata") }
                }
                Err(problem) => problem.clone(),
            };
            if partition.leader.is_none() && partition.is_due(shared.now) {
                partition.fail(problem, shared);
            }
        }

        if self.is_due(shared.now) {
            let problem = match leaders {
                Ok(leaders) => OutputProblem::UnknownPartition { partitions: leaders.len() },
                Err(problem) => problem,
            };
            let tickets = self.unrouted.queue.iter().flat_map(Batch::tickets).collect();
            shared.effects.push(Effect::Failed { topic: Arc::clone(&self.name), tickets, problem });
            self.backoff.failed(shared);
        }
    }

    /// Adopts the partitions and their leaders, and routes the records that had none.
    fn resize(&mut self, leaders: &[Result<i32, String>], shared: &mut Shared) {
        let mut to_route = Vec::new();

        let has_fewer = leaders.len() < self.partitions.len();
        self.fewer_since = has_fewer.then(|| self.fewer_since.unwrap_or(shared.now));

        if self.has_shrunk_to(leaders.len(), shared.now) {
            let mut surplus = self.partitions.split_off(leaders.len());
            to_route.extend(surplus.iter_mut().map(|partition| partition.retire(shared)));
            self.retired.extend(surplus.into_iter().rev());
            self.fewer_since = None;
        }

        for index in self.partitions.len()..leaders.len() {
            let partition = self.retired.pop().unwrap_or_else(|| {
                let key = TopicPartition::new(Arc::clone(&self.name), index as i32);
                Partition::new(key, shared.batch_bytes)
            });
            self.partitions.push(partition);
        }
        for (partition, leader) in self.partitions.iter_mut().zip(leaders) {
            partition.leader = leader.as_ref().ok().copied();
        }

        to_route.push(std::mem::take(&mut self.unrouted));
        for mut batches in to_route {
            batches.rebuild(|_, record| self.push(record, shared.partitioner));
        }
    }

    /// Whether to believe metadata that shows only `count` partitions.
    ///
    /// If the topic had 8 partitions and the metadata shows 4, that may be stale. The topic counts as
    /// recreated once one of the partitions 4 to 7 has failed, or the next refresh has shown fewer too.
    fn has_shrunk_to(&self, count: usize, now: u64) -> bool {
        let surplus = self.partitions.get(count..).unwrap_or_default();
        let has_failed = surplus.iter().any(|partition| partition.backoff.failures > 0);
        let has_lasted = self.fewer_since.is_some_and(|since| now >= since + REFRESH_MS);

        (has_failed || has_lasted) && surplus.iter().all(|partition| partition.awaited_broker().is_none())
    }

    pub(super) fn drop_rejected(&mut self, ticket: Ticket) -> bool {
        let bound = Ticket { number: ticket.number + 1, ..ticket };
        let has_ticket = |batch: &Batch| batch.tickets_before(bound).any(|other| other == ticket);
        if !self.unrouted.queue.iter().any(has_ticket) {
            return self.partitions.iter_mut().any(|partition| partition.drop_rejected(ticket));
        }

        self.unrouted.retain(Interest { bound, is_waiting: &|other| other != ticket });
        self.backoff = Backoff::default();
        true
    }

    pub(super) fn retain(&mut self, interest: Interest<'_>, shared: &mut Shared) {
        for partition in &mut self.partitions {
            partition.retain(interest, shared);
        }

        self.unrouted.retain(interest);
        if self.unrouted.queue.is_empty() {
            self.backoff = Backoff::default();
        }
    }
}
