//! Stores each invoice with its record's id as the unique key. A repeat changes nothing.

use kafka_troupe::{HandlerResult, Record};
use sqlx::PgPool;

use crate::{Invoice, classify};

pub async fn store(pool: &PgPool, record: Record) -> HandlerResult {
    let invoice = Invoice::parse(&record)?;
    let id = record.id(); // unlike the offset, it stays the same in a retry topic

    sqlx::query("insert into keyed_invoices values ($1, $2, $3, $4, $5) on conflict do nothing")
        .bind(id.topic())
        .bind(id.partition())
        .bind(id.offset())
        .bind(invoice.customer)
        .bind(invoice.cents)
        .execute(pool)
        .await
        .map_err(classify)?;
    Ok(())
}
