//! A fetcher manager for a [`Member`], with a stream that records what it receives.

use std::cell::RefCell;
use std::rc::Rc;

use kafka_troupe_actors::fetcher_manager::{
    Assigned, Describe, FetcherManager, FetchingStatus, StartFetching, WaitingPartition,
};
use kafka_troupe_actors::registry::Joint;
use kafka_troupe_actors::stream_queue::FetchedChunk;
use kafka_troupe_proto::kafka::compression::Decompressor;
use kafka_troupe_proto::kafka::records::{DecodeOptions, RecordBatches};

use super::*;

/// A received record.
#[derive(Clone, Debug)]
pub struct Arrived {
    pub partition: i32,
    pub offset: i64,
    pub value: String,
    /// The partition's committed offset when the record arrived.
    pub stored: Option<i64>,
}

struct Stream(Rc<RefCell<Vec<Arrived>>>, Other);

impl Actor for Stream {
    type Context = Context<Self>;
}

impl Handler<FetchedChunk> for Stream {
    type Result = ();

    fn handle(&mut self, mut chunk: FetchedChunk, _: &mut Context<Self>) {
        let (partition, from) =
            (chunk.partition.topic_partition.partition, chunk.partition.positions.fetched());
        if chunk.take_in() != Joint::Next {
            return;
        }
        let (mut inbox, stored) = (self.0.borrow_mut(), self.1.stored_for(partition).map(|it| it.0));
        for (offset, value) in decode_records(&chunk.records, from) {
            inbox.push(Arrived { partition, offset, value, stored });
        }
        acknowledge(&chunk.partition, chunk.next_offset);
    }
}

/// Returns the offsets and values of a record set, starting at offset `from`.
pub fn decode_records(records: &bytes::Bytes, from: i64) -> Vec<(i64, String)> {
    let mut decompressor = Decompressor::default();
    let mut batches = RecordBatches::new(records.clone(), from, DecodeOptions::default());
    let mut all = Vec::new();
    while let Some(batch) = batches.next_batch(&mut decompressor) {
        let batch = batch.expect("a whole batch");
        let mut records = batch.records();
        while let Some(record) = records.next() {
            let record = record.expect("a whole record");
            let value = record.value(&batch.payload).expect("a value").to_vec();
            all.push((record.offset, String::from_utf8(value).expect("text")));
        }
    }
    all
}

#[derive(Clone)]
pub struct Fetching {
    pub member: Member,
    pub claims: Vec<Arc<OwnedPartition>>,
    pub manager: Addr<FetcherManager>,
    pub inbox: Rc<RefCell<Vec<Arrived>>>,
    stream: Addr<Stream>,
}

impl Fetching {
    /// Fetches partitions that `member` has claimed.
    pub fn of(
        member: &Member,
        claims: Vec<Arc<OwnedPartition>>,
        brokers: Vec<BrokerAddress>,
        settings: FetchSettings,
    ) -> Self {
        let (inbox, store) = (Rc::default(), member.committer.clone().into());
        let stream = Stream(Rc::clone(&inbox), member.other.clone()).start();
        let manager = FetcherManager::new(settings, store, Arbiter::current(), guard()).start();
        manager.do_send(SetBrokers(brokers));
        let fetching = Self { member: member.clone(), claims, manager, inbox, stream };
        fetching.fetch();
        fetching
    }

    /// Starts a member that fetches one partition for each `committed` offset, all into one stream.
    pub async fn start(
        brokers: &impl Reachable,
        topic: &'static str,
        committed: &[Option<i64>],
        settings: FetchSettings,
    ) -> Self {
        let other = Other::new(topic);
        let member = Member::join(&other, "a", true, None).await;
        let (mut claims, credit) = (Vec::new(), Some(Arc::new(Credit::new(2, 16 << 20))));
        for (number, offset) in (0..).zip(committed) {
            if let Some(offset) = offset {
                other.ensemble.put(&other.path("offsets", number), offset.to_string().as_bytes());
            }
            claims.push(
                member.claim_by(Claiming { number, credit: credit.clone(), ..Claiming::default() }).await,
            );
        }
        Self::of(&member, claims, brokers.addresses(), settings)
    }

    /// Starts or restarts fetching at the current positions.
    pub fn fetch(&self) {
        let assigned = |partition| Assigned { partition, stream: self.stream.clone().recipient() };
        self.manager.do_send(StartFetching(self.claims.iter().cloned().map(assigned).collect()));
    }

    /// Waits for at least `count` records, and takes all that have arrived.
    pub async fn take(&self, count: usize) -> Vec<Arrived> {
        self.until(&format!("{count} records"), |_| self.inbox.borrow().len() >= count).await;
        std::mem::take(&mut self.inbox.borrow_mut())
    }

    /// Expects exactly these offsets of each partition next, in order, with the values `<partition>:<offset>`.
    pub async fn expect<const N: usize>(&self, offsets: [Range<i64>; N]) -> Vec<Arrived> {
        let of_partition = |(partition, offsets): (i32, Range<i64>)| offsets.map(move |it| (partition, it));
        let expected: Vec<_> = (0..).zip(offsets).flat_map(of_partition).collect();
        let mut arrived = self.take(expected.len()).await;
        arrived.sort_by_key(|it| it.partition);
        assert_eq!(arrived.iter().map(|it| (it.partition, it.offset)).collect::<Vec<_>>(), expected);
        assert!(arrived.iter().all(|it| it.value == format!("{}:{}", it.partition, it.offset)));
        arrived
    }

    /// The value and version of each partition's offset node.
    pub fn stored(&self) -> Vec<Option<(i64, i32)>> {
        self.claims.iter().map(|it| self.member.other.stored_for(it.topic_partition.partition)).collect()
    }

    pub async fn describe(&self) -> FetchingStatus {
        self.manager.send(Describe).await.unwrap()
    }

    pub async fn until(&self, what: &str, holds: impl Fn(&FetchingStatus) -> bool) -> FetchingStatus {
        let poll = async || {
            let status = self.describe().await;
            if holds(&status) { Ok(status) } else { Err(format!("{status:?}")) }
        };
        until_async(what, poll).await
    }

    /// Waits until `count` partitions wait for a reason that contains `why`.
    pub async fn until_waiting(&self, count: usize, why: &str) -> Vec<WaitingPartition> {
        let matches = |it: &&WaitingPartition| it.why.as_ref().is_some_and(|it| it.contains(why));
        self.until(why, |status| status.waiting.iter().filter(matches).count() == count).await.waiting
    }
}
