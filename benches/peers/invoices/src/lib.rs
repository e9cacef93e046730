//! The two recipes of `docs/database.md` without a Kafka client, so that all contenders make the same calls. The SQL, the
//! pool and the settings are those of `examples/postgres`.
//!
//! A record is counted once its row is stored. No call should fail, so an error ends the process.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::time::Duration;

use sqlx::postgres::{PgConnectOptions, PgPoolOptions};
use sqlx::{PgConnection, PgPool};
use tally::{Course, Result};

/// The most records in a gathered batch.
pub const BATCH_RECORDS: usize = 500;
/// How long a batch waits for more records.
pub const BATCH_WAIT: Duration = Duration::from_millis(200);
/// The concurrent calls by key, for each stream.
pub const CALLS: usize = 4;
/// The longest that a call may take.
pub const CALL_TIMEOUT: Duration = Duration::from_secs(10);

const CLAIM: &str = "insert into kafka_offsets select $1, unnest($2::integer[]), 0, $3
    on conflict (topic, part) do update set owner = excluded.owner returning part, next_offset";
const LOCK: &str = "select part, next_offset from kafka_offsets
    where topic = $1 and part = any($2) and owner = $3 order by part for update";
const INSERT: &str = "insert into invoices select * from unnest($1::text[], $2::bigint[])";
const ADVANCE: &str = "update kafka_offsets set next_offset = new.next_offset
    from unnest($2::integer[], $3::bigint[]) as new (part, next_offset)
    where topic = $1 and kafka_offsets.part = new.part";
const INSERT_KEYED: &str = "insert into keyed_invoices values ($1, $2, $3, $4, $5) on conflict do nothing";

/// The next offset to store, by partition.
pub type Positions = BTreeMap<i32, i64>;

/// A record of any client.
pub struct Input<'a> {
    pub partition: i32,
    pub offset: i64,
    pub key: &'a [u8],
    pub value: &'a [u8],
}

struct Invoice {
    customer: String,
    cents: i64,
}

impl Invoice {
    /// The key is the customer, and the value's first field `amount` has the cents.
    fn parse(input: &Input<'_>) -> Result<Self> {
        let customer = String::from_utf8_lossy(input.key).into_owned();

        let (event, _) = str::from_utf8(input.value)?.split_once('}').ok_or("a value has no whole event")?;
        let (_, amount) = event.rsplit_once(':').ok_or("an event has no amount")?;
        Ok(Self { customer, cents: amount.parse()? })
    }
}

pub struct Database {
    course: &'static Course,
    pool: PgPool,
    /// Names this process in the table of offsets.
    owner: String,
}

impl Database {
    /// Creates a pool that connects on demand. It needs a tokio runtime.
    pub fn new(course: &'static Course) -> Result<&'static Self> {
        let options = course.job.database.parse::<PgConnectOptions>()?;
        let options =
            options.options([("statement_timeout", "8s"), ("idle_in_transaction_session_timeout", "10s")]);
        let pool = PgPoolOptions::new().acquire_timeout(Duration::from_secs(3)).connect_lazy_with(options);

        let owner = std::process::id().to_string();
        Ok(Box::leak(Box::new(Self { course, pool, owner })))
    }

    /// Makes this process the only one that may write these partitions, and returns their start offsets.
    pub async fn claim(&self, partitions: &[i32]) -> Positions {
        let claim = async {
            let mut transaction = self.pool.begin().await?;
            let positions = self.query_positions(&mut transaction, CLAIM, partitions).await?;
            transaction.commit().await?;
            Result::Ok(positions)
        };
        claim.await.unwrap_or_else(|error| fail(error))
    }

    /// Stores the invoices and their offsets in one transaction.
    pub async fn store_batch(&self, batch: &[Input<'_>]) {
        self.transact(batch).await.unwrap_or_else(|error| fail(error));
        self.count(batch);
    }

    /// Stores one invoice, with its record's place as the unique key.
    pub async fn store_keyed(&self, input: Input<'_>) {
        let invoice = Invoice::parse(&input).unwrap_or_else(|error| fail(error));

        let insert = sqlx::query(INSERT_KEYED)
            .bind(self.topic())
            .bind(input.partition)
            .bind(input.offset)
            .bind(invoice.customer)
            .bind(invoice.cents);
        insert.execute(&self.pool).await.unwrap_or_else(|error| fail(error));

        self.count(&[input]);
    }

    async fn transact(&self, batch: &[Input<'_>]) -> Result {
        let mut transaction = self.pool.begin().await?;
        let partitions: Vec<i32> = batch.iter().map(|input| input.partition).collect();
        let mut positions = self.query_positions(&mut transaction, LOCK, &partitions).await?;

        let mut invoices = Vec::new();
        for input in batch {
            let next = positions.get_mut(&input.partition).ok_or("the database names another owner")?;
            // a repeat is counted but not stored, so the run fails
            if input.offset >= *next {
                invoices.push(Invoice::parse(input)?);
                *next = input.offset + 1;
            }
        }

        let customers: Vec<&str> = invoices.iter().map(|invoice| invoice.customer.as_str()).collect();
        let amounts: Vec<i64> = invoices.iter().map(|invoice| invoice.cents).collect();
        sqlx::query(INSERT).bind(customers).bind(amounts).execute(&mut *transaction).await?;

        let partitions: Vec<i32> = positions.keys().copied().collect();
        let next_offsets: Vec<i64> = positions.values().copied().collect();
        let advance = sqlx::query(ADVANCE).bind(self.topic()).bind(partitions).bind(next_offsets);
        advance.execute(&mut *transaction).await?;

        Ok(transaction.commit().await?)
    }

    async fn query_positions(
        &self,
        connection: &mut PgConnection,
        sql: &'static str,
        partitions: &[i32],
    ) -> sqlx::Result<Positions> {
        let query = sqlx::query_as(sql).bind(self.topic()).bind(partitions).bind(&self.owner);
        let rows: Vec<(i32, i64)> = query.fetch_all(connection).await?;
        Ok(rows.into_iter().collect())
    }

    fn topic(&self) -> &'static str {
        &self.course.job.topic
    }

    fn count(&self, stored: &[Input<'_>]) {
        let mut counter = self.course.counter();
        for input in stored {
            counter.add(input.offset, Some(input.value));
        }
        counter.close();
    }
}

/// Ends the process. A retry would spoil the measurement without a trace.
pub fn fail(error: impl Display) -> ! {
    eprintln!("storing invoices has failed: {error}");
    std::process::exit(1)
}
