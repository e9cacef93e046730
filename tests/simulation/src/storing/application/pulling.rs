//! A loop that pulls records, writes them under a unique key, and only then acknowledges them.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use kafka_troupe_actors::{KafkaStream, Record};
use tokio::time::{Instant, sleep, timeout_at};

use super::process::Process;
use super::sink::upsert;

/// `troupe.pull.max.open.records`. The backlog is larger, so the loop reaches the limit before its first `ack()`.
pub const MAX_OPEN_RECORDS: &str = "6";
/// How long the loop collects records for one write.
const COLLECTING_TIME: Duration = Duration::from_secs(1);
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Runs until the member has ended.
pub async fn pull(process: Arc<Process>, mut stream: KafkaStream) {
    while let Some(records) = collect(&mut stream).await {
        while process.transact(|tables| upsert(tables, &records)).await.is_err() {
            sleep(RETRY_DELAY).await;
        }

        process.scene.count("acknowledged pulls");
        stream.ack();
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
