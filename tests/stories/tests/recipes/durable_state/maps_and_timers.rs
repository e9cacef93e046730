//! durable-state.md: an actor's maps and timers agree with a plain map and a list of timers.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe::decoder::Json;
use kafka_troupe::producer::Outgoing;
use kafka_troupe::state::{Changelog, Map, State, Timer};
use kafka_troupe::testkit::{Process, Simulation, StoredRecord, TestCluster, TestRecord};
use kafka_troupe::{FailurePolicy, HandlerError, HandlerResult, MarkError as _, Record, Subscription, Then};
use troupe_stories::{number, orders};
use troupe_ways::Group;

use crate::harness::{Recipe, recipe};

const PARTITIONS: i32 = 3;
/// No story lasts so long.
const NEVER: Duration = Duration::from_secs(1_000_000);

/// What the order with a number does, after it has added that number to its customer's sum.
#[derive(Clone, Copy, PartialEq)]
enum Step {
    Nothing,
    Deletes,
    /// Fails for good, so the record is skipped.
    Fails,
    /// Sets a timer, which adds the number to the sum `fired`.
    Wakes,
    /// Sets a timer that would never fire, and moves it to soon in the same call.
    Reschedules,
    /// Sets a timer, and cancels it in the same call.
    Cancels,
    /// Stores a value that expires soon.
    Expires,
}

fn step_of(order: u64) -> Step {
    use Step::*;
    [Nothing, Wakes, Deletes, Expires, Fails, Reschedules, Cancels][order as usize % 7]
}

#[derive(Clone)]
struct Summing {
    state: State,
    sums: Map<String, u64>,
    process: Process,
}

impl Summing {
    fn add(&self, key: &str, amount: u64) -> Result<u64, HandlerError> {
        let sum = self.sums.get(key)?.unwrap_or(0) + amount;
        self.sums.put(key, &sum)?;
        Ok(sum)
    }

    /// The effect comes after the writes, so that its faults must undo them.
    async fn order(self, record: Record) -> HandlerResult {
        let order = number(&record.text());
        let customer = String::from_utf8_lossy(record.key().unwrap_or_default()).into_owned();
        let soon = Duration::from_secs(order % 20);

        let sum = self.add(&customer, order)?;
        self.state.emit(Outgoing::to("sums").key(&customer).value(format!("{order}:{sum}")))?;

        match step_of(order) {
            Step::Nothing => {}
            Step::Deletes => self.sums.delete(&customer)?,
            Step::Fails => return Err(HandlerError::permanent("a bad order")),
            Step::Wakes => self.state.wake_after("order", &order, soon)?,
            Step::Reschedules => {
                self.state.wake_after("order", &order, NEVER)?;
                self.state.wake_after("order", &order, soon)?;
            }
            Step::Cancels => {
                self.state.wake_after("order", &order, soon)?;
                self.state.cancel("order", &order)?;
            }
            Step::Expires => self.sums.put_for(&format!("brief-{order}"), &order, soon)?,
        }
        Ok(self.process.effect("order", || ()).await.transient()?)
    }

    async fn timer(self, timer: Timer) -> HandlerResult {
        assert!(timer.time() <= self.state.now(), "{timer} is early");
        let order: u64 = timer.key()?;

        self.add("fired", order)?;
        self.state.emit(Outgoing::to("fired").value(order.to_string()))?;
        Ok(self.process.effect("timer", || ()).await?)
    }
}

impl Actor for Summing {
    type Context = Context<Self>;
}

impl Handler<Record> for Summing {
    type Result = ResponseFuture<HandlerResult>;

    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> Self::Result {
        Box::pin(self.clone().order(record))
    }
}

impl Handler<Timer> for Summing {
    type Result = ResponseFuture<HandlerResult>;

    fn handle(&mut self, timer: Timer, _: &mut Context<Self>) -> Self::Result {
        Box::pin(self.clone().timer(timer))
    }
}

/// What a story leaves in its topics.
#[derive(Debug, Default, PartialEq)]
struct Outcome {
    /// By partition and key.
    sums: BTreeMap<(i32, String), u64>,
    /// The emitted `order:sum` values, sorted.
    emitted: Vec<String>,
    /// The orders whose timers have fired, sorted.
    fired: Vec<u64>,
}

impl Outcome {
    /// Applies the inputs to a plain map and a list of timers.
    fn expected(cluster: &TestCluster) -> Self {
        let mut expected = Self::default();

        for record in cluster.records("orders") {
            let order = number(&record.text());
            let step = step_of(order);
            if step == Step::Fails {
                continue;
            }

            let customer = (record.partition, String::from_utf8_lossy(&record.key.unwrap()).into_owned());
            let sum = expected.sums.entry(customer.clone()).or_default();
            *sum += order;
            expected.emitted.push(format!("{order}:{sum}"));

            if step == Step::Deletes {
                expected.sums.remove(&customer);
            } else if matches!(step, Step::Wakes | Step::Reschedules) {
                expected.fired.push(order);
                *expected.sums.entry((record.partition, "fired".to_owned())).or_default() += order;
            }
        }
        expected.sorted()
    }

    /// Reads the committed records. The second result has the timers that are still set.
    fn found(cluster: &TestCluster) -> (Self, BTreeSet<Vec<u8>>) {
        let mut found = Self::default();
        let mut timers = BTreeSet::new();

        for record in cluster.records("state") {
            let key = record.key.clone().unwrap().to_vec();

            if let Some(key) = key.strip_prefix(b"\x01\x04sums") {
                let key = (record.partition, String::from_utf8_lossy(key).into_owned());
                match record.value {
                    Some(_) => found.sums.insert(key, number(&record.text())),
                    None => found.sums.remove(&key),
                };
            } else if key[0] == 2 && record.value.is_some() {
                timers.insert(key);
            } else {
                timers.remove(&key);
            }
        }

        found.emitted = cluster.records("sums").iter().map(StoredRecord::text).collect();
        found.fired = cluster.records("fired").iter().map(|record| number(&record.text())).collect();
        (found.sorted(), timers)
    }

    fn sorted(mut self) -> Self {
        self.emitted.sort();
        self.fired.sort_unstable();
        self
    }
}

fn summing(group: Group) -> Simulation {
    Simulation::new(async move |run| {
        let cluster =
            group.cluster(3).topic("orders", PARTITIONS as usize).topic("sums", 1).topic("fired", 1);
        let cluster = run.cluster(cluster.compacted_topic("state", PARTITIONS as usize));

        let storage = super::Storage::default();
        run.members(2, cluster.config("billing").exactly_once(true), move |builder, process| {
            let load = async move |state: State| {
                let sums = state.map("sums", Json::new())?;
                anyhow::Ok(Summing { state, sums, process: process.clone() })
            };

            let skipping = Subscription::topic("orders").on_failure(FailurePolicy::retry(0).then(Then::Skip));
            let changelog = storage.for_next_process(Changelog::topic("state").wall_clock());
            builder.subscription(skipping.handle_state(changelog, load))
        });

        let cleaned = cluster.clone();
        run.fault("compaction", async move |_| cleaned.compact("state"));
        let disk = cluster.disk().clone();
        run.fault("damaged-disk", async move |_| disk.damage());
        let _: Vec<TestRecord> = run.inputs("orders", orders(40));
        run.settle().await;

        // A timer's effect can still be hit by a fault, and take its process with it.
        let expected = (Outcome::expected(&cluster), BTreeSet::new());
        for _ in 0..300 {
            if Outcome::found(&cluster) == expected {
                break;
            }
            tokio::time::sleep(Duration::from_secs(1)).await;
        }

        run.finish().await;
        assert_eq!(Outcome::found(&cluster), expected);
    })
}

recipe! {
    /// durable-state.md: a call's writes, timers, output and offset take effect together or not at all.
    together_or_not_at_all,
    Recipe {
        simulation: summing,
        usual_group: Group::Cooperative,
        groups: Group::is_broker_group,
    }
}

#[test]
#[ignore = "long run: more seeds"]
fn two_thousand_stories_agree_with_a_plain_map_and_a_list_of_timers() {
    for (group, stories) in [(Group::Cooperative, 800), (Group::Consumer, 800), (Group::Static, 400)] {
        println!("{group:?}: {}", summing(group).seed(troupe_audit::seed(1)).stories(stories).check());
    }
}
