//! Writes 1,000 records of 1 KB a second, and reads them with a delay of a minute and default settings.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant, UNIX_EPOCH};

use actix::clock::sleep;
use kafka_troupe::producer::{Outgoing, Producer};
use kafka_troupe::{ConsumerConfig, ConsumerSystem, Record, Subscription};

use crate::Result;
use crate::jobs::Place;

const DELAY: Duration = Duration::from_secs(60);
const VALUE: [u8; 1_000] = [b'v'; 1_000];

/// The milliseconds by which a record is late.
fn lateness(record: &Record) -> Result<i64> {
    let due = record.timestamp().ok_or("a record has no timestamp")? + DELAY.as_millis() as i64;
    Ok(UNIX_EPOCH.elapsed()?.as_millis() as i64 - due)
}

/// Prints `delayed`, and then the least, the 99th percentile and the most of the lateness in milliseconds, the fetched bytes,
/// and the milliseconds of a shutdown while records wait.
pub async fn run(place: &Place<'_>, records: u64) -> Result {
    let config = || ConsumerConfig::builder().bootstrap_servers(place.bootstrap);
    let producer = Producer::start(config().build_producer()?).await?;
    let record = |number: u64| Outgoing::to(place.topic).key(number.to_string()).value(VALUE);

    let all_late = Arc::new(Mutex::new(Vec::new()));
    let noted = Arc::clone(&all_late);
    let delayed = Subscription::topic(place.topic).delay(DELAY).handle_async(async move |record| -> Result {
        noted.lock().map_err(|_| "a call has panicked")?.push(lateness(&record)?);
        Ok(())
    });

    let reading = config().group_id(place.group).property("auto.offset.reset", "earliest").build()?;
    let member = ConsumerSystem::builder(reading).subscription(delayed).start().await?;

    let began = Instant::now();
    for number in 0..records {
        sleep(Duration::from_millis(number).saturating_sub(began.elapsed())).await;
        drop(producer.enqueue(record(number)).await?);
    }
    producer.flush().await?;
    member.caught_up().await?;

    let fetched_bytes: u64 = member.status().await?.brokers.iter().map(|broker| broker.bytes).sum();
    for number in 0..200 {
        drop(producer.enqueue(record(number)).await?);
    }
    sleep(Duration::from_secs(2)).await;

    let leaving = Instant::now();
    member.shutdown().await.into_result()?;
    let shutdown = leaving.elapsed().as_millis();

    let mut all_late = all_late.lock().map_err(|_| "a call has panicked")?.clone();
    if all_late.len() as u64 != records {
        return Err(format!("{} of {records} records were delivered", all_late.len()).into());
    }
    all_late.sort_unstable();

    let last = all_late.len() - 1;
    let [least, usual, most] = [0, last * 99 / 100, last].map(|index| all_late[index]);
    println!("delayed {least} {usual} {most} {fetched_bytes} {shutdown}");

    // The benchmark reads the peak memory before it ends the standard input.
    std::io::stdin().lines().for_each(drop);
    std::process::exit(0)
}
