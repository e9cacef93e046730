//! Three common mistakes, and their corrections.

use std::collections::{BTreeMap, BTreeSet};

use kafka_troupe::testkit::{Fault, Report, Simulation, TestRecord};
use kafka_troupe::{HandlerResult, Record, Subscription};
use troupe_stories::{Connection, Store, exposes, number, orders};
use troupe_ways::Group;

#[derive(Default)]
pub struct Tables {
    total: u64,
    seen: BTreeSet<u64>,
    rows: BTreeSet<u64>,
    /// The last order of each customer.
    latest: BTreeMap<String, u64>,
}

#[derive(Clone, Copy, Debug)]
pub enum Task {
    Total,
    Rows,
    Latest,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Version {
    Wrong,
    Corrected,
}

const TASKS: [Task; 3] = [Task::Total, Task::Rows, Task::Latest];

async fn handle(
    task: Task,
    version: Version,
    database: &Connection<Tables>,
    record: Record,
) -> HandlerResult {
    let order = number(&record.text());
    let customer = String::from_utf8_lossy(record.key().unwrap()).into_owned();

    match (task, version) {
        // a repeated increment
        (Task::Total, Version::Wrong) => {
            database.transact("add", move |tables| tables.total += order).await?;
        }
        (Task::Total, Version::Corrected) => {
            let add_once = move |tables: &mut Tables| {
                if tables.seen.insert(order) {
                    tables.total += order;
                }
            };
            database.transact("add", add_once).await?;
        }

        // a mark before its write
        (Task::Rows, Version::Wrong) => {
            if database.transact("mark", move |tables| tables.seen.insert(order)).await? {
                database.transact("write", move |tables| tables.rows.insert(order)).await?;
            }
        }
        (Task::Rows, Version::Corrected) => {
            if !database.transact("look up", move |tables| tables.seen.contains(&order)).await? {
                database.transact("write", move |tables| tables.rows.insert(order)).await?;
                database.transact("mark", move |tables| tables.seen.insert(order)).await?;
            }
        }

        // a stale overwrite
        (Task::Latest, Version::Wrong) => {
            database.transact("set", move |tables| tables.latest.insert(customer, order)).await?;
        }
        (Task::Latest, Version::Corrected) => {
            let set_if_newer = move |tables: &mut Tables| {
                let latest = tables.latest.entry(customer).or_default();
                *latest = order.max(*latest);
            };
            database.transact("set", set_if_newer).await?;
        }
    }

    Ok(())
}

fn check(task: Task, tables: &Tables, sent: &[TestRecord]) {
    let numbers = sent.iter().map(|order| number(&order.text()));

    match task {
        Task::Total => assert_eq!(tables.total, numbers.sum::<u64>()),
        Task::Rows => assert_eq!(tables.rows, numbers.collect()),
        Task::Latest => {
            let customers = sent.iter().map(|order| order.key_text().unwrap());
            assert_eq!(tables.latest, customers.zip(numbers).collect());
        }
    }
}

/// Two members with default settings, three brokers, four partitions and 40 inputs.
pub fn simulation(task: Task, version: Version, group: Group) -> Simulation {
    Simulation::new(async move |run| {
        let cluster = run.cluster(group.cluster(3).topic("orders", 4));
        let store = Store::<Tables>::default();

        let shared = store.clone();
        run.members(2, cluster.config("billing"), move |builder, process| {
            let database = shared.through(process);
            let orders = Subscription::topic("orders");
            builder.subscription(
                orders.handle_async(async move |order| handle(task, version, &database, order).await),
            )
        });

        let sent = run.inputs("orders", orders(40));
        run.finish().await;
        check(task, &store.tables(), &sent);
    })
}

#[test]
fn each_mistake_is_exposed_and_shrunk_and_its_line_passes_after_the_correction() {
    for task in TASKS {
        let wrong = simulation(task, Version::Wrong, Group::Cooperative);
        let failure = exposes(&wrong);
        println!("{failure}");
        assert!((1..=2).contains(&failure.faults()) && failure.inputs() <= 3, "{failure}");

        let replayed = wrong.try_replay(&failure.replay_line()).unwrap_err();
        let steps = |text: String| text.split_once('\n').unwrap().1.to_owned();
        assert_eq!(steps(replayed.to_string()), steps(failure.to_string()));

        simulation(task, Version::Corrected, Group::Cooperative).replay(&failure.replay_line());
    }
}

fn assert_reports_every_fault(report: &Report, stories: usize) {
    let text = report.to_string();

    for (fault, name) in [
        (Fault::Join, "join"),
        (Fault::Leave, "leave"),
        (Fault::Kill, "kill"),
        (Fault::Isolation, "isolation"),
        (Fault::LostCommitResponse, "lost-commit-response"),
        (Fault::BrokerOutage, "broker-outage"),
        (Fault::CoordinatorMove, "coordinator-move"),
        (Fault::FailedEffect, "failed-effect"),
        (Fault::LostEffectResponse, "lost-effect-response"),
        (Fault::LateEffect, "late-effect"),
        (Fault::Zombie, "zombie"),
    ] {
        assert!(text.contains(&format!(" {} {name}\n", report.faults(fault))), "{fault:?} in {text}");
    }
    for fault in [Fault::AbortedTransaction, Fault::Truncation, Fault::Retention] {
        assert_eq!(report.faults(fault), 0, "{fault:?}");
    }

    assert_eq!(report.stories(), stories);
    assert!(report.redeliveries() > 0 && report.effects() > 40 * stories, "{text}");
    assert_eq!(report.late_effects(), report.faults(Fault::LateEffect) + report.faults(Fault::Zombie));
}

#[test]
fn a_passing_simulation_reports_every_fault_that_applies() {
    // Some faults are rare: the first 20 stories lose no response to a commit.
    let report = simulation(Task::Total, Version::Corrected, Group::Cooperative).stories(40).check();
    assert_reports_every_fault(&report, 40);
}

#[test]
#[ignore = "long run: more seeds"]
fn the_default_stories_report_every_fault_that_applies() {
    let report = simulation(Task::Total, Version::Corrected, Group::Cooperative).check();
    assert_reports_every_fault(&report, 100);
}

#[test]
#[ignore = "long run: more seeds"]
fn the_default_stories_expose_each_mistake_for_19_of_20_seeds() {
    let first_seed = troupe_audit::seed(1);

    for task in TASKS {
        let is_exposed =
            |seed: &u64| match simulation(task, Version::Wrong, Group::Cooperative).seed(*seed).try_check() {
                Ok(_) => false,
                Err(failure) => {
                    println!("{task:?}, seed {seed}: {}", failure.to_string().lines().next().unwrap());
                    failure.cause() == kafka_troupe::testkit::Cause::Check
                        && failure.faults() <= 2
                        && failure.inputs() <= 3
                }
            };

        let exposed = (first_seed..).take(20).filter(is_exposed).count();
        println!("{task:?}: {exposed} of 20");
        assert!(exposed >= 19, "{task:?} was exposed and shrunk for {exposed} of 20 seeds");
    }
}

#[test]
#[ignore = "long run: more seeds"]
fn each_correction_passes_1000_stories() {
    for task in TASKS {
        simulation(task, Version::Corrected, Group::Cooperative)
            .seed(troupe_audit::seed(1))
            .stories(1_000)
            .check();
    }
}
