//! `troupe verify`: checks that each partition of a group in ZooKeeper has one owner, which makes progress.

use std::collections::BTreeSet;
use std::time::Duration;

use kafka_troupe::admin::{
    AdminError, GroupMove, KafkaAdmin, KafkaGroup, MoveStage, MoveTarget, PartitionReadOptions, ReadUntil,
    StartAt, ZooKeeperAdmin,
};
use kafka_troupe::status::GroupView;
use kafka_troupe::{Record, TopicPartition};
use kafka_troupe_proto::group::verify::{Looking, Reason, ReasonKind, Verdict};
use kafka_troupe_proto::letters;
use serde::Serialize;
use tokio::time::{Instant, sleep};

use crate::exit::{Answer, Failure, Outcome, finish};
use crate::output::old::print_lines;
use crate::output::progress::Progress;
use crate::output::{Column, Output, Row, or_dash};
use crate::servers::Servers;
use crate::time;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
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

/// Verifies a group. Problems go to stdout and the verdict to stderr, or the reverse under the name of
/// Kafka's tool.
pub async fn run(args: Args, output: Output) -> Outcome {
    let answer = args.servers.with_zookeeper(async |zookeeper| verify(&args, output, zookeeper).await).await;

    let verdict = match (output, &answer) {
        (Output::Old(_), Ok(Answer::Yes)) => SUCCESSFUL,
        (Output::Old(_), Ok(Answer::No)) => FAILED,
        _ => return answer,
    };
    finish(print_lines(&[verdict.to_owned()]), answer)
}

async fn verify(args: &Args, output: Output, zookeeper: &ZooKeeperAdmin) -> Outcome {
    match zookeeper.group_exists(&args.group).await {
        Ok(true) => {}
        Ok(false) => {
            let error = AdminError::NoSuchGroup { group: args.group.clone() };
            return report_absent(args, zookeeper, error).await;
        }
        // A name that is invalid for a znode may be valid in Kafka.
        Err(error @ AdminError::Name { .. }) => return report_absent(args, zookeeper, error).await,
        Err(error) => return Err(error.into()),
    }

    let kafka = args.servers.kafka_beside(zookeeper).await?;
    let began_ms = time::now_ms();
    let (view, mut verdict) = poll_until_settled(args, zookeeper, &kafka).await?;
    excuse_retries(&kafka, &view, began_ms, &mut verdict).await;

    let stage = zookeeper.move_stage(&args.group).await?;
    if stage != MoveStage::ZooKeeper {
        say!("stage of the move: {stage}");
    }
    if matches!(stage, MoveStage::Bridging | MoveStage::Returning) {
        // In these stages ZooKeeper assigns the partitions, so a member that is only in the broker group may
        // read them a second time. The plan's blockers name such members.
        let plan = zookeeper.plan_move(&args.group, &kafka, GroupMove::to(MoveTarget::ZooKeeper)).await?;
        verdict.add_outsiders(&args.group, &plan.blockers);
    }

    if view.members.is_empty()
        && !stage.is_moved()
        && let Some(note) = kafka_group_note(&kafka, &args.group).await
    {
        say!("{note}");
    }

    report(&view, &verdict, output)
}

/// Reports that the group is not in ZooKeeper, and whether Kafka has it.
async fn report_absent(args: &Args, zookeeper: &ZooKeeperAdmin, error: AdminError) -> Outcome {
    let note = match args.servers.kafka_beside(zookeeper).await {
        Ok(kafka) => kafka_group_note(&kafka, &args.group).await,
        // The check has failed regardless of this error.
        Err(why) => Some(format!("cannot check whether the group exists in Kafka: {why}")),
    };

    match note {
        Some(note) => say!("the group {:?} does not exist in ZooKeeper: {note}", args.group),
        None if matches!(error, AdminError::Name { .. }) => return Err(error.into()),
        None => say!("{error}"),
    }
    Ok(Answer::No)
}

/// A note on the Kafka group of that name, if there is one.
async fn kafka_group_note(kafka: &KafkaAdmin, group: &str) -> Option<String> {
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
async fn poll_until_settled(
    args: &Args,
    zookeeper: &ZooKeeperAdmin,
    kafka: &KafkaAdmin,
) -> Result<(GroupView, Verdict), AdminError> {
    let owners_within = Duration::from_millis(args.within);
    let offsets_within = Duration::from_millis(args.moving_within);
    let began = Instant::now();
    let mut looking = Looking::new(owners_within, offsets_within);
    let progress = Progress::waiting("waiting for the group to settle");

    loop {
        let view = zookeeper.view(&args.group, Some(kafka)).await?;
        let (verdict, time_left) = looking.judge(&view, began.elapsed());
        let Some(time_left) = time_left else { return Ok((view, verdict)) };

        let waits_only_for_commits = verdict.is_settled();
        if waits_only_for_commits {
            progress.show(format!("waiting for {} lagging offsets to advance", verdict.reasons.len()));
        }
        sleep(POLL_INTERVAL.min(time_left)).await;
    }
}

/// Withdraws the problem of each lagging partition whose next record is a retry that was not due at
/// `began_ms`. The problem stays if that record cannot be read.
async fn excuse_retries(kafka: &KafkaAdmin, view: &GroupView, began_ms: i64, verdict: &mut Verdict) {
    let lagging = view.partitions.iter().filter(|partition| {
        verdict.reasons.iter().any(|reason| is_lag_of(reason, &partition.topic, partition.partition))
    });
    let starts = lagging.map(|partition| {
        let committed = partition.committed_zookeeper.max(partition.committed_kafka);
        let start = committed.map_or(StartAt::Earliest, StartAt::Offset);
        (TopicPartition::new(&*partition.topic, partition.partition), start)
    });

    let mut options = PartitionReadOptions::default();
    options.until = ReadUntil::LogEnd;
    options.patience = READ_PATIENCE;
    let mut reader = kafka.read_partitions(starts, options).await;

    while let Some(read) = reader.next().await {
        let key = match &read {
            Ok(record) => TopicPartition::new(record.topic(), record.partition()),
            Err(error) => error.partition(),
        };
        // Only the first record of each partition matters.
        reader.leave(&key);

        if let Ok(record) = read
            && let Some(due_ms) = due_ms(&record)
            && due_ms > began_ms
            && let Some(due) = time::text(due_ms)
        {
            say!("the next record of {key} is a retry that is due at {due}");
            verdict.reasons.retain(|reason| !is_lag_of(reason, &key.topic, key.partition));
        }
    }
}

/// Whether the problem is that this partition's offset does not advance, or is missing.
fn is_lag_of(reason: &Reason, topic: &str, partition: i32) -> bool {
    matches!(reason.kind, ReasonKind::OffsetStuck | ReasonKind::NoOffset)
        && reason.topic.as_deref() == Some(topic)
        && reason.partition == Some(partition)
}

/// When a retry is due, in milliseconds since 1970. `None` if the record has no valid header that says so.
fn due_ms(record: &Record) -> Option<i64> {
    let header = record.headers().find(|header| header.key == letters::DUE.as_bytes())?;
    let bytes = header.value?.try_into().ok()?;

    Some(i64::from_be_bytes(bytes))
}

/// The topics that are subscribed by name but do not exist.
fn missing_topics(view: &GroupView) -> BTreeSet<&str> {
    let may_exist = |topic: &str| {
        view.partitions.iter().any(|partition| partition.topic == topic && partition.exists != Some(false))
    };
    let subscribed = view.members.iter().flat_map(|member| &member.topics);

    subscribed.map(|subscribed| subscribed.topic.as_str()).filter(|topic| !may_exist(topic)).collect()
}

/// Prints the problems and the summary.
fn report(view: &GroupView, verdict: &Verdict, output: Output) -> Outcome {
    let problems: Vec<_> = verdict.reasons.iter().cloned().map(Problem::from).collect();
    let printed = match output {
        Output::Table if problems.is_empty() => Ok(()),
        Output::Old(_) => {
            for problem in &problems {
                say!("{}: {}", problem.path, problem.why);
            }
            Ok(())
        }
        output => output.print(&problems),
    };

    let outcome = summarize(view, verdict);
    if matches!(output, Output::Table | Output::Json) {
        match outcome {
            Ok(Answer::Yes) => say!("{SUCCESSFUL}"),
            Ok(Answer::No) => say!("{FAILED}"),
            Err(_) => {}
        }
    }

    finish(printed, outcome)
}

/// Writes the summary to stderr.
fn summarize(view: &GroupView, verdict: &Verdict) -> Outcome {
    for topic in missing_topics(view) {
        say!("the topic {topic}, to which members subscribe, does not exist");
    }
    for why in &verdict.unknown {
        say!("not checked: {why}");
    }

    if !verdict.reasons.is_empty() {
        return Ok(Answer::No);
    }
    if !verdict.unknown.is_empty() {
        return Err(Failure::work(format!("could not complete the check of group {}", view.group)));
    }

    let subscribed = view.partitions.iter().filter(|partition| partition.is_subscribed);
    let owned = subscribed.filter(|partition| partition.exists == Some(true)).count();
    say!("{owned} partitions are being consumed by {} members, each with one owner", view.members.len());
    Ok(Answer::Yes)
}
