//! handlers.md: gathered batches, and batches of one partition.

use std::time::Duration;

use actix::prelude::*;
use kafka_troupe::testkit::Run;
use kafka_troupe::{Gather, Gathered, HandlerResult, RecordBatch, Subscribed, Subscription};
use troupe_stories::Connection;
use troupe_ways::Group;

use crate::harness::{
    Damage, Mistake, Recipe, Row, Rows, Scene, TOPIC, Trigger, Variant, assert_exactly_once, insert, mistake,
    recipe,
};

#[derive(Clone, Copy)]
enum Batches {
    GatheredInAnyOrder,
    GatheredWithoutKey,
    OfOnePartition,
}

struct Scanner(Connection<Rows>);

impl Actor for Scanner {
    type Context = Context<Self>;
}

impl Handler<RecordBatch> for Scanner {
    type Result = ResponseFuture<HandlerResult>;

    fn handle(&mut self, batch: RecordBatch, _: &mut Context<Self>) -> Self::Result {
        let database = self.0.clone();

        Box::pin(async move {
            let mut rows = Vec::new();
            for record in &batch {
                rows.push(Row::of(&record?));
            }
            Ok(insert(&database, rows).await?)
        })
    }
}

impl Batches {
    fn subscribe(self, database: Connection<Rows>) -> Subscribed {
        let orders = Subscription::topic(TOPIC);
        let gather = Gather::records(500).bytes(1 << 20).wait(Duration::from_millis(200));
        let rows_of = |batch: Gathered| batch.iter().map(Row::of).collect::<Vec<_>>();

        match self {
            Self::GatheredInAnyOrder => {
                let gather = gather.in_flight(4).allow_reordering();
                orders
                    .handle_gathered_async(gather, async move |batch| insert(&database, rows_of(batch)).await)
            }
            Self::GatheredWithoutKey => orders.handle_gathered_async(gather, async move |batch| {
                let rows = rows_of(batch);
                database.transact("insert", |table| rows.into_iter().for_each(|row| table.append(row))).await
            }),
            Self::OfOnePartition => orders.handle_batches(500, move || Scanner(database.clone())),
        }
    }
}

impl Variant for Batches {
    async fn story(self, run: Run, group: Group) {
        let scene = Scene::<Rows>::new(run, group);
        scene
            .members(scene.config(), move |builder, database| builder.subscription(self.subscribe(database)));

        let sent = scene.finish().await;
        assert_exactly_once(&scene.store.tables().orders(), &sent);
    }
}

recipe! {
    /// handlers.md, "Gathered batches": with reordering, commits stop at the first unfinished batch.
    gathered_in_any_order,
    Recipe {
        simulation: |group| Batches::GatheredInAnyOrder.simulation(group),
        usual_group: Group::Cooperative,
        groups: Group::has_owners,
    }
}

recipe! {
    /// handlers.md, "Batches of one partition", with an actor.
    of_one_partition,
    Recipe {
        simulation: |group| Batches::OfOnePartition.simulation(group),
        usual_group: Group::ZooKeeper,
        groups: Group::has_owners,
    }
}

mistake! {
    /// handlers.md, "Gathered batches": a batch can repeat even if it is stored in one transaction.
    gathered_without_key,
    Mistake {
        wrong: Batches::GatheredWithoutKey.simulation(Group::Consumer),
        corrected: Batches::GatheredInAnyOrder.simulation(Group::Consumer),
        damage: Damage::Repeated,
        trigger: Trigger::Any,
        line: "v1 seed=264548409 members=1 inputs=8 kill/after/insert/8/1",
    }
}
