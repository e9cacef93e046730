//! The tables of durable state on disk.

use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use troupe_cluster::Cluster;

use crate::{Arguments, Contender, Figures, Input, Job, Result, Row, cell, rounds};

/// The key, the value and the expiry of a lifetime, as the changelog has them.
const LIVE_BYTES_PER_LIFETIME: u64 = 19 + 8 + 8;

/// Where a contender keeps its state, and how much it may cache.
#[derive(Clone, Copy)]
pub struct Disk<'a> {
    pub folder: &'a Path,
    pub cache_mib: u32,
}

impl Disk<'_> {
    pub fn add_arguments(self, command: &mut Command) {
        command.arg(self.folder).arg(self.cache_mib.to_string());
    }

    /// The size of all its files. One that is deleted meanwhile does not count.
    pub fn megabytes(self) -> f64 {
        fn bytes_below(path: &Path) -> u64 {
            match std::fs::read_dir(path) {
                Ok(entries) => entries.flatten().map(|entry| bytes_below(&entry.path())).sum(),
                Err(_) => path.metadata().map_or(0, |file| file.len()),
            }
        }
        bytes_below(self.folder) as f64 / 1e6
    }

    /// Runs `work`, and also returns the most megabytes that the files have had meanwhile.
    fn with_peak<T>(self, work: impl FnOnce() -> T) -> (T, f64) {
        let is_over = AtomicBool::new(false);
        let watch = || {
            let mut peak = 0.0_f64;
            while !is_over.load(Relaxed) {
                peak = peak.max(self.megabytes());
                std::thread::sleep(Duration::from_millis(250));
            }
            peak
        };

        std::thread::scope(|scope| {
            let watching = scope.spawn(watch);
            let result = work();

            is_over.store(true, Relaxed);
            (result, watching.join().expect("measuring files does not panic"))
        })
    }
}

/// Compares the contenders with equal caches, and Troupe with and without a disk for a state that fits.
pub fn print_comparison(cluster: &Cluster, arguments: &Arguments) -> Result {
    const KEYS: u64 = 5_000_000;
    let folder = cluster.folder().join("state");
    let disk = Some(Disk { folder: &folder, cache_mib: 128 });

    let contenders = arguments.only.iter().filter(|contender| **contender != Contender::Goka);
    let on_disk = |job| Vec::from_iter(contenders.clone().map(|&it| Row { disk, ..Row::of(it, job) }));
    let in_memory = Row::of(Contender::Troupe, Job::Count);

    println!(
        "\n| Job | Keys | Contender | CPU, µs/record | 1,000 records/s | Peak MB | Files, MB | Restart, s | Restore, s |"
    );
    println!("|---|---|---|---|---|---|---|---|---|");

    for (keys, records, rows) in [
        (KEYS, 2 * KEYS, on_disk(Job::Count)),
        (KEYS, KEYS, on_disk(Job::Lifetimes)),
        (10_000, 2 * KEYS, vec![Row { disk, ..in_memory }, in_memory]),
    ] {
        let input = Input::fill(cluster, keys, records)?;

        for (row, runs) in rows.iter().zip(rounds(&input, &rows, arguments.rounds)?) {
            let of_copy = |decimals, figure: fn(&Figures) -> Option<f64>| match figure(&runs[0]) {
                Some(_) => cell(&runs, decimals, |run| figure(run).unwrap_or_default()),
                None => String::new(),
            };
            let cells = [
                cell(&runs, 2, |run| run.cpu_micros),
                cell(&runs, 0, |run| run.thousands_per_second),
                cell(&runs, 0, |run| run.megabytes),
                of_copy(0, |run| run.file_megabytes),
                of_copy(1, |run| run.restart_seconds),
                cell(&runs, 1, |run| run.restore_seconds),
            ];

            let place = if row.disk.is_some() { "" } else { ", in memory" };
            println!("| {:?} | {keys} | {}{place} | {} |", row.job, row.contender.title(), cells.join(" | "));
        }
    }
    Ok(())
}

/// Lets one member store 20 million lifetimes, and then keep a queue and some counts beside them.
pub fn print_large(cluster: &Cluster) -> Result {
    const KEYS: u64 = 20_000_000;
    const LATER_RECORDS: u64 = 5_000_000;

    let folder = cluster.folder().join("large");
    let disk = Disk { folder: &folder, cache_mib: 256 };
    let mut input = Input::fill(cluster, KEYS, KEYS)?;
    let group = input.new_group(Contender::Troupe)?;

    println!(
        "\n| Job | CPU, µs/record | Peak MB | Most files, MB | In live bytes | Start, s |\n|---|---|---|---|---|---|"
    );
    for job in [Job::Keep, Job::Count, Job::Queue] {
        if job != Job::Keep {
            input = input.append(10_000, LATER_RECORDS)?;
        }

        let running = input.start(Contender::Troupe, &job.task(), &group, Some(disk))?;
        let start: f64 = running.line("restored")?.parse()?;
        let (measured, files) = disk.with_peak(|| input.run_to_end(&running, &group, false));

        let cpu_micros = measured?.cpu_micros;
        let memory = running.peak_megabytes()?;
        let in_live_bytes = files * 1e6 / (KEYS * LIVE_BYTES_PER_LIFETIME) as f64;
        println!(
            "| {job:?} | {cpu_micros:.2} | {memory:.0} | {files:.0} | {in_live_bytes:.1} | {start:.1} |"
        );
        running.shut_down()?;
    }

    std::fs::remove_dir_all(&folder)?;
    Ok(cluster.delete_topic(&input.topic)?)
}
