//! The handler that forwards records to an existing actor and returns its replies.
//!
//! When that actor ends, nothing shows whether a record was the cause. A record that always ends it must still meet the
//! failure policy, or each new actor would end in turn. So the next actor receives each unanswered record alone, and only
//! an ending in such a call counts as the record's failure.
//!
//! Suppose that an actor has the records 5, 6 and 7 in its mailbox, and panics at 5. None of them gets a reply, and none
//! is blamed yet. The next actor has only 5 when it panics, so that ending counts against 5.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use actix::prelude::*;
use kafka_troupe_proto::{Decision, FailurePolicy, TopicPartition};
use tokio::sync::{RwLock, RwLockReadGuard};

use super::mailing::{Mailer, Reply};
use crate::actors::stream_queue::Target;
use crate::base::sync::lock;
use crate::data::record::batch::RecordBatch;
use crate::data::record::{Detached, HandlerError, HandlerResult, Record};

/// A record or a batch.
pub(super) trait Forwarded: Message<Result = HandlerResult> + Send + 'static {
    fn first_record(&self) -> FirstRecord;
}

/// Identifies a forwarded message by the partition and the offset of its first record.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct FirstRecord {
    partition: TopicPartition,
    offset: i64,
}

impl<T: Send + 'static> Forwarded for Record<T> {
    fn first_record(&self) -> FirstRecord {
        let partition = match self.claim() {
            Some(claim) => claim.topic_partition.clone(),
            None => TopicPartition::new(self.topic(), self.partition()),
        };
        FirstRecord { partition, offset: self.offset() }
    }
}

impl<T: Send + 'static> Forwarded for RecordBatch<T> {
    fn first_record(&self) -> FirstRecord {
        FirstRecord {
            partition: TopicPartition::new(self.topic(), self.partition()),
            offset: self.first_offset(),
        }
    }
}

/// Returns a closure that sends each message to the current actor of `target`.
///
/// The application can replace that actor, and each replacement has a higher *generation*. While the current actor has
/// ended, calls fail with [`Detached`].
pub(super) fn to<M: Forwarded>(
    target: Arc<Target<Recipient<M>>>,
    policy: FailurePolicy,
) -> impl AsyncFn(M) -> HandlerResult + Send + Sync + 'static {
    let unanswered = UnansweredRecords { policy, records: Mutex::default() };
    // A call that must be alone with the actor holds this lock for writing, and every other call for reading.
    let exclusion = RwLock::new(());
    let mailer = Mailer::new(Arc::clone(&target));

    async move |message: M| {
        let first_record = message.first_record();
        let sending = unanswered.decide(&first_record, target.generation())?;

        let is_alone = sending == Sending::Alone;
        let _exclusive = if is_alone { Some(exclusion.write().await) } else { None };
        let _shared = if is_alone { None } else { Some(share(&exclusion).await) };

        let sender = mailer.sender();
        let result = match mailer.send(&sender, message).await {
            Reply::Answered(result) => result,
            Reply::NotSent => return Err(Detached.into()),
            Reply::Unanswered => {
                unanswered.note_ending(first_record, sender.generation, is_alone);
                if sender.is_connected() {
                    return Err("the handler stopped while handling the record".into());
                }
                return Err(Detached.into());
            }
        };

        mailer.reuse(sender);
        unanswered.note_reply(&first_record);
        result
    }
}

/// Locks for reading. Unless it has to wait, that takes none of tokio's budget, which limits the calls of a batch.
async fn share(exclusion: &RwLock<()>) -> RwLockReadGuard<'_, ()> {
    match exclusion.try_read() {
        Ok(shared) => shared,
        Err(_) => exclusion.read().await,
    }
}

/// Whether the actor may have other records while it handles this one.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Sending {
    WithOthers,
    Alone,
}

/// The records whose last call has ended without a reply.
struct UnansweredRecords {
    policy: FailurePolicy,
    records: Mutex<BTreeMap<FirstRecord, Unanswered>>,
}

#[derive(Default)]
struct Unanswered {
    /// The generation of the actor that did not reply.
    generation: u64,
    /// How many actors have ended while they had only this record.
    endings_alone: u32,
}

impl UnansweredRecords {
    /// Decides how the actor of this generation receives a record: alone, if an earlier actor has left it unanswered.
    ///
    /// An actor that a `Supervisor` restarts keeps its generation, and its calls meet the policy as ordinary errors.
    ///
    /// # Errors
    /// A permanent error, if the record has ended more actors than the policy has retries.
    fn decide(&self, first_record: &FirstRecord, generation: u64) -> Result<Sending, HandlerError> {
        let mut records = lock(&self.records);
        let endings = match records.get(first_record) {
            Some(record) if record.generation < generation => record.endings_alone,
            _ => return Ok(Sending::WithOthers),
        };

        let is_undecodable = false;
        if endings == 0 || matches!(self.policy.decide(endings, is_undecodable), Decision::RetryAfter(_)) {
            return Ok(Sending::Alone);
        }

        records.remove(first_record);

        // The first actor that left the record unanswered did not have it alone.
        let actors = endings + 1;
        Err(HandlerError::permanent(format!(
            "{actors} actors in a row have ended while they handled the record; the log has their panics"
        )))
    }

    fn note_ending(&self, first_record: FirstRecord, generation: u64, was_alone: bool) {
        let mut records = lock(&self.records);
        let record = records.entry(first_record).or_default();

        record.generation = generation;
        if was_alone {
            record.endings_alone += 1;
        }
    }

    fn note_reply(&self, first_record: &FirstRecord) {
        lock(&self.records).remove(first_record);
    }
}
