use std::time::Duration;

use super::*;
use crate::actors::broker_fetcher::test_claims::claim;
use crate::clients::broker_connection::ConnectOptions;
use crate::data::registry::{Credit, FetchedChunk, Joint};
use crate::testkit::fetch_settings;

fn settings(reset: OffsetReset) -> FetchSettings {
    let connect = ConnectOptions::new("test", Duration::from_secs(1));
    FetchSettings { offset_reset: reset, ..fetch_settings(connect) }
}

#[test]
fn none_fails_the_partition_with_the_property_in_the_error() {
    let credit = Arc::new(Credit::new(2, 1_000));
    let in_doubt = vec![InDoubt { claim: claim(0, None, &credit), doubt: Doubt::Missing, epoch: None }];
    let Classified { queries: wanted, refused } = classify(&settings(OffsetReset::None), in_doubt);
    assert!(wanted.is_empty());
    let Ok(PositionOutcome::Forbidden(why)) = &refused[0].outcome else { panic!("a position was made") };
    assert!(why.contains("auto.offset.reset=none") && why.contains("-1"), "{why}");
}

#[test]
fn skipped_offsets_are_counted_from_the_old_position_or_the_start_of_the_log() {
    assert_eq!(skipped(-1, Some(0), 10), Some(10), "none before");
    assert_eq!(skipped(-1, Some(4), 10), Some(6), "deleted before the group began");
    assert_eq!(skipped(2, Some(4), 10), Some(8), "fell behind the log");
    assert_eq!(skipped(2, None, 4), Some(2), "deleted unread");
    assert_eq!(skipped(99, Some(4), 10), Some(6), "was beyond it");
}

#[test]
fn a_reset_waits_until_fetched_records_are_handled() {
    let credit = Arc::new(Credit::new(2, 1_000));
    let partition = claim(0, Some(7), &credit);
    partition.positions.advance_fetched(7, 9);
    let in_doubt = || vec![InDoubt { claim: Arc::clone(&partition), doubt: Doubt::OutOfRange, epoch: None }];
    let Classified { queries: wanted, refused } = classify(&settings(OffsetReset::Largest), in_doubt());
    assert!(wanted.is_empty());
    assert!(matches!(&refused[0].outcome, Err(ResolveError { disposition: Disposition::Retry, .. })));
    partition.positions.advance_delivered(9);
    partition.positions.ack(9);
    let Classified { queries: wanted, refused } = classify(&settings(OffsetReset::Largest), in_doubt());
    assert_eq!((wanted.len(), refused.len()), (1, 0));
}

/// Resolves a truncation at offset 10 for a partition that is fetched up to 15 and handled up to `handled`.
fn truncated_at_10(reset: OffsetReset, handled: i64) -> Result<PositionOutcome, ResolveError> {
    let partition = claim(0, Some(7), &Arc::new(Credit::new(2, 1_000)));
    partition.positions.advance_fetched(7, 15);
    partition.positions.advance_delivered(handled);
    partition.positions.ack(handled);
    partition.log.update_lineage(|lineage| lineage.fetched(3));
    let it = InDoubt { claim: partition, doubt: Doubt::NewLeader, epoch: Some(4) };
    let Classified { queries: open, refused } = classify(&settings(reset), vec![it]);
    assert_eq!((open.len(), refused.len()), (1, 0), "its position may be good");
    truncated(&open[0].in_doubt.claim, open[0].rule, 10, 2)
}

#[test]
fn fetching_resumes_at_the_truncation_point() {
    for reset in [OffsetReset::Largest, OffsetReset::Smallest, OffsetReset::ToTime(0)] {
        let Ok(PositionOutcome::Reset(position)) = truncated_at_10(reset, 15) else { panic!("no position") };
        assert_eq!((position.old, position.offset, position.lost, position.epoch), (15, 10, Some(5), 2));
    }
}

#[test]
fn unhandled_records_or_the_policy_none_prevent_a_rewind() {
    let Err(ResolveError { disposition, why }) = truncated_at_10(OffsetReset::Smallest, 12) else {
        panic!("a position")
    };
    assert!(disposition == Disposition::Retry && why.contains("is handled"), "{why}");
    let Ok(PositionOutcome::Forbidden(why)) = truncated_at_10(OffsetReset::None, 15) else {
        panic!("a position")
    };
    assert!(why.contains("at 10") && why.contains("none"), "{why}");
}

/// While a handler blocks the stream's thread, chunks stay in the stream's mailbox.
#[test]
fn resets_and_validation_wait_for_chunks_in_transit() {
    let partition = claim(0, Some(7), &Arc::new(Credit::new(2, 1_000)));
    partition.log.update_lineage(|lineage| lineage.fetched(3));
    let mut chunk = FetchedChunk::new(Arc::clone(&partition), 7, 9, bytes::Bytes::new(), Vec::new());
    let refused = |doubt| {
        let it = InDoubt { claim: Arc::clone(&partition), doubt, epoch: Some(4) };
        classify(&settings(OffsetReset::Largest), vec![it]).refused.len()
    };
    assert_eq!(
        (refused(Doubt::OutOfRange), refused(Doubt::NewLeader), refused(Doubt::TopicRecreated)),
        (1, 1, 1)
    );
    assert_eq!(chunk.take_in(), Joint::Next);
    assert_eq!((refused(Doubt::OutOfRange), refused(Doubt::NewLeader)), (1, 0), "it is not handled yet");
    partition.positions.advance_delivered(9);
    partition.positions.ack(9);
    assert_eq!((refused(Doubt::OutOfRange), refused(Doubt::TopicRecreated)), (0, 0));
}

#[test]
fn out_of_range_triggers_a_truncation_check_only_under_a_new_leader() {
    let partition = claim(0, Some(7), &Arc::new(Credit::new(2, 1_000)));
    partition.log.update_lineage(|lineage| lineage.fetched(3));
    partition.log.update_lineage(|lineage| lineage.follow(Some(3)));

    for (epoch, is_asked) in [(4, true), (3, false)] {
        let it = InDoubt { claim: Arc::clone(&partition), doubt: Doubt::OutOfRange, epoch: Some(epoch) };
        assert_eq!(truncation::question(&it).is_some(), is_asked, "{epoch}");
    }
}

/// The check runs every 200 ms, and each new reason is logged.
#[test]
fn the_reason_why_a_position_must_wait_is_the_same_while_records_are_handled() {
    let partition = claim(0, Some(7), &Arc::new(Credit::new(2, 1_000)));
    partition.positions.advance_fetched(7, 9);
    let before = unhandled(&partition);
    partition.positions.advance_delivered(8);
    partition.positions.ack(8);
    assert!(before.is_some() && unhandled(&partition) == before, "{before:?}");
}
