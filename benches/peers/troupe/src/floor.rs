//! The floor: fetch over one connection, walk the records, check the checksums; the next fetch is sent before that.
//! No group, no commits, no other thread that works, nothing per record but the walk.

use std::sync::Arc;

use kafka_troupe::proto::kafka::compression::Decompressor;
use kafka_troupe::proto::kafka::fetch::{
    FetchPartition, FetchRequest, FetchResponse, FetchTopic, FetchedPartition, NO_SESSION_EPOCH,
};
use kafka_troupe::proto::kafka::records::{DecodeOptions, RecordBatches, extent};
use tally::{Counter, Course};

use crate::Result;
use crate::link::Link;

/// The first version that brokers serve zstd to.
const VERSION: i16 = 10;
const PARTITION_BYTES: i32 = 1 << 20;
const RESPONSE_BYTES: i32 = 8 << 20;

/// Reads the whole topic from a cluster of one broker, and passes each value to `look`.
pub fn consume(course: &'static Course, look: impl Fn(&[u8]) -> Result) -> Result {
    let job = &course.job;
    let topic = Arc::from(job.topic.as_str());
    let mut link = Link::connect(job.bootstrap.rsplit(':').next().unwrap_or_default().parse()?)?;
    let mut decompressor = Decompressor::default();
    let mut offsets = vec![0; job.partitions as usize];
    let mut order: Vec<usize> = (0..offsets.len()).collect();
    let mut counter = course.counter();
    let mut buffer = Vec::new();
    link.send(&request(&topic, &order, &offsets), VERSION)?;
    while !order.is_empty() {
        let (response, frame) = link.receive::<FetchResponse>(VERSION, buffer)?;
        let sets: Vec<_> = response.topics.into_iter().flat_map(|topic| topic.partitions).collect();
        let from = offsets.clone();
        for set in &sets {
            let index = set.partition as usize;
            if let Some(next) = extent(&set.records).next_offset {
                offsets[index] = next;
                // who got something goes to the back
                order.retain(|other| *other != index);
                order.push(index);
            }
        }
        order.retain(|index| offsets[*index] < job.end);
        if !order.is_empty() {
            link.send(&request(&topic, &order, &offsets), VERSION)?;
        }
        for set in sets {
            let index = set.partition as usize;
            walk(set, from[index], &mut decompressor, &mut counter, &look)?;
        }
        buffer = Vec::from(frame);
    }
    course.finish(course.wait())
}

fn request(topic: &Arc<str>, order: &[usize], offsets: &[i64]) -> FetchRequest {
    let partition = |index: &usize| FetchPartition {
        partition: *index as i32,
        leader_epoch: -1,
        offset: offsets[*index],
        max_bytes: PARTITION_BYTES,
    };
    FetchRequest {
        max_wait_ms: 100,
        min_bytes: 1,
        max_bytes: RESPONSE_BYTES,
        read_committed: false,
        session_id: 0,
        session_epoch: NO_SESSION_EPOCH,
        topics: vec![FetchTopic {
            topic: Arc::clone(topic),
            partitions: order.iter().map(partition).collect(),
        }],
        forgotten: Vec::new(),
        rack: Arc::from(""),
    }
}

fn walk(
    set: FetchedPartition,
    from: i64,
    decompressor: &mut Decompressor,
    counter: &mut Counter,
    look: impl Fn(&[u8]) -> Result,
) -> Result {
    set.error.ok()?;
    let mut batches = RecordBatches::new(set.records, from, DecodeOptions::default());
    while let Some(batch) = batches.next_batch(decompressor) {
        let batch = batch?;
        let mut cursor = batch.records();
        while let Some(record) = cursor.next() {
            let record = record?;
            let value = record.value(&batch.payload);
            value.map_or(Ok(()), &look)?;
            counter.add(record.offset, value);
        }
    }
    Ok(())
}
