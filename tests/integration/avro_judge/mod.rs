//! Compares Troupe's Avro with Java's, on generated schemas and values.
//!
//! Java writes a random value. Troupe reads it with and without a reader's schema, and writes it for Java to read, each
//! time as a generic value and through serde. Java supplies every expected value and text.
//!
//! `TROUPE_SEED` is the seed of the first case. `TROUPE_AVRO_SEEDS=7,12` runs only those cases, and prints their details.

mod case;
mod defaults;
mod derived;
mod evolution;
mod generic;
mod java;
mod schema;
mod spelling;
mod typed;

use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;
use std::time::Duration;

use futures_util::FutureExt;
use kafka_troupe::Subscription;
use kafka_troupe::testkit::{self, TestCluster};

use case::Case;
use java::Java;

const TOPIC: &str = "cases";

/// The only reasons for which Troupe does not give a generated value as Java reads it. The manual states each. Java's
/// side finds them in the value, and for all but the last two, Troupe must then give an error.
#[derive(Clone, Copy, Debug, serde::Deserialize, PartialEq)]
enum Difference {
    /// The reader has another logical type or time unit than the writer, or a decimal where the writer's is invalid.
    ChangedLogicalType,
    /// The reader's precision and scale cannot hold the amount. If they can, Troupe must give the amount that was written,
    /// whereas Java applies the reader's scale to the writer's digits.
    DecimalDoesNotFit,
    /// A default is used that Java truncates, pads, wraps or replaces.
    InexactDefault,
    /// A string is not UTF-8.
    InvalidUtf8,
    /// Bytes follow the value.
    TrailingBytes,
    /// No single branch of the reader's union has the record's name, and either side's union has several records.
    UnnamedRecord,
    /// Java takes a branch of a union by its position, although the record's name or the default fits only another, which
    /// Troupe takes. For example, Java makes an empty array of the default `null` of `[array, "null"]`.
    WrongBranch,
    /// Java finds the aliases of fields by the name of the writer's record. If the reader's has another name and no alias,
    /// Java may miss a field and take its default. Troupe gives the value that was written.
    IgnoredAlias,
}

/// The outcome of one check, with its details. The last three fail the test.
enum Verdict {
    Same,
    BothRefuse,
    Stated(Difference),
    OnlyTroupe(String),
    OnlyJava(String),
    Differs(String),
    NotRefused(String),
}

impl Verdict {
    fn kind_and_details(&self) -> (String, &str) {
        match self {
            Self::Same => ("same".to_owned(), ""),
            Self::BothRefuse => ("both refuse".to_owned(), ""),
            Self::Stated(difference) => (format!("stated difference {difference:?}"), ""),
            Self::OnlyTroupe(details) => ("only Troupe accepts".to_owned(), details),
            Self::OnlyJava(details) => ("FAILED, only Java accepts".to_owned(), details),
            Self::Differs(details) => ("FAILED, the values differ".to_owned(), details),
            Self::NotRefused(details) => ("FAILED, Troupe must refuse".to_owned(), details),
        }
    }

    fn is_failure(&self) -> bool {
        matches!(self, Self::OnlyJava(_) | Self::Differs(_) | Self::NotRefused(_))
    }
}

#[test]
fn troupe_and_java_agree_on_300_cases() {
    judge(300);
}

#[test]
#[ignore = "long run: more seeds"]
fn troupe_and_java_agree_on_20_000_cases() {
    judge(20_000);
}

fn judge(count: usize) {
    let chosen = std::env::var("TROUPE_AVRO_SEEDS").ok();
    let seeds: Vec<u64> = match &chosen {
        Some(list) => {
            list.split(',').map(|it| it.parse().expect("TROUPE_AVRO_SEEDS lists numbers")).collect()
        }
        None => (troupe_cluster::seed(0)..).take(count).collect(),
    };
    let cases = testkit::run(run(seeds));
    let mut kinds = BTreeMap::<_, Vec<_>>::new();
    for case in &cases {
        for (check, verdict) in &case.verdicts {
            kinds.entry((*check, verdict.kind_and_details().0)).or_default().push((case, verdict));
        }
    }
    for ((check, kind), all) in &mut kinds {
        println!("{check}: {kind}: {}", all.len());
        all.retain(|(_, verdict)| verdict.is_failure() || chosen.is_some());
        all.sort_by_key(|(_, verdict)| verdict.kind_and_details().1.len());
        for (case, verdict) in all.iter().take(if chosen.is_some() { usize::MAX } else { 3 }) {
            println!("\n{case}\n{}\n", verdict.kind_and_details().1);
        }
    }
    let verdicts = || cases.iter().flat_map(|case| &case.verdicts);
    let failures = verdicts().filter(|(_, verdict)| verdict.is_failure()).count();
    assert_eq!(failures, 0, "checks have failed; the shortest of each kind are printed above");
    let is_compared =
        |case: &&Case| case.verdicts.iter().all(|(_, verdict)| matches!(verdict, Verdict::Same));
    let compared = cases.iter().filter(is_compared).count();
    println!("{compared} of {} cases were compared in every check", cases.len());
    assert!(chosen.is_some() || compared > count / 2, "too many cases are refused");
}

async fn run(seeds: Vec<u64>) -> Vec<Case> {
    let (mut java, cluster) = (Java::start(), TestCluster::new().topic(TOPIC, 1));
    let builder = cluster.builder(cluster.config("judge").build().unwrap());
    let member = builder.subscription(Subscription::topic(TOPIC).pull()).start().await.unwrap();
    let mut stream = member.streams(TOPIC).remove(0);
    let mut cases: Vec<_> = seeds.into_iter().map(Case::new).collect();
    for case in &mut cases {
        let ended = AssertUnwindSafe(case.run(&mut java, &cluster, &mut stream)).catch_unwind().await;
        assert!(ended.is_ok(), "a panic with {case}");
    }
    member.shutdown_within(Duration::ZERO).await;
    cases
}

/// The random choices of the generators.
trait Chance {
    fn one_in(&mut self, count: u32) -> bool;
    fn pick<T: Clone>(&mut self, all: &[T]) -> T;
    fn shuffled<T>(&mut self, all: Vec<T>) -> Vec<T>;
}

impl Chance for fastrand::Rng {
    fn one_in(&mut self, count: u32) -> bool {
        self.u32(..count) == 0
    }

    fn pick<T: Clone>(&mut self, all: &[T]) -> T {
        self.choice(all).unwrap().clone()
    }

    fn shuffled<T>(&mut self, mut all: Vec<T>) -> Vec<T> {
        self.shuffle(&mut all);
        all
    }
}
