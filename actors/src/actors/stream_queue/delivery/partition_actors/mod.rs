//! One handler actor per partition. All run on their stream's thread, each with its own sequential driver.
//!
//! ```text
//! claimed ──▶ loading ──▶ (seeking to the chosen offset) ──▶ running ──▶ final flush ──▶ stopped
//!               ▲  │ error                                     │ panic, stop or failed flush
//!               └──┴─────────── backoff ◀──────────────────────┘ rewinds to the settled position
//! ```
//!
//! This file is the stream's side: it keeps one actor for each claim. `loading.rs` runs the application's factory, and
//! `sequential/hosted.rs` flushes the running actor.

mod api;
mod loading;

use std::sync::Arc;

use actix::prelude::*;
use kafka_troupe_proto::TopicPartition;

use crate::actors::offset_committer::{CommitError, CommitSeek, CommitStart};
use crate::actors::stream_queue::failure::failing::restart_delay;
use crate::actors::stream_queue::queue::scheduling::Request;
use crate::actors::stream_queue::queue::turn::Wait;
use crate::actors::stream_queue::{Ending, FailedWith, KnownFailures, StreamQueue};
use crate::base::mailbox::Address;
use crate::base::supervise::RestartBudget;
use crate::data::registry::{HaltReason, OwnedPartition};
pub use api::{Flush, PartitionClaim, Receipt};
pub(crate) use loading::{Load, load_and_run};

/// The stream's record of one partition's actor.
pub(crate) struct Place {
    pub(crate) claim: Arc<OwnedPartition>,
    /// The number of the actor's current instance, which no other actor of the stream has.
    pub(crate) life: u64,
    /// The actor's request, while no chunk is ready.
    pub(crate) waiting: Option<Request>,
    /// The claim is being replaced by one at the offset that the actor has chosen.
    is_seeking: bool,
    /// Keeps the partition from being fetched while it has no actor.
    loading: Option<Wait>,
    budget: RestartBudget,
}

/// The stream has a new claim, or that claim no longer waits for `on_assigned`.
#[derive(Message)]
#[rtype(result = "()")]
pub(crate) struct Claimed(pub(crate) TopicPartition);

/// An actor has loaded its state. The reply is the claim to run it under, with the failures of its records, or `None`
/// if the actor must be dropped.
#[derive(Message)]
#[rtype(result = "Option<(Arc<OwnedPartition>, KnownFailures)>")]
struct Loaded {
    partition: TopicPartition,
    life: u64,
    start: Option<i64>,
}

type Go = Option<(Arc<OwnedPartition>, KnownFailures)>;

impl StreamQueue {
    pub(crate) fn has_partition_actors(&self) -> bool {
        self.parts.handler.as_ref().is_some_and(|it| it.handling().mode.is_per_partition())
    }

    /// Starts an actor if the partition's current claim is this stream's and has none.
    pub(crate) fn place_actor(&mut self, key: &TopicPartition, ctx: &mut Context<Self>) {
        if !self.has_partition_actors() {
            return;
        }
        match self.places.get(key) {
            Some(place) if place.is_seeking || !place.claim.gate.is_closed() => return,
            Some(place) => self.known.forget(&place.claim),
            None => {}
        }
        self.places.remove(key);
        let is_own = |it: &Arc<OwnedPartition>| Arc::ptr_eq(&it.credit, &self.parts.credit);
        let may_load =
            |claim: &Arc<OwnedPartition>| is_own(claim) && !claim.gate.is_closed() && !claim.is_starting();
        if let Some(claim) = self.parts.registry.get(key).filter(may_load) {
            let (budget, loading) = (RestartBudget::default(), Some(Wait::begin(&claim, &Address::of(ctx))));
            self.places.insert(
                key.clone(),
                Place { claim, life: 0, waiting: None, is_seeking: false, loading, budget },
            );
            self.launch_actor(key, ctx);
        }
        // an actor that hangs keeps its chunks, which cannot be evicted
        self.parts.credit.divide_among(self.places.len());
    }

    fn launch_actor(&mut self, key: &TopicPartition, ctx: &mut Context<Self>) {
        let (Some(place), Some(factory)) = (self.places.get_mut(key), &self.parts.handler) else { return };
        self.life += 1;
        place.life = self.life;
        let mut parts = factory.parts(Address::of(ctx), &self.parts, self.life, KnownFailures::default());
        parts.claim = Some(Arc::clone(&place.claim));
        parts.decompressor = Arc::clone(&self.decompressor);
        factory.launch(parts);
    }

    /// Replaces the claim with one at `offset`, as a seek does. No record has been delivered under it since the load.
    fn seek(&mut self, claim: Arc<OwnedPartition>, offset: i64) -> ResponseActFuture<Self, Go> {
        claim.gate.close();
        self.drop_stale();
        let sought = self.committer.send(CommitStart(CommitSeek { claim: Arc::clone(&claim), offset }));
        Box::pin(sought.into_actor(self).map(move |sought, this, ctx| {
            let key = &claim.topic_partition;
            let (new, error) = match sought.unwrap_or(Err(CommitError::NotRunning)) {
                Ok(sought) => (sought, None),
                Err(error) => {
                    let renewed = Arc::new(claim.renewed());
                    (this.parts.registry.renew(&claim, Arc::clone(&renewed)).then_some(renewed), Some(error))
                }
            };
            let place = this.places.get_mut(key)?;
            place.is_seeking = false;
            let Some(new) = new.filter(|it| !it.gate.is_closed()) else {
                this.place_actor(key, ctx);
                return None;
            };
            (place.claim, place.loading) = (Arc::clone(&new), None);
            let (life, known) = (place.life, this.known.carry_over(&claim, &new));
            new.problems.inherit_retries(&claim.problems);
            // unlike the application's seek, this one does not resume a partition that the policy has stopped
            if let Some(halt) = claim.gate.halted_for(HaltReason::Failed) {
                new.gate.halt(HaltReason::Failed, halt);
            }
            match new.gate.is_halted() {
                true => this.proceed(&new, ctx),
                false => this.fetch_anew([Arc::clone(&new)], ctx),
            }
            let Some(error) = error else {
                tracing::info!(partition = %key, old = claim.positions.settled(), new = offset, why = "start_at", "position set");
                return Some((new, known));
            };
            let why = format!("the start offset {offset} was not stored: {error}");
            loading::report(&this.failure_log(), &new, why);
            this.last_ending = Ending::Unknown;
            this.actor_gone(life, Vec::new(), ctx);
            None
        }))
    }

    /// Recreates an actor that has ended or has failed to load, after a backoff.
    pub(crate) fn actor_gone(&mut self, life: u64, failed: Vec<FailedWith>, ctx: &mut Context<Self>) {
        let place = self.places.values_mut().find(|it| it.life == life && !it.claim.gate.is_closed());
        let Some(place) = place else { return };
        (place.waiting, place.loading) = (None, Some(Wait::begin(&place.claim, &Address::of(ctx))));
        let claim = Arc::clone(&place.claim);
        let delay = restart_delay(&self.known, &failed, &mut place.budget);
        self.note_restart(failed, delay, claim.actor_failure().is_some());
        if claim.restart_delivery() {
            self.fetch_anew([Arc::clone(&claim)], ctx);
        }
        self.drop_stale();
        ctx.run_later(delay, move |this, ctx| {
            if !claim.gate.is_closed() {
                this.launch_actor(&claim.topic_partition, ctx);
            }
        });
    }
}

impl Handler<Claimed> for StreamQueue {
    type Result = ();

    fn handle(&mut self, Claimed(partition): Claimed, ctx: &mut Self::Context) {
        self.place_actor(&partition, ctx);

        // unlike `HaltsChanged`, this does not resume a stream that the failure policy has stopped
        if let Some(claim) = self.parts.registry.get(&partition)
            && Arc::ptr_eq(&claim.credit, &self.parts.credit)
            && claim.gate.is_halted()
            && claim.gate.may_open()
        {
            self.proceed(&claim, ctx);
        }
    }
}

impl Handler<Loaded> for StreamQueue {
    type Result = ResponseActFuture<Self, Go>;

    fn handle(&mut self, Loaded { partition, life, start }: Loaded, ctx: &mut Self::Context) -> Self::Result {
        let place =
            self.places.get_mut(&partition).filter(|it| it.life == life && !it.claim.gate.is_closed());
        let Some(place) = place else { return Box::pin(fut::ready(None)) };
        let claim = Arc::clone(&place.claim);
        let acked = claim.positions.acked();
        let start = start.map(|offset| first_wanted(&claim, offset, acked)).filter(|offset| *offset != acked);
        // with transactions, only a claim without a position commits its start offset
        place.is_seeking = start.is_some() && claim.rewind_position().is_none();
        place.loading = None;
        let (is_seeking, delivered) = (place.is_seeking, self.delivered());
        self.report.lock().endings.made(delivered, None);
        match start {
            Some(offset) if is_seeking => return self.seek(claim, offset),
            Some(offset) if offset > acked => {
                tracing::warn!(%partition, offset, committed = acked, why = "troupe.exactly.once", "the output before the actor's start offset is not committed; starting at the committed offset");
            }
            Some(offset) if claim.replay(acked, offset) => {
                tracing::info!(%partition, old = acked, new = offset, why = "start_at", "position set");
                self.drop_stale();
                self.fetch_anew([Arc::clone(&claim)], ctx);
            }
            // an offset reset has moved the claim
            Some(_) => {
                self.last_ending = Ending::Unknown;
                self.actor_gone(life, Vec::new(), ctx);
                return Box::pin(fut::ready(None));
            }
            None => {}
        }
        claim.actor.set_loaded();
        Box::pin(fut::ready(Some((Arc::clone(&claim), self.known.carry_over(&claim, &claim)))))
    }
}

/// Moves a start offset past the records before `acked` that are given up, so that it does not undo their commit.
fn first_wanted(claim: &OwnedPartition, mut offset: i64, acked: i64) -> i64 {
    while offset < acked
        && let Some(next) = claim.omits(offset)
    {
        offset = next;
    }
    offset
}
