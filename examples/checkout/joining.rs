//! The join: two handlers that forward, and one actor with durable state.

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use actix::prelude::*;
use anyhow::Context as _;
use kafka_troupe::decoder::Json;
use kafka_troupe::producer::Outgoing;
use kafka_troupe::state::{Changelog, Map, State, Timer};
use kafka_troupe::{Builder, HandlerResult, MarkError as _, Output, Record, Subscription};
use serde::{Deserialize, Serialize};

/// The topics of one shop, and the time within which an order must be paid.
pub struct Shop {
    pub orders: String,
    pub payments: String,
    pub checkout: String,
    pub changelog: String,
    pub results: String,
    pub limit: Duration,
    /// The longest time that a record takes from its timestamp to the broker. A timer cannot wait for a record that is still on
    /// its way, so it is set later by this margin.
    pub margin: Duration,
}

impl Shop {
    /// Names the topics `orders`, `payments`, `checkout`, `checkout-state` and `checkout-results`, each after `prefix`.
    pub fn new(prefix: &str, limit: Duration, margin: Duration) -> Arc<Self> {
        Arc::new(Self {
            orders: format!("{prefix}orders"),
            payments: format!("{prefix}payments"),
            checkout: format!("{prefix}checkout"),
            changelog: format!("{prefix}checkout-state"),
            results: format!("{prefix}checkout-results"),
            limit,
            margin,
        })
    }

    /// Adds the subscriptions of the join.
    pub fn subscribe(self: &Arc<Self>, builder: Builder) -> Builder {
        let checkout = Subscription::topic(&self.checkout).fed_by([&self.orders, &self.payments]);
        self.subscribe_with(builder, checkout)
    }

    /// Like [`subscribe`](Self::subscribe), with other settings for the topic `checkout`.
    pub fn subscribe_with(self: &Arc<Self>, builder: Builder, checkout: Subscription) -> Builder {
        let forwarder = Forwarder { output: builder.output(), shop: Arc::clone(self) };

        let of_orders = forwarder.clone();
        let orders = Subscription::topic(&self.orders).handle_async(async move |order| {
            let id = order.key().context("the order has no key").permanent()?;
            of_orders.forward(&order, "order", id)
        });

        let payments = Subscription::topic(&self.payments).decoder(Json::<Payment>::new());
        let payments = payments.handle_async(async move |payment| {
            forwarder.forward(&payment, "payment", payment.decoded().order.as_bytes())
        });

        let shop = Arc::clone(self);
        let checkout = checkout.handle_state(Changelog::topic(&self.changelog), async move |state: State| {
            let waiting = state.map("waiting", Json::new())?;
            anyhow::Ok(Checkout { state, waiting, shop: Arc::clone(&shop) })
        });

        builder.subscription(orders).subscription(payments).subscription(checkout)
    }
}

#[derive(Deserialize)]
struct Payment {
    order: String,
}

#[derive(Clone)]
struct Forwarder {
    output: Output,
    shop: Arc<Shop>,
}

impl Forwarder {
    /// Writes a record to the actor's topic, with its order as the key.
    fn forward<T>(&self, record: &Record<T>, kind: &str, order: &[u8]) -> HandlerResult {
        // As the new record's timestamp, an old time could make retention delete it at once.
        let time = record.timestamp().context("the record has no timestamp").permanent()?.to_string();

        // The actor ignores this header. It tells an operator where to continue if the group's offsets have expired.
        let source = record.id().to_string();

        let forwarded = Outgoing::to(&self.shop.checkout).key(order).value(record.value());
        let forwarded = forwarded.header("kind", kind).header("time", &time).header("source", &source);
        Ok(self.output.emit(record, forwarded)?)
    }
}

/// An order or a payment, with the time at which it was written to its source.
#[derive(Clone, Copy, Serialize, Deserialize)]
enum Event {
    Order(SystemTime),
    Payment(SystemTime),
}

impl Event {
    fn of(record: &Record) -> anyhow::Result<Self> {
        let header = |name| anyhow::Ok(str::from_utf8(record.header(name).context("a header is missing")?)?);
        let time = UNIX_EPOCH + Duration::from_millis(header("time")?.parse()?);

        match header("kind")? {
            "order" => Ok(Self::Order(time)),
            "payment" => Ok(Self::Payment(time)),
            other => anyhow::bail!("the kind {other:?} is unknown"),
        }
    }
}

/// The orders of one partition.
struct Checkout {
    state: State,
    /// For each order, whichever of the order and its payment has come first.
    waiting: Map<String, Event>,
    shop: Arc<Shop>,
}

impl Checkout {
    fn wait(&self, order: &str, event: Event) -> HandlerResult {
        let (Event::Order(time) | Event::Payment(time)) = event;

        self.waiting.put(order, &event)?;
        Ok(self.state.wake_at("limit", order, time + self.shop.limit + self.shop.margin)?)
    }

    fn meet(&self, order: &str, placed_at: SystemTime, paid_at: SystemTime) -> HandlerResult {
        // In a backlog, a late payment can come before a punctual one. Only the timer proves that there is none.
        if paid_at > placed_at + self.shop.limit {
            self.wait(order, Event::Order(placed_at))?;
            return self.emit(order, "refunded");
        }

        self.waiting.delete(order)?;
        self.state.cancel("limit", order)?;
        self.emit(order, "paid")
    }

    fn emit(&self, order: &str, result: &str) -> HandlerResult {
        Ok(self.state.emit(Outgoing::to(&self.shop.results).key(order).value(result))?)
    }
}

impl Actor for Checkout {
    type Context = Context<Self>;
}

impl Handler<Record> for Checkout {
    type Result = HandlerResult;

    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> HandlerResult {
        let order = str::from_utf8(record.key().unwrap_or_default())?;
        let arrived = Event::of(&record).permanent()?;

        // The sources have no order between them, so a payment can come before its order.
        match (self.waiting.get(order)?, arrived) {
            (None, _) => self.wait(order, arrived),
            (Some(Event::Order(placed_at)), Event::Payment(paid_at))
            | (Some(Event::Payment(paid_at)), Event::Order(placed_at)) => {
                self.meet(order, placed_at, paid_at)
            }
            (Some(Event::Payment(one)), Event::Payment(other)) => {
                self.wait(order, Event::Payment(one.min(other)))?;
                self.emit(order, "refunded")
            }
            (Some(Event::Order(_)), Event::Order(_)) => Ok(()),
        }
    }
}

impl Handler<Timer> for Checkout {
    type Result = HandlerResult;

    fn handle(&mut self, timer: Timer, _: &mut Context<Self>) -> HandlerResult {
        let order: String = timer.key()?;
        let Some(alone) = self.waiting.get(&order)? else { return Ok(()) };
        self.waiting.delete(&order)?;

        match alone {
            Event::Order(_) => self.emit(&order, "cancelled"),
            Event::Payment(_) => self.emit(&order, "refunded"),
        }
    }
}
