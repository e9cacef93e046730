//! Brings the output, the dead letters and the retries of claims from their outboxes to a writer.
//!
//! The collector takes a claim's records only under its lease, and drops what is unsent when the claim ends.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use kafka_troupe_proto::producer::{Batch, Ticket};
use kafka_troupe_proto::progress::Taken;
use kafka_troupe_proto::{OutputProblem, TopicPartition};

use super::{Announced, Ledger, Source, Writer};
use crate::base::supervise::Slot;
use crate::base::sync::lock;
use crate::data::registry::{Binding, OwnedPartition};

/// How often claims with unstored output are checked for their end or a renewed lease.
pub(crate) const REVIEW: Duration = Duration::from_millis(100);

/// The outboxes that one writer serves.
#[derive(Debug)]
pub(crate) struct Collector {
    /// The upper half of this collector's senders. It is never 0.
    id: u32,
    bindings: AtomicU32,
    writer: Slot<Writer>,
    linger: Duration,
    max_bytes: usize,
    /// The claims that have released records since the last collection. An outbox adds to this under its own lock.
    announced: Mutex<Vec<(u64, Weak<OwnedPartition>)>>,
    /// The claims that have unstored output, by sender.
    claims: Mutex<BTreeMap<u64, Weak<OwnedPartition>>>,
}

impl Collector {
    pub(crate) fn new(writer: Slot<Writer>, linger: Duration, max_bytes: usize) -> Arc<Self> {
        static IDS: AtomicU32 = AtomicU32::new(1);
        Arc::new(Self {
            id: IDS.fetch_add(1, Relaxed),
            bindings: AtomicU32::new(0),
            writer,
            linger,
            max_bytes,
            announced: Mutex::default(),
            claims: Mutex::default(),
        })
    }

    /// Tells collectors apart.
    #[inline]
    pub(crate) fn id(&self) -> u32 {
        self.id
    }

    pub(crate) fn writer(&self) -> &Slot<Writer> {
        &self.writer
    }

    /// Makes the writer collect and send now.
    pub(crate) fn wake(&self) {
        self.writer.do_send(Announced::NOW);
    }

    #[cold]
    pub(crate) fn bind(self: &Arc<Self>, claim: &Arc<OwnedPartition>) -> Binding {
        let sender = u64::from(self.id) << 32 | u64::from(self.bindings.fetch_add(1, Relaxed));
        let (this, claim) = (Arc::clone(self), Arc::downgrade(claim));
        let announce = Arc::new(move |may_linger: bool| {
            let mut announced = lock(&this.announced);
            announced.push((sender, claim.clone()));
            if !may_linger {
                this.wake();
            } else if announced.len() == 1 {
                this.writer.do_send(Announced { linger: this.linger });
            }
        });
        Binding { collector: self.id, sender, announce, max_bytes: self.max_bytes }
    }

    /// Returns the claims that have unstored output. Those that have ended are forgotten, and passed to `ended`.
    pub(crate) fn review(
        &self,
        mut ended: impl FnMut(Option<Arc<OwnedPartition>>),
    ) -> Vec<Arc<OwnedPartition>> {
        let announced = std::mem::take(&mut *lock(&self.announced));
        let mut claims = lock(&self.claims);
        claims.extend(announced);
        claims.retain(|_, claim| match claim.upgrade() {
            Some(claim) if !claim.gate.has_ended() => claim.has_unstored_output(),
            claim => {
                ended(claim);
                false
            }
        });
        claims.values().filter_map(Weak::upgrade).collect()
    }

    /// Queues what was taken from a claim's outbox.
    pub(crate) fn push(&self, ledger: &mut Ledger, claim: &Arc<OwnedPartition>, sender: u64, taken: &Taken) {
        lock(&self.claims).insert(sender, Arc::downgrade(claim));
        ledger.push(Ticket { sender, number: taken.numbers.start }, &taken.blocks);
    }

    fn claim_of(&self, sender: u64) -> Option<Arc<OwnedPartition>> {
        lock(&self.claims).get(&sender)?.upgrade()
    }

    fn drop_orphans(&self, ledger: &mut Ledger) {
        let claims = lock(&self.claims);
        ledger.producer.retain(|it| it.sender >> 32 != u64::from(self.id) || claims.contains_key(&it.sender));
    }

    /// Drops a rejected record that is given up, unless another attempt may just be storing it.
    pub(crate) fn drop_rejected(&self, ledger: &mut Ledger, claim: &OwnedPartition) {
        let Some(ticket) = claim.positions.with(|outbox| outbox.given_up_output(self.id)) else { return };
        if !ledger.producer.drop_rejected(ticket) {
            return;
        }

        if let Some(total) = claim.positions.with(|outbox| outbox.discarded_total()) {
            ledger.status.discarded_records += 1;
            tracing::error!(partition = %claim.topic_partition, from = total.offset, why = total.why, "a rejected total is discarded");
        }

        // an outbox remembers only its first failure
        ledger.producer.retry_rejected();
        claim.positions.report(|outbox| outbox.stored([ticket.number].into_iter()));
    }

    /// Whether all these failed records are totals that will be dropped.
    pub(crate) fn discards(&self, tickets: &[Ticket], problem: &OutputProblem) -> bool {
        tickets.iter().all(|ticket| {
            let claim = self.claim_of(ticket.sender);
            claim.is_some_and(|claim| claim.positions.with(|outbox| outbox.discards(ticket.number, problem)))
        })
    }
}

impl Source for Collector {
    fn collect(&self, ledger: &mut Ledger) -> Option<Duration> {
        let mut has_orphans = false;
        let claims = self.review(|ended| {
            has_orphans = true;
            // frees the records
            ended.inspect(|claim| _ = claim.positions.with(|it| it.take(self.id)));
        });
        // first, because the backoff of orphans must not delay new records
        if has_orphans {
            self.drop_orphans(ledger);
        }
        for claim in claims.iter().filter(|it| it.gate.is_leased()) {
            self.drop_rejected(ledger, claim);
            if let Some((sender, taken)) = claim.positions.with(|it| it.take(self.id)) {
                self.push(ledger, claim, sender, &taken);
            }
        }
        (!claims.is_empty()).then_some(REVIEW)
    }

    fn answered(&self, ledger: &mut Ledger, has_failed: bool, _: Duration) {
        // a claim may have ended while its batch was in flight
        if has_failed {
            self.drop_orphans(ledger);
        }
    }

    fn stored(&self, ledger: &mut Ledger, batch: &Batch, _: &TopicPartition, _: Option<i64>) {
        let mut tickets = batch.tickets().peekable();
        while let Some(&Ticket { sender, .. }) = tickets.peek() {
            let numbers = std::iter::from_fn(|| Some(tickets.next_if(|it| it.sender == sender)?.number));
            let Some(claim) = self.claim_of(sender) else {
                numbers.for_each(drop);
                continue;
            };
            for letter in claim.positions.report(|it| it.stored(numbers)) {
                ledger.letter_stored(letter.is_retry());
                letter.count(&claim);
                if !claim.is_transactional() {
                    letter.log(&claim);
                }
            }
        }
    }

    fn failed(&self, ledger: &mut Ledger, topic: &Arc<str>, tickets: &[Ticket], problem: &OutputProblem) {
        let mut senders = BTreeSet::new();
        for Ticket { sender, number } in tickets.iter().filter(|it| senders.insert(it.sender)) {
            let Some(claim) = self.claim_of(*sender) else { continue };
            let letter = claim.output_failed(*number, topic, problem);
            match letter {
                // requests that overlap displace each other's verification; an abort names a lasting cause
                _ if matches!(problem, OutputProblem::Unverified { .. }) => {}
                Some(error) => ledger.letter_failed(topic, error),
                None => ledger.warn(topic, problem),
            }
        }
    }
}
