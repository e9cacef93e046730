//! Compiles the gate and the positions against loom's primitives, and explores every interleaving of their users.
#![allow(clippy::duplicate_mod, dead_code, reason = "the same source is compiled with other primitives")]

#[path = "gate.rs"]
mod gate;
#[path = "positions.rs"]
mod positions;

mod sync {
    pub(super) use loom::sync::{Mutex, atomic};

    pub(super) fn lock<T>(mutex: &Mutex<T>) -> loom::sync::MutexGuard<'_, T> {
        mutex.lock().unwrap()
    }
}

use std::sync::Arc;
use std::time::Duration;

use kafka_troupe_proto::progress::{Attempt, Caller, Progress};
use loom::sync::atomic::{AtomicBool, Ordering::Relaxed};
use loom::thread::{JoinHandle, spawn};

use super::{Halt, HaltReason, LazyOutbox, NO_OFFSET, Outbox};
use crate::data::lease::{BootInstant, Lease, SessionEpoch};
use crate::data::registry::Credit;
use gate::{DeliveryGate, Gate};
use positions::Positions;

fn open_gate() -> DeliveryGate {
    let lease = Arc::new(Lease::new());
    lease.extend_to(SessionEpoch(1), BootInstant::now() + Duration::from_secs(3_600));
    DeliveryGate::new(lease, SessionEpoch(1))
}

/// A claim whose first record is with the handler.
fn handling(is_transactional: bool) -> Positions {
    let mut progress = Progress::at(0);
    if is_transactional {
        progress.transact();
    }
    let positions = Positions::new(Outbox::new(progress, Arc::new(Credit::new(1, 1)), Arc::default()));
    positions.advance_delivered(1);
    positions
}

fn beside<S: 'static, T: 'static>(shared: &Arc<S>, work: impl FnOnce(&S) -> T + 'static) -> JoinHandle<T> {
    let shared = Arc::clone(shared);
    spawn(move || work(&shared))
}

#[test]
fn a_drain_that_has_ended_sees_every_acknowledgement() {
    loom::model(|| {
        let claim = Arc::new((open_gate(), handling(false)));
        let stream = beside(&claim, |(gate, positions)| {
            if gate.enter(gate.round()) == Gate::Open {
                positions.ack(1);
                gate.leave();
            }
        });
        claim.0.begin_drain();
        let committed = claim.0.is_drained().then(|| claim.1.settled());
        stream.join().unwrap();
        assert!(committed.is_none_or(|offset| offset == claim.1.acked()));
    });
}

#[test]
fn a_drain_waits_for_buffered_records() {
    loom::model(|| {
        let claim = Arc::new((open_gate(), AtomicBool::new(false)));
        let stream = beside(&claim, |(gate, is_flushed)| {
            if gate.enter(gate.round()) == Gate::Open {
                gate.set_buffered(true);
                gate.leave();
                assert_eq!(gate.enter_to_finish(), Gate::Open);
                gate.set_buffered(false);
                is_flushed.store(true, Relaxed);
                gate.leave();
            }
        });
        claim.0.begin_drain();
        let seen = claim.0.is_drained().then(|| claim.1.load(Relaxed));
        stream.join().unwrap();
        assert!(seen.is_none_or(|was_flushed| was_flushed == claim.1.load(Relaxed)));
    });
}

#[test]
fn no_acknowledgement_of_an_earlier_round_follows_a_reset() {
    loom::model(|| {
        let claim = Arc::new((open_gate(), handling(false)));
        let round = claim.0.round();
        let stream = beside(&claim, move |(gate, positions)| {
            if gate.enter(round) == Gate::Open {
                positions.ack(1);
                gate.leave();
            }
        });
        let is_reset = claim.0.end_round().then(|| claim.1.reset(0, false)).is_some();
        stream.join().unwrap();
        assert!(!is_reset || claim.1.settled() == 0);
    });
}

#[test]
fn output_that_races_with_its_acknowledgement_is_refused_or_holds_the_commit() {
    for is_transactional in [false, true] {
        loom::model(move || {
            let positions = Arc::new(handling(is_transactional));
            let stream = beside(&positions, |it| it.ack(1));
            let task = beside(&positions, |positions| {
                positions.progress(|it| it.emit(0, Attempt(0), || Caller::Other, |out| out.push(7)))
            });
            let committed = positions.settled();
            stream.join().unwrap();
            let is_accepted = task.join().unwrap().is_ok();
            assert!(!is_accepted || committed == 0);
            assert_eq!(
                positions.progress(|it| it.take(None)).blocks.concat().len(),
                usize::from(is_accepted)
            );
        });
    }
}

#[test]
fn a_receipt_that_races_with_the_end_of_its_call_takes_effect() {
    loom::model(|| {
        let positions = Arc::new(handling(true));
        positions.defer(0, Attempt(0), Caller::Call);
        let upload = beside(&positions, |it| it.progress(|it| it.receipt(0, Attempt(0), Caller::Other)));
        positions.ack(1);
        upload.join().unwrap();
        assert_eq!(positions.settled(), 1);
    });
}

#[test]
fn a_receipt_that_races_with_later_deferrals_finishes_none_of_them() {
    loom::model(|| {
        let positions = Arc::new(handling(false));
        positions.advance_delivered(4);
        positions.defer(0, Attempt(0), Caller::Call);
        positions.ack(1);
        let upload = beside(&positions, |positions| {
            positions.progress(|it| {
                it.receipt(0, Attempt(0), Caller::Other);
                it.settled()
            })
        });
        for offset in 1..3 {
            positions.defer(offset, Attempt(0), Caller::Call);
            positions.ack(offset + 1);
        }
        assert_eq!([upload.join().unwrap(), positions.settled()], [1, 1]);

        // a failed call takes back only its own deferral
        positions.defer(3, Attempt(0), Caller::Call);
        positions.fail_delivered();
        positions.progress(|it| it.receipt(1, Attempt(0), Caller::Other));
        assert_eq!(positions.settled(), 2);
    });
}
