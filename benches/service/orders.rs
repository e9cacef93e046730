//! The servers, and the backlog of orders in their two topics.

use prost::Message as _;
use troupe_cluster::{Cluster, KafkaVersion, ProduceRecord};

use crate::Result;

pub const TOPICS: [&str; 2] = ["sales", "subscriptions"];
pub const DEAD_LETTERS: &str = "orders.dead";
/// The partitions of each topic, each of which gets a stream.
pub const PARTITIONS: u32 = 4;
pub const ALL_PARTITIONS: u32 = PARTITIONS * TOPICS.len() as u32;
pub const CUSTOMERS: u32 = 12;

#[derive(Clone, PartialEq, prost::Message)]
pub struct Order {
    #[prost(string, tag = "1")]
    pub customer: String,
    /// The ledger panics if this is 0.
    #[prost(uint32, tag = "2")]
    pub cents: u32,
}

pub fn customer(number: u32) -> String {
    format!("customer-{number}")
}

/// ZooKeeper and a broker, whose partitions all hold the same orders.
pub struct Backlog {
    pub cluster: Cluster,
    orders: Vec<Order>,
}

impl Backlog {
    /// Starts the servers, and writes `length` orders to each partition.
    pub fn start(length: u32) -> Result<Self> {
        Self::of(good_orders(length))
    }

    /// Like [`start`](Self::start), but the order at `offset` makes the ledger panic.
    pub fn with_bad_order(length: u32, offset: usize) -> Result<Self> {
        let mut orders = good_orders(length);
        orders[offset].cents = 0;
        Self::of(orders)
    }

    fn of(orders: Vec<Order>) -> Result<Self> {
        let cluster = Cluster::start(KafkaVersion::V3_9_1, 1)?;
        cluster.create_topic(DEAD_LETTERS, 1, 1)?;

        for topic in TOPICS {
            cluster.create_topic(topic, PARTITIONS.cast_signed(), 1)?;
            for partition in 0..PARTITIONS.cast_signed() {
                let record = |order: &Order| ProduceRecord {
                    partition: Some(partition),
                    ..ProduceRecord::value(order.encode_to_vec())
                };
                cluster.produce(topic, orders.iter().map(record))?;
            }
        }
        Ok(Self { cluster, orders })
    }

    /// The orders of all partitions that the ledger can store.
    pub fn storable(&self) -> u32 {
        self.orders.iter().filter(|order| order.cents > 0).count() as u32 * ALL_PARTITIONS
    }

    /// What a customer has paid in all partitions, in cents.
    pub fn total_of(&self, customer: &str) -> i64 {
        let orders = self.orders.iter().filter(|order| order.customer == customer);
        orders.map(|order| i64::from(order.cents * ALL_PARTITIONS)).sum()
    }

    /// The dead letters that the broker has stored, of all runs so far.
    pub fn dead_letters(&self) -> Result<u32> {
        Ok(self.cluster.log_end_offsets(DEAD_LETTERS)?.iter().sum::<i64>().try_into()?)
    }

    /// Fails if a partition has been read up to `end`, and had no backlog any more.
    pub fn require_rest(&self, end: u32) -> Result {
        if (end as usize) < self.orders.len() {
            Ok(())
        } else {
            Err("a partition's backlog has ended before the measurement".into())
        }
    }
}

fn good_orders(length: u32) -> Vec<Order> {
    (0..length).map(|offset| Order { customer: customer(offset % CUSTOMERS), cents: offset + 1 }).collect()
}
