//! A `SharedActor`, which Troupe restarts behind one address.

mod ends;
mod own_panics;
mod records;
mod restarts;
mod time;

use kafka_troupe::{Gathered, SharedActor};

use crate::harness::*;

/// What outlasts the instances of a [`Ledger`].
#[derive(Clone, Default)]
struct Books {
    /// The value of each record whose call has begun.
    called: Recorder,
    /// The value of each record whose call has succeeded.
    stored: Recorder,
    /// The `started` and the `stopped` of each instance.
    events: Recorder<&'static str>,
    /// How long a record keeps the actor to itself.
    record_time: Duration,
    is_down: Arc<AtomicBool>,
}

impl Books {
    fn with_slow_records(record_time: Duration) -> Self {
        Self { record_time, ..Self::default() }
    }

    /// Refuses the value `invalid`, and any other while the database is down.
    fn insert(&self, values: Vec<String>) -> HandlerResult {
        if self.is_down.load(SeqCst) {
            return Err(HandlerError::transient("the connection is lost"));
        }
        if values.iter().any(|value| value == "invalid") {
            return Err("a row is invalid".into());
        }

        values.into_iter().for_each(|value| self.stored.push(value));
        Ok(())
    }

    fn ledger(&self) -> SharedActor<Ledger> {
        troupe_ways::supervised(Ledger(self.clone()))
    }
}

/// Panics at the value `bad`, and stops after an error of its books.
#[derive(Clone)]
struct Ledger(Books);

impl Ledger {
    fn store(&self, values: Vec<String>) -> AtomicResponse<Self, HandlerResult> {
        let books = self.0.clone();
        for value in &values {
            books.called.push(value.clone());
            assert!(value != "bad", "a bad record");
        }

        let work = sleep(books.record_time)
            .into_actor(self)
            .map(move |(), _, ctx| books.insert(values).inspect_err(|_| ctx.stop()));
        AtomicResponse::new(Box::pin(work))
    }
}

impl Actor for Ledger {
    type Context = Context<Self>;

    fn started(&mut self, _: &mut Context<Self>) {
        self.0.events.push("started");
    }

    fn stopped(&mut self, _: &mut Context<Self>) {
        self.0.events.push("stopped");
    }
}

impl Handler<Record> for Ledger {
    type Result = AtomicResponse<Self, HandlerResult>;

    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> Self::Result {
        self.store(vec![record.text().into_owned()])
    }
}

impl Handler<Gathered> for Ledger {
    type Result = AtomicResponse<Self, HandlerResult>;

    fn handle(&mut self, batch: Gathered, _: &mut Context<Self>) -> Self::Result {
        self.store(batch.iter().map(|record| record.text().into_owned()).collect())
    }
}

impl Handler<Attach<Self>> for Ledger {
    type Result = ();

    fn handle(&mut self, attach: Attach<Self>, ctx: &mut Context<Self>) {
        attach.to(ctx);
    }
}

/// Keeps the actor to itself for that long, and returns the number of stored records.
#[derive(Message)]
#[rtype(result = "usize")]
struct Query(Duration);

impl Handler<Query> for Ledger {
    type Result = AtomicResponse<Self, usize>;

    fn handle(&mut self, Query(time): Query, _: &mut Context<Self>) -> Self::Result {
        let stored = self.0.stored.count();
        AtomicResponse::new(Box::pin(fut::wrap_future(async move {
            if !time.is_zero() {
                sleep(time).await;
            }
            stored
        })))
    }
}

type InContext = dyn FnOnce(&mut Context<Ledger>) + Send;

/// Runs a function as one of the application's messages.
#[derive(Message)]
#[rtype(result = "()")]
struct Run(Box<InContext>);

impl Handler<Run> for Ledger {
    type Result = ();

    fn handle(&mut self, Run(function): Run, ctx: &mut Context<Self>) {
        function(ctx);
    }
}

fn message(function: impl FnOnce(&mut Context<Ledger>) + Send + 'static) -> Run {
    Run(Box::new(function))
}

fn fatal_message() -> Run {
    message(|_| panic!("the books do not balance"))
}

fn dead_letters(retries: u32) -> FailurePolicy {
    FailurePolicy::retry(retries).then(Then::DeadLetter(DEAD.into()))
}

/// Runs a test with one partition of [`DEAD`], and this many of `orders`.
fn run_with(kind: Group, partitions: usize, test: impl AsyncFnOnce(&TestCluster)) {
    run_on(|| cluster_in(kind, 1).topic(DEAD, 1).topic("orders", partitions), test);
}
