//! Brings the output, the dead letters and the retries of claims from their outboxes to a writer.
//!
//! The collector takes a claim's records only under its lease, and drops what is unsent when the claim ends.
//!
//! A [`Ticket`] names a record by its *sender* and its number. An outbox gets its sender when it is *bound*
//! to the collector. An *orphan* is a record that is still in the producer after its claim has ended.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use kafka_troupe_proto::producer::{Batch, Ticket};
use kafka_troupe_proto::progress::Taken;
use kafka_troupe_proto::{OutputProblem, TopicPartition};

use super::{Announced, Source, Writer, WriterState};
use crate::base::supervise::Slot;
use crate::base::sync::lock;
use crate::data::registry::{Binding, OwnedPartition, TakenOutput};

/// How often claims with unstored output are checked for their end or a renewed lease.
pub(crate) const REVIEW_INTERVAL: Duration = Duration::from_millis(100);

/// The low bits of a [sender](Ticket::sender), which number a collector's bindings. The high bits are its id.
const BINDING_BITS: u32 = 32;

/// The outboxes that one writer serves.
#[derive(Debug)]
pub(crate) struct Collector {
    /// The upper half of this collector's senders. It is never 0, which is the sender of the writer's buffer.
    id: u32,
    /// How many outboxes were bound so far.
    bindings: AtomicU32,
    writer: Slot<Writer>,
    linger: Duration,
    max_bytes: usize,
    /// The claims that have released records since the last collection. An outbox adds to this under its own
    /// lock.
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

    /// Gives a claim's outbox a sender of its own, and a way to announce its records.
    #[cold]
    pub(crate) fn bind(self: &Arc<Self>, claim: &Arc<OwnedPartition>) -> Binding {
        let binding = self.bindings.fetch_add(1, Relaxed);
        let sender = (u64::from(self.id) << BINDING_BITS) | u64::from(binding);

        let this = Arc::clone(self);
        let claim = Arc::downgrade(claim);
        let announce = Arc::new(move |may_linger: bool| {
            let mut announced = lock(&this.announced);
            announced.push((sender, claim.clone()));

            if !may_linger {
                this.wake();
            } else if announced.len() == 1 {
                // The first announcement starts the linger for all that follow.
                this.writer.do_send(Announced { linger: this.linger });
            }
        });

        Binding { collector: self.id, sender, announce, max_bytes: self.max_bytes }
    }

    /// Returns the claims that have unstored output. Those that have ended are forgotten, and passed to
    /// `ended`.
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
    pub(crate) fn push(
        &self,
        writer: &mut WriterState,
        claim: &Arc<OwnedPartition>,
        sender: u64,
        taken: &Taken,
    ) {
        lock(&self.claims).insert(sender, Arc::downgrade(claim));
        writer.push(Ticket { sender, number: taken.numbers.start }, &taken.blocks);
    }

    fn claim_of(&self, sender: u64) -> Option<Arc<OwnedPartition>> {
        lock(&self.claims).get(&sender)?.upgrade()
    }

    /// Takes the records of claims that have ended out of the producer.
    fn drop_orphans(&self, writer: &mut WriterState) {
        let claims = lock(&self.claims);
        writer.producer.retain(|ticket| {
            let is_of_this_collector = ticket.sender >> BINDING_BITS == u64::from(self.id);
            !is_of_this_collector || claims.contains_key(&ticket.sender)
        });
    }

    /// Drops a rejected record that is given up, unless another attempt may just be storing it.
    pub(crate) fn drop_rejected(&self, writer: &mut WriterState, claim: &OwnedPartition) {
        let Some(ticket) = claim.positions.with(|outbox| outbox.given_up_output(self.id)) else { return };
        let is_dropped = writer.producer.drop_rejected(ticket);
        if !is_dropped {
            return;
        }

        if let Some(total) = claim.positions.with(|outbox| outbox.discarded_total()) {
            writer.status.discarded_records += 1;
            tracing::error!(
                partition = %claim.topic_partition,
                from = total.offset,
                why = total.why,
                "a rejected total is discarded"
            );
        }

        // An outbox remembers only its first failure, so any further rejection has to be reported again.
        writer.producer.retry_rejected();
        claim.positions.report(|outbox| {
            if let Some(spans) = outbox.spans() {
                spans.given_up(ticket.number);
            }
            outbox.stored([ticket.number].into_iter())
        });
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
    fn collect(&self, writer: &mut WriterState) -> Option<Duration> {
        let mut has_orphans = false;
        let claims = self.review(|ended| {
            has_orphans = true;
            if let Some(claim) = ended {
                // Taking the records frees them.
                let _ = claim.positions.with(|outbox| outbox.take(self.id));
            }
        });

        // Orphans are dropped first, because their backoff must not delay new records.
        if has_orphans {
            self.drop_orphans(writer);
        }

        for claim in &claims {
            if !claim.gate.is_leased() {
                continue;
            }

            self.drop_rejected(writer, claim);
            if let Some(TakenOutput { sender, taken }) = claim.positions.with(|outbox| outbox.take(self.id)) {
                self.push(writer, claim, sender, &taken);
            }
        }

        (!claims.is_empty()).then_some(REVIEW_INTERVAL)
    }

    fn answered(&self, writer: &mut WriterState, has_failed: bool, _: Duration) {
        // A claim may have ended while its batch was in flight.
        if has_failed {
            self.drop_orphans(writer);
        }
    }

    fn stored(
        &self,
        writer: &mut WriterState,
        batch: &Batch,
        partition: &TopicPartition,
        base_offset: Option<i64>,
    ) {
        let mut tickets = batch.tickets().peekable();

        // The consecutive records of one sender are reported together, so that its outbox is locked once for
        // them.
        while let Some(&Ticket { sender, .. }) = tickets.peek() {
            let index = batch.tickets().len() - tickets.len();
            let first_offset = base_offset.map(|base| base.saturating_add(index as i64));

            let of_sender = std::iter::from_fn(|| tickets.next_if(|ticket| ticket.sender == sender));
            let numbers = of_sender.map(|ticket| ticket.number);
            let Some(claim) = self.claim_of(sender) else {
                numbers.for_each(drop);
                continue;
            };

            let letters = claim.positions.report(|outbox| {
                if outbox.spans().is_none() {
                    return outbox.stored(numbers);
                }

                let numbers = Vec::from_iter(numbers);
                outbox.locate_spans(&numbers, partition.partition, first_offset);
                outbox.stored(numbers.into_iter())
            });

            // A restore after an abort begins behind these records.
            if claim.settings.changelog.as_ref() == Some(&partition.topic)
                && let Some(base) = base_offset
            {
                let end = base.saturating_add(batch.tickets().len() as i64);
                claim.positions.progress(|progress| progress.changelog_stored(end));
            }

            for letter in letters {
                writer.letter_stored(letter.is_retry());
                letter.count(&claim);
                // A transactional letter is logged when its transaction commits.
                if !claim.is_transactional() {
                    letter.log(&claim);
                }
            }
        }
    }

    fn failed(
        &self,
        writer: &mut WriterState,
        topic: &Arc<str>,
        tickets: &[Ticket],
        problem: &OutputProblem,
    ) {
        let mut senders = BTreeSet::new();

        for &Ticket { sender, number } in tickets {
            let is_first_of_sender = senders.insert(sender);
            if !is_first_of_sender {
                continue;
            }
            let Some(claim) = self.claim_of(sender) else { continue };
            let letter_error = claim.output_failed(number, topic, problem);

            // Overlapping requests displace each other's verification, which is not worth a log line. If the
            // cause lasts, the abort of the transaction names it.
            if matches!(problem, OutputProblem::Unverified { .. }) {
                continue;
            }

            match letter_error {
                Some(error) => writer.letter_failed(topic, error),
                None => writer.warn(topic, problem),
            }
        }
    }
}
