//! A short pipeline after the audit: Avro orders become invoices exactly once, and an actor adds those up.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe::avro::Avro;
use kafka_troupe::producer::Outgoing;
use kafka_troupe::testkit::MemoryRegistry;
use kafka_troupe::{FailurePolicy, Flush, HandlerError, HandlerResult, InFlight, Record, Subscription, Then};
use tokio::time::{sleep, timeout};

use crate::Result;
use crate::servers::Servers;

pub const TOPICS: [&str; 3] = ["orders", "orders.dead", "invoices"];
/// The amounts of the orders, in cents. The first is invalid.
const ORDERS: [i64; 5] = [-1, 100, 200, 300, 400];
const TOTAL: i64 = 1000;

/// The sum of one partition's invoices.
struct Total(i64);

impl Actor for Total {
    type Context = Context<Self>;
}

impl Handler<Record> for Total {
    type Result = HandlerResult;

    fn handle(&mut self, invoice: Record, _: &mut Context<Self>) -> HandlerResult {
        self.0 += invoice.text().parse::<i64>()?;
        Ok(())
    }
}

impl Handler<Flush> for Total {
    type Result = HandlerResult;

    /// The actor defers no record, so it has nothing to store.
    fn handle(&mut self, _: Flush, _: &mut Context<Self>) -> HandlerResult {
        Ok(())
    }
}

#[derive(Message)]
#[rtype(result = "i64")]
struct Sum;

impl Handler<Sum> for Total {
    type Result = i64;

    fn handle(&mut self, _: Sum, _: &mut Context<Self>) -> i64 {
        self.0
    }
}

/// Runs the pipeline and describes its outcome. Fails unless each valid order is invoiced once.
pub async fn run(servers: &Servers) -> Result<String> {
    let builder = servers.transactional_builder()?;
    let registry = MemoryRegistry::new().client();
    let encoder = registry.subject("orders-value").register(r#""long""#).await?;

    let output = builder.output();
    let producer = builder.output();
    let is_database_down = AtomicBool::new(true);

    let orders = Subscription::topic("orders")
        .decoder(Avro::<i64>::new(&registry))
        .in_flight(InFlight::by_key(16))
        .on_failure(FailurePolicy::retry(3).then(Then::DeadLetter("orders.dead".into())))
        .handle_async(async move |order| {
            let cents = u64::try_from(*order.decoded()).map_err(HandlerError::permanent)?;
            let invoice = Outgoing::to("invoices").key(order.key()).value(cents.to_string());
            output.emit(&order, invoice)?;

            // The database is down for the first valid order, once. The invoice of that attempt is discarded.
            let was_down = is_database_down.swap(false, Ordering::Relaxed);
            if was_down {
                return Err(HandlerError::transient("the database is down"));
            }
            Ok(())
        });
    let totals = Subscription::topic("invoices").handle_partitions(async |_| Ok::<_, HandlerError>(Total(0)));
    let member = builder.subscription(orders).subscription(totals).start().await?;

    for cents in ORDERS {
        let order = Outgoing::to("orders").key("alice").value(encoder.encode(&cents)?);
        producer.send(order).await?;
    }

    let invoiced = async {
        loop {
            match member.ask_key::<Total>("invoices", "alice").caught_up().send(Sum).await {
                Ok(total) if total >= TOTAL => return total,
                _ => sleep(Duration::from_millis(100)).await,
            }
        }
    };
    let Ok(total) = timeout(Duration::from_secs(60), invoiced).await else {
        return Err("the invoices have not arrived".into());
    };

    let status = member.status().await?;
    member.shutdown().await;

    let retries: u64 = status.handlers.iter().map(|handler| handler.retries).sum();
    let letters: u64 = status.streams.iter().map(|stream| stream.dead_letters).sum();
    let text = format!(
        "\npipeline    orders -> invoices -> totals, with troupe.exactly.once=true
avro        {} orders, decoded with a schema from a registry in memory
retries     {retries} (must be 1: a database was down after an invoice had been emitted)
letters     {letters} (must be 1: an invalid order went to the dead-letter topic)
state       {total} cents (must be {TOTAL}: the answer of the actor that owns the customer's partition)\n",
        ORDERS.len()
    );

    let is_as_expected = retries == 1 && letters == 1 && total == TOTAL;
    if is_as_expected { Ok(text) } else { Err(text.into()) }
}
