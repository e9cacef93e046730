//! A handler actor that the application starts itself, and replaces some time after it has ended.

use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe::testkit::internals::chooses;
use kafka_troupe_actors::consumer_system::{PendingHandle, Subscribed};
use kafka_troupe_actors::{Attach, HandlerResult, Record, RecordBatch, Subscription};
use tokio::time::{Instant, sleep};
use troupe_ways::Way;

use super::Choice::*;
use super::application::{Application, WIDTH, Worker};
use super::choices::ATTACHED_ACTOR;
use super::journal::Excuse;
use super::plan::CHOICES_BY_NAME;
use super::{INPUT, Scene};

/// How records reach the application's actor.
#[derive(Clone, Copy, Debug)]
pub enum Existing {
    Attached,
    Mailbox,
    BatchMailbox,
}

impl Handler<Attach<Self>> for Worker {
    type Result = ();

    fn handle(&mut self, attach: Attach<Self>, ctx: &mut Context<Self>) {
        attach.to(ctx);
    }
}

impl Handler<RecordBatch> for Worker {
    type Result = ResponseFuture<HandlerResult>;

    fn handle(&mut self, batch: RecordBatch, _: &mut Context<Self>) -> Self::Result {
        Box::pin(Arc::clone(&self.0).call(batch.records().collect(), true))
    }
}

/// Ends the actor, while calls may be running. The panic of a call's future does not end the actor of `send_to`.
#[derive(Message)]
#[rtype(result = "()")]
struct Stop;

impl Handler<Stop> for Worker {
    type Result = ();

    fn handle(&mut self, _: Stop, ctx: &mut Context<Self>) {
        self.0.scene.journal().excuse(Excuse::Redelivery, Instant::now(), Duration::ZERO);
        ctx.stop();
    }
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
        let actor = Worker(Arc::clone(&app)).start();
        actix::spawn(self.keep_replacing(app, actor.clone(), member));

        match self {
            Self::Attached => topic.attach_to(actor),
            Self::Mailbox => topic.send_to(actor.recipient()),
            Self::BatchMailbox => topic.send_batches_to(WIDTH, actor.recipient()),
        }
    }

    async fn keep_replacing(self, app: Arc<Application>, mut actor: Addr<Worker>, member: PendingHandle) {
        loop {
            sleep(app.scene.chance.millis(10, 600)).await;
            let Ok(member) = member.get() else { continue };
            if !member.address().connected() {
                return;
            }
            if actor.connected() {
                if app.scene.is_troubled() && app.scene.chance.once_in(8) && app.scene.meets(PanickingCalls) {
                    actor.do_send(Stop);
                }
                continue;
            }

            actor = Worker(Arc::clone(&app)).start();
            let replaced = match self {
                Self::Attached => member.replace_actor(INPUT, actor.clone()).await,
                Self::Mailbox => member.replace_recipient(INPUT, actor.clone().recipient::<Record>()).await,
                Self::BatchMailbox => {
                    member.replace_recipient(INPUT, actor.clone().recipient::<RecordBatch>()).await
                }
            };
            app.scene.trace.log(format_args!("the application replaces its {self:?} actor: {replaced:?}"));
        }
    }
}
