//! Keeps a partition's gate entered while a stream delivers its records sequentially.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use crate::base::clock::Tick;
use crate::base::tasks::with_runtime;
use crate::data::lease::LeaseCheck;
use crate::data::registry::{Gate, OwnedPartition, Round};

/// How often a fenced stream checks its gate while the lease is not renewed.
pub(crate) const FENCED_RETRY: Duration = Duration::from_millis(20);

/// A wait before a stream continues.
pub(crate) type Delay = Pin<Box<dyn Future<Output = ()> + Send + Sync>>;

/// Waits until a fenced gate is worth checking again. A renewal ends the wait at once, because the first
/// records of a member of a broker group often arrive just before its lease begins.
#[cold]
pub(crate) fn while_fenced(claim: &Arc<OwnedPartition>) -> Delay {
    let claim = Arc::clone(claim);
    Box::pin(with_runtime(async move {
        let _ = tokio::time::timeout(FENCED_RETRY, claim.gate.lease_renewed()).await;
    }))
}

/// Permission to deliver a partition's records, from the first successful [`open`](Self::open) until
/// [`release`](Self::release) or drop.
///
/// The guard enters the gate once for many records, because entering and leaving are full memory barriers,
/// which cost more than parsing a record. The gate is still checked before each record (INV-1). Closing the
/// gate waits until the guard is released (`drained`, INV-2), so a stream releases it as soon as it finds the
/// gate closed, and before it goes idle.
pub(crate) struct GateGuard {
    claim: Arc<OwnedPartition>,
    /// The round of the chunk being read.
    round: Round,
    /// The gate is entered, and must be left.
    is_entered: bool,
    /// The last check of the lease, which spares the next record another while the coarse clock stands still.
    checked: LeaseCheck,
}

impl GateGuard {
    pub(crate) fn new(claim: Arc<OwnedPartition>, round: Round) -> Self {
        Self { claim, round, is_entered: false, checked: LeaseCheck::default() }
    }

    /// Checks whether the next record may be delivered. The previous record must have finished.
    #[inline(always)]
    pub(crate) fn open(&mut self) -> Gate {
        if self.is_unchanged() { Gate::Open } else { self.check() }
    }

    /// Whether the gate is still open, and [`opened_at`](Self::opened_at) is still the time.
    #[inline(always)]
    pub(crate) fn is_unchanged(&self) -> bool {
        self.is_entered && self.claim.gate.is_unchanged(self.round, &self.checked)
    }

    /// The slow path of [`open`](Self::open). Enters the gate if necessary, and leaves it unless it is open.
    #[inline(never)]
    fn check(&mut self) -> Gate {
        if !self.is_entered {
            let gate = self.claim.gate.enter(self.round);
            if gate != Gate::Open {
                return gate;
            }
            self.is_entered = true;
        }

        let gate = self.claim.gate.recheck(self.round, &mut self.checked);
        if gate != Gate::Open {
            self.release();
        }
        gate
    }

    /// The coarse time at which the gate was last found open. The lease check has read it anyway.
    #[inline]
    pub(crate) fn opened_at(&self) -> Tick {
        self.checked.tick()
    }

    /// Leaves the gate. No record may still be with the handler.
    pub(crate) fn release(&mut self) {
        let was_entered = std::mem::take(&mut self.is_entered);
        if was_entered {
            self.claim.gate.leave();
        }
    }
}

impl Drop for GateGuard {
    fn drop(&mut self) {
        self.release();
    }
}
