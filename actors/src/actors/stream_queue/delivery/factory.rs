//! Starts a subscription's handlers with the driver of its mode.
//!
//! A [`Host`] is the application's closure, or its factory of actors. A handler is *cancellable* if dropping the future
//! of a call ends that call, which a timeout requires.

use std::any::TypeId;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::AtomicU32;

use actix::prelude::*;
use futures_util::FutureExt as _;
use kafka_troupe_proto::config::ConsumerConfig;
use kafka_troupe_proto::group::Gather;

use super::concurrent::ConcurrentDriver;
use super::gathering::{Gathering, GatheringDriver};
use super::handler::{Host, RecordHost, is_cancellable};
use super::mode::Mode;
use super::partition_actors::{SharedLoad, load_and_run};
use super::sequential::Driver;
use super::sequential::attach::{ExistingActor, attach};
use super::sequential::by_partition::ByPartitionDriver;
use super::sequential::callee::{BatchDecoder, InBatches, Unit};
use super::sequential::hosted::{SharedDecompressor, starter};
#[cfg(feature = "state")]
use super::sequential::stateful;
use crate::actors::stream_queue::failure::policy::Executor;
use crate::actors::stream_queue::telemetry::meter::Meter;
use crate::actors::stream_queue::{
    Flush, Handling, KnownFailures, PartitionClaim, StreamParts, StreamQueue, Tally,
};
use crate::base::mailbox::Address;
use crate::base::tasks;
use crate::data::record::batch::RecordBatch;
use crate::data::record::decoder::Decoder;
use crate::data::record::{Gathered, HandlerError, HandlerResult, ReadOptions, Record};
use crate::data::registry::{Credit, OwnedPartition, TopicRegistry};
use crate::data::traces::Conventions;
use crate::services::dead_letters::DeadLetters;
#[cfg(feature = "state")]
use crate::services::state::{State, StateSetup, Timer};

/// Starts instances of a subscription's handler, each with its driver. Hides the types of the handler and its decoder.
#[derive(Clone)]
pub struct HandlerFactory {
    launch: Arc<Launch>,
    /// The subscription's settings for its handler, such as the mode, the timeout and the failure policy.
    handling: Arc<Handling>,
}

/// Starts one instance of the handler with a driver that is made of these parts.
type Launch = dyn Fn(DriverParts) + Send + Sync;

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
    pub(super) dead_letters: Option<DeadLetters>,
    pub(crate) handling: Arc<Handling>,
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
    /// The parts of another driver of the same handler instance. It inherits no failures, and has no tally of its own.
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

impl fmt::Debug for HandlerFactory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HandlerFactory").field("handling", &self.handling).finish_non_exhaustive()
    }
}

impl HandlerFactory {
    /// For a handler that receives one record per call. The mode decides whether its calls overlap.
    pub(crate) fn one_by_one(host: RecordHost, handling: Handling) -> Self {
        let is_cancellable = host.is_cancellable;
        let mode = handling.mode;
        let launch = move |parts| match mode {
            Mode::Concurrent(limit) => host.start(Box::new(ConcurrentDriver::new(parts, limit))),
            Mode::ByPartition { places } => host.start(Box::new(ByPartitionDriver::new(parts, places))),
            _ => host.start(Box::new(Driver::new(parts, Unit::Record))),
        };

        Self::new(Arc::new(launch), handling, is_cancellable)
    }

    /// For a handler that receives up to `max_records` consecutive records of one partition per call.
    pub(crate) fn in_batches<D: Decoder>(
        decoder: D,
        max_records: usize,
        handling: Handling,
        host: impl Host<RecordBatch<D::Output>>,
    ) -> Self {
        let is_cancellable = host.is_cancellable();
        let decoder = Arc::new(BatchDecoder::new(decoder, max_records));
        let launch = move |parts| {
            host.start(InBatches { driver: Driver::new(parts, Unit::Batch), decoder: Arc::clone(&decoder) });
        };

        Self::new(Arc::new(launch), handling, is_cancellable)
    }

    /// For a handler whose batches are gathered from all partitions of its stream.
    pub(crate) fn gathered<D: Decoder>(
        decoder: D,
        gather: Gather,
        handling: Handling,
        host: impl Host<Gathered<D::Output>>,
    ) -> Self {
        let is_cancellable = host.is_cancellable();
        let decoder = Arc::new(decoder);
        let launch = move |parts| {
            host.start(Gathering {
                driver: GatheringDriver::new(parts, gather),
                decoder: Arc::clone(&decoder),
            });
        };

        Self::new(Arc::new(launch), handling, is_cancellable)
    }

    /// For an actor that the application has started itself, in whose context the driver runs.
    pub(crate) fn attached(actor: Arc<dyn ExistingActor>, handling: Handling) -> Self {
        let is_cancellable = actor.is_cancellable();
        Self::new(Arc::new(move |parts| attach(&actor, parts)), handling, is_cancellable)
    }

    /// For one actor per partition, which the application's `load` creates.
    pub(crate) fn per_partition<D: Decoder, H, E: Into<HandlerError>>(
        decoder: D,
        handling: Handling,
        load: impl AsyncFn(PartitionClaim) -> Result<H, E> + Send + Sync + 'static,
    ) -> Self
    where
        H: Actor<Context = Context<H>> + Handler<Record<D::Output>> + Handler<Flush>,
        <H as Handler<Record<D::Output>>>::Result: 'static,
        <H as Handler<Flush>>::Result: 'static,
    {
        // If the actor handles its records at once, a timeout is still of use for its flushes.
        let response = TypeId::of::<<H as Handler<Record<D::Output>>>::Result>();
        let is_cancellable = if response == TypeId::of::<HandlerResult>() {
            is_cancellable::<H, <H as Handler<Flush>>::Result>()
        } else {
            is_cancellable::<H, <H as Handler<Record<D::Output>>>::Result>()
        };

        let decoder = Arc::new(decoder);
        let load = Arc::new(load);
        let load_actor = move |claim| {
            let decoder = Arc::clone(&decoder);
            let load = Arc::clone(&load);
            let loading = async move {
                let actor = load(claim).await.map_err(Into::into)?;
                Ok(starter(actor, decoder))
            };
            loading.boxed_local()
        };

        Self::with_loader(Arc::new(load_actor), handling, is_cancellable)
    }

    /// The part of [`per_partition`](Self::per_partition) that is not generic. Each instance loads in its own task.
    fn with_loader(load: Arc<SharedLoad>, handling: Handling, is_cancellable: bool) -> Self {
        let launch = move |parts| {
            let load = Arc::clone(&load);
            tasks::spawn_local(async move { load_and_run(parts, &*load).await });
        };

        Self::new(Arc::new(launch), handling, is_cancellable)
    }

    /// For one actor per partition, which the application's `load` creates from the partition's durable state.
    #[cfg(feature = "state")]
    pub(crate) fn with_state<D: Decoder, H, E: Into<HandlerError>>(
        decoder: D,
        handling: Handling,
        setup: Arc<StateSetup>,
        load: impl AsyncFn(State) -> Result<H, E> + Send + Sync + 'static,
    ) -> Self
    where
        H: Actor<Context = Context<H>>
            + Handler<Record<D::Output>, Result: 'static>
            + Handler<Timer, Result: 'static>,
    {
        let is_cancellable = stateful::is_cancellable::<H, Record<D::Output>>();
        let load = stateful::loader(decoder, load);
        let launch = move |parts| stateful::launch(parts, &setup, &load);

        Self::new(Arc::new(launch), handling, is_cancellable)
    }

    fn new(launch: Arc<Launch>, mut handling: Handling, is_cancellable: bool) -> Self {
        handling.uncancellable |= !is_cancellable;
        Self { launch, handling: Arc::new(handling) }
    }

    /// A factory for one stream of a member with this configuration, whose handlers count their calls in `meter`.
    pub(crate) fn for_stream(&self, config: &ConsumerConfig, meter: &Meter) -> Self {
        let handling = Handling {
            group: config.group_id.as_str().into(),
            conventions: Conventions::of(config),
            former_groups: config.former_group_ids.clone(),
            meter: meter.clone(),
            ..(*self.handling).clone()
        };
        Self { handling: Arc::new(handling), ..self.clone() }
    }

    /// A factory for the streams of one of the subscription's retry topics. `stage` is that topic's number, from 1.
    pub(crate) fn at_stage(&self, stage: usize) -> Self {
        let handling = Handling { stage, ..(*self.handling).clone() };
        Self { handling: Arc::new(handling), ..self.clone() }
    }

    pub(crate) fn handling(&self) -> &Handling {
        &self.handling
    }

    /// The inputs of a driver for the whole stream. For a partition's actor, the caller then sets `claim` and
    /// `decompressor`.
    pub(crate) fn parts(
        &self,
        queue: Address<StreamQueue>,
        stream: &StreamParts,
        instance: u64,
        known_failures: KnownFailures,
    ) -> DriverParts {
        DriverParts {
            queue,
            options: stream.options,
            commit_tally: Tally::new(stream.commit_after.clone()),
            instance,
            known_failures,
            dead_letters: stream.letters.clone(),
            handling: Arc::clone(&self.handling),
            running: Arc::default(),
            credit: Arc::clone(&stream.credit),
            registry: Arc::clone(&stream.registry),
            claim: None,
            decompressor: Arc::default(),
        }
    }

    /// Starts one instance of the handler with its driver.
    pub(crate) fn launch(&self, parts: DriverParts) {
        (self.launch)(parts);
    }
}
