//! A handler actor that belongs to the application. Either Troupe supervises it, or the application starts it
//! and replaces it some time after it has ended. The seed picks the actor's type of response.
//!
//! With the choice `SharedActor`, two to four streams share the actor. One record always panics or stops it,
//! and with `UnrelatedEnds` it also ends outside any call.
//!
//! - `cargo sim combinations --with SupervisedActor --seeds 1000` runs the seeds of `handle_shared` and
//!   `handle_gathered_shared`. The application sends requests to that actor, whose replies `shared_actor`
//!   checks. With `FatalRequests` some of them end it, and with `FailingFactory` it cannot always start.
//! - With `attach_to`, `send_to` or `send_batches_to`, the seed also picks actix's `Supervisor`, and whether
//!   an ended actor is replaced at once.
//!
//! | Check | Fails if |
//! |---|---|
//! | `good record given up` | A record is skipped, gets a letter or stops its partition before its own failures have used up its retries. |
//! | `endless ends` | The record that always ends the actor has done so 50 times without meeting the failure policy. |
//!
//! A record's own failures are the errors, timeouts, panics and stops of its calls. `calls` has the one
//! exception.
//!
//! | File | Has |
//! |---|---|
//! | `actor` | The actor |
//! | `calls` | Its calls, and which of them may count as failed attempts |
//! | `verdict` | The checks of the records that the failure policy has given up |

mod actor;
mod calls;
pub mod verdict;

use std::sync::Arc;

use actix::prelude::*;
use kafka_troupe::testkit::internals::{Chance, chooses};
use kafka_troupe_actors::consumer_system::{PendingHandle, Subscribed};
use kafka_troupe_actors::{Record, RecordBatch, Subscription};
use tokio::time::timeout;
use troupe_ways::Way;

use super::Choice::*;
use super::application::{Application, WIDTH};
use super::choices::ATTACHED_ACTOR;
use super::plan::CHOICES_BY_NAME;
use super::subscribing::gather;
use super::{INPUT, Scene};
use crate::shared_actor::{Client, Ending, Respond, Response, responses};
use actor::{ExistingActor, Stop};
use calls::{Calls, Lineage};

/// How records reach the application's actor.
#[derive(Clone, Copy, Debug)]
pub enum Existing {
    Supervised,
    SupervisedGathered,
    Attached,
    Mailbox,
    BatchMailbox,
}

impl Existing {
    /// The way of an application that starts its own actor, in place of those that Troupe would create.
    pub fn chosen_in(scene: &Scene) -> Option<Way> {
        let is_chosen = |name| scene.seed >= CHOICES_BY_NAME && chooses(scene.seed, name, 2);

        if scene.has(StreamActor) && is_chosen(ATTACHED_ACTOR) {
            Some(Way::Attached)
        } else {
            let way = if scene.has(ByKey) { Way::MailboxByKey } else { Way::Mailbox };

            // a timeout cannot cancel a message
            (!scene.has(Timeouts) && is_chosen("MailboxActor")).then_some(way)
        }
    }

    pub fn subscribe(self, app: Arc<Application>, topic: Subscription, member: PendingHandle) -> Subscribed {
        let response = app.scene.plan.response;
        let calls = Calls::new(self.hides_calls(response));
        let lineage = Arc::new(Lineage::new(app, calls, self.fatal_endings(response)));

        match response {
            Response::Direct => self.subscribe_as::<responses::Direct>(lineage, topic, member),
            Response::Future => self.subscribe_as::<responses::Future>(lineage, topic, member),
            Response::ActFuture => self.subscribe_as::<responses::ActFuture>(lineage, topic, member),
            Response::Spawned => self.subscribe_as::<responses::Spawned>(lineage, topic, member),
            Response::Atomic => self.subscribe_as::<responses::Atomic>(lineage, topic, member),
        }
    }

    /// Whether the actor's end cancels calls in which Troupe cannot see a panic or a stop.
    fn hides_calls(self, response: Response) -> bool {
        match response {
            // a direct call is never pending, and the future of a message outlives the actor
            Response::Direct | Response::Future => false,
            Response::ActFuture => matches!(self, Self::Mailbox | Self::BatchMailbox),
            Response::Spawned => !self.is_supervised(),
            Response::Atomic => true,
        }
    }

    /// How a call can end the actor without an answer, so that it counts against its record.
    fn fatal_endings(self, response: Response) -> &'static [Ending] {
        let hides_stops = self.is_supervised() && matches!(response, Response::Spawned);
        if hides_stops { &[Ending::Panic] } else { &Ending::ALL }
    }

    fn is_supervised(self) -> bool {
        matches!(self, Self::Supervised | Self::SupervisedGathered)
    }

    fn subscribe_as<R: Respond>(
        self,
        lineage: Arc<Lineage>,
        topic: Subscription,
        member: PendingHandle,
    ) -> Subscribed {
        let launch = || {
            let actor = ExistingActor::<R>::launch(&lineage);
            actix::spawn(self.keep_replacing(Arc::clone(&lineage), actor.clone(), member));
            actor
        };

        match self {
            Self::Supervised => topic.handle_shared(&supervise::<R>(&lineage)),
            Self::SupervisedGathered => {
                topic.handle_gathered_shared(gather(&lineage.app.scene), &supervise::<R>(&lineage))
            }
            Self::Attached => topic.attach_to(launch()),
            Self::Mailbox => topic.send_to(launch().recipient()),
            Self::BatchMailbox => topic.send_batches_to(WIDTH, launch().recipient()),
        }
    }

    async fn keep_replacing<R: Respond>(
        self,
        lineage: Arc<Lineage>,
        mut actor: Addr<ExistingActor<R>>,
        member: PendingHandle,
    ) {
        let scene = &lineage.app.scene;

        loop {
            let _ = timeout(scene.chance.millis(10, 600), lineage.replace_at_once.notified()).await;
            let Ok(member) = member.get() else { continue };
            if !member.address().connected() {
                return;
            }
            if actor.connected() {
                // the ends of a shared actor are faults of the story
                if !scene.has(SharedActor) && scene.strikes(PanickingCalls, 8) {
                    actor.do_send(Stop);
                }
                continue;
            }

            actor = ExistingActor::launch(&lineage);
            let replaced = match self {
                Self::Supervised | Self::SupervisedGathered => unreachable!("Troupe restarts this actor"),
                Self::Attached => member.replace_actor(INPUT, actor.clone()).await,
                Self::Mailbox => member.replace_recipient(INPUT, actor.clone().recipient::<Record>()).await,
                Self::BatchMailbox => {
                    member.replace_recipient(INPUT, actor.clone().recipient::<RecordBatch>()).await
                }
            };
            scene.trace.log(format_args!("the application replaces its {self:?} actor: {replaced:?}"));
        }
    }
}

/// Starts a supervised actor, and the application's requests to it.
fn supervise<R: Respond>(lineage: &Arc<Lineage>) -> kafka_troupe::SharedActor<ExistingActor<R>> {
    let actor = ExistingActor::<R>::supervise(Arc::clone(lineage));
    let scene = Arc::clone(&lineage.app.scene);
    let calm_at = scene.calm_at;

    let client = Client {
        actor: actor.address().recipient(),
        chance: Chance::new(lineage.app.process.random(), 0),
        sends_fatal_requests: scene.has(FatalRequests),
        violated: Box::new(move |what| scene.violated(what)),
    };
    actix::spawn(client.run_until(calm_at));
    actor
}
