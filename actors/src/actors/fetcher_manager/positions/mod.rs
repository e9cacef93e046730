//! Validates and resets positions. A reset gets its offset from the leader, and the committer stores that offset before
//! fetching starts.

mod storing;

use std::collections::BTreeSet;
use std::sync::Arc;

use futures_util::stream::{FuturesOrdered, StreamExt};
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::config::OffsetReset;
use kafka_troupe_proto::kafka::error_code::{Disposition, ErrorCode};
use kafka_troupe_proto::kafka::list_offsets::{EARLIEST, ListedOffset};
use tokio::time::Instant;

use super::placements::{Doubt, InDoubt};
use super::reset_rule::{ResetRule, reset_rule};
use super::truncation::{self, EpochEnds, Verdict, epoch_ends, may_be_truncated};
use super::{BrokerAddress, FetchSettings};
use crate::base::clock;
use crate::clients::broker_connection::ConnectionError;
use crate::clients::brokers::log_ends::{Ends, LeaderConnection, Listed};
use crate::clients::brokers::{Acl, ClusterClient};
use crate::data::registry::{NO_EPOCH, NO_OFFSET, OwnedPartition, Recalled, Resume};
pub use storing::ResetStore;
use storing::{NewPosition, persist};

const HELD: &str = "no offset is stored: waiting for the last owner to rejoin and restore it";
const NOT_GRANTED: &str = "the topic was recreated: waiting for the group coordinator to assign the new one";
const MOVED: &str = "the position has moved during the offset reset";
const VANISHED: &str =
    "the stored offset has vanished: resuming at the last committed offset that this member knows";

/// How to recover from a failed resolution, and the error message.
type Failure = (Disposition, String);

/// A claim and the result of resolving its position.
pub(super) struct Resolution {
    pub(super) partition: Arc<OwnedPartition>,
    pub(super) outcome: Result<Outcome, Failure>,
}

pub(super) enum Outcome {
    /// The position is valid under the leader.
    Good,
    /// The position must be reset.
    Reset(NewPosition),
    /// A broker reported the position as out of range, but the leader's log contains it.
    InRange,
    /// The reset waits until `on_assigned` or the factory of the partition's actor has answered.
    Postponed,
    /// The partition needs a new position, which the policy `none` forbids.
    Forbidden(String),
}

/// A claim whose position needs a query to the leader.
struct Pending {
    it: InDoubt,
    rule: ResetRule,
    /// The claim's `topic_number`, which changes when the topic is recreated.
    topic: u64,
    /// The offset that the group had reached, from which skipped offsets are counted.
    seen: i64,
    /// The group was already reading the partition.
    was_read: bool,
    /// An offset that takes precedence over the policy if the leader's log contains it.
    candidate: Option<Resume>,
    /// The ListOffsets timestamp; `None` if the position is only validated, or if the policy forbids a reset.
    time: Option<i64>,
}

/// The leader's responses.
struct Answers {
    epochs: EpochEnds,
    ends: Ends,
    /// Starts and ends of the logs that have a candidate.
    bounds: [Listed; 2],
    /// The partitions whose leader epoch was still current after `ends`.
    current: BTreeSet<TopicPartition>,
}

/// Validates or resets the positions of partitions that `broker` leads.
pub(super) async fn resolve(
    client: ClusterClient,
    broker: BrokerAddress,
    settings: Arc<FetchSettings>,
    store: ResetStore,
    in_doubt: Vec<InDoubt>,
) -> Vec<Resolution> {
    let (open, mut done) = classify(&settings, in_doubt);
    if open.is_empty() {
        return done;
    }
    let read_committed = settings.read_committed();
    match client.ask(&broker, |connection| ask(LeaderConnection { connection, read_committed }, &open)).await
    {
        Ok(answers) => {
            // unlike `join_all`, this polls only the resets that have progressed
            let resets: FuturesOrdered<_> =
                open.into_iter().map(|open| settle(&store, open, &answers)).collect();
            done.extend(resets.collect::<Vec<_>>().await);
        }
        Err(error) => done.extend(open.into_iter().map(|open| Resolution {
            outcome: Err((Disposition::FindLeader, error.to_string())),
            partition: open.it.partition,
        })),
    }
    done
}

/// Separates the claims that need a query from those that must wait or may not be reset.
fn classify(settings: &FetchSettings, in_doubt: Vec<InDoubt>) -> (Vec<Pending>, Vec<Resolution>) {
    let (mut open, mut refused) = (Vec::new(), Vec::new());
    for it in in_doubt {
        // read before any request, so that a concurrent recreation of the topic is detected
        let topic = it.partition.commits.incarnation.number();
        let (partition, keeps) = (Arc::clone(&it.partition), it.doubt == Doubt::NewLeader);
        let recalled = partition.commits.recalled().filter(|_| it.doubt == Doubt::Missing);
        let old = partition.positions.fetched();
        let (seen, candidate) = match (it.doubt, recalled) {
            (Doubt::TopicRecreated, _) => (NO_OFFSET, None),
            (_, Some(Recalled::Read { reached, resume, .. })) => (reached, resume),
            // a reset that may already be stored is completed, even if the log has grown since
            (Doubt::OutOfRange, _) if partition.commits.unanswered_reset(old).is_none() => {
                (old, Some(Resume { offset: old, may_be_recreated: false }))
            }
            _ => (old, None),
        };
        let was_read = old != NO_OFFSET || recalled.is_some();
        let appeared = partition.log.has_appeared() || recalled == Some(Recalled::Recreated);
        let is_retry_topic = settings.retry_topics.contains(&partition.topic_partition.topic);
        let rule =
            if is_retry_topic { ResetRule::RETRY_TOPIC } else { reset_rule(settings, appeared, it.doubt) };
        let time = rule.time(clock::since_1970()).filter(|_| !keeps);
        let is_held =
            matches!(recalled, Some(Recalled::Read { held_until: Some(end), .. }) if Instant::now() < end);
        let listener_wait =
            partition.start.postponed_reset(old).and_then(|_| partition.start.why_reset_waits(old));
        if let Some(why) = listener_wait {
            refused.push(Resolution { partition, outcome: Err((Disposition::Retry, why)) });
            continue;
        }

        let outcome = match unhandled(&partition) {
            _ if !partition.evidence.is_granted() => Err((Disposition::Retry, NOT_GRANTED.to_owned())),
            _ if is_held => Err((Disposition::Retry, HELD.to_owned())),
            _ if partition.awaits_start_offset()
                && (time.is_none() || partition.actor.postponed_reset().is_some()) =>
            {
                Ok(Outcome::Postponed)
            }
            // validation waits only for chunks in transit, which still advance the position
            Some(why) if !keeps || partition.positions.has_chunk_in_transit() => {
                if !keeps {
                    partition.require_finish();
                }
                Err((Disposition::Retry, why))
            }
            _ if time.is_none() && candidate.is_none() && !may_be_truncated(&it) => Ok(forbidden(rule, old)),
            _ => {
                open.push(Pending { it, rule, topic, seen, was_read, candidate, time });
                continue;
            }
        };
        refused.push(Resolution { partition, outcome });
    }
    (open, refused)
}

/// Returns why a reset must wait, if it must. The new position is stored at once, so a crash would skip records that
/// are fetched but not yet handled.
fn unhandled(partition: &OwnedPartition) -> Option<String> {
    // the text must be constant, because each new reason is logged
    let why = "the offset reset waits until every fetched record is handled";
    partition.positions.has_unhandled().then(|| why.to_owned())
}

fn forbidden(rule: ResetRule, old: i64) -> Outcome {
    Outcome::Forbidden(format!(
        "{rule} forbids resetting position {old}; seek, or set the property to smallest or largest"
    ))
}

async fn ask(mut leader: LeaderConnection, open: &[Pending]) -> Result<Answers, ConnectionError> {
    let epochs = epoch_ends(&mut leader, open.iter().map(|open| &open.it)).await?;
    let with_candidate = open.iter().filter(|open| open.candidate.is_some());
    let keys: Vec<_> = with_candidate.map(|open| open.it.partition.topic_partition.clone()).collect();
    let bounds = leader.bounds(&keys).await?;
    let wanted = open.iter().filter_map(|open| Some((open.it.partition.topic_partition.clone(), open.time?)));
    let ends = leader.list_ends(&wanted.collect::<Vec<_>>()).await?;
    let resets = open.iter().filter(|open| open.time.is_some()).map(|open| &open.it);
    let current = truncation::current_epochs(&mut leader, resets).await?;
    Ok(Answers { epochs, ends, bounds, current })
}

/// Decides the outcome for one claim, and stores its new position, if any.
async fn settle(store: &ResetStore, open: Pending, answers: &Answers) -> Resolution {
    let partition = Arc::clone(&open.it.partition);
    let outcome = match conclude(&open, answers) {
        Ok(Outcome::Reset(_)) if partition.gate.is_closed() => {
            Err((Disposition::Retry, "the claim ended during the offset reset".to_owned()))
        }
        Ok(Outcome::Reset(position)) if partition.awaits_start_offset() => {
            partition.actor.postpone_reset(position.offset);
            Ok(Outcome::Postponed)
        }
        Ok(Outcome::Reset(position)) => {
            match partition.start.postpone_reset(position.old, position.offset, position.passes_records) {
                Some(why) => Err((Disposition::Retry, why)),
                None => persist(store, &partition, open.topic, position).await.map(|()| Outcome::Good),
            }
        }
        other => other,
    };
    Resolution { partition, outcome }
}

fn conclude(open: &Pending, answers: &Answers) -> Result<Outcome, Failure> {
    let Pending { it, rule, seen, was_read, time, .. } = open;
    let (partition, key) = (&it.partition, &it.partition.topic_partition);
    let old = partition.positions.fetched();
    match truncation::judge(partition, answers.epochs.get(key)) {
        Verdict::Failed(disposition, why) => return Err((disposition, why)),
        Verdict::Truncated { end, epoch } => return truncated(partition, *rule, end, epoch),
        Verdict::Good if it.doubt == Doubt::NewLeader => return Ok(Outcome::Good),
        Verdict::Good => {}
    }
    let candidate = valid_candidate(open, answers)?;
    if candidate.is_some() && it.doubt == Doubt::OutOfRange {
        return Ok(Outcome::InRange);
    }
    if it.doubt == Doubt::OutOfRange {
        if old != *seen {
            return Err((Disposition::Retry, MOVED.to_owned()));
        }
        if partition.is_replayed(old) {
            return shorten_replay(partition, old, listed_offset(answers.bounds[0].get(key), key, *rule)?);
        }
    }
    let by_policy = time.map(|_| listed_offset(answers.ends.asked.get(key), key, *rule)).transpose()?;
    // the records that have arrived while the partition's actor or the listener was loading are not skipped
    let for_actor = partition.actor.postponed_reset().filter(|_| old == NO_OFFSET);
    let postponed = partition.start.postponed_reset(old).or(for_actor);
    let by_policy = by_policy.map(|now| postponed.map_or(now, |then| then.min(now)));
    // an offset that may belong to another topic must not skip what the policy would read
    let resume = candidate.filter(|it| !it.may_be_recreated || by_policy.is_some_and(|at| it.offset <= at));
    let (offset, why) = match (resume, by_policy) {
        (Some(resume), _) => (resume.offset, VANISHED.to_owned()),
        (None, Some(offset)) => (offset, rule.to_string()),
        (None, None) => return Ok(forbidden(*rule, old)),
    };
    let begin = answers.ends.begins.get(key).and_then(|listed| listed.offset);
    // the start of the log is requested only where the policy can go past it
    let begin = begin.or(by_policy.filter(|_| *time == Some(EARLIEST)));
    let skipped = if resume.is_some() { Some(0) } else { skipped(*seen, begin, offset) };
    Ok(Outcome::Reset(NewPosition {
        old,
        offset,
        why,
        was_read: *was_read,
        skipped,
        passes_records: resume.is_none() && begin.is_none_or(|begin| begin < offset),
        lost: None,
        epoch: it.epoch.filter(|_| answers.current.contains(key)).unwrap_or(NO_EPOCH),
    }))
}

/// Continues a replay that is out of range at the `start` of the log, or ends it. The committed offset stays.
fn shorten_replay(partition: &OwnedPartition, old: i64, start: i64) -> Result<Outcome, Failure> {
    if partition.positions.has_unhandled()
        || !partition.replay(old, if old < start { start } else { i64::MAX })
    {
        return Err((Disposition::Retry, MOVED.to_owned()));
    }
    tracing::warn!(partition = %partition.topic_partition, old, new = partition.positions.acked(), why = "start_at", "the log lacks records of the replay, so the state of the partition's actor lacks them too");
    Ok(Outcome::Good)
}

/// The candidate, if the leader's log contains it. Followers and former leaders report valid offsets as out of range.
fn valid_candidate(open: &Pending, answers: &Answers) -> Result<Option<Resume>, Failure> {
    let Some(candidate) = open.candidate else { return Ok(None) };
    let key = &open.it.partition.topic_partition;
    let [start, end] = answers.bounds.each_ref().map(|listed| listed_offset(listed.get(key), key, open.rule));
    Ok((start?..=end?).contains(&candidate.offset).then_some(candidate))
}

/// Resumes at the truncation point under every policy but `none`, so that no record of the new leader is skipped.
fn truncated(partition: &OwnedPartition, rule: ResetRule, end: i64, epoch: i32) -> Result<Outcome, Failure> {
    let old = partition.positions.fetched();
    let why = format!("the log was truncated at {end} by an unclean leader election, below position {old}");
    if let Some(not_now) = unhandled(partition) {
        partition.require_finish();
        return Err((Disposition::Retry, format!("{why}: {not_now}")));
    }
    if rule.reset == OffsetReset::None {
        return Ok(Outcome::Forbidden(format!(
            "{why}: auto.offset.reset=none forbids rewinding; seek to {end} to resume"
        )));
    }
    Ok(Outcome::Reset(NewPosition {
        old,
        offset: end,
        why,
        was_read: true,
        skipped: None,
        passes_records: false,
        lost: Some(old - end),
        epoch,
    }))
}

fn listed_offset(
    listed: Option<&ListedOffset>,
    key: &TopicPartition,
    rule: ResetRule,
) -> Result<i64, Failure> {
    let listed = listed.ok_or((Disposition::Retry, "ListOffsets omitted the partition".to_owned()))?;
    let failed = |error: ErrorCode| match error {
        ErrorCode::UnsupportedForMessageFormat => (error.disposition(), no_times(&key.topic, rule)),
        error => (error.disposition(), format!("ListOffsets: {}", Acl::Describe.explain(error, &key.topic))),
    };
    listed.error.ok().map_err(failed)?;
    listed.offset.ok_or((Disposition::Retry, "ListOffsets returned no offset".to_owned()))
}

fn no_times(topic: &str, rule: ResetRule) -> String {
    format!(
        "topic {topic} has a message format before 0.10, which lacks the timestamps for this reset ({rule}); set \
         the property to smallest or largest, or the topic's message.format.version to 0.10.0 or later"
    )
}

/// How many offsets a new position skips: counted from the old position, or from the log's start if there was none. An
/// old position beyond the new one belongs to records that the log has lost, so any record in it may be unread.
fn skipped(old: i64, begin: Option<i64>, new: i64) -> Option<i64> {
    let from = if (0..=new).contains(&old) { old } else { begin? };
    Some((new - from).max(0))
}

#[cfg(test)]
mod tests;
