//! The rebalance listener: an application actor that is called before partitions start and before they are
//! released (`ConsumerRebalanceListener` of the old consumer, Kafka 0.9 to 1.1).
//!
//! An actor needs an actix `System`. The async closures of [`Builder::on_assigned`], `on_revoked` and
//! `on_lost` also work under tokio, and can fail. Prefer them for a database.
//!
//! The listener receives three messages. Each start of a partition is followed by exactly one release or
//! loss:
//!
//! | message | sent | timeout |
//! |---|---|---|
//! | [`BeforeStartingPartitions`] | after the partition is claimed and its position read, before the first record is delivered | [`Builder::rebalance_listener_timeout`] |
//! | [`BeforeReleasingPartitions`] | after handlers have finished, before the final commit and the release | the rest of `troupe.drain.timeout.ms`, at least a quarter of it |
//! | [`OwnershipLost`] | when another member may already own the partitions | not awaited |
//!
//! Partitions that the member keeps are not listed, and their delivery continues while the listener runs.
//! (The old consumer stopped and listed all partitions in each rebalance, with an empty map in the first.) A
//! partition that moves to another thread of this member is released and started.
//!
//! The listener can [choose where a partition starts](BeforeStartingPartitions::seek), and
//! [prevent the final commit](BeforeReleasingPartitions::fail) if it could not store its state.
//!
//! If the listener times out, panics or has stopped, a release proceeds, and so does the start of a partition
//! with a valid committed offset. **An offset reset waits for the listener** if it would skip records, or if
//! commits are not automatic. That wait ends with the listener's late seek or reply, or with a seek through
//! the member's handle. After a panic no reply can come, so restart the process.
//!
//! If the application has declared that it stores offsets, every start waits like that, unless the partition
//! has an actor of its own. A job waits for a late listener too, and fails if the listener fails at the job's
//! shutdown.
//!
//! The failure is logged and counted in the
//! [status](kafka_troupe_proto::schemas::status::v1::RebalanceListener). (In the old consumer, an exception
//! failed the rebalance attempt after ownership was taken.) An actix `Supervisor` can restart a stopped
//! listener. A listener must not wait for the member to finish a rebalance or to shut down, because both wait
//! for the listener.
//!
//! ```
//! use actix::prelude::*;
//! use kafka_troupe::error::StartError;
//! use kafka_troupe::messages::{BeforeReleasingPartitions, BeforeStartingPartitions, OwnershipLost};
//! use kafka_troupe::{ConsumerConfig, ConsumerHandle, ConsumerSystem, HandlerResult, Record, Subscription};
//!
//! /// Keeps sums beside the offsets, and writes them where the next owner finds them.
//! struct Sums;
//!
//! impl Actor for Sums {
//!     type Context = Context<Self>;
//! }
//!
//! impl Handler<BeforeStartingPartitions> for Sums {
//!     type Result = ();
//!
//!     fn handle(&mut self, starting: BeforeStartingPartitions, _: &mut Context<Self>) {
//!         for (partition, position) in &starting.partitions {
//!             println!("load the sums of {partition} up to {position:?}");
//!         }
//!     }
//! }
//!
//! impl Handler<BeforeReleasingPartitions> for Sums {
//!     type Result = ResponseFuture<()>; // return a future for slow work: the release waits for it
//!
//!     fn handle(&mut self, releasing: BeforeReleasingPartitions, _: &mut Context<Self>) -> Self::Result {
//!         Box::pin(async move {
//!             for (partition, position) in &releasing.partitions {
//!                 println!("write the sums of {partition} up to {position:?}");
//!             }
//!         })
//!     }
//! }
//!
//! impl Handler<OwnershipLost> for Sums {
//!     type Result = ();
//!
//!     fn handle(&mut self, lost: OwnershipLost, _: &mut Context<Self>) {
//!         println!("forget the sums of {:?}: {}", lost.partitions, lost.why);
//!     }
//! }
//!
//! # struct Orders;
//! # impl Actor for Orders { type Context = Context<Self>; }
//! # impl Handler<Record> for Orders {
//! #     type Result = HandlerResult;
//! #     fn handle(&mut self, _: Record, _: &mut Context<Self>) -> HandlerResult { Ok(()) }
//! # }
//! async fn start(config: ConsumerConfig) -> Result<ConsumerHandle, StartError> {
//!     let sums = Sums.start();
//!     let orders = Subscription::topic("orders").streams(4).handle(|| Orders);
//!     ConsumerSystem::builder(config).subscription(orders).rebalance_listener(sums).spawn().await
//! }
//! ```
//!
//! With `enable.auto.commit=false` a listener that holds the [`ConsumerHandle`] may
//! [commit](crate::ConsumerHandle::commit) in `BeforeReleasingPartitions`. The commit includes the revoked
//! partitions. It also includes those that the member keeps, which continue during a flush. If the listener
//! stores a buffer, use [`Offsets::flush_and_commit`](crate::Offsets::flush_and_commit).
//!
//! [`Builder::on_assigned`]: crate::consumer_system::Builder::on_assigned
//! [`Builder::rebalance_listener_timeout`]: crate::consumer_system::Builder::rebalance_listener_timeout
//! [`ConsumerHandle`]: crate::ConsumerHandle

mod assigned;
mod calls;
mod closures;
mod replies;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::group::Generation;
use kafka_troupe_proto::group::assignor::Plan;

use crate::base::sync::lock;
pub use assigned::{AssignedPartitions, StartOffsets};
pub(crate) use calls::{CallContext, RebalanceListener, ReleaseCall};
pub(crate) use closures::{Closure, RebalanceClosures};
use replies::{ALL_PARTITIONS, Flush, PendingStarts};
pub(crate) use replies::{ChosenStart, LateSeek, ListeningMember};

/// Announces revoked partitions, after delivery has stopped and handlers have finished or timed out. Once the
/// listener replies or [`answer_within`](Self::answer_within) elapses, their offsets are committed (with
/// `enable.auto.commit`) and they are released.
#[derive(Message, Clone, Debug)]
#[rtype(result = "()")]
#[non_exhaustive]
pub struct BeforeReleasingPartitions {
    /// The member's id, which is the name of its node under `ids`.
    pub consumer_id: String,
    /// This member's sequence number for the rebalance that revokes the partitions.
    pub generation: Generation,
    /// The revoked partitions, each with the next offset to consume: all earlier records are acknowledged.
    /// `None` if the partition never had a position, or had not yet moved to the offset from `on_assigned`.
    pub partitions: BTreeMap<TopicPartition, Option<i64>>,
    /// The reason for the release.
    pub why: ReleaseReason,
    /// How long the member waits for the listener's reply.
    pub answer_within: Duration,
    flush: Arc<Mutex<Flush>>,
}

impl BeforeReleasingPartitions {
    /// Reports that the listener could not store its state. From this call on, nothing is committed for the
    /// partitions of this message, so their next owners start at the last commit. The partitions are still
    /// released. A listener that panics or is late does not prevent the final commit, so give the flush a
    /// timeout below [`answer_within`](Self::answer_within).
    ///
    /// Earlier commits stay, including those of `auto.commit.interval.ms`. If state is stored only by the
    /// listener, set `enable.auto.commit=false`, and commit with
    /// [`Offsets::flush_and_commit`](crate::Offsets::flush_and_commit).
    pub fn fail(&self, why: impl Display) {
        let why = format!("{why:#}");
        lock(&self.flush).fail(ALL_PARTITIONS, why);
    }

    /// Like [`fail`](Self::fail), for one partition of this message. The others are committed as usual.
    pub fn fail_partition(&self, partition: &TopicPartition, why: impl Display) {
        let why = format!("{why:#}");
        lock(&self.flush).fail(|released| released == partition, why);
    }
}

/// Why partitions are released.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ReleaseReason {
    /// The partitions were assigned to another member, or to another thread of this member.
    Rebalance,
    /// This member leaves the group.
    Shutdown,
    /// The rebalance coordinator was restarted after a panic, and will start the partitions again.
    Restarted,
    /// The partitions failed to start. The start is retried after `rebalance.backoff.ms`.
    StartFailed,
}

/// Announces claimed partitions and their positions. Delivery begins once the listener replies. After
/// [`answer_within`](Self::answer_within), it also begins where no offset reset could skip records.
/// Partitions start independently, so one rebalance may send several of these messages concurrently.
#[derive(Message, Clone, Debug)]
#[rtype(result = "()")]
#[non_exhaustive]
pub struct BeforeStartingPartitions {
    /// The member's id, which is the name of its node under `ids`.
    pub consumer_id: String,
    /// This member's sequence number for the rebalance that starts the partitions.
    pub generation: Generation,
    /// The starting partitions, each with its stored offset, which is the next to deliver. `None` if no
    /// offset is stored: `auto.offset.reset` (or `troupe.new.partitions.reset`) chooses the position
    /// afterwards.
    pub partitions: BTreeMap<TopicPartition, Option<i64>>,
    /// The planned assignment of partitions to consumer threads, for all members. With
    /// `partition.assignment.strategy=range` it covers only this member's topics. If brokers coordinate the
    /// group, it holds only this member's share.
    pub assignment: Arc<Plan>,
    /// How long the member waits for the listener's reply.
    pub answer_within: Duration,
    pub(crate) pending: Arc<PendingStarts>,
    /// The number by which `pending` knows this call.
    pub(crate) call: u64,
}

/// Reports partitions that were lost because the session expired or their owner nodes were taken. Delivery
/// has stopped and no final commit is possible: the next owner may already be reading from the last commit.
/// Partitions already announced by [`BeforeReleasingPartitions`] are not reported again.
#[derive(Message, Clone, Debug)]
#[rtype(result = "()")]
#[non_exhaustive]
pub struct OwnershipLost {
    /// The member's id, which is the name of its node under `ids`.
    pub consumer_id: String,
    /// This member's sequence number for the rebalance in which the loss was detected.
    pub generation: Generation,
    /// The lost partitions.
    pub partitions: BTreeSet<TopicPartition>,
    /// A human-readable reason.
    pub why: String,
}

#[cfg(test)]
mod tests;
