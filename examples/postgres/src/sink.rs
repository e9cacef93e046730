//! Stores each batch of invoices and its offsets in one transaction.

use std::collections::BTreeMap;

use kafka_troupe::{AssignedPartitions, Gathered, HandlerError, HandlerResult, TopicPartition};
use sqlx::{PgConnection, PgPool};
use uuid::Uuid;

use crate::{Invoice, TOPIC, classify};

/// The next offset to store, by partition.
pub(crate) type Positions = BTreeMap<i32, i64>;

const CLAIM: &str = "insert into kafka_offsets select $1, unnest($2::integer[]), 0, $3
    on conflict (topic, part) do update set owner = excluded.owner returning part, next_offset";
const LOCK: &str = "select part, next_offset from kafka_offsets
    where topic = $1 and part = any($2) and owner = $3 order by part for update";
const INSERT: &str = "insert into invoices select * from unnest($1::text[], $2::bigint[])";
const ADVANCE: &str = "update kafka_offsets set next_offset = new.next_offset
    from unnest($2::integer[], $3::bigint[]) as new (part, next_offset)
    where topic = $1 and kafka_offsets.part = new.part";

#[derive(Clone)]
pub struct Sink {
    pub(crate) pool: PgPool,
    /// Names this process in the table of offsets.
    owner: String,
}

impl Sink {
    pub fn new(pool: PgPool) -> Self {
        Self { pool, owner: Uuid::new_v4().to_string() }
    }

    /// Makes this process the only one that may write these partitions, and returns their start offsets.
    pub async fn claim(&self, assigned: AssignedPartitions) -> anyhow::Result<Vec<(TopicPartition, i64)>> {
        let partitions: Vec<i32> = assigned.partitions.keys().map(|key| key.partition).collect();

        let mut transaction = self.pool.begin().await?;
        let positions = self.query_positions(&mut transaction, CLAIM, &partitions).await?;

        // The rows are locked now. If the partitions are still ours, a successor's claim must come after this one.
        anyhow::ensure!(!assigned.is_fenced(), "the partitions may have a new owner");
        transaction.commit().await?;

        Ok(positions
            .into_iter()
            .map(|(partition, next)| (TopicPartition::new(TOPIC, partition), next))
            .collect())
    }

    pub async fn store(&self, batch: Gathered) -> HandlerResult {
        let mut transaction = self.pool.begin().await.map_err(classify)?;
        let mut positions = self.lock_positions(&mut transaction, &batch).await?;

        let mut invoices = Vec::new();
        for record in &batch {
            // the database may have committed an attempt whose response was lost
            if record.offset() < positions[&record.partition()] {
                tracing::warn!(?record, "ignored a record that is stored already");
                continue;
            }

            invoices.push(Invoice::parse(record)?);
            positions.insert(record.partition(), record.offset() + 1);
        }

        insert(&mut transaction, &invoices).await.map_err(classify)?;
        advance(&mut transaction, &positions).await.map_err(classify)?;
        transaction.commit().await.map_err(classify)
    }

    /// Locks the offsets of the batch's partitions. Fails if another process has claimed one of them.
    pub(crate) async fn lock_positions(
        &self,
        database: &mut PgConnection,
        batch: &Gathered,
    ) -> Result<Positions, HandlerError> {
        let partitions: Vec<i32> = batch.iter().map(|record| record.partition()).collect();
        let positions = self.query_positions(database, LOCK, &partitions).await.map_err(classify)?;

        match partitions.iter().find(|partition| !positions.contains_key(partition)) {
            // no record is at fault, and the retry omits a partition that the member has lost
            Some(partition) => Err(HandlerError::transient(format!(
                "the database names another owner of {TOPIC}-{partition}; if this lasts, restart the process"
            ))),
            None => Ok(positions),
        }
    }

    async fn query_positions(
        &self,
        database: &mut PgConnection,
        sql: &'static str,
        partitions: &[i32],
    ) -> sqlx::Result<Positions> {
        let query = sqlx::query_as(sql).bind(TOPIC).bind(partitions).bind(&self.owner);
        let rows: Vec<(i32, i64)> = query.fetch_all(database).await?;
        Ok(rows.into_iter().collect())
    }
}

async fn insert(database: &mut PgConnection, invoices: &[Invoice]) -> sqlx::Result<()> {
    let customers: Vec<&str> = invoices.iter().map(|invoice| invoice.customer.as_str()).collect();
    let amounts: Vec<i64> = invoices.iter().map(|invoice| invoice.cents).collect();
    sqlx::query(INSERT).bind(customers).bind(amounts).execute(database).await?;
    Ok(())
}

/// Stores the next offsets of partitions that the transaction has locked.
pub(crate) async fn advance(database: &mut PgConnection, positions: &Positions) -> sqlx::Result<()> {
    let partitions: Vec<i32> = positions.keys().copied().collect();
    let next_offsets: Vec<i64> = positions.values().copied().collect();
    sqlx::query(ADVANCE).bind(TOPIC).bind(partitions).bind(next_offsets).execute(database).await?;
    Ok(())
}
