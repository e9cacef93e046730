//! Closures that write each record to the store before they return, under a unique key or with its offset.

use std::slice;
use std::sync::Arc;

use kafka_troupe_actors::consumer_system::Subscribed;
use kafka_troupe_actors::{HandlerError, HandlerResult, Record, Subscription};
use kafka_troupe_proto::{Gather, InFlight};
use troupe_ways::{Ledger, Way, next_offsets};

use super::process::Process;
use crate::storing::input::Input;
use crate::storing::plan::{Commits, Recipe};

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

/// Stores the results of these records in one transaction, and emits them if the plan says so.
async fn write(process: &Arc<Process>, records: &[Record]) -> HandlerResult {
    if process.scene.plan.recipe != Recipe::UniqueKey {
        let applying = Arc::clone(process);
        let records = records.to_vec();
        let with_result = process
            .transact("apply", move |tables| apply_new_records(&applying, &mut tables.ledger, records))
            .await??;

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
    let rows = Vec::from_iter(records.iter().map(|record| (record.id(), Input::of(record))));
    process.transact("upsert", move |tables| tables.rows.extend(rows)).await
}

/// Returns the records that have a result, from this delivery or an earlier one.
fn apply_new_records(
    process: &Process,
    ledger: &mut Ledger,
    mut records: Vec<Record>,
) -> Result<Vec<Record>, HandlerError> {
    if ledger.without_repeats(&records).len() < records.len() {
        process.scene.count("ignored repeats");
    }
    ledger.store(&records, &|record| process.validate(record))?;

    records.retain(|record| ledger.has_row(record));
    Ok(records)
}
