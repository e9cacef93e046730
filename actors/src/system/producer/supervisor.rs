//! # Supervisor: runs the writer of a stand-alone producer
//!
//! - *Mailbox*: [`Close`], and `ChildExited`.
//! - *State*: the writer's restart budget. All else is [`Shared`] with the handles.
//! - *Supervision*: restarts the writer after a panic. If this actor ends, the producer fails its records and
//!   is closed.
//! - *Talks to*: the writer, and brokers until one has responded.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe_proto::OutputProblem;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::base::actor_meter::ActorMeter;
use crate::base::supervise::{ChildExited, ExitGuard, RestartBudget};
use crate::clients::brokers::{ClusterClient, RETRY_QUIET_PERIOD, check_security};
use crate::services::writer::{Buffer, WriterSetup};

/// The time between attempts to reach a first broker.
const DELAY_WHILE_UNREACHED: Duration = Duration::from_millis(500);
/// The time until the next attempt, after a broker has refused the security settings.
const DELAY_AFTER_REFUSAL: Duration = Duration::from_secs(30);
/// The delay of each restart of the writer once its budget is used up. A producer never stops restarting it.
const LATE_RESTART_DELAY: Duration = Duration::from_secs(5);

/// Whether a broker has responded since the start.
#[derive(Clone, PartialEq, Eq)]
pub(super) enum Contact {
    /// No broker has responded yet, for this reason.
    Unreached(String),
    /// The brokers refuse the security settings.
    Refused(String),
    Made,
}

/// What a producer's handles and its supervisor share.
pub(super) struct Shared {
    pub(super) buffer: Arc<Buffer>,
    pub(super) writer: WriterSetup,
    /// How often the writer was restarted after a panic.
    pub(super) restarts: AtomicU64,
    pub(super) contact: watch::Sender<Contact>,
    has_ended: watch::Sender<bool>,
}

impl Shared {
    pub(super) fn new(buffer: Arc<Buffer>, writer: WriterSetup) -> Arc<Self> {
        let contact = watch::Sender::new(Contact::Unreached("no response yet".to_owned()));
        Arc::new(Self {
            buffer,
            writer,
            restarts: AtomicU64::new(0),
            contact,
            has_ended: watch::Sender::new(false),
        })
    }

    /// Sends the records that are enqueued now, and waits for their outcomes.
    pub(super) async fn flushed(&self) {
        let end = self.buffer.flush();
        self.buffer.until(|| self.buffer.is_settled(end).then_some(())).await;
    }

    /// Waits until the producer is closed and every record has its outcome.
    pub(super) async fn ended(&self) {
        // cannot fail: `self` holds the sender
        let _ = self.has_ended.subscribe().wait_for(|has_ended| *has_ended).await;
    }
}

/// Ends the producer once its records have their outcomes, or after this time.
#[derive(Message)]
#[rtype(result = "()")]
pub(super) struct Close(pub(super) Duration);

pub(super) struct Supervisor {
    shared: Arc<Shared>,
    budget: RestartBudget,
    /// The `System` of the producer's own thread, which stops with this actor. `None` if it runs on the
    /// caller's thread.
    system: Option<System>,
}

impl Supervisor {
    pub(super) fn new(shared: Arc<Shared>, system: Option<System>) -> Self {
        Self { shared, budget: RestartBudget::default(), system }
    }

    fn start_writer(&mut self, ctx: &mut Context<Self>) {
        let guard = ExitGuard::new("writer", self.budget.restarts, ctx.address().recipient());
        self.shared.writer.start(&Arbiter::current(), ActorMeter::default(), Some(guard));
    }
}

impl Actor for Supervisor {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Self::Context) {
        self.start_writer(ctx);

        let shared = Arc::clone(&self.shared);
        ctx.spawn(fut::wrap_future(make_contact(shared)));
    }
}

/// Tries the brokers until one has responded, and publishes the result of each attempt.
async fn make_contact(shared: Arc<Shared>) {
    let client = &shared.writer.client;

    loop {
        let contact = Box::pin(probe(client)).await;
        shared.contact.send_replace(contact.clone());

        let (why, delay) = match contact {
            Contact::Made => return,
            Contact::Unreached(why) => (why, DELAY_WHILE_UNREACHED),
            Contact::Refused(why) => (why, DELAY_AFTER_REFUSAL),
        };
        // A cause that repeats from attempt to attempt is logged once.
        if client.cluster.is_new_cause("bootstrap", &why, RETRY_QUIET_PERIOD) {
            tracing::warn!(why, "the producer has not connected yet");
        }

        sleep(delay).await;
    }
}

/// Makes one attempt to connect to any broker.
async fn probe(client: &ClusterClient) -> Contact {
    if let Err(why) = check_security(&client.candidates(), &client.options).await {
        return Contact::Refused(why);
    }

    let connected = client.ask_any(client.candidates(), |_| async { Ok(()) }).await;
    match connected {
        Ok(_) => Contact::Made,
        Err(why) => Contact::Unreached(why.into()),
    }
}

impl Handler<ChildExited> for Supervisor {
    type Result = ();

    fn handle(&mut self, ChildExited { child, .. }: ChildExited, ctx: &mut Self::Context) {
        let delay = self.budget.next_delay().unwrap_or(LATE_RESTART_DELAY);
        let restarts = self.shared.restarts.fetch_add(1, Relaxed) + 1;

        tracing::error!(child, ?delay, restarts, why = "it ended unexpectedly", "restarting actor");
        ctx.run_later(delay, Self::start_writer);
    }
}

impl Handler<Close> for Supervisor {
    type Result = ();

    fn handle(&mut self, Close(within): Close, ctx: &mut Self::Context) {
        let shared = Arc::clone(&self.shared);
        let flushed = async move { timeout(within, shared.flushed()).await };
        ctx.spawn(flushed.into_actor(self).map(|_, _, ctx| ctx.stop()));
    }
}

impl Drop for Supervisor {
    fn drop(&mut self) {
        // A task of `tokio::spawn` outlasts a simulated kill. It would see failures that no real process
        // lives to see.
        #[cfg(feature = "testkit")]
        if super::observing::is_in_killed_process() {
            self.shared.buffer.discard_all();
        }

        self.shared.buffer.close(OutputProblem::Closed);
        self.shared.writer.stop("the producer was closed");
        self.shared.writer.client.cluster.close_idle_connections();

        self.shared.has_ended.send_replace(true);
        if let Some(system) = &self.system {
            system.stop();
        }
    }
}
