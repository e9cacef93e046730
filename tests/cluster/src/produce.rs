//! Producing fast: one thread fills batches, some send them.

use crate::{
    Client, ClusterError,
    batch::{Batch, ProducerId},
    client::until_accepted,
    connection::{Api, Connection, only, topic_name},
};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{InitProducerIdRequest, ProduceRequest};
use std::{
    collections::HashMap,
    io,
    sync::mpsc::{Receiver, SyncSender, sync_channel},
    thread,
};

/// Bytes of a full batch, well below the default `message.max.bytes` (1 MB).
const FULL: usize = 256 * 1024;
/// Threads that send, so that one fills a batch while a broker writes another.
const SENDERS: usize = 4;
/// Full batches that wait for each sender.
const QUEUE: usize = 4;
const REQUEST_TIMEOUT_MS: i32 = 5_000;
const ACKS_ALL: i16 = -1;
/// The broker has the batch from an attempt whose answer was lost.
const DUPLICATE_SEQUENCE: i16 = 46;

/// A record to produce.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ProduceRecord {
    /// Where to; `None` for the key's partition, or without a key for one after the other.
    pub partition: Option<i32>,
    /// The key.
    pub key: Option<Vec<u8>>,
    /// The value.
    pub value: Vec<u8>,
}

impl ProduceRecord {
    /// A record with only a value.
    pub fn value(value: impl Into<Vec<u8>>) -> Self {
        Self { partition: None, key: None, value: value.into() }
    }
}

impl From<String> for ProduceRecord {
    fn from(value: String) -> Self {
        Self::value(value)
    }
}

impl From<&str> for ProduceRecord {
    fn from(value: &str) -> Self {
        Self::value(value)
    }
}

/// A full batch on its way to a sender.
type Job = (i32, Batch);

pub(crate) fn produce(
    client: &Client,
    topic: &str,
    records: impl IntoIterator<Item = ProduceRecord>,
) -> Result<u64, ClusterError> {
    let partitions = client.wait_for_topic(topic)?;
    let producer = producer_id(client)?;
    let senders = SENDERS.min(usize::try_from(partitions).unwrap_or(1));
    thread::scope(|scope| {
        let (queues, threads): (Vec<_>, Vec<_>) = (0..senders)
            .map(|_| {
                let (queue, jobs) = sync_channel(QUEUE);
                let sender =
                    Sender { client, topic, producer, leaders: HashMap::new(), sent: HashMap::new() };
                (queue, scope.spawn(move || sender.run(&jobs)))
            })
            .unzip();
        let filled = fill(topic, records, (partitions, client.generation.magic()), &queues);
        drop(queues);
        let mut count = 0;
        for thread in threads {
            count += thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
        }
        filled.map(|()| count)
    })
}

/// Puts records into batches and full batches into queues; a sender that failed ends it early, and tells why itself.
fn fill(
    topic: &str,
    records: impl IntoIterator<Item = ProduceRecord>,
    (partitions, magic): (i32, i8),
    queues: &[SyncSender<Job>],
) -> Result<(), ClusterError> {
    let mut batches: Vec<Batch> = (0..partitions).map(|_| Batch::new(magic)).collect();
    let queue_of = |partition: usize| &queues[partition % queues.len()];
    let job = |partition: usize, batch| (i32::try_from(partition).unwrap_or(i32::MAX), batch);
    let mut next = 0;
    for record in records {
        let chosen = match (record.partition, &record.key) {
            (Some(partition), _) => usize::try_from(partition).unwrap_or(usize::MAX),
            (None, Some(key)) => (murmur2(key) & 0x7fff_ffff) as usize % batches.len(),
            (None, None) => {
                next = (next + 1) % batches.len();
                next
            }
        };
        let Some(batch) = batches.get_mut(chosen) else {
            let what =
                format!("{topic} has {partitions} partitions, none with number {:?}", record.partition);
            return Err(ClusterError::Invalid(what));
        };
        batch.push(record);
        if batch.size() >= FULL {
            let full = std::mem::replace(batch, Batch::new(magic));
            if queue_of(chosen).send(job(chosen, full)).is_err() {
                return Ok(());
            }
        }
    }
    for (partition, batch) in batches.into_iter().enumerate().filter(|(_, batch)| batch.count() > 0) {
        if queue_of(partition).send(job(partition, batch)).is_err() {
            break;
        }
    }
    Ok(())
}

/// Sends the batches of its partitions, each partition's one after the other.
struct Sender<'a> {
    client: &'a Client,
    topic: &'a str,
    producer: ProducerId,
    /// Open connections to the leaders.
    leaders: HashMap<i32, Connection>,
    /// Records sent so far, which is the sequence number of the next.
    sent: HashMap<i32, i32>,
}

impl Sender<'_> {
    /// Until the queue closes; returns the number of acknowledged records.
    fn run(mut self, jobs: &Receiver<Job>) -> Result<u64, ClusterError> {
        let mut acknowledged = 0;
        for (partition, batch) in jobs {
            let count = batch.count();
            let sequence = self.sent.get(&partition).copied().unwrap_or(0);
            let records = batch.seal(self.producer, sequence).map_err(ClusterError::io("encode records"))?;
            self.send(partition, records)?;
            self.sent.insert(partition, sequence.wrapping_add(count) & i32::MAX);
            acknowledged += u64::from(count.unsigned_abs());
        }
        Ok(acknowledged)
    }

    fn send(&mut self, partition: i32, records: Vec<u8>) -> Result<(), ClusterError> {
        let data = PartitionProduceData::default().with_index(partition).with_records(Some(records.into()));
        let topic =
            TopicProduceData::default().with_name(topic_name(self.topic)).with_partition_data(vec![data]);
        let request = ProduceRequest::default()
            .with_acks(ACKS_ALL)
            .with_timeout_ms(REQUEST_TIMEOUT_MS)
            .with_topic_data(vec![topic]);

        let api = self.client.generation.produce();
        until_accepted(api, &format!("{}-{partition}", self.topic), || {
            let code = self.call(api, partition, &request);
            if !matches!(code, Ok(0)) {
                self.leaders.remove(&partition);
            }
            code.map(|code| (if code == DUPLICATE_SEQUENCE { 0 } else { code }, ()))
        })
    }

    /// One attempt; returns the error code.
    fn call(&mut self, api: Api, partition: i32, request: &ProduceRequest) -> io::Result<i16> {
        if !self.leaders.contains_key(&partition) {
            self.leaders.insert(partition, self.client.leader(self.topic, partition)?);
        }
        let leader = self.leaders.get_mut(&partition).ok_or(io::ErrorKind::NotConnected)?;
        let response = leader.call(api, request)?;
        Ok(only(only(response.responses)?.partition_responses)?.error_code)
    }
}

fn producer_id(client: &Client) -> Result<ProducerId, ClusterError> {
    if client.generation.magic() < 2 {
        return Ok(ProducerId::NONE);
    }

    let request = InitProducerIdRequest::default().with_transactional_id(None);
    until_accepted(Api::INIT_PRODUCER_ID, "the producer", || {
        let response = client.any().map_err(io::Error::other)?.call(Api::INIT_PRODUCER_ID, &request)?;
        Ok((response.error_code, ProducerId { id: response.producer_id.0, epoch: response.producer_epoch }))
    })
}

/// The hash by which Kafka's producer assigns keys to partitions (`Utils.murmur2`).
fn murmur2(bytes: &[u8]) -> u32 {
    const M: u32 = 0x5bd1_e995;
    let mut hash = 0x9747_b28c ^ bytes.len() as u32;
    let (words, rest) = bytes.as_chunks::<4>();
    for word in words {
        let mut k = u32::from_le_bytes(*word).wrapping_mul(M);
        k ^= k >> 24;
        hash = hash.wrapping_mul(M) ^ k.wrapping_mul(M);
    }
    if !rest.is_empty() {
        let mut last = [0; 4];
        last[..rest.len()].copy_from_slice(rest);
        hash = (hash ^ u32::from_le_bytes(last)).wrapping_mul(M);
    }
    hash ^= hash >> 13;
    hash = hash.wrapping_mul(M);
    hash ^ (hash >> 15)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn murmur2_equals_kafkas() {
        // vectors of Kafka's own UtilsTest
        let vectors: [(&[u8], i32); 4] = [
            (b"21", -973_932_308),
            (b"foobar", -790_332_482),
            (b"a-little-bit-long-string", -985_981_536),
            (b"abc", 479_470_107),
        ];
        for (key, hash) in vectors {
            assert_eq!(murmur2(key).cast_signed(), hash, "{key:?}");
        }
    }
}
