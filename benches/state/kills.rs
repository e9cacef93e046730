//! Two members deduplicate far more keys than their caches hold, while they are killed and their copies are
//! spoilt. Each key must be emitted exactly once.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use troupe_cluster::Cluster;

use crate::disk::Disk;
use crate::{Contender, Input, Job, PARTITIONS, PATIENCE, Result, Running};

const KILLS: u64 = 10;
/// The kills after which a member's folder is deleted, and its files are changed.
const DELETION: u64 = 3;
const DAMAGE: u64 = 6;
/// A table that appears after this long without another is that of a checkpoint, and not of its compaction.
const QUIET: Duration = Duration::from_millis(400);

fn children(folder: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path())
}

/// The files with the rows of all copies below a member's folder.
fn tables(folder: &Path) -> BTreeSet<PathBuf> {
    let copies = children(folder).flat_map(|changelog| children(&changelog));
    copies.flat_map(|copy| children(&copy.join("tables"))).collect()
}

/// Kills a member as soon as a checkpoint creates its file. Returns whether that was left unfinished.
fn kill_in_checkpoint(member: Running, folder: &Path) -> Result<bool> {
    let began = Instant::now();
    let mut known = tables(folder);
    let mut changed_at = began;

    while began.elapsed() < PATIENCE {
        let present = tables(folder);

        if let Some(new) = present.difference(&known).next() {
            if changed_at.elapsed() >= QUIET {
                member.kill()?;

                // The file `current` is replaced when the table has become a part of the copy.
                let current = new.parent().ok_or("a table has a folder")?.with_file_name("current");
                return Ok(current.metadata()?.modified()? < new.metadata()?.modified()?);
            }
            changed_at = Instant::now();
        }
        known = present;
        std::thread::sleep(Duration::from_millis(2));
    }
    Err("the member has begun no checkpoint".into())
}

/// Changes one byte in each 50,000 of every table.
fn change_bytes(folder: &Path) -> Result {
    for table in tables(folder) {
        let mut bytes = fs::read(&table)?;
        bytes.iter_mut().step_by(50_000).for_each(|byte| *byte ^= 0x10);
        fs::write(&table, bytes)?;
    }
    Ok(())
}

pub fn print(cluster: &Cluster, keys: u64) -> Result {
    // The repeats come last, when their keys have long left the caches.
    let records = keys + keys / 4;
    let input = Input::fill(cluster, keys, records)?;
    let group = input.new_group(Contender::Troupe)?;
    let output = format!("{group}-unique");
    cluster.create_topic(&output, PARTITIONS, 1)?;

    let folders = ["first", "second"].map(|name| cluster.folder().join(name));
    let start = |folder: &Path| {
        let disk = Disk { folder, cache_mib: 256 };
        input.start(Contender::Troupe, &Job::Deduplicate.task(), &group, Some(disk))
    };

    let began = Instant::now();
    let mut members = [Some(start(&folders[0])?), Some(start(&folders[1])?)];
    let mut unfinished = 0;
    let mut peak_megabytes = 0.0_f64;

    for kill in 1..=KILLS {
        input.wait_for_commits(&group, records * kill / (KILLS + 1))?;
        let index = kill as usize % 2;
        let folder = &folders[index];

        let member = members[index].take().ok_or("the member is running")?;
        peak_megabytes = peak_megabytes.max(member.peak_megabytes()?);
        if kill % 3 == 1 {
            unfinished += u32::from(kill_in_checkpoint(member, folder)?);
        } else {
            member.kill()?;
        }

        match kill {
            DELETION => fs::remove_dir_all(folder)?,
            DAMAGE => change_bytes(folder)?,
            _ => {}
        }
        eprintln!("kill {kill} after {:.0?}", began.elapsed());
        members[index] = Some(start(folder)?);
    }

    input.wait_for_commits(&group, records)?;
    let seconds = began.elapsed().as_secs();
    for member in members.into_iter().flatten() {
        peak_megabytes = peak_megabytes.max(member.peak_megabytes()?);
        member.shut_down()?;
    }

    input.run_task("verify-deduplicate", &output)?;
    if unfinished == 0 {
        return Err("no kill has hit a checkpoint".into());
    }

    println!(
        "\n| Keys, each emitted once | Kills | Inside a checkpoint | Seconds | Peak MB |\n|---|---|---|---|---|"
    );
    println!("| {keys} | {KILLS} | {unfinished} | {seconds} | {peak_megabytes:.0} |");
    Ok(())
}
