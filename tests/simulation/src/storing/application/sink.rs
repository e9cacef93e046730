//! Closures that write each record to the store before they return, under a unique key or with its offset.

use std::collections::BTreeMap;
use std::slice;
use std::sync::Arc;

use kafka_troupe_actors::consumer_system::Subscribed;
use kafka_troupe_actors::{HandlerError, HandlerResult, Record, Subscription};
use kafka_troupe_proto::{Gather, InFlight, TopicPartition};
use troupe_ways::Way;

use super::process::Process;
use crate::storing::input::Input;
use crate::storing::plan::{Commits, Recipe};
use crate::storing::store::{RowKey, Tables};

/// The most records of a batch, and the most calls in flight.
const WIDTH: usize = 4;

pub fn subscribe(process: &Arc<Process>, orders: Subscription) -> Subscribed {
    let process = Arc::clone(process);

    match process.scene.plan.way {
        Way::Closure => orders.handle_async(async move |record| handle_record(&process, record).await),
        Way::ByPartition => orders
            .in_flight(InFlight::by_partition(WIDTH))
            .handle_async(async move |record| handle_record(&process, record).await),
        Way::ByKey => orders
            .in_flight(InFlight::by_key(WIDTH))
            .handle_async(async move |record| handle_record(&process, record).await),
        Way::Batches => orders.handle_batches_async(WIDTH, async move |batch| {
            handle_batch(&process, batch.records().collect()).await
        }),
        Way::GatheredClosure => orders.handle_gathered_async(Gather::records(WIDTH), async move |batch| {
            handle_gathered(&process, batch.to_vec()).await
        }),
        other => unreachable!("no recipe lists {other:?}"),
    }
}

async fn handle_record(process: &Arc<Process>, record: Record) -> HandlerResult {
    write(process, slice::from_ref(&record)).await?;

    if process.scene.plan.commits == Commits::AfterEachWrite {
        process.commit_record(&record).await;
    }

    Ok(())
}

/// Writes the records one by one, so that an error can name its record. The earlier ones then come again.
async fn handle_batch(process: &Arc<Process>, records: Vec<Record>) -> HandlerResult {
    for record in &records {
        let outcome = write(process, slice::from_ref(record)).await;
        outcome.map_err(|error| HandlerError::at(record, error))?;
    }

    commit_batch(process, &records).await;
    Ok(())
}

/// Writes all records or none. The member finds a bad record by halving the batch.
async fn handle_gathered(process: &Arc<Process>, records: Vec<Record>) -> HandlerResult {
    write(process, &records).await?;

    commit_batch(process, &records).await;
    Ok(())
}

async fn commit_batch(process: &Process, records: &[Record]) {
    if process.scene.plan.commits == Commits::AfterEachWrite {
        process.commit_offsets(next_offsets(records)).await;
    }
}

/// The offset after the last of these records in each partition.
pub fn next_offsets(records: &[Record]) -> BTreeMap<TopicPartition, i64> {
    records.iter().map(|record| (partition_of(record), record.offset() + 1)).collect()
}

/// Stores the results of these records in one transaction, and emits them if the plan says so.
async fn write(process: &Arc<Process>, records: &[Record]) -> HandlerResult {
    if process.scene.plan.recipe != Recipe::UniqueKey {
        let applying = Arc::clone(process);
        let records = records.to_vec();
        let with_result =
            process.transact("apply", move |tables| apply_new_records(&applying, tables, records)).await??;

        return with_result.iter().try_for_each(|record| process.emit(record));
    }

    for record in records {
        process.validate(record)?;
    }
    upsert(process, records).await?;

    records.iter().try_for_each(|record| process.emit(record))
}

/// Writes a row for each record. A repeat overwrites its own row, even if it comes from the retry topic.
pub async fn upsert(process: &Process, records: &[Record]) -> HandlerResult {
    let mut rows = Vec::new();
    for record in records {
        let id = record.id();
        let key = RowKey { partition: TopicPartition::new(id.topic(), id.partition()), offset: id.offset() };
        rows.push((key, Input::of(record)));
    }

    process.transact("upsert", move |tables| tables.rows.extend(rows)).await
}

/// Adds the records to the ledger, except those before the stored position, which count as repeats.
///
/// For example, if offset 10 is bad and 11 is stored, the position is 12. Offset 10 is ignored from then on, so its dead
/// letter must be stored before 11 is delivered.
///
/// Returns the records that have a result, from this delivery or an earlier one.
fn apply_new_records(
    process: &Process,
    tables: &mut Tables,
    mut records: Vec<Record>,
) -> Result<Vec<Record>, HandlerError> {
    let mut new_records = Vec::new();
    for record in &records {
        if record.offset() < tables.position(&partition_of(record)) {
            process.scene.count("ignored repeats");
        } else {
            process.validate(record)?;
            new_records.push(record);
        }
    }

    for record in new_records {
        tables.ledger.push(Input::of(record));
        tables.positions.insert(partition_of(record), record.offset() + 1);
    }

    records.retain(|record| tables.ledger.contains(&Input::of(record)));
    Ok(records)
}

fn partition_of(record: &Record) -> TopicPartition {
    TopicPartition::new(record.topic(), record.partition())
}
