//! The ledger's SQLite database. It is down while a file of the same name ends in `.down`.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::ensure;
use kafka_troupe::Record;
use rusqlite::Connection;
use tempfile::TempDir;

use crate::Result;
use crate::orders::Order;

const SCHEMA: &str = "
    PRAGMA journal_mode = WAL;
    CREATE TABLE orders (
        topic TEXT, part INTEGER, position INTEGER, customer TEXT, cents INTEGER, repeats INTEGER DEFAULT 0,
        PRIMARY KEY (topic, part, position)
    )";

const INSERT: &str = "
    INSERT INTO orders (topic, part, position, customer, cents) VALUES (?, ?, ?, ?, ?)
    ON CONFLICT DO UPDATE SET repeats = repeats + 1
    RETURNING repeats";

fn outage_marker(database: &Path) -> PathBuf {
    database.with_extension("down")
}

/// The ledger's connection.
pub struct Session {
    connection: Connection,
    outage_marker: PathBuf,
}

impl Session {
    pub fn open(path: &Path) -> anyhow::Result<Self> {
        let outage_marker = outage_marker(path);
        ensure!(!outage_marker.exists(), "the database refuses connections");

        let connection = Connection::open(path)?;
        // the disk's speed is not measured
        connection.pragma_update(None, "synchronous", "OFF")?;
        Ok(Self { connection, outage_marker })
    }

    /// The total of each customer, in cents.
    pub fn totals(&self) -> anyhow::Result<BTreeMap<String, i64>> {
        let mut query = self.connection.prepare("SELECT customer, sum(cents) FROM orders GROUP BY 1")?;
        let rows = query.query_map([], |row| row.try_into())?;
        Ok(rows.collect::<rusqlite::Result<_>>()?)
    }

    /// Stores an order, and returns whether it is new. A repeat is only counted.
    pub fn insert(&self, record: &Record<Order>) -> anyhow::Result<bool> {
        ensure!(!self.outage_marker.exists(), "the database has closed the connection");

        let Order { customer, cents } = record.decoded();
        let values = (record.topic(), record.partition(), record.offset(), customer, cents);
        let repeats: u32 = self.connection.query_one(INSERT, values, |row| row.get(0))?;
        Ok(repeats == 0)
    }
}

/// The benchmark's view of a database, which it can read even during an outage.
pub struct Database {
    connection: Connection,
    path: PathBuf,
    _folder: TempDir,
}

impl Database {
    pub fn create() -> Result<Self> {
        let folder = tempfile::tempdir()?;
        let path = folder.path().join("ledger.db");

        let connection = Connection::open(&path)?;
        connection.execute_batch(SCHEMA)?;
        Ok(Self { connection, path, _folder: folder })
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn take_down(&self) -> Result {
        Ok(fs::write(outage_marker(&self.path), "")?)
    }

    pub fn repair(&self) -> Result {
        Ok(fs::remove_file(outage_marker(&self.path))?)
    }

    /// The number of distinct orders.
    pub fn stored(&self) -> Result<u32> {
        self.number("SELECT count(*) FROM orders")
    }

    /// The calls for an order that was already stored.
    pub fn repeats(&self) -> Result<u32> {
        self.number("SELECT coalesce(sum(repeats), 0) FROM orders")
    }

    /// The offset after the last stored order, for each partition that has one.
    pub fn ends(&self) -> Result<BTreeMap<String, u32>> {
        let sql = "SELECT topic || '-' || part, max(position) + 1 FROM orders GROUP BY topic, part";
        let mut query = self.connection.prepare(sql)?;
        let rows = query.query_map([], |row| row.try_into())?;
        Ok(rows.collect::<rusqlite::Result<_>>()?)
    }

    /// The greatest of the [`ends`](Self::ends).
    pub fn furthest_end(&self) -> Result<u32> {
        Ok(self.ends()?.into_values().max().unwrap_or(0))
    }

    fn number(&self, sql: &str) -> Result<u32> {
        Ok(self.connection.query_one(sql, [], |row| row.get(0))?)
    }
}
