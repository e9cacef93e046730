//! The topic that a contender writes to. Each run gets a new one, which is checked and then deleted.

use std::process::Command;
use std::sync::OnceLock;

use troupe_cluster::KafkaVersion;

use crate::Result;
use crate::cases::{Case, Workload};
use crate::contender::{Contender, Jars, Program, Report};
use crate::servers::Servers;

pub const COUNTER: Program = Program::Java("CountCommitted", Jars::Kafka(KafkaVersion::V3_9_1));
/// As in `benches/peers/troupe`.
const RECORDS_PER_LETTER: u64 = 100;

/// Creates an output topic, adds it to a contender's command, and returns its name. Under a quota, that is also the
/// client id, so each run starts with an unused quota.
pub fn create(command: &mut Vec<String>, workload: &Workload, servers: &Servers) -> Result<String> {
    let name = format!("output-{:08x}", fastrand::u32(..));
    servers.create_topic(&name, workload.topic.partitions, 1)?;
    // a broker lists itself as the leader before it accepts records
    servers.log_end_offsets(&name)?;
    command.push(format!("output={name}"));
    if workload.quota.is_some() {
        servers.client().set_produce_quota(&name, workload.quota)?;
        command.extend([format!("client.id={name}"), "throttled=true".to_owned()]);
    }
    Ok(name)
}

/// Runs a contender once, and counts its output. A copy must have as many records in each partition as `first`, which
/// the workload's first run sets.
pub fn run(
    contender: Contender,
    mut command: Vec<String>,
    workload: &Workload,
    servers: &Servers,
    first: &OnceLock<Vec<i64>>,
) -> Result<Report> {
    let name = create(&mut command, workload, servers)?;
    let report = Report::of(&command, workload);
    let has_markers = workload.case.has_transactions() && contender != Contender::Classic;
    let counts = if has_markers { count_committed(&name, servers) } else { count_offsets(&name, servers) };
    servers.delete_with_files(&name)?;
    let (report, counts) = (report?, counts?);
    let (stored, expected) = (counts.iter().sum::<i64>(), expected(contender, workload, &report));
    if stored != expected {
        return Err(format!("the output has {stored} records instead of {expected}").into());
    }
    let first = first.get_or_init(|| counts.clone());
    if workload.case.copies() && counts != *first {
        return Err(format!(
            "the output's partitions have {counts:?} records, but {first:?} in the first run"
        )
        .into());
    }
    Ok(report)
}

/// Returns the number of records that a run must have written.
fn expected(contender: Contender, workload: &Workload, report: &Report) -> i64 {
    let (end, partitions) = (workload.topic.end(), i64::from(workload.topic.partitions));
    match (workload.case, contender) {
        // one record precedes the measurement
        (Case::Producer, _) => report.get("records").unwrap_or_default() as i64 + 1,
        (_, Contender::NoLetters) => 0,
        (_, Contender::Letters) => end.unsigned_abs().div_ceil(RECORDS_PER_LETTER) as i64 * partitions,
        _ => end * partitions,
    }
}

/// Returns the records of each partition of a topic that has had no transaction.
fn count_offsets(name: &str, servers: &Servers) -> Result<Vec<i64>> {
    Ok(servers.log_end_offsets(name)?)
}

/// Returns the committed records of each partition. Transaction markers and aborted records also take offsets.
fn count_committed(name: &str, servers: &Servers) -> Result<Vec<i64>> {
    let words = COUNTER.command()?;
    let output = Command::new(&words[0])
        .args(&words[1..])
        .args([&servers.bootstrap(Default::default()), name])
        .output()?;
    if !output.status.success() {
        return Err(format!("counting the output failed: {}", String::from_utf8_lossy(&output.stderr)).into());
    }
    String::from_utf8(output.stdout)?.lines().map(|line| Ok(line.parse()?)).collect()
}
