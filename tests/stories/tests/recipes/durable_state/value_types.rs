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

struct Carts {
    old: Map<String, Vec<String>>,
    new: Map<String, Cart>,
    /// This is a member of the second deployment.
    moves_values: bool,
}

impl Carts {
    fn read(&self, customer: &str) -> Result<Cart, StateError> {
        match self.new.get(customer)? {
            Some(cart) => Ok(cart),
            None => Ok(Cart { items: self.old.get(customer)?.unwrap_or_default(), coupon: None }),
        }
    }

    fn write(&self, customer: &str, cart: &Cart) -> Result<(), StateError> {
        if !self.moves_values && self.new.get(customer)?.is_none() {
            return self.old.put(customer, &cart.items);
        }

        self.old.delete(customer)?;
        self.new.put(customer, cart)
    }
}

impl Actor for Carts {
    type Context = Context<Self>;
}

impl Handler<Record> for Carts {
    type Result = HandlerResult;

    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> HandlerResult {
        let customer = str::from_utf8(record.key().unwrap_or_default())?;
        let mut cart = self.read(customer)?;
        cart.items.push(record.text().into_owned());

        if self.moves_values {
            cart.coupon = Some("10%".to_owned());
        }
        Ok(self.write(customer, &cart)?)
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
        let storage = super::Storage::default();
        run.members(2, cluster.config("carts").exactly_once(true), move |builder, _| {
            let moves_values = processes.fetch_add(1, Relaxed) % 2 == 1;
            let load = async move |state: State| {
                let old = state.map("carts", Json::new())?;
                let new = state.map("carts-2", Json::new())?;
                Ok::<_, StateError>(Carts { old, new, moves_values })
            };
            let changelog = storage.for_next_process(Changelog::topic("state"));
            builder.subscription(Subscription::topic("orders").handle_state(changelog, load))
        });

        let _: Vec<TestRecord> = run.inputs("orders", orders(40));
        run.finish().await;

        let mut expected = BTreeMap::<_, Vec<_>>::new();
        for input in cluster.records("orders") {
            expected.entry(input.key.as_deref().unwrap().to_vec()).or_default().push(input.text());
        }

        let mut found = BTreeMap::new();
        for record in cluster.records("state") {
            let key = record.key.as_deref().unwrap();

            if let Some(customer) = key.strip_prefix(b"\x01\x07carts-2") {
                let cart: Cart = serde_json::from_str(&record.text()).unwrap();
                assert!(cart.coupon.is_some(), "the first deployment has dropped the new field");
                found.insert(customer.to_vec(), cart.items);
            } else if let Some(customer) =
                key.strip_prefix(b"\x01\x05carts").filter(|_| record.value.is_some())
            {
                found.insert(customer.to_vec(), serde_json::from_str(&record.text()).unwrap());
            }
        }
        assert_eq!(found, expected);
    })
}

recipe! {
    /// durable-state.md: members that read both forms keep each cart whole, whichever form they write.
    two_deployments,
    Recipe { simulation: changing, usual_group: Group::Cooperative, groups: Group::is_broker_group }
}
