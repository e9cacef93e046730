//! Stores each invoice as a row, and emits an event with the number that the database has given it.

use std::collections::HashMap;

use kafka_troupe::producer::{Outgoing, Output};
use kafka_troupe::{Gathered, HandlerResult, RecordId};
use sqlx::postgres::PgRow;
use sqlx::{PgConnection, Row as _};

use crate::sink::{Sink, advance};
use crate::{Invoice, TOPIC, classify};

/// The output. An event's key is the customer, and its value the invoice's number and amount, such as `17,250`.
pub const EVENTS: &str = "invoices.booked";

const INSERT: &str = "insert into booked_invoices
    select * from unnest($1::integer[], $2::bigint[], $3::text[], $4::bigint[]) on conflict do nothing";
const EVENTS_OF: &str = "select part, position, number || ',' || cents as event from booked_invoices
    where (part, position) in (select * from unnest($1::integer[], $2::bigint[]))";

/// An invoice that has no row yet.
struct NewRow {
    id: RecordId,
    invoice: Invoice,
}

pub async fn book(sink: &Sink, output: &Output, batch: Gathered) -> HandlerResult {
    let mut transaction = sink.pool.begin().await.map_err(classify)?;
    let mut positions = sink.lock_positions(&mut transaction, &batch).await?;

    let mut rows = Vec::new();
    for record in &batch {
        let is_repeat = record.offset() < positions[&record.partition()];
        if !is_repeat {
            rows.push(NewRow { id: record.id(), invoice: Invoice::parse(record)? });
            positions.insert(record.partition(), record.offset() + 1);
        }
    }

    insert(&mut transaction, &rows).await.map_err(classify)?;
    advance(&mut transaction, &positions).await.map_err(classify)?;

    // A repeat has its event again. One without a row has become a dead letter, and has none.
    let events = events_of(&mut transaction, &batch).await.map_err(classify)?;
    transaction.commit().await.map_err(classify)?;

    for record in &batch {
        if let Some(event) = events.get(&record.id()) {
            output.emit(record, Outgoing::to(EVENTS).key(record.key()).value(event.clone()))?;
        }
    }
    Ok(())
}

async fn insert(database: &mut PgConnection, rows: &[NewRow]) -> sqlx::Result<()> {
    let partitions: Vec<i32> = rows.iter().map(|row| row.id.partition()).collect();
    let offsets: Vec<i64> = rows.iter().map(|row| row.id.offset()).collect();
    let customers: Vec<&str> = rows.iter().map(|row| row.invoice.customer.as_str()).collect();
    let amounts: Vec<i64> = rows.iter().map(|row| row.invoice.cents).collect();

    sqlx::query(INSERT)
        .bind(partitions)
        .bind(offsets)
        .bind(customers)
        .bind(amounts)
        .execute(database)
        .await?;
    Ok(())
}

/// Returns the event of each record that has a row, whichever delivery has written it.
async fn events_of(database: &mut PgConnection, batch: &Gathered) -> sqlx::Result<HashMap<RecordId, String>> {
    let partitions: Vec<i32> = batch.iter().map(|record| record.partition()).collect();
    let offsets: Vec<i64> = batch.iter().map(|record| record.offset()).collect();
    let rows = sqlx::query(EVENTS_OF).bind(partitions).bind(offsets).fetch_all(database).await?;

    let id_of = |row: &PgRow| RecordId::new(TOPIC, row.get("part"), row.get("position"));
    Ok(rows.iter().map(|row| (id_of(row), row.get("event"))).collect())
}
