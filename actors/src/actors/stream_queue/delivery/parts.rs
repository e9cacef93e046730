//! What a stream gives to each driver.

use std::sync::atomic::AtomicU32;
use std::sync::{Arc, Mutex};

use kafka_troupe_proto::kafka::compression::Decompressor;

use crate::actors::stream_queue::failure::policy::Executor;
use crate::actors::stream_queue::{KnownFailures, StreamHandling, StreamQueue, Tally};
use crate::base::mailbox::Address;
use crate::data::record::ReadOptions;
use crate::data::registry::{Credit, OwnedPartition, TopicRegistry};
use crate::services::dead_letters::DeadLetters;

/// The buffers that the actors of a stream use in turn, so that their memory does not grow with the
/// partitions.
pub(crate) type SharedDecompressor = Arc<Mutex<Option<Decompressor>>>;

/// The inputs of the driver for one handler instance.
pub(crate) struct DriverParts {
    pub(crate) queue: Address<StreamQueue>,
    pub(crate) options: ReadOptions,
    /// Counts acknowledged records towards the commit that `commit_after` triggers.
    pub(crate) commit_tally: Tally,
    /// The number of the handler's instance, by which the queue ignores messages of earlier ones.
    pub(crate) instance: u64,
    /// Failures inherited from earlier instances of the handler.
    pub(crate) known_failures: KnownFailures,
    /// Set if a subscription names a dead-letter topic.
    pub(crate) dead_letters: Option<DeadLetters>,
    pub(crate) handling: Arc<StreamHandling>,
    /// The number of records being handled. The sequential driver leaves it at zero.
    pub(crate) running: Arc<AtomicU32>,
    pub(crate) credit: Arc<Credit>,
    pub(crate) registry: Arc<TopicRegistry>,
    /// The only partition of a handler that has one actor per partition.
    pub(crate) claim: Option<Arc<OwnedPartition>>,
    /// The buffers that the stream's partition actors share. Other drivers have their own.
    pub(crate) decompressor: SharedDecompressor,
}

impl DriverParts {
    /// The parts of another driver of the same handler instance. It inherits no failures, and has no tally of
    /// its own.
    pub(super) fn for_sibling(&self) -> Self {
        Self {
            queue: self.queue.clone(),
            options: self.options,
            commit_tally: Tally::default(),
            instance: self.instance,
            known_failures: KnownFailures::default(),
            dead_letters: self.dead_letters.clone(),
            handling: Arc::clone(&self.handling),
            running: Arc::clone(&self.running),
            credit: Arc::clone(&self.credit),
            registry: Arc::clone(&self.registry),
            claim: None,
            decompressor: Arc::clone(&self.decompressor),
        }
    }

    /// Creates the executor of the subscription's failure policy.
    pub(super) fn executor(&self) -> Executor {
        Executor::new(Arc::clone(&self.handling), self.queue.clone(), self.dead_letters.clone())
    }
}
