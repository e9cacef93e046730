//! The tests of the `in_memory` binary.

mod admin;
mod broker_acls;
mod broker_logs;
mod broker_transactions;
mod conformance;
mod fetching;
mod group_view;
mod offsets;
mod session;

use kafka_protocol::messages as wire;
use kafka_troupe_actors::testkit::ScriptedRequest;
use kafka_troupe_actors::testkit::clock::on_paused_clock;

use crate::support::*;

/// The system for `#[actix_macros::test(system = "Paused")]`, which runs a test on the paused clock.
struct Paused;

impl Paused {
    fn new() -> Self {
        Self
    }

    fn block_on<T>(self, test: impl Future<Output = T>) -> T {
        on_paused_clock(test)
    }
}

/// Decodes `request` if it is an `R`.
fn decode<R: kafka_protocol::protocol::Request>(request: &ScriptedRequest) -> Option<R> {
    (request.api == R::KEY).then(|| R::decode(&mut request.body.clone(), request.version).unwrap())
}

fn brokers_with(count: i32, topic: &str, partitions: usize) -> MemoryBrokers {
    let brokers = MemoryBrokers::new(count);
    brokers.create_topic(topic, partitions);
    brokers
}
