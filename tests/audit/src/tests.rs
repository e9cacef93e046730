use super::*;

#[track_caller]
fn fails_with<T>(result: Result<T, String>, expected: &str) {
    let why = result.err().expect("the check fails");
    assert!(why.contains(expected), "{why}");
}

#[test]
fn a_record_may_repeat_but_not_be_skipped_or_fall_below_a_commit() {
    let mut audit = Audit::default();
    [0, 0, 1].into_iter().try_for_each(|offset| audit.handled_in_order(&7, offset)).unwrap();
    assert_eq!((audit.distinct(), audit.repeated(), audit.check_reached([(7, 2)])), (2, 1, Ok(())));
    fails_with(audit.handled_in_order(&7, 3), "7@3 overtook offset 2");
    fails_with(audit.check_reached([(7, 3)]), "partition 7 is at 2 of 3");
    fails_with(audit.check_reached([(8, 1)]), "partition 8 is at 0");
    audit.committed(&7, 2).unwrap();
    fails_with(audit.handled_in_order(&7, 1), "although 2 was committed");
    fails_with(audit.committed(&7, 3), "2 is not handled");
}

#[test]
fn each_order_lets_only_its_own_records_overtake() {
    let deliver = |offset, order| {
        let mut audit = Audit::default();
        (0..).zip(["a", "b", "a", "c"]).for_each(|(offset, key)| audit.set_key(&0, offset, key));
        audit.delivered(&0, 0, order).unwrap();
        audit.delivered(&0, offset, order).is_ok()
    };
    assert_eq!([1, 2, 3].map(|offset| deliver(offset, Order::Sequential)), [false; 3]);
    assert_eq!([1, 2, 3].map(|offset| deliver(offset, Order::Window)), [true, false, false]);
    assert_eq!([1, 2, 3].map(|offset| deliver(offset, Order::ByKey)), [true, false, true]);
}

#[test]
fn the_next_offset_passes_handled_and_exempt_records_only() {
    let mut audit = Audit::default();
    assert_eq!([3, 5, 6, 9, 5].map(|offset| audit.handled(&0, offset)), [false, false, false, false, true]);
    assert_eq!((audit.next(&0), audit.gaps()), (0, 3));
    audit.start_at(&0, 4);
    assert_eq!((audit.next(&0), audit.gaps()), (4, 3));
    audit.handled(&0, 4);
    assert_eq!((audit.next(&0), audit.gaps()), (7, 2));
}

#[test]
fn a_former_reader_may_finish_one_delivery() {
    let mut readers = Readers::default();
    let late = [("a", 0), ("b", 0), ("a", 1), ("b", 1)].map(|(who, at)| readers.delivered(who, 0, at));
    assert_eq!(late, [false, false, true, false].map(Ok));
    fails_with(readers.delivered("a", 0, 2), "two readers");
    readers.ended("b");
    assert_eq!(readers.delivered("a", 0, 3), Ok(false));
    assert_eq!(readers.delivered("b", 0, 9), Ok(false), "another offset starts another claim");
}

#[test]
fn a_reported_claim_counts_once_it_delivers_and_no_other_does() {
    let mut readers = Readers::with_reported_claims();
    fails_with(readers.delivered("a", 0, 0), "without starting");
    for member in ["a", "b"] {
        readers.claimed(member, 0);
        assert_eq!(readers.delivered(member, 0, 0), Ok(false));
    }
    assert_eq!(readers.delivered("a", 0, 5), Ok(true));
    readers.claimed("a", 0);
    assert_eq!([("b", 1), ("a", 1)].map(|(who, at)| readers.delivered(who, 0, at)), [Ok(false), Ok(false)]);
    assert_eq!(readers.hand_overs(), 2);
}

#[test]
fn a_record_that_awaits_its_letter_holds_only_the_commit() {
    let mut audit = Audit::default();
    audit.awaits_letter(&0, 0);
    audit.delivered(&0, 1, Order::Sequential).unwrap();
    fails_with(audit.committed(&0, 1), "0 is not handled");
}
