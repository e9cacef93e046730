//! Examples that write what they handle into SQLite.

use std::collections::BTreeSet;

use rusqlite::{Connection, TransactionBehavior};
use tempfile::TempDir;
use troupe_cluster::{ProduceRecord, until};

use crate::examples::process::{Example, cluster};
use crate::support::Znodes;

/// A temporary folder and the path of a new database in it.
fn folder() -> (TempDir, String) {
    let folder = TempDir::new().unwrap();
    let path = folder.path().join("it.sqlite").to_str().unwrap().to_owned();
    (folder, path)
}

/// Runs a query for one row of numbers. Returns zeros if the table does not exist yet.
fn row<const N: usize>(path: &str, select: &str) -> [i64; N] {
    let read = |row: &rusqlite::Row<'_>| {
        let mut numbers = [0; N];
        for (index, number) in numbers.iter_mut().enumerate() {
            *number = row.get::<_, Option<i64>>(index)?.unwrap_or_default();
        }
        Ok(numbers)
    };
    let database = Connection::open(path).unwrap();
    match database.query_row(select, (), read) {
        Ok(numbers) => numbers,
        Err(error) if error.to_string().contains("no such table") => [0; N],
        Err(error) => panic!("{select}: {error}"),
    }
}

fn wait_for<const N: usize>(path: &str, select: &str, wanted: [i64; N]) {
    until(select, || {
        let seen = row(path, select);
        if seen == wanted { Ok(()) } else { Err(format!("{seen:?}, not {wanted:?}")) }
    });
}

/// Produces the numbers as amounts, round-robin over four partitions and two customers.
fn produce(topic: &str, numbers: std::ops::Range<i64>) {
    let record = |number: i64| ProduceRecord {
        partition: Some((number % 4) as i32),
        key: Some(vec![b'a' + (number / 4 % 2) as u8]),
        value: number.to_string().into(),
    };
    cluster().client().and_then(|client| client.produce(topic, numbers.map(record))).unwrap();
}

#[test]
fn sqlite_has_each_record_at_least_once_after_kill_9() {
    let (_folder, path) = folder();
    let example = Example::start("sqlite", &[("DATABASE", &path)]);
    let distinct = "select count(*), sum(cents) from (select distinct part, position, cents from payments)";
    let all = [10_000, 10 * 999 * 500];
    wait_for(&path, distinct, all);
    // killed before the first automatic commit, so every record is redelivered
    example.kill();
    let example = Example::start("sqlite", &[("DATABASE", &path)]);
    wait_for(&path, "select count(*) from payments", [20_000]);
    assert_eq!(row(&path, distinct), all);
    example.terminate();
    let committed = cluster().zookeeper_offsets("sqlite", "payments").unwrap();
    assert_eq!(committed.values().sum::<i64>(), 10_000);
}

#[test]
fn exactly_once_has_each_record_once_also_after_kill_9_and_with_a_second_member() {
    let (_folder, path) = folder();
    // the sample topic holds the amounts 0..1000
    let booked = "select sum(transfers), sum(cents) from balances";
    let sum = |count: i64| [count, count * (count - 1) / 2];

    let example = Example::start("exactly_once", &[("DATABASE", &path)]);
    wait_for(&path, booked, sum(1_000));
    let mut database = Connection::open(&path).unwrap();
    {
        // the lock blocks the handler, so the kill interrupts a batch
        let _locked = database.transaction_with_behavior(TransactionBehavior::Immediate).unwrap();
        produce("transfers", 1_000..2_000);
        example.kill();
    }
    assert_eq!(row(&path, booked), sum(1_000), "the interrupted batch left no rows");
    assert_eq!(committed_sum(), 0, "every record will be redelivered");

    for had in [2_000, 42_000] {
        let example = Example::start("exactly_once", &[("DATABASE", &path)]);
        wait_for(&path, booked, sum(had));
        // killed at an arbitrary point while writing
        produce("transfers", had..had + 40_000);
        until("some more", || if row::<2>(&path, booked)[0] > had { Ok(()) } else { Err("none") });
        example.kill();
    }

    let example = Example::start("exactly_once", &[("DATABASE", &path)]);
    wait_for(&path, booked, sum(82_000));

    // under load, a second member takes half of the partitions, and the rest when the first is killed
    produce("transfers", 82_000..122_000);
    until("some more", || if row::<2>(&path, booked)[0] > 82_000 { Ok(()) } else { Err("none") });
    let other = Example::start("exactly_once", &[("DATABASE", &path)]);
    until("both own some", || {
        let owners = owners();
        if owners.len() == 2 { Ok(()) } else { Err(format!("{owners:?}")) }
    });
    wait_for(&path, booked, sum(122_000));
    produce("transfers", 122_000..162_000);
    until("some more", || if row::<2>(&path, booked)[0] > 122_000 { Ok(()) } else { Err("none") });
    example.kill();
    wait_for(&path, booked, sum(162_000));
    other.terminate();
    assert_eq!((row(&path, booked), committed_sum()), (sum(162_000), 162_000));
}

fn committed_sum() -> i64 {
    cluster().zookeeper_offsets("exactly_once", "transfers").unwrap().values().sum()
}

/// The ids of the members that own a partition.
fn owners() -> BTreeSet<String> {
    let threads = Znodes::at(cluster().zookeeper()).owners("exactly_once", "transfers").into_values();
    threads.map(|thread| thread.rsplit_once('-').unwrap().0.to_owned()).collect()
}
