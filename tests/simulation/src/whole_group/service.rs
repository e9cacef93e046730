//! The handlers of the seeds from [`SERVICE_SEEDS`] on, and the outage of the database behind them.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use kafka_troupe::testkit::internals::Chance;
use kafka_troupe_actors::Subscription;
use kafka_troupe_actors::consumer_system::Subscribed;
use kafka_troupe_proto::group::{Gather, InFlight};
use tokio::time::Instant;

use super::handling::OnFailure;
use super::plan::Plan;
use super::sink::Sink;
use super::stateful;
use super::worker::{HandlerState, Patient};

/// Adding this to a seed selects the same kind of run with the handlers of a service.
pub const SERVICE_SEEDS: u64 = 40_000_000_000;

/// Adding this to a seed selects the same kind of run with a service that emits its results.
pub const PIPELINE_SEEDS: u64 = 2 * SERVICE_SEEDS;

/// An application whose handlers also return transient and permanent errors.
#[derive(Clone, Debug)]
pub struct Service {
    pub kind: Kind,
    /// The limit of a call. If there is one, some calls hang.
    pub timeout: Option<Duration>,
    /// When all calls fail. This outlasts the retries of the default policy.
    pub outage: Option<Range<Instant>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Records,
    Gathered(Gather),
    /// One actor per partition. With `chooses_start`, it starts at the offset in its own store.
    Partitions {
        flush_after: Duration,
        chooses_start: bool,
    },
}

impl Service {
    /// Adds a service to a plan.
    pub fn add_to(mut plan: Plan, chance: &Chance) -> Plan {
        let kind = match chance.draw(|rng| rng.u32(..4)) {
            0 => Kind::Records,
            // a failing batch delays all its partitions, which the deadlines of a loaded run forbid
            1 if plan.per_record.is_none() => Kind::Gathered(
                Gather::records(chance.draw(|rng| rng.usize(2..=40))).wait(chance.millis(1, 3_000)),
            ),
            // an offset in the application's store does not notice that its log has changed
            _ => Kind::Partitions {
                flush_after: chance.millis(200, 6_000),
                chooses_start: !chance.once_in(4) && !plan.changes && !plan.emits,
            },
        };
        if kind != Kind::Records {
            plan.in_flight = InFlight::one();
        } else if plan.emits && plan.in_flight.is_by_key() {
            // the order of a key cannot be checked while its last record is handled but its output is not stored
            plan.in_flight = InFlight::window(plan.in_flight.most());
        }
        if plan.on_failure == OnFailure::Retries && !chance.once_in(4) {
            plan.on_failure = OnFailure::Unset;
        }
        let begins = Instant::now() + chance.millis(1_000, 20_000);
        // a rebalance restarts the retries, so only a long outage stops a partition
        let is_unset = plan.on_failure == OnFailure::Unset;
        let least = if is_unset { 100_000 } else { 50_000 };
        let outage = ((chance.once_in(3) || is_unset) && !plan.calm && plan.per_record.is_none())
            .then(|| begins..begins + chance.millis(least, least + 20_000));
        let timeout = chance.once_in(2).then(|| chance.millis(1_000, 6_000));
        Plan { service: Some(Self { kind, timeout, outage }), ..plan }
    }

    pub fn handle(&self, mut subscription: Subscription, shared: Arc<HandlerState>) -> Subscribed {
        if let Some(limit) = self.timeout {
            subscription = subscription.timeout(limit);
        }
        match self.kind {
            Kind::Records => subscription.handle(move || Patient(Arc::clone(&shared))),
            Kind::Gathered(gather) => subscription.handle_gathered(gather, move || Sink(Arc::clone(&shared))),
            Kind::Partitions { flush_after, chooses_start } => subscription
                .flush_after(flush_after)
                .handle_partitions(async move |claim| stateful::load(&shared, claim, chooses_start).await),
        }
    }
}
