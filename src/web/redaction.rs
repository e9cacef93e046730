//! Hides the texts that may quote a record from the readers of a dashboard that has no token.
//!
//! A handler, a decoder, a listener and a panic can put any part of a record into their errors. Every route
//! describes a member by its [`Status`], so these texts are replaced there, as soon as it is sampled.

use std::collections::BTreeMap;

use kafka_troupe_proto::schemas::status::v1::{PassedOverRecord, StatusSnapshot};

use crate::status::{Fault, FaultKind, Status};

/// What stands in place of such a text.
const HIDDEN: &str = "the text is hidden, because it may quote a record; see the log, or call \
                      Dashboard::with_token";

/// Which texts of errors a dashboard shows.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Texts {
    All,
    /// Only those that cannot quote a record.
    Redacted,
}

/// Replaces a text, unless it is empty.
pub(super) fn hide(text: &mut String) {
    if !text.is_empty() {
        HIDDEN.clone_into(text);
    }
}

/// Replaces each text that may quote a record, also in the added members.
pub(super) fn redact(status: &mut Status) {
    redact_figures(status);

    let mut replacements = Replacements::default();
    redact_faults(status, &mut replacements);
    redact_snapshots(status, &replacements);
}

/// Whether the cause of a fault comes only from Troupe or a server. A kind that is not listed is hidden.
fn is_free_of_records(fault: &Fault, status: &Status) -> bool {
    use FaultKind::*;

    match fault.kind {
        Membership | Assignment | OpenTransaction | Metadata => true,
        MissingTopic | UnsafeTopic | SeparatedTopics => true,
        FetchFailed | FetchStalled | BatchTooLarge | UnreadableBatch | CommitFailed => true,
        HandlerStuck | FactoryStuck | FlushStuck | Unacknowledged | UnresponsiveActor => true,
        OutputRejected | TotalRejected | LetterUnstored | LetterRejected => true,
        StateRestoring | FormerGroup | ChangelogLost | SourceStalled => true,
        // A restore stops for its changelog. A later stop has the error of a value's decoder.
        StateUnusable => {
            let state = fault.partition.as_ref().and_then(|partition| status.states.get(partition));
            state.is_some_and(|state| state.is_restoring)
        }
        _ => false,
    }
}

/// Redacts what is neither a fault nor a part of the snapshot.
fn redact_figures(status: &mut Status) {
    for actor in &mut status.actor_metrics {
        let of_shared_actor = actor.shared.as_mut().and_then(|shared| shared.last_panic.as_mut());
        for panic in actor.last_panic.iter_mut().chain(of_shared_actor) {
            hide(&mut panic.message);
        }
    }

    // A blocked table waits for the record that it cannot decode.
    let is_blocked = all_faults(status).any(|fault| fault.kind == FaultKind::TableUnavailable);
    if is_blocked && let Some(text) = status.table.as_mut().and_then(|table| table.waiting_for.as_mut()) {
        hide(text);
    }

    status.added.iter_mut().for_each(redact_figures);
}

fn all_faults(status: &Status) -> impl Iterator<Item = &Fault> {
    status.faults.iter().chain(&status.minor_faults)
}

/// What becomes of the causes of the faults, which a snapshot repeats in several fields.
#[derive(Default)]
struct Replacements(BTreeMap<String, String>);

impl Replacements {
    /// Hides a text that belongs to no fault.
    fn apply(&self, text: &mut String) {
        match self.0.get(text) {
            Some(replacement) => text.clone_from(replacement),
            None => hide(text),
        }
    }
}

fn redact_faults(status: &mut Status, replacements: &mut Replacements) {
    let mut redacted = |faults: &[Fault]| {
        let mut shown = faults.to_vec();

        for (fault, shown) in faults.iter().zip(&mut shown) {
            if !fault.cause.is_empty() && !is_free_of_records(fault, status) {
                shown.cause = format!("{} ({HIDDEN})", fault.kind.as_str());
            }
            replacements.0.insert(fault.cause.clone(), shown.cause.clone());
            replacements.0.insert(fault.cause_with_advice(), shown.cause_with_advice());
        }
        shown
    };

    let faults = redacted(&status.faults);
    let minor_faults = redacted(&status.minor_faults);

    // The field `failing` joins the causes that concern the whole member.
    let originals = status.faults.iter().chain(&status.minor_faults);
    for (fault, shown) in originals.zip(faults.iter().chain(&minor_faults)) {
        if fault.cause != shown.cause && fault.partition.is_none() {
            status.snapshot.failing = status.snapshot.failing.replace(&fault.cause, &shown.cause);
        }
    }

    status.faults = faults;
    status.minor_faults = minor_faults;
    for added in &mut status.added {
        redact_faults(added, replacements);
    }
}

fn redact_snapshots(status: &mut Status, replacements: &Replacements) {
    for added in &mut status.added {
        redact_snapshots(added, replacements);
    }

    // The snapshot has a copy of each added member's.
    for copy in &mut status.snapshot.added {
        match status.added.iter().find(|added| added.consumer_id == copy.consumer_id) {
            Some(added) => copy.clone_from(&added.snapshot),
            None => redact_lone_snapshot(copy),
        }
    }

    redact_fields(&mut status.snapshot, replacements);

    // A status from `Source::from_fn` may lack the faults behind its health, which must keep its state.
    let of_faults = status.health().explained_by(&status.snapshot);
    match &mut status.snapshot.health {
        Some(health) if health.state == of_faults.state => *health = of_faults,
        Some(_) => redact_lone_snapshot(&mut status.snapshot),
        None => {}
    }
}

/// Redacts a snapshot whose faults are unknown.
fn redact_lone_snapshot(snapshot: &mut StatusSnapshot) {
    redact_fields(snapshot, &Replacements::default());
    hide(&mut snapshot.failing);

    snapshot.health.iter_mut().flat_map(|health| &mut health.why).for_each(hide);
    snapshot.added.iter_mut().for_each(redact_lone_snapshot);
}

fn redact_fields(snapshot: &mut StatusSnapshot, replacements: &Replacements) {
    for halt in snapshot.halted.iter_mut().filter(|halt| halt.reason == "failed") {
        replacements.apply(&mut halt.why);
    }
    for record in &mut snapshot.retried {
        replacements.apply(&mut record.why);
    }

    for stream in &mut snapshot.streams {
        replacements.apply(&mut stream.stopped);
        if let Some(ending) = &mut stream.handler_ending {
            replacements.apply(&mut ending.why);
        }

        for record in stream.last_skipped.iter_mut().chain(&mut stream.last_dead_letter) {
            let PassedOverRecord { topic, partition, offset, why, .. } = record;
            *why = format!("{topic}-{partition} has failed at offset {offset} ({HIDDEN})");
        }
    }

    if let Some(listener) = &mut snapshot.listener {
        replacements.apply(&mut listener.failing);
        replacements.apply(&mut listener.last_error);
    }
}
