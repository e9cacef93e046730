//! The sink that writes to a real PostgreSQL.

use std::ops::Range;
use std::thread;

use kafka_troupe::{ConsumerConfig, ConsumerSystem, DeadLetter, Protobuf};
use troupe_cluster::Postgres;

use crate::examples::process::{Example, cluster};
use crate::support::*;

fn produce(values: impl Iterator<Item = i64>) {
    cluster().client().unwrap().produce("invoices", values.map(|cents| cents.to_string().into())).unwrap();
}

/// Waits until the table holds each of these amounts once, and no other.
fn wait_for_amounts(database: &Postgres, Range { start, end }: Range<i64>) {
    let wanted = format!("{0}|{0}|{start}|{1}", end - start, end - 1);
    until("every valid row", || {
        let seen =
            database.query("select count(*), count(distinct cents), min(cents), max(cents) from invoices")?;
        if seen == wanted { Ok(()) } else { Err(format!("{seen}, not {wanted}")) }
    });
}

fn records_in(topic: &str) -> i64 {
    cluster().client().unwrap().log_end_offsets(topic).unwrap().iter().sum()
}

/// The values of the dead letters.
fn dead_letters() -> BTreeSet<String> {
    let config = ConsumerConfig::builder().property("zookeeper.connect", cluster().zookeeper());
    let config =
        config.group_id("postgres-letters").property("auto.offset.reset", "smallest").build().unwrap();
    let member = ConsumerSystem::builder(config).pull("invoices.dead", 1).started();
    let mut stream = member.streams("invoices.dead").remove(0);
    let letters = (0..records_in("invoices.dead")).map(|_| {
        let letter = next(&mut stream).decode_with(&Protobuf::<DeadLetter>::new()).unwrap().into_decoded();
        String::from_utf8_lossy(&letter.value.unwrap()).into_owned()
    });
    letters.collect()
}

#[test]
#[ignore = "long run"]
fn postgres_stores_every_valid_row_through_an_outage_invalid_rows_and_kill_9() {
    let mut database = Postgres::start();
    let url = database.url();
    let mut example = Example::start("postgres", &[("DATABASE", &url)]);
    // the sample topic holds the amounts 0..1000, and one value that is no number
    wait_for_amounts(&database, 0..1_000);

    database.crash();
    produce((1_000..2_000).chain([-1]).chain(2_000..3_000));
    // the log counts the repeats of a cause after 30 s
    example.wait_for_line("further attempts", |line| line.contains("more in the last"));
    database.restart();
    wait_for_amounts(&database, 0..3_000);

    // a lock makes the calls hang, so the kill interrupts a batch
    let sessions = |event: &str, select: &str| {
        database
            .query(&format!("select {select} from pg_stat_activity where wait_event = '{event}'"))
            .unwrap()
    };
    thread::scope(|scope| {
        scope.spawn(|| database.query("lock table invoices; select pg_sleep(120)"));
        until("the table is locked", || sessions("PgSleep", "count(*)") == "1");
        produce(3_000..5_000);
        example.wait_for_line("a timeout", |line| line.contains("the handler timed out"));
        example.kill();
        // the waiting inserts end first, so only a redelivery can store their rows
        sessions("relation", "pg_terminate_backend(pid, 10000)");
        sessions("PgSleep", "pg_terminate_backend(pid)");
    });

    let example = Example::start("postgres", &[("DATABASE", &url)]);
    wait_for_amounts(&database, 0..5_000);
    until("every record is committed", || {
        cluster().zookeeper_offsets("postgres", "invoices").unwrap().values().sum::<i64>()
            == records_in("invoices")
    });
    example.terminate();
    assert_eq!(dead_letters(), ["-1", "no number"].map(String::from).into());
}
