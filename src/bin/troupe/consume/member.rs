//! Consumes as a member, in a group or with `troupe.coordination=none`.

use std::future::poll_fn;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::StreamExt;
use kafka_troupe::error::{ConsumeError, SeekError};
use kafka_troupe::pull::KafkaStream;
use kafka_troupe::{
    Builder, ConsumerConfig, ConsumerHandle, ConsumerSystem, Record, Subscription, TopicPartition,
};
use kafka_troupe_proto::config::OffsetsStorage;
use kafka_troupe_proto::zk::paths::GroupPaths;

use super::args::Args;
use super::group::{self, Readiness};
use super::printing::{LastRecord, Printed, Printing, Source};
use super::settings::Settings;
use crate::exit::{Answer, Failure, Outcome};
use crate::output::shown::shown;
use crate::shutdown_signals::ShutdownSignals;

/// How long a fetch response may be overdue before the leader counts as silent.
const SILENCE_MARGIN: Duration = Duration::from_secs(2);

/// Joins the group, prints records and leaves. A temporary group is then deleted.
pub async fn run(
    args: &Args,
    settings: &Settings,
    printing: Printing,
    mut signals: ShutdownSignals,
) -> Outcome {
    if !settings.has_servers() {
        args.servers.require_one()?;
    }

    let named_group = settings.group()?;
    let needs_group = !settings.has_no_coordination();
    let is_temporary = needs_group && named_group.is_none();
    let temporary_group = is_temporary.then(group::temporary_name);

    if settings.has_share_coordination() {
        return Err(Failure::usage(
            "this command does not join share groups: each exit would use up a delivery of the records that \
             it had locked but not printed, until the brokers drop them. To read the topic and leave the \
             group's records alone, omit --group and set --consumer-property troupe.coordination=none",
        ));
    }

    let mut config = settings.config(named_group.or(temporary_group.as_deref()))?;
    let filter = args.topics.filter().map_err(Failure::usage)?;

    if needs_group && !is_temporary && args.group.is_none() {
        warn_about_group_of_properties(&config, settings);
    }

    let readiness = tokio::select! {
        readiness = group::prepare(&mut config, is_temporary, args) => readiness?,
        () = signals.next() => return Ok(Answer::Yes),
    };
    if let Readiness::Refused(why) = readiness {
        say!("{why}");
        return Ok(Answer::No);
    }

    let printing = printing.with_default_timeout(config.consumer_timeout);
    let builder = ConsumerSystem::builder(config.clone());
    let builder = match (filter, &args.topics.topic) {
        (Some(filter), _) => {
            builder.subscription(Subscription::matching(filter).streams(args.threads).pull())
        }
        (None, topic) => builder.subscription(
            Subscription::topic(topic.as_deref().unwrap_or_default()).streams(args.threads).pull(),
        ),
    };
    let outcome = consume(args, builder, &config.group_id, printing, &mut signals).await;

    if is_temporary {
        tokio::select! {
            () = group::remove(&config) => {}
            () = signals.next() => {
                say!("interrupted: the temporary group {} may still exist", config.group_id);
            }
        }
    }
    outcome
}

/// Warns that the member joins a group which `--group` did not ask for, and which may be an application's.
fn warn_about_group_of_properties(config: &ConsumerConfig, settings: &Settings) {
    say!(
        "warning: joining group {}, which the properties name. This takes partitions from its members, and \
         moves its offsets past the printed records. To only read, add --consumer-property \
         troupe.coordination=none",
        shown(&config.group_id)
    );

    if let Some(instance) = settings.get("group.instance.id") {
        say!("warning: a running member with group.instance.id={} is fenced, and ends", shown(instance));
    }
}

/// Starts the member, prints its records, and shuts it down.
async fn consume(
    args: &Args,
    builder: Builder,
    group: &str,
    printing: Printing,
    signals: &mut ShutdownSignals,
) -> Outcome {
    let system = builder.spawn().await?;
    tokio::select! {
        joined = system.joined() => joined?,
        () = signals.next() => {
            leave(&system, signals).await;
            return Ok(Answer::Yes);
        }
    }

    let streams = args.topics.streams(&system);
    let membership = Membership {
        streams,
        last_stream: 0,
        has_ended: false,
        system: system.clone(),
        group: group.to_owned(),
    };
    let Printed { source: membership, outcome } = printing.print(membership, signals).await;

    if membership.as_ref().is_some_and(|membership| membership.has_ended) {
        let reasons = system.shutdown_within(system.config().shutdown_timeout).await.cut_off;
        return Err(Failure::work(format!("the consumer has stopped: {}", reasons.join("; "))));
    }

    // The streams are dropped first, so that the shutdown does not wait for a failed record.
    drop(membership);
    leave(&system, signals).await;
    outcome
}

/// Leaves the group, and reports what did not finish within `troupe.shutdown.timeout.ms` or before another
/// signal.
async fn leave(system: &ConsumerHandle, signals: &mut ShutdownSignals) {
    tokio::select! {
        left = system.shutdown_within(system.config().shutdown_timeout) => {
            for what in left.cut_off {
                say!("incomplete shutdown: {what}");
            }
        }
        () = signals.next() => say!("interrupted before the member had left its group"),
    }
}

/// The streams of a member.
struct Membership {
    streams: Vec<KafkaStream>,
    /// The index of the stream that delivered the last record.
    last_stream: usize,
    /// Whether the member stopped by itself, for example because its group refused it.
    has_ended: bool,
    system: ConsumerHandle,
    group: String,
}

impl Membership {
    /// Polls each stream once, beginning after the one that delivered last, so that the streams take turns.
    fn poll_streams(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<Record, ConsumeError>>> {
        let count = self.streams.len();
        let mut is_any_open = false;

        for step in 1..=count {
            let index = (self.last_stream + step) % count;
            match self.streams[index].poll_next_unpin(context) {
                Poll::Ready(Some(item)) => {
                    self.last_stream = index;
                    return Poll::Ready(Some(item));
                }
                Poll::Ready(None) => {}
                Poll::Pending => is_any_open = true,
            }
        }

        self.has_ended = !is_any_open;
        if is_any_open { Poll::Pending } else { Poll::Ready(None) }
    }
}

impl Source for Membership {
    async fn next(&mut self) -> Option<Result<Record, ConsumeError>> {
        poll_fn(|context| self.poll_streams(context)).await
    }

    async fn skip(&mut self, unread: &ConsumeError) -> Result<(), Failure> {
        match self.system.seek(&unread.topic, unread.partition, unread.resume_at).await {
            // If the partition was revoked, the record is up to its new owner.
            Ok(()) | Err(SeekError::NotOwned(_)) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    fn advice(&self, unread: &ConsumeError) -> Option<String> {
        let ConsumeError { topic, partition, resume_at, .. } = unread;
        if !self.system.config().has_group() {
            return None;
        }

        if self.system.config().offsets_storage == OffsetsStorage::Kafka {
            return Some(format!(
                "stop the group and run troupe groups reset with --topic {topic}:{partition} --to-offset \
                 {resume_at}"
            ));
        }

        let path = GroupPaths::new(&self.group).offset(&TopicPartition::new(topic.as_str(), *partition));
        Some(format!("stop the group and set {path} to {resume_at}"))
    }

    async fn timed_out(&mut self) {
        let Ok(status) = self.system.status().await else { return };
        if status.phase != "stable" {
            say!("warning: the output may be incomplete: the rebalance has not finished ({})", status.phase);
        }

        let silence_limit = self.system.config().fetch_wait_max + SILENCE_MARGIN;
        for partition in &status.partitions {
            let key = TopicPartition::new(partition.topic.as_str(), partition.partition);
            let is_silent = status.lag_ages.get(&key).is_some_and(|age| *age > silence_limit);

            let why = match partition.lag {
                _ if !partition.unfetched.is_empty() => partition.unfetched.clone(),
                None => "its leader has not responded".to_owned(),
                Some(lag @ 1..) => format!("{lag} records were not received"),
                Some(_) if is_silent => "its leader has stopped responding".to_owned(),
                Some(_) => continue,
            };
            say!("warning: could not read {key} to its end: {why}");
        }
    }

    fn ack(&mut self, last_record: LastRecord) {
        for (index, stream) in self.streams.iter_mut().enumerate() {
            if index != self.last_stream || last_record == LastRecord::Finished {
                stream.ack();
            }
        }
    }
}
