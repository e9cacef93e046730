//! Tests your application and its handlers under `cargo test`, with in-memory servers, a paused clock and injected
//! failures. Requires the `testkit` feature.
//!
//! ```toml
//! [dev-dependencies]
//! kafka-troupe = { version = "0.1", features = ["testkit"] }
//! ```
//!
//! # Example
//!
//! Put the application's subscriptions in a function that takes a [`Builder`](crate::Builder). `main` passes it
//! [`ConsumerSystem::builder(config)`](crate::ConsumerSystem::builder), and a test passes [`TestCluster::builder`].
//! The test may use the production configuration, because the server addresses are replaced.
//!
//! ```
//! # mod app {
//! use std::sync::{Arc, Mutex};
//!
//! use actix::prelude::*;
//! use kafka_troupe::{Builder, HandlerResult, Record};
//!
//! pub struct Orders {
//!     pub booked: Arc<Mutex<Vec<String>>>, // stands in for a database
//! }
//!
//! impl Actor for Orders {
//!     type Context = Context<Self>;
//! }
//!
//! impl Handler<Record> for Orders {
//!     type Result = HandlerResult;
//!
//!     fn handle(&mut self, record: Record, _: &mut Context<Self>) -> HandlerResult {
//!         self.booked.lock().unwrap().push(record.text().into_owned());
//!         Ok(())
//!     }
//! }
//!
//! pub fn consumers(builder: Builder, booked: &Arc<Mutex<Vec<String>>>) -> Builder {
//!     let booked = Arc::clone(booked);
//!     builder.handle("orders", 2, move || Orders { booked: Arc::clone(&booked) })
//! }
//! # }
//! # use std::sync::Arc;
//! use kafka_troupe::testkit::{self, TestCluster, TestRecord};
//!
//! // #[test]
//! fn an_order_is_booked_once_although_the_session_expires() {
//!     testkit::run(async {
//!         let cluster = TestCluster::new().topic("orders", 4);
//!         let (booked, billing) = (Arc::default(), cluster.group("billing"));
//!         let config = cluster.config("billing").build().unwrap();
//!         let app = app::consumers(cluster.builder(config), &booked).start().await.unwrap();
//!
//!         cluster.produce("orders", TestRecord::value("a book").key("alice").header("trace", "1"));
//!         billing.until_handled("orders").await;
//!         app.commit().await.unwrap();
//!
//!         cluster.expire_session(&app).await;
//!         cluster.produce("orders", "a lamp");
//!         billing.until_committed("orders").await;
//!         assert_eq!(*booked.lock().unwrap(), ["a book", "a lamp"]);
//!         app.shutdown().await;
//!     });
//! }
//! # an_order_is_booked_once_although_the_session_expires();
//! ```
//!
//! # Output and retry topics
//!
//! The builder's [`Output`](crate::Output) writes to the test cluster, so create its topics and read them back.
//!
//! ```
//! use kafka_troupe::testkit::{self, TestCluster};
//! use kafka_troupe::{Outgoing, Subscription};
//!
//! testkit::run(async {
//!     let cluster = TestCluster::new().topic("orders", 1).topic("invoices", 1);
//!     let builder = cluster.builder(cluster.config("billing").build().unwrap());
//!     let out = builder.output();
//!     let orders = Subscription::topic("orders").handle_async(async move |order| {
//!         out.emit(&order, Outgoing::to("invoices").value(format!("pay for {}", order.text())))
//!     });
//!     let app = builder.subscription(orders).start().await.unwrap();
//!
//!     cluster.produce("orders", "a book");
//!     cluster.group("billing").until_handled("orders").await; // also waits for the output
//!     assert_eq!(cluster.records("invoices")[0].text(), "pay for a book");
//!     app.shutdown().await;
//! });
//! ```
//!
//! To follow a record through retry topics, call [`TestGroup::until_handled`] for its topic and then for each retry
//! topic in order. Members keep fetching during the delays, so raise `fetch.wait.max.ms` to simulate hours quickly.
//!
//! # Choosing the coordination
//!
//! The member's configuration decides what coordinates its group, as in production. These clusters supply a matching
//! [`config`](TestCluster::config):
//!
//! | Coordination | Cluster |
//! |---|---|
//! | ZooKeeper | `TestCluster::new()` |
//! | brokers, classic protocol | `TestCluster::without_zookeeper(1)` |
//! | brokers, KIP-848 | `TestCluster::without_zookeeper(1).property("group.protocol", "consumer")` |
//! | bridge | `TestCluster::kraft(1).property("troupe.coordination", "bridge")` |
//!
//! The in-memory group coordinator has no initial rebalance delay, and does not mix classic and KIP-848 members in one
//! group. Its KIP-848 assignors balance like Kafka's, but may choose other partitions.
//!
//! # Causing events
//!
//! | Event | How |
//! |---|---|
//! | records | [`TestCluster::produce`]: text, bytes, or a [`TestRecord`] with key, headers, partition, time |
//! | a rebalance | start another member with [`TestCluster::builder`]; [`shutdown`](crate::ConsumerHandle::shutdown) it |
//! | a session expires | [`TestCluster::expire_session`] |
//! | a member is killed | [`TestCluster::kill`] |
//! | the group coordinator moves | [`MemoryBrokers::set_coordinator`] |
//! | a handler fails | make a fake dependency fail; the subscription's failure policy applies |
//! | a broker is lost and returns | [`TestCluster::stop_broker`], [`TestCluster::start_broker`] |
//! | fetches fail | [`TestCluster::fail_fetches`] |
//! | writes fail | [`MemoryBrokers::refuse_produce`] |
//! | the schema registry fails (feature `avro`) | `MemoryRegistry::fail_with`; `docs/avro.md` has an example |
//! | a transaction of `troupe.exactly.once` is aborted | [`MemoryBrokers::abort_transactions`], while one is open |
//! | offsets of an earlier run | [`TestGroup::commit`], before the start |
//! | a topic is created, grown or deleted | [`TestCluster::create_topic`], [`TestCluster::delete_topic`] |
//! | other server faults | [`TestCluster::zookeeper`], [`TestCluster::brokers`] |
//!
//! # Checking results
//!
//! | Condition or value | How |
//! |---|---|
//! | every record is handled, skipped or dead-lettered | [`TestGroup::until_handled`] |
//! | every record is committed | [`TestGroup::until_committed`] |
//! | the partitions have owners and positions | [`TestGroup::until_owned`] |
//! | a rebalance has ended | [`TestGroup::until_settled`] |
//! | any other condition | [`until`], [`until_async`] |
//! | owners, committed offsets, lag | [`TestGroup::owner`], [`TestGroup::committed`], [`TestGroup::lag`] |
//! | a topic's committed records, output and dead letters of either format | [`TestCluster::records`], [`StoredRecord::dead_letter`] |
//! | health, errors, restarts | [`ConsumerHandle::status`](crate::ConsumerHandle::status) |
//!
//! # The clock
//!
//! [`run`] uses one thread and a paused clock, which jumps to the next timer whenever all tasks are idle. Backoffs,
//! session timeouts and commit intervals therefore elapse in order and without real waiting. Use `tokio::time::sleep`
//! to advance the clock. A wait that is never satisfied panics after five simulated minutes.
//!
//! - Sockets and other threads are not supported, so a handler's database must be a fake. The clock does wait for
//!   `tokio::task::spawn_blocking`. A blocking call blocks every member.
//! - As in production, a handler that panics is restarted and its record is retried, so an `assert!` in a handler does
//!   not fail the test. Record what the handler does, and assert in the test.
//! - `auto.offset.reset` defaults to `largest`, which can skip records produced before [`TestGroup::until_owned`]
//!   returns. [`TestCluster::config`] sets `smallest`.
//!
//! Only the servers are fakes, and they pass the same conformance tests as real ones. Use
//! [`MemoryBrokers::set_generation`] to imitate a particular Kafka version, and [`TestCluster::kraft`] for brokers
//! that do not register in ZooKeeper. `tests/in_memory/testkit.rs` in the repository tests a sample application with retries, dead
//! letters and a rebalance listener.

mod cluster;
mod group;
mod record;
mod waiting;

pub use cluster::TestCluster;
pub use group::TestGroup;
#[cfg(feature = "avro")]
pub use kafka_troupe_actors::testkit::MemoryRegistry;
pub use kafka_troupe_actors::testkit::clock::on_paused_clock as run;
pub use kafka_troupe_actors::testkit::{
    BrokerGroup, BrokerGroupMember, Generation, MemoryBrokers, MemoryZooKeeper, StoredRecord,
};
pub use kafka_troupe_proto::kafka::error_code::ErrorCode;
pub use record::TestRecord;
pub use waiting::{until, until_async};
