//! "Joining topics" in handlers.md. The join is only in memory, so each new owner reads its partitions from their start.

use std::collections::BTreeSet;

use actix::prelude::*;
use kafka_troupe::testkit::{Fault, Run, Simulation, TestRecord};
use kafka_troupe::{HandlerResult, Record, Subscription};
use troupe_stories::{Connection, number, orders};
use troupe_ways::Group;

use crate::harness::{
    Damage, Mistake, PARTITIONS, Recipe, Scene, TOPIC, Trigger, Variant, assert_exactly_once, mistake, recipe,
};

const PAYMENTS: &str = "payments";

#[derive(Clone, Copy, PartialEq)]
enum Topics {
    CoPartitioned,
    Undeclared,
}

struct Join {
    /// The numbers of the orders that are paid.
    database: Connection<BTreeSet<u64>>,
    orders: BTreeSet<u64>,
    payments: BTreeSet<u64>,
}

impl Actor for Join {
    type Context = Context<Self>;
}

impl Handler<Record> for Join {
    type Result = HandlerResult;

    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> HandlerResult {
        let order = number(&record.text());
        let side = if record.topic() == TOPIC { &mut self.orders } else { &mut self.payments };
        side.insert(order);

        if self.orders.contains(&order) && self.payments.contains(&order) {
            self.database.transact_blocking("insert", move |paid| paid.insert(order))?;
        }
        Ok(())
    }
}

impl Variant for Topics {
    async fn story(self, run: Run, group: Group) {
        let scene = Scene::<BTreeSet<u64>>::new(run, group);
        scene.cluster.create_topic(PAYMENTS, PARTITIONS);

        scene.members(scene.config(), move |mut builder, database| {
            if self == Self::CoPartitioned {
                builder = builder.co_partitioned([TOPIC, PAYMENTS]);
            }

            let join = move || Join {
                database: database.clone(),
                orders: BTreeSet::new(),
                payments: BTreeSet::new(),
            };
            let builder = builder.only_rewinds().on_assigned(async |assigned| {
                anyhow::Ok(Vec::from_iter(assigned.partitions.into_keys().map(|partition| (partition, 0))))
            });
            builder.subscription(Subscription::topics([TOPIC, PAYMENTS]).handle(join))
        });

        let ordered = scene.run.inputs(TOPIC, orders(8));
        let paid = scene.run.inputs(PAYMENTS, orders(8));
        scene.run.finish().await;

        let complete = ordered.iter().filter(|order| paid.contains(order));
        let complete: Vec<_> = complete.map(TestRecord::text).map(|value| number(&value)).collect();
        let stored: Vec<_> = scene.store.tables().iter().copied().collect();
        assert_exactly_once(&stored, &complete);
    }

    fn configure(self, simulation: Simulation) -> Simulation {
        simulation.only([Fault::FailedEffect, Fault::LostEffectResponse])
    }
}

recipe! {
    /// handlers.md: co-partitioned topics of one subscription share a stream and its actor.
    co_partitioned,
    Recipe {
        simulation: |group| Topics::CoPartitioned.simulation(group),
        usual_group: Group::Cooperative,
        groups: |group| matches!(group, Group::Cooperative | Group::Static),
    }
}

mistake! {
    /// handlers.md and rdkafka.md: the default assignor separates the partitions of a join.
    undeclared,
    Mistake {
        wrong: Topics::Undeclared.simulation(Group::Cooperative),
        corrected: Topics::CoPartitioned.simulation(Group::Cooperative),
        damage: Damage::Lost,
        trigger: Trigger::Any,
        line: "v1 seed=502142137 members=2 inputs=8,16",
    }
}
