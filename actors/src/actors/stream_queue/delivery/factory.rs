//! Creates handler actors and attaches their drivers.

use std::any::TypeId;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::AtomicU32;

use actix::prelude::*;
use kafka_troupe_proto::config::ConsumerConfig;
use kafka_troupe_proto::group::Gather;

use super::concurrent::ConcurrentDriver;
use super::gathering::GatheringDriver;
use super::mode::Mode;
use super::partition_actors::load_and_run;
use super::sequential::Driver;
use super::sequential::attach::{Attach, attach};
use super::sequential::feed::{Feed, InBatches, OneByOne};
use super::sequential::hosted::{Hosted, SharedDecompressor};
use crate::actors::stream_queue::failure::policy::Executor;
use crate::actors::stream_queue::telemetry::meter::Meter;
use crate::actors::stream_queue::{
    Flush, Handling, KnownFailures, PartitionClaim, StreamParts, StreamQueue, Tally,
};
use crate::base::tasks;
use crate::data::record::batch::RecordBatch;
use crate::data::record::decoder::Decoder;
use crate::data::record::{Gathered, HandlerError, HandlerResult, ReadOptions, Record};
use crate::data::registry::{Credit, OwnedPartition, TopicRegistry};
use crate::services::dead_letters::DeadLetters;

/// Creates a handler actor in the current arbiter and starts delivering records to it.
#[derive(Clone)]
pub struct HandlerFactory {
    launch: Arc<dyn Fn(DriverParts) + Send + Sync>,
    handling: Arc<Handling>,
}

/// The inputs of the driver for one handler instance.
pub(crate) struct DriverParts {
    pub(crate) queue: Addr<StreamQueue>,
    pub(crate) options: ReadOptions,
    pub(crate) tally: Tally,
    pub(crate) life: u64,
    /// Failures inherited from earlier instances of the handler.
    pub(crate) known: KnownFailures,
    /// Set if a subscription names a dead-letter topic.
    pub(super) letters: Option<DeadLetters>,
    pub(crate) handling: Arc<Handling>,
    /// The number of records being handled. The sequential driver leaves it at zero.
    pub(crate) running: Arc<AtomicU32>,
    pub(crate) credit: Arc<Credit>,
    pub(crate) registry: Arc<TopicRegistry>,
    /// The only partition of a handler that has one actor per partition.
    pub(crate) claim: Option<Arc<OwnedPartition>>,
    pub(crate) decompressor: SharedDecompressor,
}

impl DriverParts {
    pub(super) fn executor(&self) -> Executor {
        Executor::new(Arc::clone(&self.handling), self.queue.clone(), self.letters.clone())
    }
}

impl fmt::Debug for HandlerFactory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HandlerFactory").field("handling", &self.handling).finish_non_exhaustive()
    }
}

impl HandlerFactory {
    pub(crate) fn one_by_one<D: Decoder, H>(
        decoder: Arc<D>,
        handling: Handling,
        make: impl Fn() -> H + Send + Sync + 'static,
    ) -> Self
    where
        H: Actor<Context = Context<H>> + Handler<Record<D::Output>>,
        <H as Handler<Record<D::Output>>>::Result: 'static,
    {
        let handling = handling.answered_by::<H, Record<D::Output>>();
        let Mode::Concurrent(limit) = handling.mode else {
            return Self::sequential(decoder, handling, make);
        };
        Self::driving(handling, make, move |parts| ConcurrentDriver::new(parts, Arc::clone(&decoder), limit))
    }

    pub(crate) fn sequential<D: Decoder, H>(
        decoder: Arc<D>,
        handling: Handling,
        make: impl Fn() -> H + Send + Sync + 'static,
    ) -> Self
    where
        H: Actor<Context = Context<H>> + Handler<Record<D::Output>, Result: 'static>,
    {
        Self::feeding(OneByOne::new(decoder), handling, make)
    }

    pub(crate) fn in_batches<D: Decoder, H>(
        decoder: D,
        most: usize,
        handling: Handling,
        make: impl Fn() -> H + Send + Sync + 'static,
    ) -> Self
    where
        H: Actor<Context = Context<H>> + Handler<RecordBatch<D::Output>>,
        <H as Handler<RecordBatch<D::Output>>>::Result: 'static,
    {
        let handling = handling.answered_by::<H, RecordBatch<D::Output>>();
        Self::feeding(InBatches::new(decoder, most), handling, make)
    }

    pub(crate) fn gathered<D: Decoder, H>(
        decoder: D,
        gather: Gather,
        handling: Handling,
        make: impl Fn() -> H + Send + Sync + 'static,
    ) -> Self
    where
        H: Actor<Context = Context<H>> + Handler<Gathered<D::Output>, Result: 'static>,
    {
        let handling = handling.answered_by::<H, Gathered<D::Output>>();
        let decoder = Arc::new(decoder);
        Self::driving(handling, make, move |parts| GatheringDriver::new(parts, Arc::clone(&decoder), gather))
    }

    pub(crate) fn attached<D: Decoder, A>(decoder: Arc<D>, handling: Handling, actor: Addr<A>) -> Self
    where
        A: Actor<Context = Context<A>> + Handler<Record<D::Output>> + Handler<Attach<A>>,
        <A as Handler<Record<D::Output>>>::Result: 'static,
    {
        let handling = handling.answered_by::<A, Record<D::Output>>();
        let (feed, handling) = (OneByOne::new(decoder), Arc::new(handling));
        Self { launch: Arc::new(move |parts| attach(&actor, feed.clone(), parts)), handling }
    }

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
        // a timeout is still of use for the flushes of an actor that handles its records at once
        let handling = match TypeId::of::<<H as Handler<Record<D::Output>>>::Result>()
            == TypeId::of::<HandlerResult>()
        {
            true => handling.answered_by::<H, Flush>(),
            false => handling.answered_by::<H, Record<D::Output>>(),
        };
        let (feed, load) = (OneByOne::new(Arc::new(decoder)), Arc::new(load));
        let launch = move |parts| {
            let (feed, load) = (feed.clone(), Arc::clone(&load));
            tasks::spawn_local(async move {
                let load = async |claim| load(claim).await.map_err(Into::into);
                load_and_run(parts, load, |parts, claim, handle, address| {
                    Hosted::new(parts, feed, claim, handle, address)
                })
                .await;
            });
        };
        Self { launch: Arc::new(launch), handling: Arc::new(handling) }
    }

    fn feeding<F, H>(feed: F, handling: Handling, make: impl Fn() -> H + Send + Sync + 'static) -> Self
    where
        F: Feed + Send + Sync,
        H: Actor<Context = Context<H>> + Handler<F::Message>,
        <H as Handler<F::Message>>::Result: 'static,
    {
        Self::driving(handling, make, move |parts| Driver::new(parts, feed.clone()))
    }

    fn driving<H, A>(
        handling: Handling,
        make: impl Fn() -> H + Send + Sync + 'static,
        drive: impl Fn(DriverParts) -> A + Send + Sync + 'static,
    ) -> Self
    where
        H: Actor<Context = Context<H>>,
        A: ActorFuture<H, Output = ()> + 'static,
    {
        let launch = move |parts: DriverParts| {
            H::create(|ctx| {
                ctx.spawn(drive(parts).map(|(), _, ctx: &mut Context<H>| ctx.stop()));
                make()
            });
        };
        Self { launch: Arc::new(launch), handling: Arc::new(handling) }
    }

    /// A factory for one stream of a member with this configuration, whose handlers count their calls in `meter`.
    pub(crate) fn for_stream(&self, config: &ConsumerConfig, meter: &Meter) -> Self {
        let handling = Handling {
            group: config.group_id.as_str().into(),
            former_groups: config.former_group_ids.clone(),
            meter: meter.clone(),
            ..(*self.handling).clone()
        };
        Self { handling: Arc::new(handling), ..self.clone() }
    }

    /// A factory for the streams of the subscription's retry topic with this number, from 1.
    pub(crate) fn at_stage(&self, stage: usize) -> Self {
        Self { handling: Arc::new(Handling { stage, ..(*self.handling).clone() }), ..self.clone() }
    }

    pub(crate) fn handling(&self) -> &Handling {
        &self.handling
    }

    pub(crate) fn parts(
        &self,
        queue: Addr<StreamQueue>,
        stream: &StreamParts,
        life: u64,
        known: KnownFailures,
    ) -> DriverParts {
        let (options, letters) = (stream.options, stream.letters.clone());
        let (tally, handling) = (Tally::new(stream.commit_after.clone()), Arc::clone(&self.handling));
        DriverParts {
            queue,
            options,
            tally,
            life,
            known,
            letters,
            handling,
            running: Arc::default(),
            credit: Arc::clone(&stream.credit),
            registry: Arc::clone(&stream.registry),
            claim: None,
            decompressor: Arc::default(),
        }
    }

    pub(crate) fn launch(&self, parts: DriverParts) {
        (self.launch)(parts);
    }
}
