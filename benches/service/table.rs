//! Markdown tables with a row for each figure, its target, and a column for each variant of a case.

use std::time::Duration;

use crate::Result;
use crate::process::Exit;

/// The runs of each variant, whose rows are printed as they are added.
pub struct Table<R> {
    columns: Vec<Vec<R>>,
}

impl<R> Table<R> {
    /// Runs the variants in turn, `runs` times each, and prints the table's head.
    pub fn measure<V: Copy>(
        title: &str,
        variants: &[(&str, V)],
        runs: u32,
        mut run: impl FnMut(V) -> Result<R>,
    ) -> Result<Self> {
        let mut columns: Vec<Vec<R>> = variants.iter().map(|_| Vec::new()).collect();
        for number in 1..=runs {
            for (&(name, variant), column) in variants.iter().zip(&mut columns) {
                eprintln!("{title}, {name}: run {number} of {runs}");
                column.push(run(variant)?);
            }
        }

        let names: Vec<_> = variants.iter().map(|&(name, _)| name).collect();
        println!("\n| {title} | Target | {} |", names.join(" | "));
        println!("|---|---|{}", "---|".repeat(names.len()));
        Ok(Self { columns })
    }

    /// Prints a row, whose cells are made from the runs of each variant.
    pub fn row(&self, figure: &str, target: &str, cell: impl Fn(&[R]) -> String) {
        let cells: Vec<_> = self.columns.iter().map(|runs| cell(runs)).collect();
        println!("| {figure} | {target} | {} |", cells.join(" | "));
    }

    /// Prints a row of sums over the runs.
    pub fn sum(&self, figure: &str, target: &str, count: impl Fn(&R) -> u32) {
        self.row(figure, target, |runs| runs.iter().map(&count).sum::<u32>().to_string());
    }

    /// Prints a row of medians with their ranges.
    pub fn median(&self, figure: &str, target: &str, decimals: usize, value: impl Fn(&R) -> f64) {
        self.row(figure, target, |runs| spread(runs.iter().map(&value), decimals));
    }

    /// Prints a row of times. A run without one is shown as `inf`.
    pub fn seconds<T: Into<Option<Duration>>>(&self, figure: &str, target: &str, time: impl Fn(&R) -> T) {
        let seconds = |run: &R| time(run).into().map_or(f64::INFINITY, |time| time.as_secs_f64());
        self.median(&format!("{figure}, s"), target, 2, seconds);
    }

    /// Prints the rows about the main thread's timer and the shutdown.
    pub fn lateness_and_exit(&self, figures: impl Fn(&R) -> (Duration, &Exit)) {
        self.seconds("Greatest lateness of the main thread's timer", "", |run| figures(run).0);
        self.seconds("From SIGTERM to the exit", "", |run| figures(run).1.took);
        self.sum("Exit codes other than 0", "0", |run| u32::from(!figures(run).1.status.success()));
    }

    pub fn columns(&self) -> &[Vec<R>] {
        &self.columns
    }
}

/// The median of at least one value, with the range if the values differ.
pub fn spread(values: impl IntoIterator<Item = f64>, decimals: usize) -> String {
    let mut values: Vec<_> = values.into_iter().collect();
    values.sort_by(f64::total_cmp);

    let median = values[(values.len() - 1) / 2].midpoint(values[values.len() / 2]);
    let [median, least, most] =
        [median, values[0], values[values.len() - 1]].map(|value| format!("{value:.decimals$}"));
    if least == most { median } else { format!("{median} ({least}-{most})") }
}
