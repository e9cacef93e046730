//! The results as Markdown tables. A figure is the median of the rounds, followed by their range. A ratio is taken
//! within each round.

use std::collections::BTreeSet;

use crate::cases::{Case, Workload};
use crate::contender::{Contender, Report};

/// The reports of a workload: for each of its contenders, one per round.
pub struct Measured<'a> {
    pub workload: &'a Workload,
    pub reports: Vec<Vec<Report>>,
    pub failures: usize,
}

impl Measured<'_> {
    /// Returns a contender's figure of each round.
    pub fn values(&self, contender: Contender, key: &str) -> Vec<f64> {
        let index = self.workload.contenders.iter().position(|it| *it == contender);
        index.iter().flat_map(|index| &self.reports[*index]).filter_map(|report| report.get(key)).collect()
    }

    fn show(&self, contender: Contender, key: &str, scale: f64, digits: usize) -> String {
        show(self.values(contender, key).iter().map(|value| value * scale).collect(), digits)
    }

    fn ratio(&self, contender: Contender, base: Contender, key: &str) -> String {
        let pairs = self.values(contender, key).into_iter().zip(self.values(base, key));
        if contender == base {
            "1".to_owned()
        } else {
            show(pairs.map(|(own, base)| own / base).collect(), 2)
        }
    }

    /// Returns the peer with the best median: the highest rate, or the lowest of any other figure.
    fn best_peer(&self, key: &str) -> Option<Contender> {
        let peers = self.workload.contenders.iter().filter(|it| it.is_peer());
        let sign = if key == "rate" { 1.0 } else { -1.0 };
        let scores =
            peers.filter_map(|peer| Some((*peer, sign * Spread::of(self.values(*peer, key))?.median)));
        scores.max_by(|one, other| one.1.total_cmp(&other.1)).map(|(peer, _)| peer)
    }
}

pub struct Spread {
    pub median: f64,
    pub least: f64,
    pub most: f64,
}

impl Spread {
    pub fn of(mut all: Vec<f64>) -> Option<Self> {
        all.sort_by(f64::total_cmp);
        let (least, most) = (*all.first()?, *all.last()?);
        Some(Self { median: all[(all.len() - 1) / 2].midpoint(all[all.len() / 2]), least, most })
    }
}

fn show(values: Vec<f64>, digits: usize) -> String {
    let show =
        |Spread { median, least, most }| format!("{median:.digits$} ({least:.digits$}-{most:.digits$})");
    Spread::of(values).map(show).unwrap_or_default()
}

/// Returns the results of a case, ordered by distance.
pub fn of_case<'a>(results: &'a [Measured<'a>], case: Case) -> Vec<&'a Measured<'a>> {
    let mut results: Vec<_> = results.iter().filter(|it| it.workload.case == case).collect();
    results.sort_by_key(|it| it.workload.delay);
    results
}

pub fn print(results: &[Measured]) {
    for case in results.iter().map(|it| it.workload.case).collect::<BTreeSet<_>>() {
        let results = of_case(results, case);
        println!("\n## {case:?}, Kafka {}", results[0].workload.setup.kafka);
        match case {
            Case::Cost | Case::Groups => cost(&results, Contender::Floor),
            Case::Avro => cost(&results, Contender::AvroLibrary),
            Case::Tls => cost(&results, Contender::Rdkafka),
            Case::Distance => distance(&results),
            Case::Pipeline => pipeline(&results),
            Case::Transactions => {
                pipeline(&results);
                by_contender(&results, ["rate x Troupe without transactions"], |it, contender| {
                    [it.ratio(contender, Contender::Classic, "rate")]
                });
            }
            Case::Latency => {
                let head = ["p50 ms", "x rdkafka", "p99 ms", "CPU us per record", "x rdkafka"];
                by_contender(&results, head, |it, contender| {
                    let ratio = |key| it.ratio(contender, Contender::Rdkafka, key);
                    let show = |key, digits| it.show(contender, key, 1.0, digits);
                    [show("p50", 2), ratio("p50"), show("p99", 2), show("cpu", 0), ratio("cpu")]
                });
            }
            Case::Memory => {
                by_contender(&results, ["peak RSS MB"], |it, contender| [it.show(contender, "rss", 1.0, 1)]);
            }
            Case::Idle => by_contender(&results, ["% of a core", "peak RSS MB"], |it, contender| {
                [it.show(contender, "idle", 1.0, 2), it.show(contender, "rss", 1.0, 0)]
            }),
        }
    }
}

fn cost(results: &[&Measured], base: Contender) {
    let head = ["CPU s per M records", &format!("x {base}"), "M records/s", "peak RSS MB"];
    by_contender(results, head, |it, contender| {
        let show = |key, scale, digits| it.show(contender, key, scale, digits);
        [show("cpu", 1.0, 3), it.ratio(contender, base, "cpu"), show("rate", 1e-6, 2), show("rss", 1.0, 0)]
    });
}

fn pipeline(results: &[&Measured]) {
    let head = ["1,000 records/s", "x fastest peer", "CPU s per M records", "x cheapest peer", "peak RSS MB"];
    by_contender(results, head, |it, contender| {
        let show = |key, scale, digits| it.show(contender, key, scale, digits);
        let ratio = |key| it.best_peer(key).map(|peer| it.ratio(contender, peer, key)).unwrap_or_default();
        [show("rate", 1e-3, 0), ratio("rate"), show("cpu", 1.0, 2), ratio("cpu"), show("rss", 1.0, 0)]
    });
}

fn distance(results: &[&Measured]) {
    let contenders = &results[0].workload.contenders;
    let titles = || contenders.iter().map(|it| it.title());
    head(["1,000 records/s"].into_iter().chain(titles()).chain(["Troupe x fastest peer"]));
    for it in results {
        let rates = contenders.iter().map(|contender| it.show(*contender, "rate", 1e-3, 0));
        let lead = it.best_peer("rate").map(|peer| it.ratio(Contender::Handler, peer, "rate"));
        row([it.workload.label()].into_iter().chain(rates).chain([lead.unwrap_or_default()]));
    }
    head(["peak RSS MB"].into_iter().chain(titles()));
    for it in results {
        let sizes = contenders.iter().map(|contender| it.show(*contender, "rss", 1.0, 0));
        row([it.workload.label()].into_iter().chain(sizes));
    }
}

/// Prints a table with a row for each contender of each workload.
fn by_contender<const N: usize>(
    results: &[&Measured],
    titles: [&str; N],
    cells: impl Fn(&Measured, Contender) -> [String; N],
) {
    head(["", ""].into_iter().chain(titles));
    for it in results {
        for (index, contender) in it.workload.contenders.iter().enumerate() {
            let label = if index == 0 { it.workload.label() } else { String::new() };
            row([label, contender.title().to_owned()].into_iter().chain(cells(it, *contender)));
        }
    }
}

fn head<'a>(titles: impl Iterator<Item = &'a str>) {
    let titles: Vec<_> = titles.collect();
    println!("\n| {} |\n|{}", titles.join(" | "), "---|".repeat(titles.len()));
}

fn row(cells: impl Iterator<Item = String>) {
    println!("| {} |", cells.collect::<Vec<_>>().join(" | "));
}
