//! Gives a contender a new share group, and checks that it has acknowledged what it has handled.

use kafka_troupe_proto::kafka::describe_share_group_offsets::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse,
};

use crate::Result;
use crate::cases::{Case, Workload};
use crate::commits::UNREPORTED;
use crate::contender::Report;
use crate::link::Link;
use crate::servers::Servers;

/// The first version of DescribeShareGroupOffsets that has the lag.
const VERSION: i16 = 1;

/// Configures a group that starts at the beginning, adds it to a contender's command, and returns its name.
pub fn create(command: &mut Vec<String>, servers: &Servers) -> Result<String> {
    let group = format!("share-{:08x}", fastrand::u32(..));
    servers.set_group_config(&group, &[("share.auto.offset.reset", "earliest")])?;
    command.push(format!("group.id={group}"));
    Ok(group)
}

/// Runs a contender once, and compares the group's lag with the report.
pub fn run(mut command: Vec<String>, workload: &Workload, servers: &Servers) -> Result<Report> {
    let group = create(&mut command, servers)?;
    let report = Report::of(&command, workload)?;
    let handled = report.get("records").unwrap_or_default() as i64;
    let finished = finished(&group, workload, servers)?;
    let unreported = if workload.case == Case::Jobs { 0 } else { UNREPORTED * i64::from(workload.streams) };
    if !(handled..=handled + unreported).contains(&finished) {
        return Err(format!("group {group} has acknowledged {finished} records, but reports {report}").into());
    }
    Ok(report)
}

/// Returns the records that no longer count towards the group's lag.
fn finished(group: &str, workload: &Workload, servers: &Servers) -> Result<i64> {
    let coordinator = servers.client().coordinator(group)?;
    let mut link = Link::connect(servers.broker(coordinator.try_into()?).port())?;
    link.send(&DescribeShareGroupOffsetsRequest { group: group.into() }, VERSION)?;
    let response: DescribeShareGroupOffsetsResponse = link.receive(VERSION)?;
    let refused = |refusal| format!("the lag of group {group} is unknown: {refusal:?}");
    response.result.map_err(refused)?;
    let mut finished = 0;
    for (_, progress) in response.partitions {
        finished += progress.map_err(refused)?.lag.map_or(0, |lag| workload.topic.end() - lag);
    }
    Ok(finished)
}
