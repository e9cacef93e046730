//! Checks that a contender has committed what it has handled.

use crate::Result;
use crate::cases::Workload;
use crate::contender::Report;
use crate::servers::Servers;

/// A report can lack this many records for each stream: `STRIDE` in `benches/peers/tally`.
pub const UNREPORTED: i64 = 256;

/// Runs a contender once in a new group, and compares the group's offsets with the report.
pub fn run(mut command: Vec<String>, workload: &Workload, servers: &Servers) -> Result<Report> {
    let group = format!("sink-{:08x}", fastrand::u32(..));
    command.push(format!("group.id={group}"));
    let report = Report::of(&command, workload)?;
    let handled = report.get("records").unwrap_or_default() as i64;
    let committed: i64 = servers.client().committed_offsets(&group, &workload.topic.name())?.values().sum();
    // calls by key can finish beyond a record whose call never began
    let least = handled - handled / 100;
    let most = handled + UNREPORTED * i64::from(workload.streams);
    if !(least..=most).contains(&committed) {
        return Err(format!("group {group} has committed {committed} records, but reports {report}").into());
    }
    Ok(report)
}
