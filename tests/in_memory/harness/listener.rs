//! A rebalance listener that is made from a closure.

use kafka_troupe::messages::{BeforeReleasingPartitions, BeforeStartingPartitions, OwnershipLost};

use super::*;

/// A message to a rebalance listener.
pub enum Notice {
    Start(BeforeStartingPartitions),
    Release(BeforeReleasingPartitions),
    Loss(OwnershipLost),
}

pub struct Listener(Box<dyn Fn(Notice) -> ResponseFuture<()>>);

/// Starts a listener that replies when the future of `handle` completes.
pub fn listener<F: Future<Output = ()> + 'static>(handle: impl Fn(Notice) -> F + 'static) -> Addr<Listener> {
    Listener(Box::new(move |notice| Box::pin(handle(notice)))).start()
}

impl Actor for Listener {
    type Context = Context<Self>;
}

impl Handler<BeforeStartingPartitions> for Listener {
    type Result = ResponseFuture<()>;

    fn handle(&mut self, starting: BeforeStartingPartitions, _: &mut Context<Self>) -> Self::Result {
        self.0(Notice::Start(starting))
    }
}

impl Handler<BeforeReleasingPartitions> for Listener {
    type Result = ResponseFuture<()>;

    fn handle(&mut self, releasing: BeforeReleasingPartitions, _: &mut Context<Self>) -> Self::Result {
        self.0(Notice::Release(releasing))
    }
}

impl Handler<OwnershipLost> for Listener {
    type Result = ();

    fn handle(&mut self, lost: OwnershipLost, _: &mut Context<Self>) {
        drop(self.0(Notice::Loss(lost)));
    }
}
