//! The service's actor, which stores orders, answers queries, and measures the time of both.

use std::collections::BTreeMap;
use std::future::ready;
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use actix::prelude::*;
use kafka_troupe::{HandlerError, HandlerResult, Record};
use serde::{Deserialize, Serialize};

use crate::database::Session;
use crate::orders::Order;
use crate::service::Settings;

/// What the service prints when its ledger gets the first record.
pub const FIRST_CALL: &str = "first call";
/// How long the [`Work`] for a record takes.
const WORK: Duration = Duration::from_millis(5);

/// What the ledger does after it has stored an order.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub enum Work {
    /// Blocks the actor.
    Blocking,
    /// Awaits outside the actor's context, so that the actor can take other calls.
    Awaiting,
}

/// The calls of one handler, and the time for which they have held the actor.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub struct Calls {
    pub count: u32,
    pub time: Duration,
}

impl Calls {
    fn add(&mut self, began: Instant) {
        self.count += 1;
        self.time += began.elapsed();
    }

    pub fn since(self, earlier: Self) -> Self {
        Self { count: self.count - earlier.count, time: self.time - earlier.time }
    }
}

/// What all instances of the ledger have done.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub struct Usage {
    pub records: Calls,
    pub queries: Calls,
    has_had_record: bool,
}

pub struct Ledger {
    database: Session,
    totals: BTreeMap<String, i64>,
    work: Work,
    query_time: Duration,
    usage: Arc<Mutex<Usage>>,
}

impl Ledger {
    pub fn load(settings: &Settings, usage: Arc<Mutex<Usage>>) -> anyhow::Result<Self> {
        let database = Session::open(&settings.database)?;
        let totals = database.totals()?;
        Ok(Self { database, totals, work: settings.work, query_time: settings.query_time, usage })
    }

    fn store(&mut self, record: Record<Order>) -> anyhow::Result<()> {
        assert!(record.decoded().cents > 0, "an order is free");

        if self.database.insert(&record)? {
            let order = record.into_decoded();
            *self.totals.entry(order.customer).or_default() += i64::from(order.cents);
        }
        Ok(())
    }
}

impl Actor for Ledger {
    type Context = Context<Self>;
}

impl Handler<Record<Order>> for Ledger {
    type Result = ResponseFuture<HandlerResult>;

    fn handle(&mut self, record: Record<Order>, ctx: &mut Context<Self>) -> Self::Result {
        let began = Instant::now();
        if !std::mem::replace(&mut self.usage.lock().unwrap().has_had_record, true) {
            println!("{FIRST_CALL}");
        }

        // The order is stored first, so that a call that is cut short shows as a repeat.
        if let Err(error) = self.store(record) {
            // only a new instance has a new connection
            ctx.stop();
            return Box::pin(ready(Err(HandlerError::transient(error))));
        }

        let response: Self::Result = match self.work {
            Work::Blocking => {
                thread::sleep(WORK);
                Box::pin(ready(Ok(())))
            }
            Work::Awaiting => Box::pin(async {
                tokio::time::sleep(WORK).await;
                Ok(())
            }),
        };
        self.usage.lock().unwrap().records.add(began);
        response
    }
}

/// Asks for the total of a customer, in cents.
#[derive(Message)]
#[rtype(result = "i64")]
pub struct Total(pub String);

impl Handler<Total> for Ledger {
    type Result = i64;

    fn handle(&mut self, Total(customer): Total, _: &mut Context<Self>) -> i64 {
        let began = Instant::now();
        thread::sleep(self.query_time);
        let total = self.totals.get(&customer).copied().unwrap_or(0);

        self.usage.lock().unwrap().queries.add(began);
        total
    }
}
