//! What the programs and their test share: the recipes, the settings, the pool, and the handling of errors.

pub mod booking;
pub mod keyed;
pub mod sink;

use std::time::Duration;

use anyhow::Context as _;
use kafka_troupe::config::ConsumerConfigBuilder;
use kafka_troupe::{ConsumerConfig, FailurePolicy, HandlerError, Record, Subscription, Then};
use sqlx::PgPool;
use sqlx::postgres::{PgConnectOptions, PgPoolOptions};

/// The input. A record's key is a customer, and its value an amount in cents.
pub const TOPIC: &str = "invoices";

/// The longest that a call may wait for the database, also if the network drops its packets.
pub const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// The settings of a member or a producer. Variables such as `KAFKA_GROUP_INSTANCE_ID` add further properties.
pub fn kafka_config(group: &str) -> ConsumerConfigBuilder {
    let config = ConsumerConfig::builder().group_id(group);

    let config = match (std::env::var("BROKERS"), std::env::var("ZOOKEEPER")) {
        (Ok(brokers), _) => config.bootstrap_servers(&brokers),
        (_, Ok(zookeeper)) => config.zookeeper_connect(&zookeeper),
        _ => config.bootstrap_servers("localhost:9092"),
    };
    config.env("KAFKA")
}

/// A pool for the database in `DATABASE`. It connects on demand, so the process can start during an outage.
pub fn pool() -> anyhow::Result<PgPool> {
    let url = std::env::var("DATABASE").context("set DATABASE, such as postgres://user@host/name")?;
    let options = url.parse::<PgConnectOptions>()?.options([
        // the server must also end a statement whose call has timed out
        ("statement_timeout", "8s"),
        // a suspended process must not keep its locks from the partition's next owner
        ("idle_in_transaction_session_timeout", "10s"),
    ]);

    Ok(PgPoolOptions::new().acquire_timeout(Duration::from_secs(3)).connect_lazy_with(options))
}

/// The subscription without its handler. An invalid invoice goes to `invoices.dead`, and an outage costs none.
pub fn invoices() -> Subscription {
    let policy = FailurePolicy::retry(3).transient_timeouts().then(Then::DeadLetter("invoices.dead".into()));

    Subscription::topic(TOPIC).streams(2).timeout(CALL_TIMEOUT).on_failure(policy)
}

/// Blames the record only if PostgreSQL rejects its data, by the SQLSTATE classes 22 and 23. Any other error is retried.
pub fn classify(error: sqlx::Error) -> HandlerError {
    let state = error.as_database_error().and_then(|error| error.code());

    match state.as_ref().and_then(|state| state.get(..2)) {
        Some("22" | "23") => HandlerError::permanent(error),
        _ => HandlerError::transient(error),
    }
}

/// The contents of one record.
pub struct Invoice {
    pub customer: String,
    pub cents: i64,
}

impl Invoice {
    /// Fails with a permanent error that names the record.
    pub fn parse(record: &Record) -> Result<Self, HandlerError> {
        let customer = String::from_utf8_lossy(record.key().unwrap_or_default()).into_owned();

        match record.text().parse() {
            Ok(cents) => Ok(Self { customer, cents }),
            Err(error) => Err(HandlerError::at(record, HandlerError::permanent(error))),
        }
    }
}
