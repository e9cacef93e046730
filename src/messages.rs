//! The actix messages that a member receives and sends, with their arguments and replies.
//!
//! | Direction | Messages | Without actors |
//! |---|---|---|
//! | To the [`ConsumerSystem`](crate::ConsumerSystem) | [`Commit`], [`Seek`], [`Pause`], [`Resume`], [`PauseTopic`], [`ResumeTopic`], [`Group`], [`Shutdown`] | The methods of [`ConsumerHandle`](crate::ConsumerHandle) |
//! | To a [rebalance listener](crate::actors::rebalance_listener) | [`BeforeStartingPartitions`], [`BeforeReleasingPartitions`], [`OwnershipLost`] | Closures, such as [`Builder::on_assigned`](crate::Builder::on_assigned) |
//! | To a handler | [`Record`](crate::Record), [`RecordBatch`](crate::RecordBatch), [`Gathered`](crate::Gathered), [`Flush`](crate::Flush), [`Attach`](crate::Attach) | Closures, such as [`Subscription::handle_async`](crate::Subscription::handle_async) |
//!
//! An [`Ask`] sends a message of your own to the actor of one partition. The guides to
//! [actors](crate::guide::actors) and [state](crate::guide::state) have examples. An actor with a buffer of
//! its own commits through [`BufferOffsets`].

pub use kafka_troupe_actors::consumer_system::{
    Ask, BufferOffsets, Commit, Group, Pause, PauseTopic, Resume, ResumeTopic, Seek, Shutdown,
};
pub use kafka_troupe_actors::rebalance_listener::{
    BeforeReleasingPartitions, BeforeStartingPartitions, OwnershipLost, ReleaseReason, StartOffsets,
};
pub use kafka_troupe_actors::{CommitOutcome, CommittedOffset, ToCommit};
