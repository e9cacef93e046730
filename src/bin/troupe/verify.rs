//! `troupe verify`.

use std::collections::BTreeSet;
use std::time::Duration;

use kafka_troupe::admin::{
    AdminError, GroupMove, KafkaAdmin, KafkaGroup, MoveStage, MoveTarget, PartitionReadOptions, ReadUntil,
    StartAt, ZooKeeperAdmin,
};
use kafka_troupe::proto::group::verify::{Looking, Reason, ReasonKind, Verdict};
use kafka_troupe::proto::letters;
use kafka_troupe::{GroupView, TopicPartition};
use serde::Serialize;
use tokio::time::{Instant, sleep};

use crate::exit::{Answer, Failure, Outcome, finish};
use crate::output::old::print_lines;
use crate::output::progress::Progress;
use crate::output::{Column, Output, Row, or_dash};
use crate::servers::Servers;
use crate::time;

/// The polling interval.
const PAUSE: Duration = Duration::from_millis(500);
/// How long a leader may take to return the next record of a lagging partition.
const READ_PATIENCE: Duration = Duration::from_secs(10);

const SUCCESSFUL: &str = "Rebalance operation successful !";
const FAILED: &str = "Rebalance operation failed !";

#[derive(clap::Args)]
pub struct Args {
    #[command(flatten)]
    pub servers: Servers,
    /// The group to check
    #[arg(long, value_name = "GROUP")]
    pub group: String,
    /// How long to wait until a registered member owns each partition, in milliseconds
    #[arg(long, value_name = "MS", default_value_t = 10_000)]
    pub within: u64,
    /// How long to wait until each lagging offset advances, in milliseconds. Must exceed the members'
    /// auto.commit.interval.ms (60000 by default)
    #[arg(long, value_name = "MS", default_value_t = 65_000)]
    pub moving_within: u64,
}

/// The row for one problem.
#[derive(Serialize)]
struct Problem {
    reason: &'static str,
    topic: Option<String>,
    partition: Option<i32>,
    member: Option<String>,
    path: String,
    why: String,
}

impl Row for Problem {
    const COLUMNS: &[Column<Self>] = &[
        ("TOPIC", |row| or_dash(row.topic.as_ref())),
        ("PARTITION", |row| or_dash(row.partition)),
        ("MEMBER", |row| or_dash(row.member.as_ref())),
        ("WHY", |row| row.why.clone()),
        ("PATH", |row| row.path.clone()),
    ];
}

impl From<Reason> for Problem {
    fn from(Reason { kind, topic, partition, member, path, why, .. }: Reason) -> Self {
        Self { reason: kind.name(), topic, partition, member, path, why }
    }
}

/// Verifies a group. Problems go to stdout and the verdict to stderr, or the reverse under the name of Kafka's tool.
pub async fn run(args: Args, output: Output) -> Outcome {
    let answer = args.servers.with_zookeeper(async |zookeeper| answer(&args, output, zookeeper).await).await;
    let verdict = match (output, &answer) {
        (Output::Old(_), Ok(Answer::Yes)) => SUCCESSFUL,
        (Output::Old(_), Ok(Answer::No)) => FAILED,
        _ => return answer,
    };
    finish(print_lines(&[verdict.to_owned()]), answer)
}

async fn answer(args: &Args, output: Output, zookeeper: &ZooKeeperAdmin) -> Outcome {
    let exists = match zookeeper.group_exists(&args.group).await {
        // a name that is invalid for a znode may be valid in Kafka
        Err(error @ AdminError::Name { .. }) => return absent(args, zookeeper, error).await,
        exists => exists?,
    };
    if !exists {
        let error = AdminError::NoSuchGroup { group: args.group.clone() };
        return absent(args, zookeeper, error).await;
    }
    let kafka = args.servers.kafka_beside(zookeeper).await?;
    let began_ms = time::now_ms();
    let (view, mut verdict) = settled(args, zookeeper, &kafka).await?;
    excuse_retries(&kafka, &view, began_ms, &mut verdict).await;
    let stage = zookeeper.move_stage(&args.group).await?;
    if stage != MoveStage::ZooKeeper {
        say!("stage of the move: {stage}");
    }
    if matches!(stage, MoveStage::Bridging | MoveStage::Returning) {
        let plan = zookeeper.plan_move(&args.group, &kafka, GroupMove::to(MoveTarget::ZooKeeper)).await?;
        verdict.add_outsiders(&args.group, &plan.blockers);
    }
    if view.members.is_empty()
        && !stage.is_moved()
        && let Some(what) = in_kafka(&kafka, &args.group).await
    {
        say!("{what}");
    }
    report(&view, &verdict, output)
}

/// Reports that the group is not in ZooKeeper, and whether Kafka has it.
async fn absent(args: &Args, zookeeper: &ZooKeeperAdmin, error: AdminError) -> Outcome {
    let what = match args.servers.kafka_beside(zookeeper).await {
        Ok(kafka) => in_kafka(&kafka, &args.group).await,
        // the check has failed regardless of this error
        Err(why) => Some(format!("cannot check whether the group exists in Kafka: {why}")),
    };
    match (what, error) {
        (None, error @ AdminError::Name { .. }) => return Err(error.into()),
        (None, error) => say!("{error}"),
        (Some(what), _) => say!("the group {:?} does not exist in ZooKeeper: {what}", args.group),
    }
    Ok(Answer::No)
}

/// A note on the Kafka group of that name, if there is one.
async fn in_kafka(kafka: &KafkaAdmin, group: &str) -> Option<String> {
    match kafka.describe(group).await {
        Ok(KafkaGroup { group_type, state, members, .. }) => Some(format!(
            "brokers coordinate a group of that name ({group_type}, {state}, {} members); see \
             `troupe groups describe --bootstrap-server`",
            members.len()
        )),
        Err(AdminError::NoSuchGroup { .. } | AdminError::Unsupported { .. }) => None,
        Err(why) => Some(format!("cannot check whether the group exists in Kafka: {why}")),
    }
}

/// Polls until the group passes or the time is up.
async fn settled(
    args: &Args,
    zookeeper: &ZooKeeperAdmin,
    kafka: &KafkaAdmin,
) -> Result<(GroupView, Verdict), AdminError> {
    let [structure, offsets] = [args.within, args.moving_within].map(Duration::from_millis);
    let (begun, mut looking) = (Instant::now(), Looking::new(structure, offsets));
    let progress = Progress::waiting("waiting for the group to settle");
    loop {
        let view = zookeeper.view(&args.group, Some(kafka)).await?;
        let (verdict, left) = looking.judge(&view, begun.elapsed());
        let Some(left) = left else { return Ok((view, verdict)) };
        if verdict.is_settled() {
            progress.show(format!("waiting for {} lagging offsets to advance", verdict.reasons.len()));
        }
        sleep(PAUSE.min(left)).await;
    }
}

/// Withdraws the problem of each lagging partition whose next record is a retry that was not due at `began_ms`. The
/// problem stays if that record cannot be read.
async fn excuse_retries(kafka: &KafkaAdmin, view: &GroupView, began_ms: i64, verdict: &mut Verdict) {
    let is_lag = |reason: &Reason, topic: &str, partition: i32| {
        matches!(reason.kind, ReasonKind::OffsetStuck | ReasonKind::NoOffset)
            && (reason.topic.as_deref(), reason.partition) == (Some(topic), Some(partition))
    };
    let lagging = view.partitions.iter().filter_map(|it| {
        verdict.reasons.iter().find(|reason| is_lag(reason, &it.topic, it.partition))?;
        let start = it.committed_zookeeper.max(it.committed_kafka).map_or(StartAt::Earliest, StartAt::Offset);
        Some((TopicPartition::new(&*it.topic, it.partition), start))
    });
    let mut options = PartitionReadOptions::default();
    (options.until, options.patience) = (ReadUntil::LogEnd, READ_PATIENCE);
    let mut reader = kafka.read_partitions(lagging, options).await;
    while let Some(read) = reader.next().await {
        let key = match &read {
            Ok(record) => TopicPartition::new(record.topic(), record.partition()),
            Err(error) => error.partition(),
        };
        reader.leave(&key);
        let due = read.ok().and_then(|record| {
            let header = record.headers().find(|it| it.key == letters::DUE.as_bytes())?;
            header.value?.try_into().ok().map(i64::from_be_bytes)
        });
        if let Some(due) = due.filter(|due| *due > began_ms).and_then(time::text) {
            say!("the next record of {key} is a retry that is due at {due}");
            verdict.reasons.retain(|reason| !is_lag(reason, &key.topic, key.partition));
        }
    }
}

/// The topics that are subscribed by name but do not exist.
fn missing_topics(view: &GroupView) -> BTreeSet<&str> {
    let exists = |topic: &str| view.partitions.iter().any(|it| it.topic == topic && it.exists != Some(false));
    let subscribed = view.members.iter().flat_map(|member| &member.topics).map(|it| it.topic.as_str());
    subscribed.filter(|topic| !exists(topic)).collect()
}

fn report(view: &GroupView, verdict: &Verdict, output: Output) -> Outcome {
    let wrong: Vec<_> = verdict.reasons.iter().cloned().map(Problem::from).collect();
    let printed = match output {
        Output::Table if wrong.is_empty() => Ok(()),
        Output::Old(_) => {
            wrong.iter().for_each(|it| say!("{}: {}", it.path, it.why));
            Ok(())
        }
        output => output.print(&wrong),
    };
    let outcome = summarize(view, verdict);
    if let (Output::Table | Output::Json, Ok(answer)) = (output, &outcome) {
        say!("{}", if *answer == Answer::Yes { SUCCESSFUL } else { FAILED });
    }
    finish(printed, outcome)
}

/// Writes the summary to stderr.
fn summarize(view: &GroupView, verdict: &Verdict) -> Outcome {
    for topic in missing_topics(view) {
        say!("the topic {topic}, to which members subscribe, does not exist");
    }
    verdict.unknown.iter().for_each(|why| say!("not checked: {why}"));
    if !verdict.reasons.is_empty() {
        return Ok(Answer::No);
    }
    if !verdict.unknown.is_empty() {
        return Err(Failure::work(format!("could not complete the check of group {}", view.group)));
    }
    let owned = view.partitions.iter().filter(|it| it.is_subscribed && it.exists == Some(true)).count();
    say!("{owned} partitions are being consumed by {} members, each with one owner", view.members.len());
    Ok(Answer::Yes)
}
