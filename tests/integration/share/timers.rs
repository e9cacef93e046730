//! An actor's timers during a backlog, on its real thread.

use std::thread;

use actix::prelude::*;
use kafka_troupe::{HandlerResult, InFlight, Subscription};

use super::cluster;
use super::members::{EARLIEST, prepare, start};
use crate::support::*;

/// Blocks its thread for 2 ms in each call, and adds a future to its context.
#[derive(Clone, Default)]
struct Notifying {
    calls: usize,
    /// The number of calls at each tick of the timer.
    ticks: Arc<Mutex<Vec<usize>>>,
}

impl Actor for Notifying {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        ctx.run_interval(Duration::from_millis(50), |actor, _| actor.ticks.lock().unwrap().push(actor.calls));
    }
}

#[derive(Message)]
#[rtype(result = "()")]
struct Handled;

impl Handler<Handled> for Notifying {
    type Result = ();

    fn handle(&mut self, _: Handled, _: &mut Context<Self>) {}
}

impl Handler<Record> for Notifying {
    type Result = HandlerResult;

    fn handle(&mut self, _: Record, ctx: &mut Context<Self>) -> HandlerResult {
        thread::sleep(Duration::from_millis(2));
        self.calls += 1;

        ctx.notify(Handled);
        Ok(())
    }
}

#[test]
fn a_backlog_leaves_time_for_the_timers_of_an_actor_that_uses_its_context() {
    const JOBS: usize = 1_500;
    /// At least 0.3 s of calls.
    const MOST_CALLS: usize = 150;

    let (cluster, name) = (cluster(), "share-timers");
    prepare(cluster, name, &[EARLIEST], &["job"; JOBS]);

    let actor = Notifying::default();
    let ticks = Arc::clone(&actor.ticks);
    let jobs = Subscription::topic(name).in_flight(InFlight::window(8)).handle(move || actor.clone());
    let member = start(cluster, name, "", jobs).unwrap();

    until("a tick follows the last call", || ticks.lock().unwrap().last() >= Some(&JOBS));
    let longest = ticks.lock().unwrap().windows(2).map(|pair| pair[1] - pair[0]).max().unwrap();
    assert!(longest <= MOST_CALLS, "{longest} calls in a row");
    assert!(member.shutdown().wait().is_complete());
}
