//! The application's own messages to a supervised actor.
//!
//! | Check | Fails if |
//! |---|---|
//! | `failed request` | A request fails although it has not panicked, as when an end drops the mailbox. |
//! | `unanswered request` | A request has no reply after a minute. |

use std::rc::Rc;
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe::testkit::internals::Chance;
use tokio::time::{Instant, sleep, timeout};

use super::Ending;

/// Exceeds the faults of a run, which can keep an actor from starting, and the delay of the next start.
const PATIENCE: Duration = Duration::from_secs(60);

/// A message that is answered as soon as the actor takes it, so only a waiting one could be lost.
#[derive(Clone, Copy, Debug, Message, PartialEq, Eq)]
#[rtype(result = "()")]
pub enum Request {
    Quick,
    /// Keeps the actor from all other work for this long.
    Slow(Duration),
    Fatal(Ending),
}

impl Request {
    pub fn serve<A: Actor<Context = Context<A>>>(self, ctx: &mut Context<A>) {
        match self {
            Self::Quick => {}
            Self::Slow(time) => ctx.wait(fut::wrap_future(sleep(time))),
            Self::Fatal(ending) => ending.apply(ctx),
        }
    }
}

/// Sends requests in bursts, so that some wait behind the one that ends the actor.
pub struct Client {
    pub actor: Recipient<Request>,
    pub chance: Chance,
    pub sends_fatal_requests: bool,
    /// Reports a violation.
    pub violated: Box<dyn Fn(String)>,
}

impl Client {
    pub async fn run_until(self, calm_at: Instant) {
        let client = Rc::new(self);

        while Instant::now() < calm_at {
            for _ in 0..client.chance.draw(|rng| rng.u32(1..=4)) {
                actix::spawn(Rc::clone(&client).send(client.draw_request()));
            }
            sleep(client.chance.millis(20, 500)).await;
        }
    }

    fn draw_request(&self) -> Request {
        if self.sends_fatal_requests && self.chance.once_in(20) {
            Request::Fatal(self.chance.one_of(&Ending::ALL).expect("there are endings"))
        } else if self.chance.once_in(15) {
            Request::Slow(self.chance.millis(1, 150))
        } else {
            Request::Quick
        }
    }

    async fn send(self: Rc<Self>, request: Request) {
        let violation = match timeout(PATIENCE, self.actor.send(request)).await {
            Ok(Ok(())) => return,
            Ok(Err(_)) if request == Request::Fatal(Ending::Panic) => return,
            Ok(Err(error)) => format!("failed request: {request:?} has failed with {error:?}"),
            Err(_) => format!("unanswered request: {request:?} has waited for {PATIENCE:?}"),
        };

        (self.violated)(violation);
    }
}
