//! `troupe groups watch`: a live view of a group.
//!
//! - `reading` polls the group.
//! - `view` holds the snapshots, owner changes, sort order, filter and scroll position. It uses no terminal
//!   or clock.
//! - `rows`, `cells` and `columns` format the view and fit it to the width.
//! - `screen` and `draw` write to a terminal; `plain` writes tables or JSON.
//!
//! This screen shows a partition that has just moved, an unowned partition and an unreachable broker:
//!
//! ```text
#![doc = include_str!("golden/sample.txt")]
//! ```

mod cells;
mod columns;
mod draw;
mod plain;
mod reading;
mod rows;
#[cfg(test)]
mod sample;
mod screen;
mod view;

use std::io::{self, IsTerminal};
use std::time::Duration;

use tokio::sync::mpsc::{self, Receiver};
use tokio::time::timeout;

use super::snapshot::Snapshot;
use crate::exit::{Answer, Failure, Outcome};
use crate::output::shown::shown;
use crate::output::{Output, stdout};
use crate::servers::Servers;
use crate::time::now_ms;
use reading::Reader;
use view::{Sort, View};

/// How long closing the ZooKeeper session may delay the exit.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// The arguments of `groups watch`.
#[derive(clap::Args)]
pub struct Args {
    #[command(flatten)]
    pub servers: Servers,
    /// The group to watch
    #[arg(long, value_name = "GROUP")]
    pub group: String,
    /// Seconds between updates
    #[arg(long, value_name = "SECONDS", default_value = "2", value_parser = parse_interval)]
    pub interval: Duration,
    /// Exit after N updates, and print plain tables even on a terminal [default: run until interrupted]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub iterations: Option<u64>,
    /// The sort order of partitions
    #[arg(long, value_enum, value_name = "lag|topic", default_value_t, hide_possible_values = true)]
    pub sort: Sort,
}

/// Parses `--interval`.
fn parse_interval(text: &str) -> Result<Duration, String> {
    match text.parse::<f64>() {
        Ok(seconds) if (0.1..=86_400.0).contains(&seconds) => Ok(Duration::from_secs_f64(seconds)),
        _ => Err("expected seconds from 0.1 to 86400".to_owned()),
    }
}

/// Shows a group full-screen on a terminal. Otherwise, or with `--iterations` or JSON output, prints each
/// update.
pub async fn run(args: Args, output: Output) -> Outcome {
    let view = View::new(args.sort);
    let (sender, reads) = mpsc::channel(1);
    let reader = Reader::new(args.servers, args.group.clone())?;
    let reading = actix::spawn(reader.read_for_ever(args.interval, sender));

    let is_full_screen = output == Output::Table && args.iterations.is_none() && io::stdout().is_terminal();
    let outcome = if is_full_screen {
        screen::show(&args.group, view, reads).await.map(|()| Answer::Yes).map_err(Failure::work)
    } else {
        print(&args.group, view, reads, output, args.iterations.unwrap_or(u64::MAX)).await
    };

    // The receiver is dropped by now, so the reader closes its session and ends.
    let _ = timeout(CLOSE_TIMEOUT, reading).await;
    outcome
}

/// Prints each update. The last one determines the exit code.
async fn print(
    group: &str,
    mut view: View,
    mut reads: Receiver<Result<Snapshot, String>>,
    output: Output,
    iterations: u64,
) -> Outcome {
    for remaining in (0..iterations).rev() {
        let Some(read) = reads.recv().await else { break };
        view.take(read, now_ms());
        plain::print(&mut stdout(), output, group, &view)?;

        match &view.failure {
            Some(failure) if remaining == 0 => return Err(Failure::work(&failure.why)),
            Some(failure) => say!("troupe: {}", shown(&failure.why)),
            None => {}
        }
    }

    let exists = view.latest().is_some_and(|latest| latest.exists);
    Ok(if exists { Answer::Yes } else { Answer::No })
}
