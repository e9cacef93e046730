//! The topic that a pipeline writes to. Each run gets a new one, which is checked and then deleted.

use std::process::Command;
use std::time::{Duration, Instant};

use crate::Result;
use crate::cases::Workload;
use crate::contender::Report;
use crate::servers::Servers;

/// Creates an output topic, adds it to a contender's command, and returns its name.
pub fn create(command: &mut Vec<String>, workload: &Workload, servers: &Servers) -> Result<String> {
    let name = format!("output-{:08x}", fastrand::u32(..));
    servers.create_topic(&name, workload.topic.partitions, 1)?;
    // a broker lists itself as the leader before it accepts records
    servers.log_end_offsets(&name)?;
    command.push(format!("output={name}"));
    Ok(name)
}

/// Runs a pipeline once. Its output must have as many records as the input, and as many in each partition as `first`,
/// which the workload's first run sets.
pub fn run(
    mut command: Vec<String>,
    workload: &Workload,
    servers: &Servers,
    first: &mut Option<Vec<i64>>,
) -> Result<Report> {
    let name = create(&mut command, workload, servers)?;
    let report = Report::of(&command, workload);
    let ends = servers.log_end_offsets(&name)?;
    delete(&name, servers)?;
    let report = report?;
    let (stored, input) = (ends.iter().sum::<i64>(), workload.topic.end() * ends.len() as i64);
    if stored != input {
        return Err(format!("the output has {stored} records, but the input has {input}").into());
    }
    let first = first.get_or_insert_with(|| ends.clone());
    if ends != *first {
        return Err(
            format!("the output's partitions end at {ends:?}, but at {first:?} in the first run").into()
        );
    }
    Ok(report)
}

/// Waits until the topic's files are gone, so that they are neither written nor deleted during the next run.
fn delete(name: &str, servers: &Servers) -> Result {
    servers.delete_topic(name)?;
    let (mut find, began) = (Command::new("find"), Instant::now());
    find.arg(servers.folder()).args(["-name", &format!("{name}-*"), "-prune"]);
    while !find.output()?.stdout.is_empty() {
        if began.elapsed() > Duration::from_secs(90) {
            return Err(format!("the broker has not deleted the files of topic {name}").into());
        }
        std::thread::sleep(Duration::from_millis(50));
    }
    Ok(())
}
