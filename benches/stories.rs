//! How long the 100 stories of a small simulation take, in the unoptimized build that an application's tests use.
//!
//! `cargo bench --profile dev --bench stories` runs for about three minutes, and prints a Markdown table. Results are kept in
//! `benches/RESULTS.md`.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Instant;

use kafka_troupe::Subscription;
use kafka_troupe::testkit::{Simulation, TestCluster, TestRecord};

const ROUNDS: usize = 3;
const BROKERS: i32 = 3;
const INPUTS: usize = 40;

struct Case {
    name: &'static str,
    simulation: Simulation,
    seconds: Vec<f64>,
    /// Each round's time, divided by that of the first case.
    ratios: Vec<f64>,
}

fn main() {
    if !std::env::args().any(|argument| argument == "--bench") {
        println!("nothing to test: this is run by `cargo bench --profile dev --bench stories`");
        return;
    }

    let classic = || TestCluster::without_zookeeper(BROKERS);
    let share = move || classic().property("troupe.coordination", "share");
    let case = |name, simulation| Case { name, simulation, seconds: Vec::new(), ratios: Vec::new() };

    let mut cases = [
        case("A classic group without faults", storing(classic).only([])),
        case("A classic group", storing(classic)),
        case("A ZooKeeper group", storing(|| TestCluster::with_brokers(BROKERS))),
        case("A share group", storing(share)),
    ];

    for _ in 0..ROUNDS {
        let mut reference = None;
        for case in &mut cases {
            let began = Instant::now();
            case.simulation.try_check().expect("the handler tolerates repeats");
            let seconds = began.elapsed().as_secs_f64();

            case.seconds.push(seconds);
            case.ratios.push(seconds / *reference.get_or_insert(seconds));
        }
    }

    println!("| 100 stories | Seconds | Ratio |\n|---|---|---|");
    for Case { name, seconds, ratios, .. } in cases {
        println!("| {name} | {} | {} |", median_and_range(seconds), median_and_range(ratios));
    }
}

/// Two members with default settings store each input under its id.
fn storing(cluster: impl Fn() -> TestCluster + Send + Sync + 'static) -> Simulation {
    Simulation::new(async move |run| {
        let cluster = run.cluster(cluster().topic("orders", 4));
        let rows = Arc::new(Mutex::new(BTreeSet::new()));

        let shared = Arc::clone(&rows);
        run.members(2, cluster.config("billing"), move |builder, process| {
            let rows = Arc::clone(&shared);
            builder.subscription(Subscription::topic("orders").handle_async(async move |order| {
                let rows = Arc::clone(&rows);
                process.effect("insert", move || rows.lock().unwrap().insert(order.id())).await.map(drop)
            }))
        });

        let sent = run.inputs("orders", vec![TestRecord::value("an order"); INPUTS]);
        run.finish().await;
        assert_eq!(rows.lock().unwrap().len(), sent.len());
    })
}

fn median_and_range(mut values: Vec<f64>) -> String {
    values.sort_by(f64::total_cmp);
    format!("{:.1} ({:.1}-{:.1})", values[values.len() / 2], values[0], values[values.len() - 1])
}
