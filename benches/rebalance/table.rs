//! The results, as a Markdown table.

use crate::Outcomes;
use crate::member::Kind;

/// Median, least and most.
pub struct Spread(pub f64, f64, f64);

impl Spread {
    pub fn of<T>(outcomes: &[T], value: impl Fn(&T) -> f64) -> Option<Self> {
        let mut all: Vec<f64> = outcomes.iter().map(value).collect();
        all.sort_by(f64::total_cmp);
        let (least, most) = (*all.first()?, *all.last()?);
        Some(Self((all[(all.len() - 1) / 2] + all[all.len() / 2]) / 2.0, least, most))
    }
}

pub fn show(spread: Option<Spread>) -> String {
    spread
        .map_or_else(String::new, |Spread(median, least, most)| format!("{median:.0} ({least:.0}-{most:.0})"))
}

/// Prints a row for each number of partitions, event and kind of member: milliseconds, medians with least and most.
pub fn print(results: &[(usize, Outcomes)]) {
    println!("| | | all owned | all flowing | x Scala | producer held up |\n|---|---|---|---|---|---|");
    for (partitions, outcomes) in results {
        for ((event, kind), its) in outcomes {
            let flowing = Spread::of(its, |outcome| outcome.flowing);
            let scala = outcomes.get(&(*event, Kind::Scala));
            let scala = scala.and_then(|its| Spread::of(its, |outcome| outcome.flowing));
            let ratio = flowing
                .as_ref()
                .zip(scala)
                .map_or_else(String::new, |(ours, scala)| format!("{:.2}", ours.0 / scala.0));
            println!(
                "| {partitions} partitions, {event:?} | {kind:?} | {} | {} | {ratio} | {} |",
                show(Spread::of(its, |outcome| outcome.owned)),
                show(flowing),
                show(Spread::of(its, |outcome| outcome.held_up)),
            );
        }
    }
}
