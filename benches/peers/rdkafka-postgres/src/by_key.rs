//! One insert for each record, with as many calls at once as all of Troupe's streams make, and each key in order.

use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, HashMap, VecDeque};

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use invoices::{CALLS, Database};
use rdkafka::Message;
use rdkafka::consumer::{Consumer, StreamConsumer};
use rdkafka::message::BorrowedMessage;
use tally::{Course, Result};

use crate::{in_time, input};

pub async fn run(course: &Course, database: &Database, consumer: &StreamConsumer) -> Result {
    consumer.subscribe(&[&course.job.topic])?;
    let mut records = consumer.stream();

    let most_calls = CALLS * course.job.streams as usize;
    let mut calls = FuturesUnordered::new();
    let mut open = Open::default();

    while !course.is_read() || !calls.is_empty() {
        let has_room = calls.len() < most_calls && !course.is_read();

        let ready = tokio::select! {
            biased;
            Some(record) = records.next(), if has_room => open.admit(record?),
            Some(record) = calls.next() => {
                let next = open.next_of_key(&record);
                if let Some(last) = open.finish(record) {
                    consumer.store_offset_from_message(&last)?;
                }
                next
            }
        };

        if let Some(record) = ready {
            calls.push(store(database, record));
        }
    }
    Ok(())
}

async fn store<'a>(database: &Database, record: BorrowedMessage<'a>) -> BorrowedMessage<'a> {
    in_time(database.store_keyed(input(&record))).await;
    record
}

/// The records whose offsets are not stored yet.
#[derive(Default)]
struct Open<'a> {
    /// For each key that has a call, the records that wait for it.
    waiting: HashMap<Vec<u8>, VecDeque<BorrowedMessage<'a>>>,
    /// By partition and offset. A record is put here when its call has finished.
    offsets: BTreeMap<i32, BTreeMap<i64, Option<BorrowedMessage<'a>>>>,
}

impl<'a> Open<'a> {
    /// Returns the record if its call can begin.
    fn admit(&mut self, record: BorrowedMessage<'a>) -> Option<BorrowedMessage<'a>> {
        self.offsets.entry(record.partition()).or_default().insert(record.offset(), None);

        match self.waiting.entry(record.key().unwrap_or_default().to_vec()) {
            Entry::Occupied(mut busy) => {
                busy.get_mut().push_back(record);
                None
            }
            Entry::Vacant(free) => {
                free.insert(VecDeque::new());
                Some(record)
            }
        }
    }

    /// Returns the record that has waited for this one's call, or frees the key.
    fn next_of_key(&mut self, finished: &BorrowedMessage<'a>) -> Option<BorrowedMessage<'a>> {
        let key = finished.key().unwrap_or_default();

        let next = self.waiting.get_mut(key)?.pop_front();
        if next.is_none() {
            self.waiting.remove(key);
        }
        next
    }

    /// Returns the record up to which the partition is now finished, if that has changed. If offset 6 finishes before 5,
    /// the call for 5 returns 6.
    fn finish(&mut self, record: BorrowedMessage<'a>) -> Option<BorrowedMessage<'a>> {
        let offsets = self.offsets.get_mut(&record.partition())?;
        offsets.insert(record.offset(), Some(record));

        let mut last = None;
        while let Some(first) = offsets.first_entry().filter(|first| first.get().is_some()) {
            last = first.remove();
        }
        last
    }
}
