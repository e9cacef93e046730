//! Fills a topic as fast as brokers accept it, or feeds it at a steady rate.

use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use kafka_troupe_proto::kafka::records::{NewRecord, write_record};
use troupe_cluster::Cluster;

use crate::cases::Topic;
use crate::link::Link;
use crate::orders::Orders;
use crate::produce_request::{VERSION, confirm, send};
use crate::{Result, batches};

/// The first version that accepts zstd. Its request is that of [`VERSION`], and its response has one more field.
const ZSTD_VERSION: i16 = 7;
/// Requests in flight to one broker.
const WINDOW: usize = 8;
/// The most partitions in one request.
const PARTITIONS: usize = 32;
/// The interval between the records of a trickle.
const INTERVAL: Duration = Duration::from_millis(1);

/// Writes `topic.end()` records to each partition, by sending a few batches again and again.
pub fn fill(cluster: &Cluster, topic: &Topic, orders: Option<&Orders>) -> Result {
    let name = topic.name();
    let batches = batches::encode(topic, orders)?;
    let version = if topic.codec == batches::Codec::Zstd { ZSTD_VERSION } else { VERSION };
    let partitions = cluster.client().partitions(&name)?;
    for broker in cluster.brokers() {
        let led: Vec<_> =
            partitions.iter().filter(|it| it.leader == broker.id()).map(|it| it.partition).collect();
        let mut link = Link::connect(broker.port())?;
        let mut in_flight = 0;
        for round in 0..topic.end() as usize / topic.in_batch() {
            for partitions in led.chunks(PARTITIONS) {
                let batch = |at: &i32| (*at, batches[(round + *at as usize * 7) % batches.len()].clone());
                send(&mut link, &name, partitions.iter().map(batch).collect(), version)?;
                if in_flight == WINDOW {
                    confirm(&mut link, version)?;
                } else {
                    in_flight += 1;
                }
            }
        }
        (0..in_flight).try_for_each(|_| confirm(&mut link, version))?;
    }
    Ok(())
}

/// A thread that produces 1,000 records a second to the partitions in turn, until this is dropped. Each value starts
/// with the time of its sending, in ns since 1970.
pub struct Trickle {
    stop: Sender<()>,
    thread: Option<JoinHandle<()>>,
}

impl Drop for Trickle {
    fn drop(&mut self) {
        // either fails only if the thread has ended already
        let _ = self.stop.send(());
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

impl Trickle {
    /// Starts producing to a cluster of one broker.
    pub fn start(cluster: &Cluster, topic: Topic) -> Result<Self> {
        let mut link = Link::connect(cluster.broker(0).port())?;
        let (stop, stopped) = mpsc::channel();
        let thread = thread::spawn(move || {
            let mut due = Instant::now();
            for partition in (0..topic.partitions).cycle() {
                let now = Instant::now();
                // a short delay is made up for, but a stall is not followed by a burst
                due = (due + INTERVAL).max(now - 10 * INTERVAL);
                if stopped.recv_timeout(due.saturating_duration_since(now)) != Err(RecvTimeoutError::Timeout)
                {
                    return;
                }
                if let Err(error) = send_stamped(&mut link, &topic, partition) {
                    return eprintln!("the producer of {} has stopped: {error}", topic.name());
                }
            }
        });
        Ok(Self { stop, thread: Some(thread) })
    }
}

fn send_stamped(link: &mut Link, topic: &Topic, partition: i32) -> Result {
    let (name, mut value) = (topic.name(), vec![b'x'; topic.size]);
    let now = SystemTime::now().duration_since(UNIX_EPOCH)?;
    value[..8].copy_from_slice(&u64::try_from(now.as_nanos())?.to_be_bytes());
    let record =
        NewRecord { timestamp: now.as_millis().try_into()?, value: Some(&value), ..NewRecord::default() };
    send(link, &name, vec![(partition, write_record(2, &record, false)?)], VERSION)?;
    confirm(link, VERSION)
}
