//! Tells a handler that its records are leaving the member, so that it can stop waiting.

use std::future::pending;
use std::sync::Arc;

use futures_util::future::{FutureExt as _, select_all};

use super::batch::RecordBatch;
use super::locked::Lock;
use super::{Gathered, ReadFrom, Record};
use crate::data::registry::OwnedPartition;

/// The member's right to a record. It keeps no record alive, so a waiting future holds back no commit.
enum Tenure {
    Claim(Arc<OwnedPartition>),
    Lock(Arc<Lock>),
    /// The record was read without a member.
    Endless,
}

impl Tenure {
    fn of(from: &ReadFrom) -> Self {
        match from {
            ReadFrom::Claim(claim, _) => Self::Claim(Arc::clone(claim)),
            _ if let Some(locked) = from.locked() => Self::Lock(Arc::clone(&locked.lock)),
            _ => Self::Endless,
        }
    }

    async fn released(self) {
        match self {
            Self::Claim(claim) => claim.gate.released().await,
            Self::Lock(lock) => lock.released().await,
            Self::Endless => pending().await,
        }
    }
}

impl<T> Record<T> {
    /// Completes when the record's partition begins to leave this member: at a revocation, a lost session or
    /// a shutdown. In a share group, it completes at a shutdown, or within a second of the lock's end, but
    /// never in a record's last delivery, which no other would follow.
    ///
    /// A revocation and a shutdown wait for the running calls, for up to `troupe.drain.timeout.ms`. So end a
    /// long wait with this future, and **return an error**, because `Ok` would acknowledge the record. From
    /// then on, an error is no attempt, and no failure policy or metric sees it. The record is delivered
    /// again, to this member or to the next owner.
    ///
    /// ```
    /// use kafka_troupe::{HandlerError, HandlerResult, Record};
    /// use tokio::sync::Semaphore;
    ///
    /// async fn store(record: Record, room: &Semaphore) -> HandlerResult {
    ///     let _permit = tokio::select! {
    ///         biased;
    ///         permit = room.acquire() => permit?,
    ///         () = record.released() => return Err(HandlerError::transient("the partition is leaving")),
    ///     };
    ///     println!("{}", record.text());
    ///     Ok(())
    /// }
    /// ```
    pub fn released(&self) -> impl Future<Output = ()> + Send + use<T> {
        Tenure::of(&self.batch.from).released()
    }
}

impl<T: 'static> RecordBatch<T> {
    /// Completes when the batch's partition begins to leave this member; see [`Record::released`].
    pub fn released(&self) -> impl Future<Output = ()> + Send + use<T> {
        Tenure::of(&self.shared().from).released()
    }
}

impl<T> Gathered<T> {
    /// Completes when any partition of the batch begins to leave this member; see [`Record::released`]. After
    /// an error, the records of the other partitions return in the next batch.
    pub fn released(&self) -> impl Future<Output = ()> + Send + use<T> {
        let mut firsts: Vec<&Record<T>> = self.iter().collect();
        firsts.dedup_by(|later, earlier| Arc::ptr_eq(&later.batch, &earlier.batch));

        select_all(firsts.iter().map(|record| Tenure::of(&record.batch.from).released().boxed())).map(drop)
    }
}
