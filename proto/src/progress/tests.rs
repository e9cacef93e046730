//! The decisions that the model's small histories do not reach.

use super::*;

fn skipped(offset: i64, epoch: Option<i32>) -> Omission {
    Omission { next: offset + 1, epoch, has_staged_letter: false }
}

#[test]
fn a_record_that_replaces_a_skipped_one_after_a_truncation_is_delivered() {
    let mut progress = Progress::at(0);
    progress.give_up(5, skipped(5, Some(1)));
    assert_eq!([progress.omits(5, Some(1)), progress.omits(5, None)], [Some(6); 2]);
    assert_eq!([progress.omits(5, Some(2)), progress.omits(5, None)], [None; 2]);
}

#[test]
fn only_finished_records_are_forgotten_to_make_room() {
    let mut progress = Progress::at(0);
    (0..2000).for_each(|offset| progress.give_up(offset, skipped(offset, None)));
    assert_eq!(progress.given_up().first_from(0), Some(0));
    progress.advance(100);
    progress.give_up(2000, skipped(2000, None));
    assert_eq!(progress.given_up().first_from(0), Some(100));
}

#[test]
fn a_record_that_is_deferred_after_its_call_holds_back_the_commit() {
    let mut progress = Progress::at(0);
    let attempt = progress.attempt();
    progress.advance(3);
    progress.defer(2, attempt);
    assert_eq!(progress.settled(), 2);
    progress.receipt(2, attempt, Caller::Other);
    assert_eq!(progress.settled(), 3);
}

/// The letter would commit in a later transaction than its record's offset.
#[test]
fn a_letter_is_refused_once_a_transaction_has_taken_its_offset() {
    let mut progress = Progress::at(0);
    progress.transact();
    progress.declare_finished(1);
    assert_eq!(progress.stage_letter(0, None, b"letter"), Err(Refusal::Acknowledged));
    assert_eq!(progress.stage_letter(1, None, b"letter"), Ok(()));
}
