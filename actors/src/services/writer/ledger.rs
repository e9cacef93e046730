//! The writer's state that survives its restarts: the unstored records, who waits for them, and the counters.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use kafka_troupe_proto::producer::{Batch, Effect, Packing, Producer, Ticket};
use kafka_troupe_proto::schemas::status::v1::DeadLetters;
use kafka_troupe_proto::{OutputProblem, Partitioner};
use tokio::sync::mpsc::UnboundedSender;
use tokio::time::Instant;

use super::transaction::Transacting;
use super::{TransactionStatus, Written};
use crate::base::clock;
use crate::clients::brokers::BrokerAddress;
use crate::data::registry::{Outbox, OwnedPartition};

/// What a member has written: the records of its [`Output`](super::Output), its dead letters and its retries.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct OutputStatus {
    /// The records that brokers have stored since the member started.
    pub records: u64,
    /// The size of those records before compression.
    pub bytes: u64,
    /// How many of those records went to retry topics.
    pub retry_records: u64,
    /// Failed attempts to write a batch or to find its leader.
    pub failures: u64,
    /// The records that the writer has taken and brokers have not confirmed.
    pub unstored_records: u64,
    /// The size of the unstored records before compression.
    pub unstored_bytes: u64,
    /// Whether brokers recognise a batch that is sent again. `None` before the first write.
    pub is_idempotent: Option<bool>,
    /// The last failure, until its topic stores a record.
    pub last_error: Option<String>,
    /// `None` without `troupe.exactly.once`. The counts above include the records of aborted transactions.
    pub transactions: Option<TransactionStatus>,
}

/// Receives each failed attempt at one record, and then its location.
pub(super) type Caller = UnboundedSender<Result<Written, OutputProblem>>;

pub(crate) struct Ledger {
    pub(crate) producer: Producer,
    /// Unused unless `is_transactional`.
    pub(crate) transaction: Transacting,
    pub(super) is_transactional: bool,
    /// The origin of the producer's clock.
    pub(super) began: Instant,
    pub(super) brokers: BTreeMap<i32, BrokerAddress>,
    /// The claims that have unstored output, by sender.
    pub(super) claims: BTreeMap<u64, Weak<OwnedPartition>>,
    pub(super) callers: BTreeMap<u64, Caller>,
    /// The producer may hold records that nobody waits for.
    pub(super) has_orphans: bool,
    /// A push has dropped orphans since the last poll.
    has_swept: bool,
    /// The topic of the last error.
    failing: Arc<str>,
    pub(crate) status: OutputStatus,
    pub(crate) letters: DeadLetters,
}

impl Ledger {
    pub(super) fn new(partitioner: Partitioner, backoff: Duration) -> Self {
        let producer = Producer::new(partitioner, backoff.as_millis().clamp(1, u32::MAX.into()) as u64);
        let (brokers, claims, callers, has_orphans, has_swept, failing, status, letters) = Default::default();
        Self {
            producer,
            transaction: Transacting::default(),
            is_transactional: false,
            began: Instant::now(),
            brokers,
            claims,
            callers,
            has_orphans,
            has_swept,
            failing,
            status,
            letters,
        }
    }

    pub(super) fn push(
        &mut self,
        mut next: Ticket,
        blocks: impl IntoIterator<Item = Vec<u8>>,
        packing: Packing,
    ) {
        // the backoff of orphans must not delay new records, but a sweep for each push would take quadratic time
        if self.has_orphans && !std::mem::replace(&mut self.has_swept, true) {
            self.drop_orphans();
        }
        let now = clock::millis(clock::now());
        blocks.into_iter().for_each(|records| self.producer.push(&mut next, &records, packing, now));
    }

    /// Forgets the claims that have ended or have nothing unstored.
    pub(super) fn review_claims(&mut self) {
        self.claims.retain(|_, claim| match claim.upgrade() {
            Some(claim) if !claim.gate.has_ended() => claim.has_unstored_output(),
            ended => {
                // frees the records; the final commit of a transactional claim still takes them
                if let Some(claim) = ended.filter(|it| !it.is_transactional()) {
                    claim.positions.with(Outbox::take);
                }
                self.has_orphans = true;
                false
            }
        });
    }

    /// Drops the unsent records that nobody waits for, and polls the producer.
    pub(super) fn poll(&mut self) -> (Vec<Effect>, Option<u64>) {
        self.has_swept = false;
        self.drop_orphans();
        self.producer.poll()
    }

    fn drop_orphans(&mut self) {
        // a transaction needs all its records, or else is aborted
        if std::mem::take(&mut self.has_orphans) && !self.is_transactional {
            self.producer
                .retain(|sender| self.claims.contains_key(&sender) || self.callers.contains_key(&sender));
        }
    }

    pub(super) fn stored(&mut self, batch: &Batch, topic: &str, partition: i32, offset: Option<i64>) {
        self.status.records += batch.tickets().len() as u64;
        self.status.bytes += batch.bytes() as u64;
        self.status.last_error.take_if(|_| *self.failing == *topic);
        let mut tickets = batch.tickets().zip(0..).peekable();
        while let Some((Ticket { sender, number }, index)) = tickets.next() {
            if let Some(claim) = self.claims.get(&sender).and_then(Weak::upgrade) {
                let more =
                    std::iter::from_fn(|| Some(tickets.next_if(|(it, _)| it.sender == sender)?.0.number));
                claim.positions.report(|it| it.stored(std::iter::once(number).chain(more)));
            } else if let Some(caller) = self.callers.remove(&sender) {
                let _ = caller
                    .send(Ok(Written { partition, offset: offset.map(|first| first.saturating_add(index)) }));
            }
        }
    }

    /// Tells the senders of a failure. Returns whether a claim is among them.
    pub(super) fn failed(&mut self, tickets: &[Ticket], topic: &Arc<str>, problem: &OutputProblem) -> bool {
        self.status.failures += 1;
        self.status.last_error = Some(format!("cannot write to topic {topic}: {problem}"));
        self.failing = Arc::clone(topic);
        let is_of_epoch = matches!(problem, OutputProblem::Refused { error, .. } if error.ends_transaction());
        if self.is_transactional && (is_of_epoch || problem.is_lasting()) {
            self.transaction.failure = self.transaction.failure.take().or(self.status.last_error.clone());
            if is_of_epoch {
                return false;
            }
        }
        for Ticket { sender, number } in tickets {
            if let Some(claim) = self.claims.get(sender).and_then(Weak::upgrade) {
                claim.output_failed(*number, topic, problem);
            } else if self.callers.get(sender).is_some_and(|it| it.send(Err(problem.clone())).is_err()) {
                // the caller has left without reaching this instance of the writer
                self.has_orphans |= self.callers.remove(sender).is_some();
            }
        }
        tickets.iter().any(|it| self.claims.contains_key(&it.sender))
    }

    pub(crate) fn describe(&self) -> OutputStatus {
        let mut status = self.status.clone();
        for batch in self.producer.batches() {
            status.unstored_records += batch.tickets().len() as u64;
            status.unstored_bytes += batch.bytes() as u64;
        }
        status.is_idempotent = status.is_idempotent.map(|it| it && !self.producer.has_legacy_topic());
        status.transactions = self.is_transactional.then(|| self.transaction.status.clone());
        status
    }
}

#[cfg(test)]
mod tests {
    use kafka_troupe_proto::Outgoing;
    use kafka_troupe_proto::kafka::compression::Compression;

    use super::*;

    #[test]
    fn a_burst_of_abandoned_records_is_swept_once_before_the_poll() {
        let (mut ledger, mut record) = (Ledger::new(Partitioner::Murmur2, Duration::ZERO), Vec::new());
        Outgoing::to("t").encode(&mut record);
        let packing = Packing { codec: Compression::None, from_magic: 0 };
        for _ in 0..2 {
            for sender in 0..10 {
                ledger.push(Ticket { sender, number: 0 }, [record.clone()], packing);
                ledger.has_orphans = true;
            }
            assert_eq!(ledger.describe().unstored_records, 9);
            ledger.poll();
            assert_eq!(ledger.describe().unstored_records, 0);
        }
    }
}
