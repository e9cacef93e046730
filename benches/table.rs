//! How long a `Table` takes to load, compared with inserting the same keys into a `DashMap` alone.
//!
//! `cargo bench --bench table` runs against a real broker for about three minutes, and prints a Markdown table. Each
//! measurement has a process of its own, so that none reuses the memory of another. Results are kept in `benches/RESULTS.md`.

use std::process::Command;
use std::time::Instant;

use clap::Parser;
use dashmap::DashMap;
use kafka_troupe::config::Coordination;
use kafka_troupe::decoder::Utf8;
use kafka_troupe::{ConsumerConfig, Table};
use nix::sys::resource::{UsageWho, getrusage};
use troupe_cluster::{Cluster, KafkaVersion, ProduceRecord};

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

const TOPIC: &str = "table";
const KEY_BYTES: usize = 16;
const VALUE: &str = "a value that is 32 bytes in size";

#[derive(Parser)]
struct Arguments {
    /// The number of keys
    #[arg(long, default_value_t = 10_000_000)]
    keys: usize,
    /// How often each side is measured
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// Measures one side: `map`, or the table at these brokers
    #[arg(long, hide = true)]
    side: Option<String>,
    /// What `cargo bench` adds
    #[arg(long, hide = true)]
    bench: bool,
}

fn main() -> Result {
    if !std::env::args().any(|argument| argument == "--bench") {
        println!("nothing to test: this is run by `cargo bench --bench table`");
        return Ok(());
    }
    let Arguments { keys, rounds, side, .. } = Arguments::parse();
    match side.as_deref() {
        None => compare(keys, rounds),
        Some("map") => fill_map(keys),
        Some(brokers) => actix::System::new().block_on(load_table(brokers, keys)),
    }
}

fn key(number: usize) -> String {
    format!("{number:0KEY_BYTES$}")
}

fn compare(keys: usize, rounds: u32) -> Result {
    let cluster = Cluster::start(KafkaVersion::V4_1_1, 1)?;
    cluster.create_topic_with(TOPIC, 8, 1, &[("cleanup.policy", "compact")])?;
    let record = |number| ProduceRecord { key: Some(key(number).into()), ..ProduceRecord::value(VALUE) };
    cluster.produce(TOPIC, (0..keys).map(record))?;
    // warms the broker up
    measure(&cluster.bootstrap(), keys)?;
    let pairs = (0..rounds).map(|_| Ok((measure("map", keys)?, measure(&cluster.bootstrap(), keys)?)));
    let pairs: Vec<_> = pairs.collect::<Result<_>>()?;
    println!("| {keys} keys | The map alone | `Table` | Ratio |\n|---|---|---|---|");
    for (index, title) in
        ["Time, s", "Peak memory, GiB", "Counted towards `max_bytes`, GiB"].iter().enumerate()
    {
        let column = |of: fn(f64, f64) -> f64| {
            summary(pairs.iter().map(|(map, table)| of(map[index], table[index])).collect())
        };
        println!(
            "| {title} | {} | {} | {} |",
            column(|map, _| map),
            column(|_, table| table),
            column(|map, table| table / map)
        );
    }
    Ok(())
}

/// The median and the range; nothing for a figure that one side lacks.
fn summary(mut values: Vec<f64>) -> String {
    values.sort_by(f64::total_cmp);
    let (least, median, most) = (values[0], values[values.len() / 2], values[values.len() - 1]);
    if median.is_normal() { format!("{median:.2} ({least:.2}-{most:.2})") } else { String::new() }
}

/// Runs one side, and returns the figures of [`report`].
fn measure(side: &str, keys: usize) -> Result<Vec<f64>> {
    let arguments = ["--bench", "--side", side, "--keys", &keys.to_string()];
    let output = Command::new(std::env::current_exe()?).args(arguments).output()?;
    if !output.status.success() {
        return Err(String::from_utf8_lossy(&output.stderr).into());
    }
    String::from_utf8(output.stdout)?.split_whitespace().map(|it| Ok(it.parse()?)).collect()
}

/// Prints the figures, and exits without freeing the map. The memory omits the bytes of the `input`.
fn report(began: Instant, input: usize, counted: usize) -> Result {
    let (took, gib) = (began.elapsed().as_secs_f64(), |bytes: usize| bytes as f64 / f64::from(1 << 30));
    let peak = getrusage(UsageWho::RUSAGE_SELF)?.max_rss() as usize * 1_024;
    println!("{took} {} {}", gib(peak - input), gib(counted));
    std::process::exit(0)
}

/// The keys are formatted beforehand, so the time is that of copying and inserting them.
fn fill_map(keys: usize) -> Result {
    let input: String = (0..keys).map(key).collect();
    let (began, map) = (Instant::now(), DashMap::new());
    for start in (0..input.len()).step_by(KEY_BYTES) {
        map.insert(input[start..start + KEY_BYTES].to_owned(), VALUE.to_owned());
    }
    assert_eq!(map.len(), keys);
    report(began, input.len(), 0)
}

async fn load_table(brokers: &str, keys: usize) -> Result {
    let config =
        ConsumerConfig::builder().bootstrap_servers(brokers).coordination(Coordination::None).build()?;
    let began = Instant::now();
    let table = Table::builder(config, TOPIC, (Utf8, Utf8)).max_bytes(usize::MAX).start().await?;
    assert_eq!((table.status().keys, table.get(&key(0))?.as_deref()), (keys, Some(VALUE)));
    report(began, 0, table.status().bytes)
}
