//! Sets up the share group, reads its lag and moves its leaders. Kafka's own tools do the last two.

use std::{fs, io};

use troupe_cluster::Cluster;

use super::{BROKER_LETTERS, LETTERS, PARTITIONS};
use crate::servers::CONTROLLER;
use crate::world::World;
use crate::{Result, TOPIC};

/// Creates both dead-letter topics, and configures the group.
pub fn prepare(cluster: &Cluster, group: &str) -> Result {
    cluster.create_topic(LETTERS, 3, 3)?;
    cluster.create_topic_with(BROKER_LETTERS, 3, 3, &[("errors.deadletterqueue.group.enable", "true")])?;
    let settings = [
        ("share.auto.offset.reset", "earliest"),
        ("errors.deadletterqueue.topic.name", BROKER_LETTERS),
        ("errors.deadletterqueue.copy.record.enable", "true"),
    ];
    Ok(cluster.set_group_config(group, &settings)?)
}

/// Checks that `kafka-share-groups` shows a lag of 0 for each partition.
pub fn check_no_lag(cluster: &Cluster, group: &str) -> Result {
    let table = run_tool(cluster, "consumer.group.ShareGroupCommand", &["--describe", "--group", group])?;
    let mut rows = table.trim().lines().map(str::split_whitespace);
    let column = rows.next().and_then(|mut head| head.position(|title| title == "LAG"));
    let lags = rows.filter_map(|mut row| row.nth(column?));
    if lags.eq(["0"; PARTITIONS]) { Ok(()) } else { Err(table.into()) }
}

/// Rotates the replicas of each partition, and waits until the controller has elected the new preferred leaders.
pub fn move_leaders(world: &World<'_>) -> Result {
    let cluster = &world.servers.cluster;
    let mut wanted = cluster.client().partitions(TOPIC)?;
    wanted.iter_mut().for_each(|it| it.replicas.rotate_left(1));
    let entries = wanted.iter().map(|it| {
        format!(r#"{{"topic":"{TOPIC}","partition":{},"replicas":{:?}}}"#, it.partition, it.replicas)
    });
    let plan = world.folder.join("reassignment.json");
    fs::write(&plan, format!(r#"{{"version":1,"partitions":[{}]}}"#, Vec::from_iter(entries).join(",")))?;
    let arguments = ["--execute", "--reassignment-json-file", &plan.to_string_lossy()];
    run_tool(cluster, "reassign.ReassignPartitionsCommand", &arguments)?;
    world.wait("the new leaders", || {
        let actual = cluster.client().partitions(TOPIC)?;
        let have_moved = actual.iter().map(|it| it.leader).eq(wanted.iter().map(|it| it.replicas[0]));
        if have_moved { Ok(()) } else { Err(format!("the topic has {actual:?}").into()) }
    })
}

/// Returns the tool's output.
fn run_tool(cluster: &Cluster, class: &str, arguments: &[&str]) -> Result<String> {
    let broker = cluster.broker(CONTROLLER);
    let address = broker.address();
    let arguments = [&["--bootstrap-server", &address], arguments].concat();
    let mut tool = cluster.java(broker.version(), &format!("org.apache.kafka.tools.{class}"), &arguments)?;
    let output = io::read_to_string(tool.stdout.take().ok_or("the tool has no output")?)?;
    if tool.wait()?.success() {
        return Ok(output);
    }
    Err(format!("{class} failed: {output}{}", fs::read_to_string(tool.log())?).into())
}
