//! The actix messages that a member receives and sends, with their arguments and replies.
//!
//! | Direction | Messages | Without actors |
//! |---|---|---|
//! | To the [`ConsumerSystem`](crate::ConsumerSystem) | [`Commit`], [`Seek`], [`Pause`], [`Resume`], [`PauseTopic`], [`ResumeTopic`], [`Group`], [`Shutdown`] | The methods of [`ConsumerHandle`](crate::ConsumerHandle) |
//! | To a [rebalance listener](#rebalance-listeners) | [`BeforeStartingPartitions`], [`BeforeReleasingPartitions`], [`OwnershipLost`] | Closures, such as [`Builder::on_assigned`](crate::Builder::on_assigned) |
//! | To a handler | [`Record`](crate::Record), [`RecordBatch`](crate::RecordBatch), [`Gathered`](crate::Gathered), [`Flush`](crate::Flush), [`Attach`](crate::Attach) | Closures, such as [`Subscription::handle_async`](crate::Subscription::handle_async) |
//!
//! An [`Ask`] sends a message of your own to the actor of one partition. The guides to
//! [actors](crate::guide::actors) and [state](crate::guide::state) have examples. An actor with a buffer of
//! its own commits through [`BufferOffsets`].
//!
//! # Rebalance listeners
//!
//! A rebalance listener is an actor of the application that is called before partitions start and before they
//! are released, like the `ConsumerRebalanceListener` of the old consumer (Kafka 0.9 to 1.1).
//!
//! An actor needs an actix `System`. The async closures of [`Builder::on_assigned`], `on_revoked` and
//! `on_lost` also work under tokio, and can fail. Prefer them for a database.
//!
//! The listener receives three messages. Each start of a partition is followed by exactly one release or
//! loss:
//!
//! | message | sent | timeout |
//! |---|---|---|
//! | [`BeforeStartingPartitions`] | after the partition is claimed and its position read, before the first record is delivered | none; health reports the wait after [`Builder::rebalance_listener_timeout`] |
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
//! **A start waits for the listener**, however long that takes, so give its own requests timeouts. If the
//! listener outlives a panic, as it does one in the future of its reply, it gets the message again, with a
//! backoff from 100 ms to 5 s. If its mailbox has closed, the member ends with that error. An actix
//! `Supervisor` can restart a stopped listener.
//!
//! A release proceeds if the listener times out, panics or has stopped. At the shutdown of a job, that fails
//! the job.
//!
//! Each failure is logged and counted in the [status](crate::status::RebalanceListener). (In the old
//! consumer, an exception failed the rebalance attempt after ownership was taken.) A listener must not wait
//! for the member to shut down, or for its new partitions to deliver, because both wait for the listener.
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
//! [`Builder::on_assigned`]: crate::Builder::on_assigned
//! [`Builder::rebalance_listener_timeout`]: crate::Builder::rebalance_listener_timeout
//! [`ConsumerHandle`]: crate::ConsumerHandle

pub use kafka_troupe_actors::consumer_system::{
    Ask, BufferOffsets, Commit, Group, Pause, PauseTopic, Resume, ResumeTopic, Seek, Shutdown,
};
pub use kafka_troupe_actors::rebalance_listener::{
    BeforeReleasingPartitions, BeforeStartingPartitions, OwnershipLost, ReleaseReason, StartOffsets,
};
pub use kafka_troupe_actors::{CommitOutcome, CommittedOffset, ToCommit};
pub use kafka_troupe_proto::{ConsumerThreadId, Generation, Plan};
