//! Runs the contenders in interleaved rounds.

use std::sync::OnceLock;
use std::thread;

use crate::cases::{Case, Workload};
use crate::contender::{Contender, Report};
use crate::servers::Servers;
use crate::table::Measured;
use crate::{Arguments, Result, commits, database, output, shares};

/// Measures the workloads of one turn. They are several only if their case runs side by side.
pub fn measure<'a>(workloads: &'a [Workload], servers: &Servers, arguments: &Arguments) -> Vec<Measured<'a>> {
    side_by_side(workloads, |workload| measure_one(workload, servers, arguments))
}

/// Discarded runs warm up the broker and the page cache.
fn measure_one<'a>(workload: &'a Workload, servers: &Servers, arguments: &Arguments) -> Measured<'a> {
    let Workload { case, contenders, .. } = workload;
    let first_output = OnceLock::new();
    let run = |contender: Contender| -> Result<Report> {
        let command = contender.command(workload, servers, arguments)?;
        match case {
            Case::Sinks => commits::run(command, workload, servers),
            Case::Postgres => database::run(command, workload, servers),
            Case::Share | Case::Jobs => shares::run(command, workload, servers),
            _ if case.writes() => output::run(contender, command, workload, servers, &first_output),
            _ => Report::of(&command, workload),
        }
    };
    let discarded = match case {
        Case::Idle | Case::Memory | Case::Quota => 0,
        // the broker's compiler needs many requests, and no filling of a topic has sent any
        Case::Producer | Case::Share => contenders.len(),
        _ => 1,
    };
    for contender in &contenders[..discarded] {
        // a failure repeats in the first round, which reports it
        let _ = run(*contender);
    }
    let mut measured = Measured { workload, reports: vec![Vec::new(); contenders.len()], failures: 0 };
    for round in 1..=arguments.runs {
        let run_and_log = |contender: &Contender| {
            run(*contender)
                .inspect(|report| eprintln!("{workload}, round {round}: {contender} {report}"))
                .inspect_err(|error| eprintln!("{workload}, round {round}: {contender} FAILED: {error}"))
                .ok()
        };
        let reports = match case.runs_side_by_side() {
            true => side_by_side(contenders, run_and_log),
            false => contenders.iter().map(run_and_log).collect(),
        };
        for (all, report) in measured.reports.iter_mut().zip(reports) {
            measured.failures += usize::from(report.is_none());
            all.extend(report);
        }
    }
    measured
}

fn side_by_side<'a, T: Sync, R: Send>(items: &'a [T], work: impl Fn(&'a T) -> R + Sync) -> Vec<R> {
    let work = &work;
    thread::scope(|scope| {
        let threads = Vec::from_iter(items.iter().map(|item| scope.spawn(move || work(item))));
        threads.into_iter().map(|thread| thread.join().expect("a run does not panic")).collect()
    })
}
