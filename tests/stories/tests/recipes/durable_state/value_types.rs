//! durable-state.md: the type of a value changes in two deployments, during which both forms are stored.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use actix::prelude::*;
use kafka_troupe::decoder::Json;
use kafka_troupe::state::{Changelog, Map, State, StateError, Timer};
use kafka_troupe::testkit::{Simulation, TestRecord};
use kafka_troupe::{HandlerResult, Record, Subscription};
use serde::{Deserialize, Serialize};
use troupe_stories::orders;
use troupe_ways::Group;

use crate::harness::{Recipe, recipe};

#[derive(Default, Serialize, Deserialize)]
struct Cart {
    items: Vec<String>,
    coupon: Option<String>,
}

#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum StoredCart {
    Old(Vec<String>),
    New(Cart),
}

impl From<StoredCart> for Cart {
    fn from(stored: StoredCart) -> Self {
        match stored {
            StoredCart::Old(items) => Self { items, coupon: None },
            StoredCart::New(cart) => cart,
        }
    }
}

struct Carts {
    carts: Map<String, StoredCart>,
    /// This is a member of the second deployment.
    writes_new_form: bool,
}

impl Actor for Carts {
    type Context = Context<Self>;
}

impl Handler<Record> for Carts {
    type Result = HandlerResult;

    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> HandlerResult {
        let customer = str::from_utf8(record.key().unwrap_or_default())?;
        let mut cart = self.carts.get(customer)?.map(Cart::from).unwrap_or_default();
        cart.items.push(record.text().into_owned());

        let stored = if self.writes_new_form { StoredCart::New(cart) } else { StoredCart::Old(cart.items) };
        Ok(self.carts.put(customer, &stored)?)
    }
}

impl Handler<Timer> for Carts {
    type Result = HandlerResult;

    fn handle(&mut self, _: Timer, _: &mut Context<Self>) -> HandlerResult {
        unreachable!("nothing sets a timer")
    }
}

fn changing(group: Group) -> Simulation {
    Simulation::new(async move |run| {
        let cluster = run.cluster(group.cluster(3).topic("orders", 3).compacted_topic("state", 3));

        // The processes take turns, so partitions move from the first deployment to the second, and back.
        let processes = AtomicUsize::new(0);
        run.members(2, cluster.config("carts").exactly_once(true), move |builder, _| {
            let writes_new_form = processes.fetch_add(1, Relaxed) % 2 == 1;
            let load = async move |state: State| {
                Ok::<_, StateError>(Carts { carts: state.map("carts", Json::new())?, writes_new_form })
            };
            builder.subscription(Subscription::topic("orders").handle_state(Changelog::topic("state"), load))
        });

        let _: Vec<TestRecord> = run.inputs("orders", orders(40));
        run.finish().await;

        let mut expected = BTreeMap::<_, Vec<_>>::new();
        for input in cluster.records("orders") {
            expected.entry(input.key.as_deref().unwrap().to_vec()).or_default().push(input.text());
        }

        let mut found = BTreeMap::new();
        for record in cluster.records("state") {
            let Some(customer) = record.key.as_deref().unwrap().strip_prefix(b"\x01\x05carts") else {
                continue;
            };
            let stored: StoredCart = serde_json::from_str(&record.text()).unwrap();
            found.insert(customer.to_vec(), Cart::from(stored).items);
        }
        assert_eq!(found, expected);
    })
}

recipe! {
    /// durable-state.md: members that read both forms keep each cart whole, whichever form they write.
    two_deployments,
    Recipe { simulation: changing, usual_group: Group::Cooperative, groups: Group::is_broker_group }
}
