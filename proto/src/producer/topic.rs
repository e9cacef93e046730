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

pub(super) struct Topic {
    name: Arc<str>,
    pub(super) partitions: Vec<Partition>,

    /// Records that wait for the topic or for their partition to be found.
    unrouted: Batches,
    backoff: Backoff,
    refresh_at: u64,
    pub(super) is_looking_up: bool,
    /// The partition for records without a key, and the bytes that it still gets.
    sticky: (usize, usize),
}

impl Topic {
    pub(super) fn new(name: Arc<str>, seed: u16) -> Self {
        let (partitions, unrouted, backoff, refresh_at, is_looking_up) = Default::default();
        Self { name, partitions, unrouted, backoff, refresh_at, is_looking_up, sticky: (seed.into(), 0) }
    }

    #[inline(always)]
    pub(super) fn push(&mut self, record: Queued<'_>, partitioner: Partitioner) {
        match self.choose(record, partitioner) {
            Some(index) => self.partitions[index].push(record),
            None => self.unrouted.push(record, BATCH_BYTES),
        }
    }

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
            (Target::ByKey, _) => return Some(self.stick(record.body.len(), count.get() as usize)),
        };
        (index.cast_unsigned() < count.get()).then_some(index as usize)
    }

    fn stick(&mut self, bytes: usize, count: usize) -> usize {
        let is_available =
            |at: &usize| self.partitions[*at].leader.is_some() && self.partitions[*at].backoff.failures == 0;
        let (at, left) = &mut self.sticky;
        if *left == 0 || *at >= count || !is_available(at) {
            let available = (1..=count).map(|step| (*at + step) % count).find(is_available);
            (*at, *left) = (available.unwrap_or(*at % count), STICKY_BYTES);
        }
        *left = left.saturating_sub(bytes);
        *at
    }

    /// Whether the topic has no records, and metadata that is too old to route the next ones.
    pub(super) fn is_idle(&self, now: u64) -> bool {
        now >= self.refresh_at + REFRESH_MS && !self.is_looking_up && self.batches().next().is_none()
    }

    /// Requests a lookup if one is needed, and returns when the next wait ends.
    pub(super) fn tick(&mut self, shared: &mut Shared) -> Option<u64> {
        let now = shared.now;
        let waits = self.partitions.iter_mut().flat_map(|it| it.tick(now)).chain([self.backoff.until]);
        // an idle topic keeps its sequences in a transaction, so its metadata must not grow old
        let refresh_at = shared.transaction.as_ref().map(|_| self.refresh_at);
        let next = waits.chain(refresh_at).filter(|at| *at > now).min();
        let is_due = self.is_due(now) || refresh_at.is_some_and(|at| at <= now);
        let lacks_leader = |it: &Partition| it.is_due(now) && (it.leader.is_none() || self.refresh_at <= now);
        if !self.is_looking_up && (is_due || self.partitions.iter().any(lacks_leader)) {
            self.is_looking_up = true;
            shared.effects.push(Effect::LookUp(Arc::clone(&self.name)));
        }
        next
    }

    pub(super) fn batches(&self) -> impl Iterator<Item = &Batch> {
        self.partitions.iter().flat_map(Partition::batches).chain(&self.unrouted.queue)
    }

    pub(super) fn depth(&self) -> usize {
        self.partitions.iter().map(|it| it.batches().count()).max().unwrap_or(0) + self.unrouted.queue.len()
    }

    fn is_due(&self, now: u64) -> bool {
        !self.unrouted.queue.is_empty() && self.backoff.until <= now
    }

    pub(super) fn looked_up(&mut self, leaders: Leaders, shared: &mut Shared) {
        (self.is_looking_up, self.refresh_at) = (false, shared.now + REFRESH_MS);
        if let Ok(leaders) = &leaders {
            self.resize(leaders, shared);
        }
        for (index, partition) in self.partitions.iter_mut().enumerate() {
            let problem = match leaders.as_ref().map(|it| it.get(index)) {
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
            let problem =
                leaders.map_or_else(|it| it, |it| OutputProblem::UnknownPartition { partitions: it.len() });
            let tickets = self.unrouted.queue.iter().flat_map(Batch::tickets).collect();
            shared.effects.push(Effect::Failed { topic: Arc::clone(&self.name), tickets, problem });
            self.backoff.failed(shared);
        }
    }

    /// Adopts the partitions and their leaders, and routes the records that had none. A lower count may come from stale
    /// metadata, so it is believed only once a partition beyond it has failed: the topic was recreated.
    fn resize(&mut self, leaders: &[Result<i32, String>], shared: &mut Shared) {
        let (mut waiting, beyond) = (Vec::new(), self.partitions.get(leaders.len()..).unwrap_or_default());
        if beyond.iter().any(|it| it.backoff.failures > 0) && beyond.iter().all(|it| it.awaited().is_none()) {
            waiting.extend(self.partitions.drain(leaders.len()..).map(|it| it.into_batches(shared)));
        }
        let added = (self.partitions.len()..leaders.len())
            .map(|it| TopicPartition::new(Arc::clone(&self.name), it as i32));
        self.partitions.extend(added.map(|key| Partition::new(key, shared.batch_bytes)));
        self.partitions
            .iter_mut()
            .zip(leaders)
            .for_each(|(it, leader)| it.leader = leader.as_ref().ok().copied());
        waiting.push(std::mem::take(&mut self.unrouted));
        for mut batches in waiting {
            batches.rebuild(|_, record| self.push(record, shared.partitioner));
        }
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
        self.partitions.iter_mut().for_each(|partition| partition.retain(interest, shared));
        self.unrouted.retain(interest);
        if self.unrouted.queue.is_empty() {
            self.backoff = Backoff::default();
        }
    }
}
