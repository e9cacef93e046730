//! A rebalance listener that is made from a closure.

use std::rc::Rc;

use actix::Response;
use kafka_troupe::messages::{BeforeReleasingPartitions, BeforeStartingPartitions, OwnershipLost};
use troupe_ways::Listener;

use super::*;

/// A message to a rebalance listener.
pub enum Notice {
    Start(BeforeStartingPartitions),
    Release(BeforeReleasingPartitions),
    Loss(OwnershipLost),
}

/// Starts a listener that replies when the future of `handle` completes.
pub fn listener<F: Future<Output = ()> + 'static>(handle: impl Fn(Notice) -> F + 'static) -> Addr<Listener> {
    let handle: Rc<dyn Fn(Notice) -> ResponseFuture<()>> = Rc::new(move |notice| Box::pin(handle(notice)));
    let (on_start, on_release) = (Rc::clone(&handle), Rc::clone(&handle));

    Listener::start(Listener {
        starting: Box::new(move |starting| Response::fut(on_start(Notice::Start(starting)))),
        releasing: Box::new(move |releasing| Response::fut(on_release(Notice::Release(releasing)))),
        lost: Box::new(move |lost| drop(handle(Notice::Loss(lost)))),
    })
}
