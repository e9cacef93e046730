//! A join of orders and payments. Each order is paid in time, so none may expire.

use std::rc::Rc;
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe::decoder::Utf8;
use kafka_troupe::producer::Outgoing;
use kafka_troupe::state::{Changelog, Map, State, Timer};
use kafka_troupe::testkit::Run;
use kafka_troupe::{Builder, HandlerResult, Record, Subscription};
use tokio::time::sleep;

use super::scene::Scene;
use crate::GROUP;

const ORDERS: &str = "orders";
const PAYMENTS: &str = "payments";
const CHECKOUT: &str = "checkout";
const CHANGELOG: &str = "checkout-state";
const RESULTS: &str = "results";
/// The time for a payment, from when the actor gets its order.
const LIMIT_MS: u64 = 5_000;

pub fn add(run: &Run, scene: &Rc<Scene>) {
    scene.brokers().set_cleanup_policy(CHANGELOG, "compact");
    for topic in [ORDERS, PAYMENTS] {
        scene.add_partitions(topic, 3);
    }
    for topic in [CHECKOUT, CHANGELOG, RESULTS] {
        scene.add_partitions(topic, 1);
    }

    run.members(2, scene.cluster.config(GROUP).exactly_once(true), |builder, _| subscribe(builder));

    scene.repeat(run, "order", Duration::from_secs(2), async |scene, chance| {
        let order = scene.note("orders", format_args!("an order is placed")).to_string();
        scene.brokers().append_keyed(&scene.any_partition(ORDERS, &chance), &[(Some(&order), ORDERS)]);

        sleep(chance.millis(0, LIMIT_MS - 1)).await;
        scene.brokers().append_keyed(&scene.any_partition(PAYMENTS, &chance), &[(Some(&order), PAYMENTS)]);
    });
}

fn subscribe(mut builder: Builder) -> Builder {
    for source in [ORDERS, PAYMENTS] {
        let output = builder.output();
        builder = builder.subscription(Subscription::topic(source).handle_async(async move |record| {
            output.emit(&record, Outgoing::to(CHECKOUT).key(record.key()).value(record.value()))
        }));
    }

    let checkout = Subscription::topic(CHECKOUT).fed_by([ORDERS, PAYMENTS]);
    builder.subscription(checkout.handle_state(Changelog::topic(CHANGELOG), async |state: State| {
        state.map("paid", Utf8).map(|paid| Checkout { state, paid })
    }))
}

/// The number of orders without a committed result.
pub fn open_orders(scene: &Scene) -> u64 {
    scene.count("orders").saturating_sub(scene.cluster.records(RESULTS).len() as u64)
}

pub fn check(scene: &Scene) {
    for result in scene.cluster.records(RESULTS) {
        if result.text().ends_with("expired") {
            scene.violated(format!("early timer: order {}, although it was paid in time", result.text()));
        }
    }
}

struct Checkout {
    state: State,
    paid: Map<String, String>,
}

impl Actor for Checkout {
    type Context = Context<Self>;
}

impl Handler<Record> for Checkout {
    type Result = HandlerResult;

    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> HandlerResult {
        let order = str::from_utf8(record.key().unwrap_or_default())?;

        if record.text() == ORDERS {
            Ok(self.state.wake_after("limit", order, Duration::from_millis(LIMIT_MS))?)
        } else {
            Ok(self.paid.put(order, &"paid".to_owned())?)
        }
    }
}

impl Handler<Timer> for Checkout {
    type Result = HandlerResult;

    fn handle(&mut self, timer: Timer, _: &mut Context<Self>) -> HandlerResult {
        let order: String = timer.key()?;
        let result = self.paid.get(&*order)?.unwrap_or_else(|| "expired".to_owned());

        Ok(self.state.emit(Outgoing::to(RESULTS).value(format!("{order} {result}")))?)
    }
}
