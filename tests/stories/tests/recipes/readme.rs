//! README.md: an actor for each stream, in a new group.

use actix::prelude::*;
use kafka_troupe::testkit::Simulation;
use kafka_troupe::{HandlerResult, Record, Subscription};
use troupe_stories::{Connection, Store, number};
use troupe_ways::Group;

use crate::harness::{
    Damage, Mistake, Recipe, Trigger, assert_at_least_once, mistake, numbers, recipe, some_orders,
};

struct Orders {
    printer: Connection<Vec<u64>>,
}

impl Actor for Orders {
    type Context = Context<Self>;
}

impl Handler<Record> for Orders {
    type Result = HandlerResult;

    fn handle(&mut self, order: Record, _: &mut Context<Self>) -> HandlerResult {
        let order = number(&order.text());
        Ok(self.printer.transact_blocking("print", move |lines| lines.push(order))?)
    }
}

fn printing(offset_reset: Option<&'static str>, group: Group) -> Simulation {
    Simulation::new(async move |run| {
        let cluster = run.cluster(group.cluster(3).topic("orders", 4));
        let printed = Store::<Vec<u64>>::default();

        let shared = printed.clone();
        let mut config = cluster.config("billing");
        if let Some(reset) = offset_reset {
            config = config.property("auto.offset.reset", reset);
        }
        run.members(2, config, move |builder, process| {
            let printer = shared.through(process);
            let orders = Subscription::topic("orders").streams(4);
            builder.subscription(orders.handle(move || Orders { printer: printer.clone() }))
        });

        let sent = run.inputs("orders", some_orders());
        run.finish().await;
        assert_at_least_once(&printed.tables(), &numbers(&sent));
    })
}

recipe! {
    /// README.md, "Guarantees": a record is committed only after its handler has succeeded.
    an_actor_for_each_stream,
    Recipe {
        simulation: |group| printing(None, group),
        usual_group: Group::ZooKeeper,
        groups: |_| true,
    }
}

mistake! {
    /// rdkafka.md: with `auto.offset.reset=latest`, a new group skips the existing records.
    a_new_group_that_starts_at_the_end,
    Mistake {
        wrong: printing(Some("latest"), Group::ZooKeeper),
        corrected: printing(None, Group::ZooKeeper),
        damage: Damage::Lost,
        trigger: Trigger::NoFault,
        line: "v1 seed=502142137 members=1 inputs=3",
    }
}
