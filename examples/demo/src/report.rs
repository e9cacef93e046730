//! The final report and its verdict.

use std::fmt::{self, Formatter};
use std::time::Duration;

use indicatif::HumanCount;
use kafka_troupe::status::RebalanceTrace;

use crate::audit::{Audit, Kill, PartitionAudit};
use crate::board::Member;
use crate::member::COMMIT_INTERVAL;

/// The final offsets and owner of one partition.
pub struct Commits {
    pub partition: i32,
    pub produced: i64,
    pub log_end: i64,
    pub committed: Option<i64>,
    pub owner: Option<String>,
}

impl Commits {
    /// Whether the log holds all produced records and is committed to its end.
    pub fn is_complete(&self) -> bool {
        self.committed == Some(self.log_end) && self.log_end == self.produced
    }
}

/// The results of a run.
pub struct Report {
    pub records: u64,
    pub session_timeout: Duration,
    pub audit: Audit,
    pub kill: Kill,
    pub commits: Vec<Commits>,
    pub members: Vec<Member>,
}

impl fmt::Display for Report {
    fn fmt(&self, text: &mut Formatter<'_>) -> fmt::Result {
        self.write_records(text)?;
        self.write_times(text)?;
        self.write_partitions(text)?;
        self.write_rebalances(text)
    }
}

impl Report {
    /// Describes each failed check. The list is empty if the demo succeeded.
    pub fn failures(&self) -> Vec<String> {
        let mut failures = self.audit.overlaps.clone();
        let mut must_be_none = |count: u64, what: &str| {
            if count > 0 {
                failures.push(format!("{} {what}", HumanCount(count)));
            }
        };

        let missing = self.audit.sum(|partition| partition.missing);
        must_be_none(missing, "records are missing");

        let wrong = self.audit.sum(|partition| partition.wrong);
        must_be_none(wrong, "records are not what was produced");

        let excess = self.audit.sum(|partition| partition.duplicates.saturating_sub(partition.bound));
        must_be_none(excess, "duplicates are beyond the bound");

        let incomplete = self.commits.iter().filter(|commits| !commits.is_complete()).count() as u64;
        must_be_none(incomplete, "partitions are not committed to their end");

        // a commit can be slow under load, but not this slow
        let limit = COMMIT_INTERVAL + self.session_timeout;
        if self.audit.oldest_uncommitted_micros as u128 > limit.as_micros() {
            failures.push(format!("the killed member had not committed for more than {limit:?}"));
        }

        failures
    }

    fn write_records(&self, text: &mut Formatter<'_>) -> fmt::Result {
        let missing = self.audit.sum(|partition| partition.missing);
        let produced = HumanCount(self.records);
        let handled = HumanCount(self.records - missing);
        writeln!(text, "records     {produced} produced, {handled} handled")?;
        writeln!(text, "missing     {} (must be 0)", HumanCount(missing))?;
        writeln!(text, "two owners  {} times (must be 0)", self.audit.overlaps.len())?;

        let duplicates = HumanCount(self.audit.sum(|partition| partition.duplicates));
        let killed = &self.kill.member;
        if killed.is_empty() {
            return writeln!(text, "duplicates  {duplicates} (must be 0)");
        }

        let bound = HumanCount(self.audit.sum(|partition| partition.bound));
        let age = self.audit.oldest_uncommitted_micros / 1000;
        let interval = COMMIT_INTERVAL.as_millis();
        writeln!(
            text,
            "duplicates  {duplicates} (at most {bound}: the records that {killed} had handled but not committed)"
        )?;
        writeln!(
            text,
            "            the oldest was handled {age} ms before the kill; auto.commit.interval.ms={interval}"
        )
    }

    fn write_times(&self, text: &mut Formatter<'_>) -> fmt::Result {
        let Audit { micros, best_second, resumed_micros, .. } = &self.audit;

        let seconds = *micros as f64 / 1e6;
        let rate = HumanCount((self.records as f64 / seconds) as u64);
        let best = HumanCount(*best_second);
        writeln!(text, "throughput  {rate} records/s (the producer is throttled), peak {best} records/s")?;

        let Kill { member, at_micros, partitions } = &self.kill;
        let Some(last_takeover) = partitions.iter().map(|taken| taken.at_micros).max() else { return Ok(()) };
        let claimed = (last_takeover - at_micros) / 1000;
        writeln!(
            text,
            "takeover    the partitions of {member} had new owners {claimed} ms after the kill, and"
        )?;

        let resumed = resumed_micros.unwrap_or_default() / 1000;
        let timeout = self.session_timeout.as_millis();
        writeln!(text, "            delivery resumed after {resumed} ms; the session timeout is {timeout} ms")
    }

    fn write_partitions(&self, text: &mut Formatter<'_>) -> fmt::Result {
        writeln!(text, "\npartition   log end  committed  owner  duplicates  bound  missing  handled by")?;

        for (commits, audit) in self.commits.iter().zip(&self.audit.partitions) {
            let committed = commits.committed.map_or_else(|| "-".to_owned(), |offset| offset.to_string());
            let owner = commits.owner.as_deref().unwrap_or("-");
            let handled: Vec<_> =
                audit.by_member.iter().map(|(member, count)| format!("{member} {count}")).collect();
            let PartitionAudit { duplicates, bound, missing, .. } = audit;

            writeln!(
                text,
                "{:>9}  {:>8}  {committed:>9}  {owner:>5}  {duplicates:>10}  {bound:>5}  {missing:>7}  {}",
                commits.partition,
                commits.log_end,
                handled.join(", ")
            )?;
        }
        Ok(())
    }

    fn write_rebalances(&self, text: &mut Formatter<'_>) -> fmt::Result {
        let mut all: Vec<(&str, &RebalanceTrace)> = Vec::new();
        for member in &self.members {
            all.extend(member.traces().map(|trace| (member.name.as_str(), trace)));
        }
        all.sort_by_key(|(_, trace)| trace.started_ms);

        writeln!(text, "\nrebalances  {}", all.len())?;
        writeln!(text, "   at s  member  took ms  kept  released  claimed  moved  outcome       reasons")?;

        let begun = all.first().map_or(0, |(_, trace)| trace.started_ms);
        for (member, trace) in all {
            let at = (trace.started_ms - begun) as f64 / 1e3;
            let outcome = trace.outcome().as_str_name().trim_start_matches("OUTCOME_").to_lowercase();
            let RebalanceTrace { duration_ms, kept, released, claimed, moved, .. } = trace;

            writeln!(
                text,
                "{at:>7.2}  {member:>6}  {duration_ms:>7}  {kept:>4}  {released:>8}  {claimed:>7}  {moved:>5}  {outcome:<12}  {}{}",
                trace.reasons.join(", "),
                waits(trace)
            )?;
        }
        Ok(())
    }
}

fn waits(trace: &RebalanceTrace) -> String {
    match trace.waited_for.len() {
        0 => String::new(),
        count => format!(" (waited for {count})"),
    }
}
