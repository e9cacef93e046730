//! Tests of the harness itself, on real servers.

mod cli;
mod faults;
mod generations;

use troupe_cluster::ProduceRecord;

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

fn numbered(count: u32) -> impl Iterator<Item = ProduceRecord> {
    (0..count).map(|number| ProduceRecord::value(format!("record {number}")))
}
