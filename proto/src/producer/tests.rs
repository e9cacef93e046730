//! The producer against a model of one partition's leader, under arbitrary failures.

use proptest::collection::vec;
use proptest::prelude::*;

use super::*;
use crate::ErrorCode;

/// The sender whose rejected records are dropped.
const IMPATIENT: usize = 3;

/// A producer with four senders, and the log of its only partition.
struct World {
    producer: Producer,
    now: u64,
    next: [Ticket; 4],
    /// Sender 0 can stop waiting.
    has_left: bool,
    rejected: Vec<Ticket>,
    /// The leader names the rejected records of a batch.
    names_records: bool,
    /// The rejected records of the impatient sender, as the producer has reported them.
    dropped: Vec<Ticket>,
    requests: VecDeque<Sending>,
    /// The sequence and the length of each appended batch.
    appended: Vec<(Sequence, usize)>,
    log: Vec<Ticket>,
    confirmed: Vec<Ticket>,
}

impl World {
    fn new() -> Self {
        let (now, has_left, rejected, names_records, dropped, requests, appended, log, confirmed) =
            Default::default();
        let (producer, next) = (
            Producer::new(Partitioner::Murmur2, Compression::None, 100)
                .with_impatient_sender(IMPATIENT as u64),
            [0, 1, 2, 3].map(|sender| Ticket { sender, number: 0 }),
        );
        Self {
            producer,
            now,
            next,
            has_left,
            rejected,
            names_records,
            dropped,
            requests,
            appended,
            log,
            confirmed,
        }
    }

    fn push(&mut self, sender: usize) {
        let mut record = Vec::new();
        Outgoing::to("t").value("x").encode(&mut record);
        self.producer.push(&mut self.next[sender], &record, 0);
    }

    fn wait(&mut self, millis: u64) {
        self.now += millis;
        self.producer.set_time(self.now);
        self.producer.retain(|it| it.sender > 0 || !self.has_left);
        while let Some(effects) = Some(self.producer.poll().0).filter(|it| !it.is_empty()) {
            for effect in effects {
                match effect {
                    Effect::LookUp(topic) => self.producer.looked_up(&topic, Ok(vec![Ok(0)])),
                    // the epochs of each id run out soon
                    Effect::Identify => self.producer.identified(Ok(Some((self.now as i64, i16::MAX - 4)))),
                    Effect::Produce { batches, .. } => self.requests.extend(batches),
                    Effect::Stored { batch, partition, .. } => {
                        self.confirmed.extend(batch.tickets());
                        self.producer.recycle(&partition, batch);
                    }
                    Effect::Failed { tickets, problem, .. } if problem.is_rejection() => {
                        self.dropped.extend(tickets.into_iter().filter(|it| it.sender == IMPATIENT as u64));
                    }
                    _ => {}
                }
            }
        }
    }

    /// Kafka's `UnifiedLog.append` and `ProducerAppendInfo.checkSequence`.
    fn append(&mut self, Sending { batch, sequence, .. }: &Sending) -> Result<(), OutputProblem> {
        let (sequence, count) = (sequence.unwrap(), batch.tickets().len());
        if count > 6 {
            return Err(OutputProblem::TooLarge { bytes: 0, error: ErrorCode::MessageTooLarge });
        } else if batch.tickets().any(|it| self.rejected.contains(&it)) {
            return Err(OutputProblem::Rejected {
                broker: String::new(),
                error: ErrorCode::InvalidRecord,
                why: String::new(),
            });
        }
        let mut known =
            self.appended.iter().rev().filter(|it| it.0.producer_id == sequence.producer_id).take(5);
        match known.clone().next() {
            _ if known.any(|it| *it == (sequence, count)) => return Ok(()),
            Some((last, count))
                if last.after(*count) != sequence && (sequence.epoch <= last.epoch || sequence.base > 0) =>
            {
                return Err(OutputProblem::refused("", ErrorCode::OutOfOrderSequenceNumber));
            }
            _ => self.appended.push((sequence, count)),
        }
        self.log.extend(batch.tickets());
        Ok(())
    }

    fn answer(&mut self, is_applied: bool, error: Option<ErrorCode>) {
        let Some(request) = self.requests.pop_front() else { return };
        let result = if is_applied { self.append(&request) } else { Ok(()) };
        let result = error.map_or(result, |error| Err(OutputProblem::refused("", error)));

        let outcome = match result {
            Ok(()) => Outcome::Stored(None),
            Err(problem @ OutputProblem::Rejected { .. }) if self.names_records => {
                let invalid =
                    request.batch.tickets().enumerate().filter(|(_, it)| self.rejected.contains(it));
                let named = invalid.map(|(index, _)| (index, problem.clone())).collect();
                Outcome::Rejected { problem, named }
            }
            Err(problem) => Outcome::Failed(problem),
        };
        self.producer.answered(0, [outcome]);
    }

    fn settle(&mut self) {
        for _ in 0..400 {
            self.wait(100);
            self.answer(true, None);
        }
    }

    #[track_caller]
    fn assert_stored_once_in_order(&self, sender: u64) {
        let numbers =
            |all: &[Ticket]| Vec::from_iter(all.iter().filter(|it| it.sender == sender).map(|it| it.number));
        let is_kept = |number: &u64| !self.dropped.contains(&Ticket { sender, number: *number });
        let all = Vec::from_iter((0..self.next[sender as usize].number).filter(is_kept));
        let mut confirmed = numbers(&self.confirmed);
        confirmed.sort_unstable();
        assert_eq!((&numbers(&self.log), &confirmed), (&all, &all), "sender {sender}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn every_record_is_stored_once_and_in_order(steps in vec(0..29usize, 0..120), names_records: bool) {
        let mut world = World { names_records, ..World::new() };
        for step in steps {
            match step {
                0..9 => world.push(step % 3),
                9..16 => world.answer(true, None),
                16 => world.answer(true, Some(ErrorCode::RequestTimedOut)),
                17 => world.answer(false, Some(ErrorCode::NotLeaderOrFollower)),
                18 => world.answer(false, Some(ErrorCode::TopicAuthorizationFailed)),
                19 => world.rejected.push(world.next[1]),
                20 => world.has_left = true,
                21 => world.wait(70_000),
                22 => world.wait(2_000),
                23..26 => world.push(IMPATIENT),
                26..28 => {
                    world.rejected.push(world.next[IMPATIENT]);
                    world.push(IMPATIENT);
                }
                _ => {
                    std::mem::take(&mut world.requests).iter().for_each(|it| _ = world.append(it));
                    world.producer.restart();
                }
            }
            world.wait(30);
        }
        world.settle();
        world.assert_stored_once_in_order(2);
        world.assert_stored_once_in_order(IMPATIENT as u64);
        world.dropped.sort_unstable();
        world.rejected.retain(|it| it.sender == IMPATIENT as u64);
        prop_assert_eq!(&world.dropped, &world.rejected);
        world.rejected.clear();
        world.settle();
        world.assert_stored_once_in_order(1);
        prop_assert_eq!(world.producer.batches().count(), 0);
    }
}

#[test]
fn five_batches_overlap_once_the_leader_knows_the_producer_and_a_new_epoch_follows_its_loss() {
    let mut world = World::new();
    for (expected, error) in
        [(1, None), (5, Some(ErrorCode::UnknownProducerId)), (5, Some(ErrorCode::OutOfOrderSequenceNumber))]
    {
        for _ in 0..7 {
            world.push(1);
            world.wait(1);
        }
        assert_eq!(world.requests.len(), expected);
        let refused = world.requests[0].sequence.unwrap();
        world.answer(error.is_none(), error);
        world.settle();
        assert_eq!(world.appended.iter().any(|it| it.0 == refused), error.is_none());
        world.push(1);
        world.wait(1);
        world.answer(true, None);
    }
    world.wait(1);
    world.assert_stored_once_in_order(1);
    assert_eq!(Sequence { base: i32::MAX - 1, ..Sequence::NONE }.after(3).base, 1);
}

/// A producer that has queued 10,000 records of 100 bytes for a topic with one partition.
fn with_backlog(batch_bytes: usize) -> Producer {
    let mut record = Vec::new();
    Outgoing::to("t").value(&[0; 100][..]).encode(&mut record);

    let mut producer = Producer::new(Partitioner::Murmur2, Compression::None, 100)
        .with_limits(batch_bytes, RequestLimit::DEFAULT);
    producer.push(&mut Ticket { sender: 0, number: 0 }, &record.repeat(10_000), 0);
    producer.looked_up("t", Ok(vec![Ok(0)]));
    producer
}

#[test]
fn no_batch_exceeds_its_limit_unless_it_has_one_record() {
    assert!(with_backlog(4_096).batches().all(|batch| batch.bytes() <= 4_096));
    assert_eq!(with_backlog(4_096).batches().next().unwrap().tickets().len(), 37);
    assert_eq!(with_backlog(1).batches().count(), 10_000);
}

#[test]
fn giving_up_the_first_records_reads_and_moves_no_others() {
    let mut producer = with_backlog(BATCH_BYTES);
    let addresses = |producer: &Producer| {
        let last_bodies = producer.batches().filter_map(|batch| batch.records().last());
        Vec::from_iter(last_bodies.map(|record| record.body.as_ptr()))
    };
    let before = addresses(&producer);

    let asked = std::cell::Cell::new(0);
    producer.retain_before(Ticket { sender: 0, number: 10 }, |_| {
        asked.set(asked.get() + 1);
        false
    });

    assert_eq!((asked.get(), addresses(&producer)), (10, before));
    assert!(producer.batches().flat_map(Batch::tickets).map(|ticket| ticket.number).eq(10..10_000));
}

/// A transactional producer whose topic `t` has as many partitions as its last lookup has shown.
struct Resizing {
    producer: Producer,
    now: u64,
    next: Ticket,
    partitions_in_metadata: usize,
    /// The leader refuses the next batch.
    refuses_once: bool,
    /// The partition and the first sequence of each stored batch.
    stored: Vec<(i32, i32)>,
}

impl Resizing {
    fn new(partitions: usize) -> Self {
        let mut producer = Producer::new(Partitioner::Murmur2, Compression::None, 100);
        producer.transactional();
        producer.identified(Ok(Some((1, 0))));

        Self {
            producer,
            now: 0,
            next: Ticket { sender: 0, number: 0 },
            partitions_in_metadata: partitions,
            refuses_once: false,
            stored: Vec::new(),
        }
    }

    /// Writes a record whose partition is `number` modulo the count of partitions.
    fn write(&mut self, number: i32) {
        let mut record = Vec::new();
        Outgoing::to("t").value("x").partition_modulo(number).encode(&mut record);
        self.producer.push(&mut self.next, &record, 0);
        self.wait_seconds(1);
    }

    fn wait_seconds(&mut self, seconds: u64) {
        for _ in 0..seconds * 10 {
            self.now += 100;
            self.producer.set_time(self.now);

            for partition in self.producer.wanted() {
                self.producer.added(partition, Ok(()));
            }
            for effect in self.producer.poll().0 {
                self.perform(effect);
            }
        }
    }

    fn perform(&mut self, effect: Effect) {
        match effect {
            Effect::LookUp(topic) => {
                self.producer.looked_up(&topic, Ok(vec![Ok(0); self.partitions_in_metadata]));
            }
            Effect::Produce { .. } if std::mem::take(&mut self.refuses_once) => {
                let problem = OutputProblem::refused("", ErrorCode::NotLeaderOrFollower);
                self.producer.answered(0, [Outcome::Failed(problem)]);
            }
            Effect::Produce { batches, .. } => {
                self.stored.push((batches[0].partition.partition, batches[0].sequence.unwrap().base));
                self.producer.answered(0, [Outcome::Stored(None)]);
            }
            _ => {}
        }
    }
}

#[test]
fn fewer_partitions_are_believed_once_two_refreshes_in_a_row_have_shown_them() {
    let mut world = Resizing::new(4);
    world.write(5);

    // One stale broker moves no key.
    world.partitions_in_metadata = 3;
    world.wait_seconds(35);
    world.write(5);
    world.partitions_in_metadata = 4;
    world.wait_seconds(30);
    world.partitions_in_metadata = 3;
    world.wait_seconds(30);
    world.write(5);

    world.wait_seconds(30);
    world.write(5);
    assert_eq!(world.stored, [(1, 0), (1, 1), (1, 2), (2, 0)]);
}

/// With sequence 0 again, the leader of partition 3 would confirm the last batch without storing it.
#[test]
fn a_partition_that_stale_metadata_has_hidden_continues_its_sequence() {
    for has_failure in [true, false] {
        let mut world = Resizing::new(4);
        world.write(3);

        world.partitions_in_metadata = 2;
        if has_failure {
            world.refuses_once = true;
        } else {
            world.wait_seconds(70);
        }
        world.write(3);

        world.partitions_in_metadata = 4;
        world.wait_seconds(35);
        world.write(3);
        assert_eq!(world.stored, [(3, 0), (1, 0), (3, 1)], "has_failure: {has_failure}");
    }
}
