//! Decides what becomes of a start offset that the application has supplied, whatever its source.
//!
//! The group's committed offset stands for records whose output is stored. An offset in the application's
//! store stands only for rows. Suppose that 100 is committed, the store has 130, and the output of 100 to 129
//! has died with its process. A start at 130 loses that output. A start at 100 does not, but repeats 30
//! records, which only some applications recognize.
//!
//! | Source | Declaration | Transactions | Offset 130 | Offset 70 |
//! |---|---|---|---|---|
//! | `start_at` | Any | No | Moves | Moves |
//! | `start_at` | Any | Yes | Stays | Replays |
//! | The mark of a changelog | Any | Yes | Moves | Replays |
//! | `on_assigned`, listener | `only_rewinds` | Either | Stays | Moves |
//! | `on_assigned`, listener | None, `stores_offsets`, `only_sends` | No | Moves | Moves |
//! | `on_assigned`, listener | None, `stores_offsets`, `only_sends` | Yes | Stays | Moves |
//! | `on_assigned`, listener | `emits_for_repeats` | No | Stays | Moves |
//! | `on_assigned`, listener | `emits_for_repeats` | Yes | Stays | Replays |
//!
//! In the last row, the partition moves to 70 instead if no record from there on has had output.

use std::fmt;

/// What an application has said about its start offsets. Of two declarations, the later variant counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Declaration {
    /// A start offset counts as a stored one, if the application supplies any.
    #[default]
    None,
    /// The offsets come from no store, and the handlers ignore no record.
    OnlyRewinds,
    /// The offsets come from a store, and the handlers ignore the records before them.
    StoresOffsets,
    /// The handlers also await `Output::send` before they store an offset.
    OnlySends,
    /// The handlers also emit, even for the records that they have stored already.
    EmitsForRepeats,
}

impl Declaration {
    pub(crate) fn stores_offsets(self) -> bool {
        self >= Self::StoresOffsets
    }
}

/// Who has supplied a start offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    /// The factory of a partition's actor, by `start_at`.
    Actor,
    /// `on_assigned`, or the seek of a listener's actor.
    Listener,
}

/// What a member has seen happen to a log, since the application has last stored records of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LogChange {
    /// The claim's position belongs to a deleted topic, or may turn out to.
    Replaced,
    /// The claim has a position in a recreated topic, or will get its first one there.
    Recreated,
    /// An unclean election has cut the log back, and the claim has followed.
    Truncated,
}

impl fmt::Display for LogChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Replaced | Self::Recreated => "the topic was recreated",
            Self::Truncated => "the log was truncated",
        })
    }
}

/// All that [`decide`] needs besides the offset.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Facts {
    pub(crate) source: Source,
    pub(crate) declaration: Declaration,
    pub(crate) is_transactional: bool,
    /// The partition has durable state. The offset of its actor is then that of a mark, which was committed
    /// with its output.
    pub(crate) has_state: bool,
    /// The next offset to deliver, which is the committed one until delivery begins.
    pub(crate) position: Option<i64>,
    /// The offset from which no input has had output, if that is known.
    pub(crate) output_end: Option<i64>,
    /// The application has sought deliberately, through its member or its stream.
    pub(crate) is_sought: bool,
    pub(crate) log_change: Option<LogChange>,
}

/// Where a partition starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Start {
    /// At the offset, which becomes the committed one.
    Move,
    /// At the offset. The committed offset stays, and the output of the records before it is dropped.
    Replay,
    /// At its position.
    Stay(WhyIgnored),
}

/// Why a start offset moves nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WhyIgnored {
    /// The partition is at that offset.
    Reached,
    /// A deliberate seek overrules a start offset.
    Sought,
    /// The offset may belong to an earlier log, and would skip records of this one.
    OtherLog(LogChange),
    /// The output of the records before the offset may never have been stored.
    OutputMayBeMissing,
    /// The application only rewinds, and the offset is ahead.
    NoRewind,
}

/// Decides where a partition starts whose application has asked for `offset`.
pub(crate) fn decide(offset: i64, facts: Facts) -> Start {
    let Facts { source, declaration, is_transactional, .. } = facts;

    if let Some(change) = facts.log_change
        && would_skip_after(change, offset, facts.position)
    {
        return Start::Stay(WhyIgnored::OtherLog(change));
    }

    if facts.is_sought {
        return Start::Stay(WhyIgnored::Sought);
    }

    let Some(position) = facts.position else { return Start::Move };
    if offset == position {
        return Start::Stay(WhyIgnored::Reached);
    }

    let (keeps_to_commit, may_replay) = match source {
        Source::Actor if facts.has_state && offset > position => (false, false),
        Source::Actor => (is_transactional, true),
        // A position in a deleted topic protects no output.
        Source::Listener if facts.log_change == Some(LogChange::Replaced) => (false, false),
        Source::Listener => match declaration {
            Declaration::OnlyRewinds if offset > position => return Start::Stay(WhyIgnored::NoRewind),
            Declaration::EmitsForRepeats => (true, true),
            _ => (is_transactional, false),
        },
    };

    // The store has 7, and 8 is committed because record 7 became a dead letter. That is no restored store.
    // If the record succeeds this time, its output must be written.
    let repeats_output = facts.output_end.is_none_or(|output_end| offset < output_end);

    if !keeps_to_commit {
        Start::Move
    } else if offset > position {
        Start::Stay(WhyIgnored::OutputMayBeMissing)
    } else if may_replay && is_transactional && repeats_output {
        Start::Replay
    } else {
        Start::Move
    }
}

/// Whether an offset from before `change` would skip records of the log as it is now. Offset 0 skips nothing
/// in any log.
///
/// The application has stored 500, and the topic is recreated. A start at 500 would skip the new records 0
/// to 499.
pub(crate) fn would_skip_after(change: LogChange, offset: i64, position: Option<i64>) -> bool {
    let unskipped = if change == LogChange::Replaced { 0 } else { position.unwrap_or(0) };
    offset > unskipped
}

#[cfg(test)]
mod tests {
    use super::Declaration::{EmitsForRepeats, OnlyRewinds, OnlySends, StoresOffsets};
    use super::Source::*;
    use super::Start::*;
    use super::*;

    const BEHIND: Start = Stay(WhyIgnored::OutputMayBeMissing);

    /// Offset 100 is committed, and nothing is delivered.
    fn facts(source: Source, declaration: Declaration, is_transactional: bool) -> Facts {
        Facts {
            source,
            declaration,
            is_transactional,
            has_state: false,
            position: Some(100),
            output_end: None,
            is_sought: false,
            log_change: None,
        }
    }

    fn all_facts() -> impl Iterator<Item = Facts> {
        let declarations = [Declaration::None, OnlyRewinds, StoresOffsets, OnlySends, EmitsForRepeats];
        [Actor, Listener].into_iter().flat_map(move |source| {
            declarations.into_iter().flat_map(move |declaration| {
                [false, true].map(|is_transactional| facts(source, declaration, is_transactional))
            })
        })
    }

    #[test]
    fn each_row_of_the_table_holds() {
        for facts in all_facts() {
            let expected = match (facts.source, facts.declaration, facts.is_transactional) {
                (Actor, _, true) | (Listener, EmitsForRepeats, true) => [BEHIND, Replay],
                (Listener, OnlyRewinds, _) => [Stay(WhyIgnored::NoRewind), Move],
                (Listener, _, true) | (Listener, EmitsForRepeats, false) => [BEHIND, Move],
                _ => [Move, Move],
            };

            assert_eq!([decide(130, facts), decide(70, facts)], expected, "{facts:?}");
            assert_eq!(decide(100, facts), Stay(WhyIgnored::Reached));
            assert_eq!(decide(130, Facts { position: None, ..facts }), Move);
        }
    }

    #[test]
    fn only_records_that_have_had_output_are_replayed() {
        let facts = Facts { output_end: Some(90), ..facts(Listener, EmitsForRepeats, true) };
        assert_eq!([decide(89, facts), decide(90, facts), decide(130, facts)], [Replay, Move, BEHIND]);
    }

    #[test]
    fn no_offset_skips_records_of_a_recreated_topic() {
        for facts in all_facts() {
            let recreated = Facts { log_change: Some(LogChange::Recreated), ..facts };
            assert_eq!(decide(130, recreated), Stay(WhyIgnored::OtherLog(LogChange::Recreated)));
            assert_eq!(decide(70, recreated), decide(70, facts));

            let replaced = Facts { log_change: Some(LogChange::Replaced), ..facts };
            assert_eq!(decide(70, replaced), Stay(WhyIgnored::OtherLog(LogChange::Replaced)));
            assert!(facts.source == Actor || decide(0, replaced) == Move, "{facts:?}");
        }
    }

    #[test]
    fn after_a_truncation_no_offset_passes_the_position() {
        for facts in all_facts() {
            let start = decide(130, Facts { log_change: Some(LogChange::Truncated), ..facts });
            assert_eq!(start, Stay(WhyIgnored::OtherLog(LogChange::Truncated)), "{facts:?}");
        }
    }

    #[test]
    fn a_seek_overrules_every_offset() {
        for facts in all_facts() {
            assert_eq!(decide(70, Facts { is_sought: true, ..facts }), Stay(WhyIgnored::Sought), "{facts:?}");
        }
    }
}
