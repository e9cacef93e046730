//! The results as Markdown tables. A figure is the median of the rounds, followed by their range. A ratio is taken
//! within each round.

use std::collections::BTreeSet;

use crate::cases::{Case, JOB_MILLIS, MEMBERS, Workload};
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
        let scores = peers.filter_map(|peer| Some((*peer, sign * spread(self.values(*peer, key))?[0])));
        scores.max_by(|one, other| one.1.total_cmp(&other.1)).map(|(peer, _)| peer)
    }
}

/// Returns the median, the least and the most.
fn spread(mut all: Vec<f64>) -> Option<[f64; 3]> {
    all.sort_by(f64::total_cmp);
    let (least, most) = (*all.first()?, *all.last()?);
    Some([all[(all.len() - 1) / 2].midpoint(all[all.len() / 2]), least, most])
}

fn show(values: Vec<f64>, digits: usize) -> String {
    let show =
        |[median, least, most]: [f64; 3]| format!("{median:.digits$} ({least:.digits$}-{most:.digits$})");
    spread(values).map(show).unwrap_or_default()
}

pub fn print(results: &[Measured]) {
    for case in results.iter().map(|it| it.workload.case).collect::<BTreeSet<_>>() {
        let results: Vec<_> = results.iter().filter(|it| it.workload.case == case).collect();
        println!("\n## {case:?}, Kafka {}", results[0].workload.setup.kafka);
        match case {
            Case::Cost | Case::Groups => cost(&results, Contender::Floor),
            Case::Handlers => cost(&results, Contender::Handler),
            Case::Sinks => sinks(&results),
            Case::Postgres => postgres(&results),
            Case::Avro => cost(&results, Contender::AvroLibrary),
            Case::Protobuf => cost(&results, Contender::Prost),
            Case::Tls => cost(&results, Contender::Rdkafka),
            Case::Distance | Case::Backlog => distance(&results),
            Case::Jobs => jobs(&results),
            Case::Pipeline | Case::Share => pipeline(&results, 0),
            Case::Producer => pipeline(&results, 1),
            Case::Quota => quota(&results),
            Case::Letters => letters(&results),
            Case::Transactions => {
                pipeline(&results, 0);
                by_contender(&results, ["rate x Troupe without transactions", "s"], |it, contender| {
                    let records = it.workload.topic.records as f64;
                    let seconds = it.values(contender, "rate").iter().map(|rate| records / rate).collect();
                    [it.ratio(contender, Contender::Classic, "rate"), show(seconds, 1)]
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

fn sinks(results: &[&Measured]) {
    let head = ["CPU s per M records", "x cheapest peer", "1,000 records/s", "x 1 in flight", "peak RSS MB"];
    by_contender(results, head, |it, contender| {
        let show = |key, scale, digits| it.show(contender, key, scale, digits);
        let cpu_ratio = it.best_peer("cpu").map(|peer| it.ratio(contender, peer, "cpu")).unwrap_or_default();
        let rate_ratio = it.ratio(contender, Contender::OneInsert, "rate");
        [show("cpu", 1.0, 3), cpu_ratio, show("rate", 1e-3, 1), rate_ratio, show("rss", 1.0, 0)]
    });
}

fn postgres(results: &[&Measured]) {
    let head = ["1,000 rows/s", "x rdkafka", "CPU s per M rows", "x rdkafka", "peak RSS MB", "x rdkafka"];
    by_contender(results, head, |measured, contender| {
        let show = |key, scale, digits| measured.show(contender, key, scale, digits);
        let ratio = |key| measured.ratio(contender, Contender::RdkafkaPostgres, key);
        [
            show("rate", 1e-3, 1),
            ratio("rate"),
            show("cpu", 1.0, 2),
            ratio("cpu"),
            show("rss", 1.0, 0),
            ratio("rss"),
        ]
    });
}

fn pipeline(results: &[&Measured], rate_digits: usize) {
    let head = ["1,000 records/s", "x fastest peer", "CPU s per M records", "x cheapest peer", "peak RSS MB"];
    by_contender(results, head, |it, contender| {
        let show = |key, scale, digits| it.show(contender, key, scale, digits);
        let ratio = |key| it.best_peer(key).map(|peer| it.ratio(contender, peer, key)).unwrap_or_default();
        [
            show("rate", 1e-3, rate_digits),
            ratio("rate"),
            show("cpu", 1.0, 2),
            ratio("cpu"),
            show("rss", 1.0, 0),
        ]
    });
}

fn jobs(results: &[&Measured]) {
    by_contender(results, ["jobs/s", "% of the ideal", "x fastest peer"], |it, contender| {
        let ideal = f64::from(MEMBERS * it.workload.window) * 1e3 / f64::from(JOB_MILLIS);
        let ratio = it.best_peer("rate").map(|peer| it.ratio(contender, peer, "rate")).unwrap_or_default();
        [it.show(contender, "rate", 1.0, 0), it.show(contender, "rate", 100.0 / ideal, 1), ratio]
    });
}

fn quota(results: &[&Measured]) {
    let head = ["KiB/s of values", "x without transactions", "commits", "aborts", "peak RSS MB"];
    by_contender(results, head, |it, contender| {
        let show = |key| it.show(contender, key, 1.0, 0);
        let rate = it.show(contender, "rate", it.workload.topic.size as f64 / 1024.0, 0);
        [rate, it.ratio(contender, Contender::Classic, "rate"), show("commits"), show("aborts"), show("rss")]
    });
}

fn letters(results: &[&Measured]) {
    let head = ["1,000 records/s", "x no failures", "CPU s per M records", "peak RSS MB"];
    by_contender(results, head, |it, contender| {
        let show = |key, scale, digits| it.show(contender, key, scale, digits);
        let ratio = it.ratio(contender, Contender::NoLetters, "rate");
        [show("rate", 1e-3, 0), ratio, show("cpu", 1.0, 2), show("rss", 1.0, 0)]
    });
}

fn distance(results: &[&Measured]) {
    let labels: Vec<_> = results.iter().map(|it| it.workload.label()).collect();
    let table = |title, key, scale| {
        head([title].into_iter().chain(labels.iter().map(String::as_str)));
        for contender in &results[0].workload.contenders {
            let cells = results.iter().map(|it| it.show(*contender, key, scale, 0));
            row([contender.title()].into_iter().chain(cells));
        }
    };
    table("1,000 records/s", "rate", 1e-3);
    let lead = |it: &&Measured| it.best_peer("rate").map(|peer| it.ratio(Contender::Handler, peer, "rate"));
    row(["Troupe x fastest peer".to_owned()].into_iter().chain(results.iter().filter_map(lead)));
    table("peak RSS MB", "rss", 1.0);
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
            row([label, contender.title()].into_iter().chain(cells(it, *contender)));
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
