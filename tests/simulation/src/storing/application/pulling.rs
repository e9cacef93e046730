//! A loop that pulls records, writes them under a unique key, and only then acknowledges or drops them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use kafka_troupe_actors::{KafkaStream, Record};
use tokio::time::{Instant, sleep, timeout_at};

use super::process::Process;
use super::sink::upsert;
use crate::storing::input::INPUT;
use crate::storing::plan::Feature;

/// `troupe.pull.max.open.records`. The backlog is larger, so the loop reaches the limit before its first `ack()`.
pub const MAX_OPEN_RECORDS: &str = "6";
/// How long the loop collects records for one write.
const COLLECTING_TIME: Duration = Duration::from_secs(1);
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Runs until the member has ended.
pub async fn pull(process: Arc<Process>, mut stream: KafkaStream) {
    while let Some(records) = collect(&mut stream).await {
        if write(&process, &records).await {
            for record in &records {
                // This fails only if the partition has moved or was rewound, so that the record is delivered again.
                let _ = process.emit(record);
            }

            process.scene.count("acknowledged pulls");
            if process.scene.plan.has(Feature::HoldsRecords) {
                process.scene.count("held records");
            } else {
                stream.ack();
            }
        } else {
            seek_back(&process, &mut stream, &records).await;
            sleep(RETRY_DELAY).await;
        }
    }
}

/// Returns whether the records are stored. A loop that does not seek tries until they are.
async fn write(process: &Process, records: &[Record]) -> bool {
    while upsert(process, records).await.is_err() {
        if process.scene.plan.has(Feature::RetriesBySeeking) {
            return false;
        }
        sleep(RETRY_DELAY).await;
    }
    true
}

/// Seeks to the first of these records in each partition. If a seek fails, its records must still be delivered again.
async fn seek_back(process: &Process, stream: &mut KafkaStream, records: &[Record]) {
    let mut first_offsets = BTreeMap::new();
    for record in records {
        let first = first_offsets.entry(record.partition()).or_insert(i64::MAX);
        *first = record.offset().min(*first);
    }

    for (partition, offset) in first_offsets {
        let outcome = stream.seek(INPUT, partition, offset).await;
        process.scene.count(if outcome.is_ok() { "seeks of streams" } else { "refused seeks" });
        process
            .scene
            .trace
            .log(format_args!("{} seeks {INPUT}-{partition} to {offset}: {outcome:?}", process.name()));
    }
}

/// Waits for a record, and adds those that arrive soon after it. Returns `None` at the end of the stream.
async fn collect(stream: &mut KafkaStream) -> Option<Vec<Record>> {
    let first = stream.next().await?;
    let mut pulled = vec![first];

    let deadline = Instant::now() + COLLECTING_TIME;
    while let Ok(next) = timeout_at(deadline, stream.next()).await {
        pulled.push(next?);
    }

    Some(pulled.into_iter().map(|record| record.expect("every record is readable")).collect())
}
