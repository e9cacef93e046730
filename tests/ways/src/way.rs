//! The ways to consume, and what each of them needs and supports.

use kafka_troupe::testkit::TestCluster;

use crate::{Group, Property, with_properties};

/// The changelog topic of [`Way::State`].
pub const CHANGELOG: &str = "changelog";

listed_enum! {
    /// A way to consume: a [`Method`], with the options that make Troupe deliver records differently.
    pub enum Way {
        /// `handle_async`.
        Closure,
        /// `handle_async` with `InFlight::by_key`.
        ByKey,
        /// `handle_async` with `InFlight::by_partition`.
        ByPartition,
        /// `handle_async` with `InFlight::window`.
        Window,
        /// `handle_async` with a timeout.
        WithTimeout,
        /// `handle_async` with `on_runtime`.
        OnRuntime,
        /// `handle_async` with `on_runtime` and `InFlight::by_key`.
        OnRuntimeByKey,
        /// `handle_batches_async`.
        Batches,
        /// `handle_gathered_async`.
        GatheredClosure,
        /// `handle_gathered_async`, with several batches at once in any order.
        GatheredReordering,
        /// `handle`.
        Actor,
        /// `handle` with an `AtomicResponse`, which actix polls instead of Troupe.
        AtomicActor,
        /// `handle` with `InFlight::window`.
        WindowActor,
        /// `handle_batches`.
        BatchActor,
        /// `handle_gathered`, with an `AtomicResponse`.
        GatheredActor,
        /// `handle_partitions`.
        PartitionActor,
        /// `handle_state`, with an actor that writes to its state in each call.
        State,
        /// `handle_shared`.
        Supervised,
        /// `handle_shared` with `InFlight::window`.
        SupervisedWindow,
        /// `handle_gathered_shared`.
        SupervisedGathered,
        /// `attach_to`.
        Attached,
        /// `send_to`.
        Mailbox,
        /// `send_to` with `InFlight::by_key`.
        MailboxByKey,
        /// `send_batches_to`.
        BatchMailbox,
        /// `pull`, one record at a time.
        Pull,
        /// `pull`, with `next_batch`.
        PullBatches,
        /// `pull_with_acks`.
        PullWithAcks,
        /// `pull_with_replies`.
        Replies,
    }
}

listed_enum! {
    /// A method that ends a `Subscription`.
    pub enum Method {
        /// `handle_async`.
        HandleAsync,
        /// `handle_batches_async`.
        HandleBatchesAsync,
        /// `handle_gathered_async`.
        HandleGatheredAsync,
        /// `handle`.
        Handle,
        /// `handle_batches`.
        HandleBatches,
        /// `handle_gathered`.
        HandleGathered,
        /// `handle_partitions`.
        HandlePartitions,
        /// `handle_state`.
        HandleState,
        /// `handle_shared`.
        HandleShared,
        /// `handle_gathered_shared`.
        HandleGatheredShared,
        /// `attach_to`.
        AttachTo,
        /// `send_to`.
        SendTo,
        /// `send_batches_to`.
        SendBatchesTo,
        /// `pull`.
        Pull,
        /// `pull_with_acks`.
        PullWithAcks,
        /// `pull_with_replies`.
        PullWithReplies,
    }
}

/// Which calls of one stream's handler can overlap.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Concurrency {
    /// The way sets no `in_flight`.
    One,
    /// Those of different partitions.
    ByPartition,
    /// Those of different keys.
    ByKey,
    /// Those of any records.
    Window,
    /// Those of any gathered batches.
    Reordering,
}

impl Method {
    /// The method's name in the API and in the manual.
    pub fn name(self) -> &'static str {
        match self {
            Self::HandleAsync => "handle_async",
            Self::HandleBatchesAsync => "handle_batches_async",
            Self::HandleGatheredAsync => "handle_gathered_async",
            Self::Handle => "handle",
            Self::HandleBatches => "handle_batches",
            Self::HandleGathered => "handle_gathered",
            Self::HandlePartitions => "handle_partitions",
            Self::HandleState => "handle_state",
            Self::HandleShared => "handle_shared",
            Self::HandleGatheredShared => "handle_gathered_shared",
            Self::AttachTo => "attach_to",
            Self::SendTo => "send_to",
            Self::SendBatchesTo => "send_batches_to",
            Self::Pull => "pull",
            Self::PullWithAcks => "pull_with_acks",
            Self::PullWithReplies => "pull_with_replies",
        }
    }
}

impl Way {
    /// The method that ends the subscription.
    pub fn method(self) -> Method {
        use Way::*;

        match self {
            Closure | ByKey | ByPartition | Window | WithTimeout | OnRuntime | OnRuntimeByKey => {
                Method::HandleAsync
            }
            Batches => Method::HandleBatchesAsync,
            GatheredClosure | GatheredReordering => Method::HandleGatheredAsync,
            Actor | AtomicActor | WindowActor => Method::Handle,
            BatchActor => Method::HandleBatches,
            GatheredActor => Method::HandleGathered,
            PartitionActor => Method::HandlePartitions,
            State => Method::HandleState,
            Supervised | SupervisedWindow => Method::HandleShared,
            SupervisedGathered => Method::HandleGatheredShared,
            Attached => Method::AttachTo,
            Mailbox | MailboxByKey => Method::SendTo,
            BatchMailbox => Method::SendBatchesTo,
            Pull | PullBatches => Method::Pull,
            PullWithAcks => Method::PullWithAcks,
            Replies => Method::PullWithReplies,
        }
    }

    /// Which calls can overlap.
    pub fn concurrency(self) -> Concurrency {
        use Way::*;

        match self {
            Closure | WithTimeout | OnRuntime | Batches | GatheredClosure | Actor | AtomicActor
            | BatchActor | GatheredActor | PartitionActor | State | Supervised | SupervisedGathered
            | Attached | Mailbox | BatchMailbox | Pull | PullBatches | PullWithAcks | Replies => {
                Concurrency::One
            }
            ByKey | OnRuntimeByKey | MailboxByKey => Concurrency::ByKey,
            ByPartition => Concurrency::ByPartition,
            Window | WindowActor | SupervisedWindow => Concurrency::Window,
            GatheredReordering => Concurrency::Reordering,
        }
    }

    /// Adds this way's topics and properties to a cluster whose input topic has `partitions` partitions.
    pub fn prepare(self, mut cluster: TestCluster, partitions: usize) -> TestCluster {
        if self.has_durable_state() {
            cluster = cluster.compacted_topic(CHANGELOG, partitions);
        }
        with_properties(cluster, self.properties())
    }

    /// The properties that a member needs to consume in this way.
    pub fn properties(self) -> &'static [Property] {
        if self.has_durable_state() { &[("troupe.exactly.once", "true")] } else { &[] }
    }

    /// Whether a member of this kind of group can consume in this way.
    pub fn works_in(self, group: Group) -> bool {
        match group {
            Group::Eager | Group::Cooperative | Group::Static | Group::Consumer => true,
            Group::ZooKeeper | Group::Bridge | Group::None => !self.has_durable_state(),
            Group::Share => match self.concurrency() {
                Concurrency::One | Concurrency::Window => self.can_take_shared_records(),
                Concurrency::ByPartition | Concurrency::ByKey | Concurrency::Reordering => false,
            },
        }
    }

    /// Whether the start accepts this way with `troupe.exactly.once`.
    pub fn supports_exactly_once(self) -> bool {
        match self.concurrency() {
            Concurrency::One | Concurrency::ByPartition | Concurrency::ByKey | Concurrency::Window => true,
            Concurrency::Reordering => false,
        }
    }

    /// Whether a call can have several records.
    pub fn takes_batches(self) -> bool {
        use Way::*;

        match self {
            Batches | GatheredClosure | GatheredReordering | BatchActor | GatheredActor
            | SupervisedGathered | BatchMailbox | PullBatches => true,
            Closure | ByKey | ByPartition | Window | WithTimeout | OnRuntime | OnRuntimeByKey | Actor
            | AtomicActor | WindowActor | PartitionActor | State | Supervised | SupervisedWindow
            | Attached | Mailbox | MailboxByKey | Pull | PullWithAcks | Replies => false,
        }
    }

    /// Whether this way needs a changelog and exactly once.
    pub fn has_durable_state(self) -> bool {
        use Method::*;

        match self.method() {
            HandleState => true,
            HandleAsync | HandleBatchesAsync | HandleGatheredAsync | Handle | HandleBatches
            | HandleGathered | HandlePartitions | HandleShared | HandleGatheredShared | AttachTo | SendTo
            | SendBatchesTo | Pull | PullWithAcks | PullWithReplies => false,
        }
    }

    /// Whether the failure policy decides what follows a failed call.
    pub fn has_failure_policy(self) -> bool {
        use Method::*;

        match self.method() {
            HandleAsync | HandleBatchesAsync | HandleGatheredAsync | Handle | HandleBatches
            | HandleGathered | HandlePartitions | HandleState | HandleShared | HandleGatheredShared
            | AttachTo | SendTo | SendBatchesTo | PullWithReplies => true,
            Pull | PullWithAcks => false,
        }
    }

    /// Whether a failed record can go to a retry topic.
    pub fn supports_retry_topics(self) -> bool {
        use Method::*;

        match self.method() {
            HandleAsync | HandleBatchesAsync | HandleGatheredAsync | Handle | HandleBatches
            | HandleGathered | HandleShared | HandleGatheredShared | AttachTo | SendTo | SendBatchesTo
            | PullWithReplies => true,
            HandlePartitions | HandleState | Pull | PullWithAcks => false,
        }
    }

    /// Whether the calls run in a task of the application, where Troupe cannot cancel them.
    pub fn runs_in_own_tasks(self) -> bool {
        use Method::*;

        match self.method() {
            SendTo | SendBatchesTo | Pull | PullWithAcks | PullWithReplies => true,
            HandleAsync | HandleBatchesAsync | HandleGatheredAsync | Handle | HandleBatches
            | HandleGathered | HandlePartitions | HandleState | HandleShared | HandleGatheredShared
            | AttachTo => false,
        }
    }

    /// Whether the application starts the actor, and must replace it when it has ended.
    pub fn uses_existing_actor(self) -> bool {
        use Method::*;

        match self.method() {
            AttachTo | SendTo | SendBatchesTo => true,
            HandleAsync | HandleBatchesAsync | HandleGatheredAsync | Handle | HandleBatches
            | HandleGathered | HandlePartitions | HandleState | HandleShared | HandleGatheredShared
            | Pull | PullWithAcks | PullWithReplies => false,
        }
    }

    /// Whether the records go to a `SharedActor`, which Troupe restarts.
    pub fn uses_supervised_actor(self) -> bool {
        matches!(self.method(), Method::HandleShared | Method::HandleGatheredShared)
    }

    /// Whether a share group accepts the method that ends the subscription.
    fn can_take_shared_records(self) -> bool {
        use Method::*;

        match self.method() {
            HandleAsync | Handle | HandleShared | AttachTo | SendTo | PullWithReplies => true,
            HandleBatchesAsync | HandleGatheredAsync | HandleBatches | HandleGathered | HandlePartitions
            | HandleState | HandleGatheredShared | SendBatchesTo | Pull | PullWithAcks => false,
        }
    }
}
