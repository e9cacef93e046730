//! Validates and resets positions. A reset gets its offset from the leader, and the committer stores that
//! offset before fetching starts.

mod storing;

use std::collections::BTreeSet;
use std::sync::Arc;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::config::OffsetReset;
use kafka_troupe_proto::kafka::error_code::{Disposition, ErrorCode};
use kafka_troupe_proto::kafka::fetch::FetchByIdRequest;
use kafka_troupe_proto::kafka::list_offsets::{EARLIEST, LATEST, ListedOffset};
use tokio::time::Instant;

use super::placements::{Doubt, InDoubt};
use super::reset_rule::{BeyondEnd, ResetRule, reset_rule};
use super::truncation::{self, EpochEnds, TruncationCheck, epoch_ends};
use super::{BrokerAddress, FetchSettings};
use crate::base::clock;
use crate::base::pacing;
use crate::clients::broker_connection::ConnectionError;
use crate::clients::brokers::log_ends::{Ends, LeaderConnection, Listed};
use crate::clients::brokers::{Acl, ClusterClient};
use crate::data::registry::{NO_EPOCH, NO_OFFSET, OwnedPartition, Recalled, Resume};
pub use storing::ResetStore;
use storing::{NewPosition, persist};

// Reasons for logs and for the status.
const AWAITS_LAST_OWNER: &str = "no offset is stored: waiting for the last owner to rejoin and restore it";
const NOT_GRANTED: &str = "the topic was recreated: waiting for the group coordinator to assign the new one";
const MOVED: &str = "the position has moved during the offset reset";
const VANISHED: &str =
    "the stored offset has vanished: resuming at the last committed offset that this member knows";
const RETURNED: &str =
    "an earlier id of the topic has returned: continuing where this member was in that topic";
const BEFORE_STORED: &str = "retention has deleted the committed offset, but not the application's stored \
                             one: starting at the beginning";

/// A target that ends a replay. A replay is moved no further than to the first record that is not finished.
const END_OF_REPLAY: i64 = i64::MAX;

/// Why a position could not be resolved, and how to recover.
pub(super) struct ResolveError {
    pub(super) disposition: Disposition,
    pub(super) why: String,
}

impl ResolveError {
    fn retry(why: String) -> Self {
        Self { disposition: Disposition::Retry, why }
    }
}

/// A claim and the result of resolving its position.
pub(super) struct Resolution {
    pub(super) claim: Arc<OwnedPartition>,
    pub(super) outcome: Result<PositionOutcome, ResolveError>,
}

/// What becomes of a position that was in doubt.
pub(super) enum PositionOutcome {
    /// The position is valid under the leader.
    Good,
    /// The position must be reset.
    Reset(NewPosition),
    /// A broker reported the position as out of range, but the leader's log contains it.
    InRange,
    /// The reset waits until the listener or the factory of the partition's actor has answered.
    Postponed,
    /// The partition needs a new position, which the policy `none` or [`BeyondEnd`] forbids.
    Forbidden(String),
}

/// A claim whose position needs a query to the leader.
struct PositionQuery {
    in_doubt: InDoubt,
    rule: ResetRule,
    beyond_end: BeyondEnd,
    /// The number of the topic's incarnation before the query. It changes when the topic is recreated.
    incarnation: u64,
    /// The offset that the group had reached, from which skipped offsets are counted.
    reached: i64,
    /// The group was already reading the partition.
    was_read: bool,
    /// An offset that takes precedence over the policy if the leader's log contains it.
    candidate: Option<Resume>,
    /// The candidate is the position in a topic whose id has returned.
    is_return: bool,
    /// The ListOffsets timestamp; `None` if the position is only validated, or if the policy forbids a reset.
    time: Option<i64>,
}

/// Claims in doubt, by whether their leader must be asked.
#[derive(Default)]
struct Classified {
    queries: Vec<PositionQuery>,
    /// The claims that must wait or may not be reset.
    refused: Vec<Resolution>,
}

/// The leader's responses.
struct Answers {
    /// Where the last fetched epoch ends, for the logs that may have been truncated.
    epochs: EpochEnds,
    /// The offsets for the reset policies' timestamps, and the log starts from which skipped offsets are
    /// counted.
    ends: Ends,
    /// The starts of the logs that have a candidate.
    log_starts: Listed,
    /// The ends of those logs.
    log_ends: Listed,
    /// The ends of the logs that may be read from their beginning, for the report of that backlog.
    backlog_ends: Listed,
    /// The partitions whose leader epoch was still current after `ends`.
    current: BTreeSet<TopicPartition>,
    /// Whether the leader can be fetched from by topic id.
    fetches_by_id: bool,
}

/// Validates or resets the positions of partitions that `broker` leads.
pub(super) async fn resolve(
    client: ClusterClient,
    broker: BrokerAddress,
    settings: Arc<FetchSettings>,
    store: ResetStore,
    in_doubt: Vec<InDoubt>,
) -> Vec<Resolution> {
    let Classified { queries, refused: mut done } = classify(&settings, in_doubt);
    if queries.is_empty() {
        return done;
    }

    let read_committed = settings.read_committed();
    let answers = client
        .ask(&broker, |connection| ask(LeaderConnection { connection, read_committed }, &queries))
        .await;

    match answers {
        Ok(answers) => {
            let resets = queries.into_iter().map(|query| conclude_and_store(&store, query, &answers));
            done.extend(pacing::join_in_batches(settings.resets_at_once, resets).await);
        }
        Err(error) => {
            for query in queries {
                let error = ResolveError { disposition: Disposition::FindLeader, why: error.to_string() };
                done.push(Resolution { claim: query.in_doubt.claim, outcome: Err(error) });
            }
        }
    }

    done
}

/// Separates the claims that need a query from those that must wait or may not be reset.
fn classify(settings: &FetchSettings, in_doubt: Vec<InDoubt>) -> Classified {
    let mut classified = Classified::default();
    for in_doubt in in_doubt {
        let claim = Arc::clone(&in_doubt.claim);
        let doubt = in_doubt.doubt;

        // This is read before any request, so that a concurrent recreation of the topic is detected.
        let incarnation = claim.commits.incarnation.number();
        // What this member remembers of a partition for which it found no stored offset.
        let recalled = if doubt == Doubt::Missing { claim.commits.recalled() } else { None };
        let old = claim.positions.fetched();

        let returned = match doubt {
            Doubt::TopicRecreated | Doubt::Missing => claim.evidence.position_in_returned_topic(old),
            Doubt::OutOfRange | Doubt::NewLeader => None,
        };
        let is_return = returned.is_some();

        let (reached, candidate) = match (doubt, recalled) {
            _ if is_return => (NO_OFFSET, returned.map(|offset| Resume { offset, may_be_recreated: false })),
            (Doubt::TopicRecreated, _) => (NO_OFFSET, None),
            (_, Some(Recalled::Read { reached, resume, .. })) => (reached, resume),
            // The old position is kept if the leader has it after all. But a reset that may already be stored
            // is completed, even if the log has grown since.
            (Doubt::OutOfRange, _) if claim.commits.unanswered_reset(old).is_none() => {
                (old, Some(Resume { offset: old, may_be_recreated: false }))
            }
            _ => (old, None),
        };
        let was_read = old != NO_OFFSET || recalled.is_some();

        let appeared = claim.log.has_appeared() || recalled == Some(Recalled::Recreated);
        let rule = ResetRule::of_unfinished_work(settings, &claim.topic_partition.topic)
            .unwrap_or_else(|| reset_rule(settings, appeared, doubt));
        let time = if doubt == Doubt::NewLeader { None } else { rule.time(clock::since_1970()) };

        let awaits_last_owner =
            matches!(recalled, Some(Recalled::Read { held_until: Some(end), .. }) if Instant::now() < end);

        let beyond_end = BeyondEnd::of(settings, &claim);
        let query = PositionQuery {
            in_doubt,
            rule,
            beyond_end,
            incarnation,
            reached,
            was_read,
            candidate,
            is_return,
            time,
        };
        match refusal(&query, old, awaits_last_owner) {
            Some(outcome) => classified.refused.push(Resolution { claim, outcome }),
            None => classified.queries.push(query),
        }
    }

    classified
}

/// Returns the outcome for a claim at position `old` that must wait or may not be reset, or `None` if its
/// query can be sent. `awaits_last_owner` means that the partition gets no position yet, because that member
/// may rejoin.
fn refusal(
    query: &PositionQuery,
    old: i64,
    awaits_last_owner: bool,
) -> Option<Result<PositionOutcome, ResolveError>> {
    let claim = &query.in_doubt.claim;
    let retry = |why: String| Some(Err(ResolveError::retry(why)));

    let why_unhandled = unhandled(claim);
    if !claim.evidence.is_granted() {
        return retry(NOT_GRANTED.to_owned());
    }
    if awaits_last_owner {
        return retry(AWAITS_LAST_OWNER.to_owned());
    }
    if claim.awaits_start_offset() && (query.time.is_none() || claim.start.postponed_reset.get().is_some()) {
        return Some(Ok(PositionOutcome::Postponed));
    }

    if let Some(why) = why_unhandled {
        let only_validates = query.in_doubt.doubt == Doubt::NewLeader;
        if !only_validates {
            // The application is asked to finish its deferred records, which the reset waits for.
            claim.prepare_reset();
            return retry(why);
        }
        // Validation waits only for chunks in transit, which still advance the position.
        if claim.positions.has_chunk_in_transit() {
            return retry(why);
        }
    }

    if query.time.is_none() && query.candidate.is_none() && truncation::question(&query.in_doubt).is_none() {
        return Some(Ok(forbidden(query.rule, old)));
    }

    None
}

/// Returns why a reset must wait, if it must.
///
/// The new position is stored at once. If records 7 and 8 are fetched but not yet handled, and a reset stores
/// 100, a crash would skip both.
fn unhandled(claim: &OwnedPartition) -> Option<String> {
    // The text must be constant, because each new reason is logged.
    let why = "the offset reset waits until every fetched record is handled";
    claim.positions.has_unhandled().then(|| why.to_owned())
}

fn forbidden(rule: ResetRule, old: i64) -> PositionOutcome {
    PositionOutcome::Forbidden(format!(
        "{rule} forbids resetting position {old}; seek, or set the property to smallest or largest"
    ))
}

/// Sends the requests that these queries need to their leader.
async fn ask(mut leader: LeaderConnection, queries: &[PositionQuery]) -> Result<Answers, ConnectionError> {
    let key = |query: &PositionQuery| query.in_doubt.claim.topic_partition.clone();

    let epochs = epoch_ends(&mut leader, queries.iter().map(|query| &query.in_doubt)).await?;

    let with_candidate: Vec<_> = queries.iter().filter(|query| query.candidate.is_some()).map(key).collect();
    let [log_starts, log_ends] = leader.bounds(&with_candidate).await?;

    let times: Vec<_> = queries.iter().filter_map(|query| Some((key(query), query.time?))).collect();
    let ends = leader.list_ends(&times).await?;

    let from_beginning = times.iter().filter(|(_, time)| *time == EARLIEST);
    let backlog_ends = leader.list(from_beginning.map(|(key, _)| (key.clone(), LATEST)).collect()).await?;

    // This comes last: if an epoch is still current, no record before the offsets in `ends` has a later one.
    let resets = queries.iter().filter(|query| query.time.is_some()).map(|query| &query.in_doubt);
    let current = truncation::current_epochs(&mut leader, resets).await?;

    let fetches_by_id = leader.connection.version_of::<FetchByIdRequest<'_>>().is_ok();
    Ok(Answers { epochs, ends, log_starts, log_ends, backlog_ends, current, fetches_by_id })
}

/// Decides the outcome for one claim, and stores its new position, if any.
async fn conclude_and_store(store: &ResetStore, query: PositionQuery, answers: &Answers) -> Resolution {
    let claim = Arc::clone(&query.in_doubt.claim);
    let outcome = match conclude(&query, answers) {
        Ok(PositionOutcome::Reset(_)) if claim.gate.is_closed() => {
            Err(ResolveError::retry("the claim ended during the offset reset".to_owned()))
        }
        Ok(PositionOutcome::Reset(position)) if claim.awaits_start_offset() => {
            claim.start.postponed_reset.get_or_init(|| position.offset);
            Ok(PositionOutcome::Postponed)
        }
        Ok(PositionOutcome::Reset(position)) => {
            persist(store, &claim, query.incarnation, position).await.map(|()| PositionOutcome::Good)
        }
        other => other,
    };

    Resolution { claim, outcome }
}

/// Decides from the leader's answers whether a claim keeps its position.
fn conclude(query: &PositionQuery, answers: &Answers) -> Result<PositionOutcome, ResolveError> {
    let InDoubt { claim, doubt, epoch } = &query.in_doubt;
    let key = &claim.topic_partition;
    let old = claim.positions.fetched();

    match truncation::check(claim, *epoch, answers.epochs.get(key)) {
        TruncationCheck::Failed(disposition, why) => return Err(ResolveError { disposition, why }),
        TruncationCheck::Truncated { end, epoch } => return truncated(claim, query.rule, end, epoch),
        TruncationCheck::Good if *doubt == Doubt::NewLeader => return Ok(PositionOutcome::Good),
        TruncationCheck::Good => {}
    }

    let candidate = valid_candidate(query, answers)?;
    if *doubt == Doubt::OutOfRange {
        if candidate.is_some() {
            return Ok(PositionOutcome::InRange);
        }
        if old != query.reached {
            return Err(ResolveError::retry(MOVED.to_owned()));
        }
        if claim.is_replayed(old) {
            let log_start = listed_offset(answers.log_starts.get(key), key, query.rule)?;
            return shorten_replay(claim, old, log_start);
        }
        if let Some(position) = start_before_stored_offset(query, answers, old) {
            return Ok(PositionOutcome::Reset(position));
        }
    }

    if let Some(stopped) = stop_beyond_end(query, answers) {
        return Ok(stopped);
    }

    choose_position(query, answers, old, candidate)
}

/// Stops a claim whose offset lies beyond the end of the same log, unless it may be reset.
fn stop_beyond_end(query: &PositionQuery, answers: &Answers) -> Option<PositionOutcome> {
    let claim = &query.in_doubt.claim;
    let candidate = query.candidate.filter(|candidate| !candidate.may_be_recreated && !query.is_return)?;
    let end = answers.log_ends.get(&claim.topic_partition)?.offset?;
    if candidate.offset <= end {
        return None;
    }

    let why = query.beyond_end.why_stopped(candidate.offset, end)?;
    claim.problems.set_beyond_end(claim.positions.acked(), end);
    Some(PositionOutcome::Forbidden(why))
}

/// The beginning of the log, if the claim has started before the application's stored offset, and only `old`
/// is deleted.
///
/// The committed offset is 100, the store has 500, and the log begins at 300. `auto.offset.reset=latest`
/// would skip records from 500 on, which the application has never seen.
fn start_before_stored_offset(query: &PositionQuery, answers: &Answers, old: i64) -> Option<NewPosition> {
    let claim = &query.in_doubt.claim;
    let stored = claim.start.unused_offset()?;
    let log_start = answers.log_starts.get(&claim.topic_partition)?.offset?;

    (old < log_start && log_start <= stored).then(|| NewPosition {
        old,
        offset: log_start,
        why: BEFORE_STORED.to_owned(),
        was_read: true,
        skipped: Some(log_start - old),
        backlog: None,
        lost: None,
        epoch: NO_EPOCH,
    })
}

/// Chooses the position that replaces `old`: a `candidate` that the leader's log contains, or the policy's
/// offset.
fn choose_position(
    query: &PositionQuery,
    answers: &Answers,
    old: i64,
    candidate: Option<Resume>,
) -> Result<PositionOutcome, ResolveError> {
    let claim = &query.in_doubt.claim;
    let key = &claim.topic_partition;

    let listed = match query.time {
        Some(_) => Some(listed_offset(answers.ends.asked.get(key), key, query.rule)?),
        None => None,
    };

    // Records that have arrived while the partition's actor or the listener was loading are not skipped. If
    // the log ended at 100 when the reset was postponed, and ends at 120 by now, the policy `largest` starts
    // at 100.
    let postponed = claim.start.postponed_reset.get().copied().filter(|_| old == NO_OFFSET);
    let by_policy = listed.map(|now| postponed.map_or(now, |then| then.min(now)));

    // An offset that may belong to another topic must not skip what the policy would read.
    let skips_nothing = |resume: &Resume| by_policy.is_some_and(|offset| resume.offset <= offset);
    let resume = candidate.filter(|resume| !resume.may_be_recreated || skips_nothing(resume));

    let (offset, why) = match (resume, by_policy) {
        (Some(resume), _) if query.is_return => (resume.offset, RETURNED.to_owned()),
        (Some(resume), _) => (resume.offset, VANISHED.to_owned()),
        (None, Some(offset)) => (offset, query.rule.to_string()),
        (None, None) => return Ok(forbidden(query.rule, old)),
    };

    // The start of the log is requested only where the policy can go past it.
    let mut begin = answers.ends.begins.get(key).and_then(|listed| listed.offset);
    if begin.is_none() && query.time == Some(EARLIEST) {
        begin = by_policy;
    }
    let skipped = if resume.is_some() { Some(0) } else { skipped(query.reached, begin, offset) };

    let backlog_end = answers.backlog_ends.get(key).and_then(|listed| listed.offset);
    let backlog = backlog_end.map(|end| (end - offset).max(0));

    let epoch = match query.in_doubt.epoch {
        Some(epoch) if answers.current.contains(key) => epoch,
        _ => NO_EPOCH,
    };

    Ok(PositionOutcome::Reset(NewPosition {
        old,
        offset,
        why,
        was_read: query.was_read,
        skipped,
        backlog,
        lost: None,
        epoch,
    }))
}

/// Continues a replay that is out of range at the `start` of the log, or ends it. The committed offset stays.
fn shorten_replay(claim: &OwnedPartition, old: i64, start: i64) -> Result<PositionOutcome, ResolveError> {
    if claim.positions.has_unhandled() {
        return Err(ResolveError::retry(MOVED.to_owned()));
    }

    let target = if old < start { start } else { END_OF_REPLAY };
    let is_shortened = claim.replay(old, target);
    if !is_shortened {
        return Err(ResolveError::retry(MOVED.to_owned()));
    }

    let (why, lacking) = if claim.settings.has_partition_actors {
        ("start_at", "the state of the partition's actor")
    } else {
        ("emits_for_repeats", "the application's store")
    };
    tracing::warn!(
        partition = %claim.topic_partition,
        old,
        new = claim.positions.acked(),
        why,
        "the log lacks records of the replay, so {lacking} lacks them too"
    );
    Ok(PositionOutcome::Good)
}

/// The candidate, if the leader's log contains it. Followers and former leaders report valid offsets as out
/// of range.
fn valid_candidate(query: &PositionQuery, answers: &Answers) -> Result<Option<Resume>, ResolveError> {
    let Some(candidate) = query.candidate else { return Ok(None) };

    // A fetch by name may have moved the position within the other topic.
    if query.is_return && !answers.fetches_by_id {
        return Ok(None);
    }

    let key = &query.in_doubt.claim.topic_partition;
    let start = listed_offset(answers.log_starts.get(key), key, query.rule)?;
    let end = listed_offset(answers.log_ends.get(key), key, query.rule)?;

    Ok((start..=end).contains(&candidate.offset).then_some(candidate))
}

/// Resumes at the truncation point under every policy but `none`, so that no record of the new leader is
/// skipped.
fn truncated(
    claim: &OwnedPartition,
    rule: ResetRule,
    end: i64,
    epoch: i32,
) -> Result<PositionOutcome, ResolveError> {
    let old = claim.positions.fetched();
    let why = format!("the log was truncated at {end} by an unclean leader election, below position {old}");

    if let Some(not_now) = unhandled(claim) {
        claim.prepare_reset();
        return Err(ResolveError::retry(format!("{why}: {not_now}")));
    }
    if rule.reset == OffsetReset::None {
        return Ok(PositionOutcome::Forbidden(format!(
            "{why}: auto.offset.reset=none forbids rewinding; seek to {end} to resume"
        )));
    }

    Ok(PositionOutcome::Reset(NewPosition {
        old,
        offset: end,
        why,
        was_read: true,
        skipped: None,
        backlog: None,
        lost: Some(old - end),
        epoch,
    }))
}

/// The offset in a partition's entry of a ListOffsets response, or why there is none.
fn listed_offset(
    listed: Option<&ListedOffset>,
    key: &TopicPartition,
    rule: ResetRule,
) -> Result<i64, ResolveError> {
    let Some(listed) = listed else {
        return Err(ResolveError::retry("ListOffsets omitted the partition".to_owned()));
    };

    if let Err(error) = listed.error.ok() {
        let why = match error {
            ErrorCode::UnsupportedForMessageFormat => no_timestamps(&key.topic, rule),
            error => format!("ListOffsets: {}", Acl::Describe.explain(error, &key.topic)),
        };
        return Err(ResolveError { disposition: error.disposition(), why });
    }

    listed.offset.ok_or_else(|| ResolveError::retry("ListOffsets returned no offset".to_owned()))
}

/// The error message for a reset by time in a topic whose records have no timestamps.
fn no_timestamps(topic: &str, rule: ResetRule) -> String {
    format!(
        "topic {topic} has a message format before 0.10, which lacks the timestamps for this reset ({rule}); \
         set the property to smallest or largest, or the topic's message.format.version to 0.10.0 or later"
    )
}

/// How many offsets a new position skips, counted from the old position.
///
/// They are counted from the log's start `begin` if there was no old position, or if it lies beyond the new
/// one. The log has then lost the records that were read, so any record in it may be unread: a reset from 99
/// to 10 in a log that begins at 4 skips 6.
fn skipped(old: i64, begin: Option<i64>, new: i64) -> Option<i64> {
    let from = if (0..=new).contains(&old) { old } else { begin? };
    Some((new - from).max(0))
}

#[cfg(test)]
mod tests;
