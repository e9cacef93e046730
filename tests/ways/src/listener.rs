//! A rebalance listener that is made from closures.

use actix::prelude::*;
use kafka_troupe::messages::{BeforeReleasingPartitions, BeforeStartingPartitions, OwnershipLost};

/// A listener actor. By default it answers each message at once, and does nothing.
pub struct Listener {
    /// Handles `BeforeStartingPartitions`.
    pub starting: Box<dyn Fn(BeforeStartingPartitions) -> Response<()>>,
    /// Handles `BeforeReleasingPartitions`.
    pub releasing: Box<dyn Fn(BeforeReleasingPartitions) -> Response<()>>,
    /// Handles `OwnershipLost`.
    pub lost: Box<dyn Fn(OwnershipLost)>,
}

impl Default for Listener {
    fn default() -> Self {
        Self {
            starting: Box::new(|_| Response::reply(())),
            releasing: Box::new(|_| Response::reply(())),
            lost: Box::new(drop),
        }
    }
}

impl Actor for Listener {
    type Context = Context<Self>;
}

impl Handler<BeforeStartingPartitions> for Listener {
    type Result = Response<()>;

    fn handle(&mut self, starting: BeforeStartingPartitions, _: &mut Context<Self>) -> Response<()> {
        (self.starting)(starting)
    }
}

impl Handler<BeforeReleasingPartitions> for Listener {
    type Result = Response<()>;

    fn handle(&mut self, releasing: BeforeReleasingPartitions, _: &mut Context<Self>) -> Response<()> {
        (self.releasing)(releasing)
    }
}

impl Handler<OwnershipLost> for Listener {
    type Result = ();

    fn handle(&mut self, lost: OwnershipLost, _: &mut Context<Self>) {
        (self.lost)(lost);
    }
}
