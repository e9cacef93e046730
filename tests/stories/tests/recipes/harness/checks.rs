//! Compares what an application has stored or sent with its inputs. An order is known by its number.

use std::collections::{BTreeMap, BTreeSet};

use kafka_troupe::testkit::{TestCluster, TestRecord};
use troupe_stories::{number, orders};
use troupe_ways::Ledger;

/// The number of inputs in most stories.
pub const ORDERS: u64 = 16;
/// The order that no attempt can handle, in the recipes that have a failure policy.
pub const BAD_ORDER: u64 = 7;

/// What a mistake does to the results.
#[derive(Clone, Copy, Debug)]
pub enum Damage {
    Lost,
    Repeated,
    LostOrRepeated,
    /// An order has overtaken an earlier one of its customer.
    Reordered,
    /// A good order has a dead letter.
    GivenUp,
    /// An order has a result, although it is bad or was never sent.
    Invented,
    /// A result is based on an outdated record, or on too few.
    Wrong,
}

impl Damage {
    /// The words with which a failed check begins.
    pub fn heading(self) -> &'static str {
        match self {
            Self::Lost => "orders are lost",
            Self::Repeated => "orders are repeated",
            Self::LostOrRepeated => "orders are ",
            Self::Reordered => "orders have overtaken others",
            Self::GivenUp => "good orders have a letter",
            Self::Invented => "orders have a result that they should not have",
            Self::Wrong => "results are wrong",
        }
    }
}

/// The inputs of most stories.
pub fn some_orders() -> Vec<TestRecord> {
    orders(ORDERS)
}

/// Fails for the bad order, as a parser or a constraint would.
pub fn validate(order: u64) -> anyhow::Result<u64> {
    anyhow::ensure!(order != BAD_ORDER, "order {order} is invalid");
    Ok(order)
}

pub fn numbers(sent: &[TestRecord]) -> Vec<u64> {
    sent.iter().map(|order| number(&order.text())).collect()
}

pub fn good_numbers(sent: &[TestRecord]) -> Vec<u64> {
    numbers(sent).into_iter().filter(|order| *order != BAD_ORDER).collect()
}

pub fn bad_numbers(sent: &[TestRecord]) -> Vec<u64> {
    numbers(sent).into_iter().filter(|order| *order == BAD_ORDER).collect()
}

/// Writes a total that lists its orders. Unlike a count, it cannot hide a loss behind a repeat.
pub fn total_of(orders: impl IntoIterator<Item = u64>) -> String {
    let words: Vec<_> = orders.into_iter().map(|order| order.to_string()).collect();
    words.join(" ")
}

/// The orders that the committed records of a topic name, one by one or in totals.
pub fn orders_in(cluster: &TestCluster, topic: &str) -> Vec<u64> {
    let mut orders = Vec::new();
    for record in cluster.records(topic) {
        orders.extend(record.text().split(' ').map(number));
    }

    orders
}

/// The orders that have a row.
pub fn rows_in(ledger: &Ledger) -> Vec<u64> {
    ledger.rows.iter().map(|row| number(row)).collect()
}

/// The orders that have a letter in a topic.
pub fn letters_in(cluster: &TestCluster, topic: &str) -> Vec<u64> {
    let mut orders = Vec::new();
    for record in cluster.records(topic) {
        let letter = record.dead_letter().expect("the topic has only letters");
        orders.push(number(&String::from_utf8_lossy(letter.value())));
    }

    orders
}

// Each damage has its own assertion, because shrinking keeps the place at which a story fails.

pub fn assert_none_lost(results: &[u64], expected: &[u64]) {
    let lost: Vec<_> = expected.iter().filter(|order| !results.contains(order)).collect();
    assert!(lost.is_empty(), "{}: {lost:?}", Damage::Lost.heading());
}

pub fn assert_none_repeated(results: &[u64]) {
    let mut seen = BTreeSet::new();
    let repeated: Vec<_> = results.iter().filter(|order| !seen.insert(**order)).collect();
    assert!(repeated.is_empty(), "{}: {repeated:?}", Damage::Repeated.heading());
}

pub fn assert_at_least_once(results: &[u64], expected: &[u64]) {
    assert_none_lost(results, expected);

    let invented: Vec<_> = results.iter().filter(|order| !expected.contains(order)).collect();
    assert!(invented.is_empty(), "{}: {invented:?}", Damage::Invented.heading());
}

pub fn assert_exactly_once(results: &[u64], expected: &[u64]) {
    assert_at_least_once(results, expected);
    assert_none_repeated(results);
}

/// Asserts that the first results of each customer's orders follow the order of the inputs.
pub fn assert_in_order(results: &[u64]) {
    let mut seen = BTreeSet::new();
    let mut latest = BTreeMap::new();

    for order in results.iter().filter(|order| seen.insert(**order)) {
        let previous = latest.insert(customer_of(*order), order);
        assert!(
            previous < Some(order),
            "{}: {order} follows {previous:?} in {results:?}",
            Damage::Reordered.heading()
        );
    }
}

/// Asserts that a table has the last order of each customer.
pub fn assert_latest(table: &BTreeMap<u64, u64>, sent: &[TestRecord]) {
    let expected = numbers(sent).into_iter().map(|order| (customer_of(order), order)).collect();
    assert_eq!(*table, expected, "{}", Damage::Wrong.heading());
}

/// The number in the key of an order.
pub fn customer_of(order: u64) -> u64 {
    order % 5
}
