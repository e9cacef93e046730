//! Starts a subscription's handlers with the driver of its mode.
//!
//! A [`Host`] is the application's closure, or its factory of actors. A handler is *cancellable* if dropping
//! the future of a call ends that call, which a timeout requires.

use std::any::TypeId;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use futures_util::FutureExt as _;
use kafka_troupe_proto::group::Gather;

use super::concurrent::ConcurrentDriver;
use super::gathering::{Gathering, GatheringDriver, InBatches};
use super::handler::{Host, is_cancellable};
use super::partition_actors::flushing::starter;
#[cfg(feature = "state")]
use super::partition_actors::stateful;
use super::partition_actors::{SharedLoad, load_and_run};
use super::parts::DriverParts;
use super::sequential::Driver;
use super::sequential::attach::{ExistingActor, attach};
use super::sequential::by_partition::ByPartitionDriver;
use super::sequential::records::{RecordDriver, RecordHost};
use super::supervised::Supervised;
use crate::actors::stream_queue::mode::Mode;
use crate::actors::stream_queue::telemetry::meter::Meter;
use crate::actors::stream_queue::{Flush, Handling, PartitionClaim, StreamHandling};
use crate::base::signal::Signal;
use crate::base::tasks;
use crate::data::record::batch::{MAX_BATCH_BYTES, RecordBatch};
use crate::data::record::decoder::Decoder;
use crate::data::record::{Gathered, HandlerError, HandlerResult, Record};
use crate::data::registry::StreamSettings;
#[cfg(feature = "state")]
use crate::services::state::{State, StateSetup, Timer};

/// Starts instances of a subscription's handler, each with its driver. Hides the types of the handler and its
/// decoder.
#[derive(Clone)]
pub(crate) struct HandlerFactory {
    launch: Arc<Launch>,
    /// The subscription's settings for its handler, such as the mode, the timeout and the failure policy.
    handling: Arc<Handling>,
}

/// Starts one instance of the handler with a driver that is made of these parts.
type Launch = dyn Fn(DriverParts) + Send + Sync;

impl fmt::Debug for HandlerFactory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HandlerFactory").field("handling", &self.handling).finish_non_exhaustive()
    }
}

impl HandlerFactory {
    /// For a handler that receives one record per call. The mode decides whether its calls overlap.
    pub(crate) fn one_by_one(host: RecordHost, handling: Handling) -> Self {
        let is_cancellable = host.is_cancellable;
        let launch = move |parts| host.start(record_driver(parts));

        Self::new(Arc::new(launch), handling, is_cancellable)
    }

    /// For a handler that receives up to `max_records` records of one partition per call.
    pub(crate) fn in_batches<D: Decoder>(
        decoder: D,
        max_records: usize,
        handling: Handling,
        host: impl Host<RecordBatch<D::Output>>,
    ) -> Self {
        let is_cancellable = host.is_cancellable();
        let decoder = Arc::new(decoder);
        let limits = Gather::records(max_records.max(1)).bytes(MAX_BATCH_BYTES).wait(Duration::ZERO);
        let launch = move |parts| {
            host.start(InBatches {
                driver: GatheringDriver::new(parts, limits),
                decoder: Arc::clone(&decoder),
            });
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

    /// Like [`gathered`](Self::gathered), for a supervised actor.
    pub(crate) fn gathered_in<A, D: Decoder>(
        actor: Arc<Supervised<A>>,
        decoder: D,
        gather: Gather,
        handling: Handling,
    ) -> Self
    where
        A: Actor<Context = Context<A>> + Handler<Gathered<D::Output>, Result: 'static>,
    {
        let is_cancellable = is_cancellable::<A, <A as Handler<Gathered<D::Output>>>::Result>();
        let decoder = Arc::new(decoder);
        let launch = move |parts| {
            let decoder = Arc::clone(&decoder);
            actor.host(move || Gathering { driver: GatheringDriver::new(parts, gather), decoder });
        };

        Self::new(Arc::new(launch), handling, is_cancellable)
    }

    /// For a supervised or attached actor, in whose context the driver runs.
    pub(crate) fn attached(actor: Arc<dyn ExistingActor>, handling: Handling) -> Self {
        let is_cancellable = actor.is_cancellable();
        let is_supervised = handling.supervision.is_some();
        let launch = move |parts| {
            if is_supervised {
                actor.attach(Box::new(move || record_driver(parts)));
            } else {
                attach(&actor, parts);
            }
        };

        Self::new(Arc::new(launch), handling, is_cancellable)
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

    /// The part of [`per_partition`](Self::per_partition) that is not generic. Each instance loads in its own
    /// task.
    fn with_loader(load: Arc<SharedLoad>, handling: Handling, is_cancellable: bool) -> Self {
        let launch = move |parts| {
            let load = Arc::clone(&load);
            tasks::spawn_local(async move { load_and_run(parts, &*load).await });
        };

        Self::new(Arc::new(launch), handling, is_cancellable)
    }

    /// For one actor per partition, which the application's `load` creates from the partition's durable
    /// state.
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

    /// The handler of one stream; see [`Handling::for_stream`].
    pub(crate) fn for_stream(
        &self,
        settings: &Arc<StreamSettings>,
        shutdown: &Signal,
        meter: &Meter,
    ) -> StreamHandler {
        let handling = Arc::new(self.handling.for_stream(settings, shutdown, meter));
        StreamHandler { launch: Arc::clone(&self.launch), handling }
    }

    /// A factory for the streams of one of the subscription's retry topics. `stage` is that topic's number,
    /// from 1.
    pub(crate) fn at_stage(&self, stage: usize) -> Self {
        let handling = Handling { stage, ..(*self.handling).clone() };
        Self { handling: Arc::new(handling), ..self.clone() }
    }

    pub(crate) fn handling(&self) -> &Handling {
        &self.handling
    }
}

/// Starts the instances of one stream's handler.
#[derive(Clone)]
pub(crate) struct StreamHandler {
    launch: Arc<Launch>,
    handling: Arc<StreamHandling>,
}

impl StreamHandler {
    pub(crate) fn handling(&self) -> &Arc<StreamHandling> {
        &self.handling
    }

    /// Starts one instance of the handler with its driver.
    pub(crate) fn launch(&self, parts: DriverParts) {
        (self.launch)(parts);
    }
}

/// The driver of single records that the subscription's mode needs.
fn record_driver(parts: DriverParts) -> Box<dyn RecordDriver> {
    match parts.handling.mode {
        Mode::Concurrent(limit) => Box::new(ConcurrentDriver::new(parts, limit)),
        Mode::ByPartition { places } => Box::new(ByPartitionDriver::new(parts, places)),
        _ => Box::new(Driver::new(parts)),
    }
}
