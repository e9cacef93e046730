//! Decides whether a claim may continue with the state that it has restored.

use super::Mark;

/// The claim that has restored a changelog, and what the group's offset says.
#[derive(Clone, Debug)]
pub struct Claimant {
    /// The mark that the claim would write. Its `seal` is the one in the stamp of the committed offset, or 0.
    /// Its `next_offset` is negative if there is no committed offset, and its `entries` are those that were
    /// restored.
    pub own: Mark,
    /// The group's earlier names.
    pub former_groups: Vec<String>,
    /// The partition was added to the topic after the group began to read, and nothing of it was consumed.
    pub is_added_partition: bool,
}

/// Why a claim must not continue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Finding {
    /// The changelog is that of another group or another input topic.
    Foreign {
        /// The mark's group.
        group: String,
        /// The mark's input topic.
        topic: String,
    },
    /// The committed offset includes a later seal than the changelog's last one.
    MissingSeals {
        /// The seal in the stamp.
        committed: u64,
        /// The seal of the mark, or 0 without one.
        found: u64,
    },
    /// The changelog has another number of entries than its mark counts.
    MissingEntries {
        /// The mark's count, or 0 without one.
        counted: u64,
        /// The restored entries.
        found: u64,
    },
    /// The input topic has another id than in the mark, so it was recreated or mirrored.
    OtherLog,
    /// Another client has moved the group's offset back.
    Rewound {
        /// The committed offset.
        committed: i64,
        /// The first input whose writes the state lacks.
        next_offset: i64,
    },
    /// Partitions were added to the input topic, so its keys have moved.
    AddedPartitions,
}

impl Finding {
    /// Whether an operator may continue with the state as it is.
    pub fn may_be_accepted(&self) -> bool {
        matches!(self, Self::OtherLog | Self::Rewound { .. } | Self::AddedPartitions)
    }
}

/// How a claim continues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Continuation {
    /// Where to start, because the group has no offset, or an earlier one than it had under its former name.
    pub start_at: Option<i64>,
    /// The mark is missing or outdated, so the claim must write one even without input.
    pub needs_mark: bool,
}

/// Compares the last mark of a changelog with the claim.
///
/// # Errors
/// Returns the first finding that the operator has not `accepted`.
pub fn judge(
    mark: Option<&Mark>,
    claimant: &Claimant,
    accepted: &[Finding],
) -> Result<Continuation, Finding> {
    let own = &claimant.own;
    let require_accepted = |finding| if accepted.contains(&finding) { Ok(()) } else { Err(finding) };

    let Some(mark) = mark else {
        check_completeness(&Mark::default(), own)?;
        if claimant.is_added_partition {
            require_accepted(Finding::AddedPartitions)?;
        }
        return Ok(Continuation { start_at: None, needs_mark: true });
    };

    let is_own_group = mark.group == own.group || claimant.former_groups.contains(&mark.group);
    if !is_own_group || mark.topic != own.topic {
        return Err(Finding::Foreign { group: mark.group.clone(), topic: mark.topic.clone() });
    }
    check_completeness(mark, own)?;

    // Only a member names the last seal in its commit. So if that commit is of a lower offset or of another
    // log, the member has followed a truncation or a recreation of the topic, and has kept the state.
    let is_members_choice = own.seal == mark.seal;
    let has_offset = own.next_offset >= 0;
    let is_other_log = !mark.topic_id.is_empty() && !own.topic_id.is_empty() && mark.topic_id != own.topic_id;
    let is_rewound = has_offset && own.next_offset < mark.next_offset;

    // The offsets were copied to the new name at 100, and the former group has since continued to 120.
    let is_behind_former_group = is_rewound && mark.group != own.group && !is_other_log;

    if is_other_log && !is_members_choice {
        require_accepted(Finding::OtherLog)?;
    } else if is_rewound && !is_members_choice && !is_behind_former_group {
        require_accepted(Finding::Rewound { committed: own.next_offset, next_offset: mark.next_offset })?;
    }

    let has_grown = own.partitions > mark.partitions;
    if has_grown {
        require_accepted(Finding::AddedPartitions)?;
    }

    // The offset of another log means nothing, and 0 skips no record.
    let first_missing_input = if is_other_log { 0 } else { mark.next_offset };
    let needs_start = (!has_offset || is_behind_former_group) && !is_members_choice;
    let start_at = needs_start.then_some(first_missing_input);

    let needs_mark = is_other_log || is_rewound || has_grown || mark.group != own.group;
    Ok(Continuation { start_at, needs_mark })
}

fn check_completeness(mark: &Mark, own: &Mark) -> Result<(), Finding> {
    if mark.seal < own.seal {
        return Err(Finding::MissingSeals { committed: own.seal, found: mark.seal });
    }
    if mark.entries != own.entries {
        return Err(Finding::MissingEntries { counted: mark.entries, found: own.entries });
    }
    Ok(())
}
