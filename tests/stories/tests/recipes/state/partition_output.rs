//! state.md: a partition's actor that writes output, and stores its own offset.

use std::collections::BTreeMap;

use actix::prelude::*;
use kafka_troupe::producer::{Outgoing, Output};
use kafka_troupe::testkit::Run;
use kafka_troupe::{Flush, HandlerResult, PartitionClaim, Record, Subscription};
use troupe_stories::Connection;
use troupe_ways::Group;

use crate::harness::{
    Damage, Mistake, OUTPUT, Recipe, Scene, TOPIC, Trigger, Variant, assert_at_least_once, mistake,
    orders_in, recipe,
};

/// When the actor stores its offset.
#[derive(Clone, Copy, PartialEq)]
enum Saving {
    InFlush,
    AfterSend,
    AfterEmit,
}

/// The next offset of each partition.
type Positions = BTreeMap<i32, i64>;

#[derive(Clone)]
struct Forwarder {
    saving: Saving,
    database: Connection<Positions>,
    output: Output,
    claim: PartitionClaim,
    next: i64,
}

impl Forwarder {
    async fn save(&self) -> HandlerResult {
        let partition = self.claim.partition();
        let next = self.next;

        self.database.transact("save", move |positions| positions.insert(partition, next)).await?;
        Ok(())
    }

    async fn forward(&self, record: Record) -> HandlerResult {
        let copy = Outgoing::to(OUTPUT).value(record.text().into_owned());
        if self.saving == Saving::AfterSend {
            self.output.send(copy).await?;
        } else {
            self.output.emit(&record, copy)?;
        }

        if self.saving == Saving::InFlush {
            self.claim.defer(&record);
            return Ok(());
        }
        self.save().await
    }
}

impl Actor for Forwarder {
    type Context = Context<Self>;
}

impl Handler<Record> for Forwarder {
    type Result = ResponseActFuture<Self, HandlerResult>;

    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> Self::Result {
        let next = record.offset() + 1;
        let forwarder = Self { next, ..self.clone() };

        let forwarding = async move { forwarder.forward(record).await };
        Box::pin(forwarding.into_actor(self).map_ok(move |(), forwarder, _| forwarder.next = next))
    }
}

impl Handler<Flush> for Forwarder {
    type Result = ResponseFuture<HandlerResult>;

    fn handle(&mut self, _: Flush, _: &mut Context<Self>) -> Self::Result {
        let forwarder = self.clone();
        Box::pin(async move { forwarder.save().await })
    }
}

impl Variant for Saving {
    async fn story(self, run: Run, group: Group) {
        let scene = Scene::<Positions>::new(run, group);

        scene.members(scene.config(), move |builder, database| {
            let output = builder.output();
            let load = async move |claim: PartitionClaim| {
                let partition = claim.partition();
                let next =
                    database.transact("load", move |positions| positions.get(&partition).copied()).await?;
                let next = next.unwrap_or(0);

                claim.start_at(next);
                anyhow::Ok(Forwarder {
                    saving: self,
                    database: database.clone(),
                    output: output.clone(),
                    claim,
                    next,
                })
            };
            builder.subscription(Subscription::topic(TOPIC).handle_partitions(load))
        });

        let sent = scene.finish().await;
        assert_at_least_once(&orders_in(&scene.cluster, OUTPUT), &sent);
    }
}

recipe! {
    /// state.md: store the offset in `Flush`, which waits until earlier output is stored.
    in_flush,
    Recipe {
        simulation: |group| Saving::InFlush.simulation(group),
        usual_group: Group::Consumer,
        groups: Group::has_owners,
    }
}

recipe! {
    /// state.md: if you store the offset at another time, `send` the output first.
    after_send,
    Recipe {
        simulation: |group| Saving::AfterSend.simulation(group),
        usual_group: Group::ZooKeeper,
        groups: Group::has_owners,
    }
}

mistake! {
    /// state.md: an offset that is stored outside `Flush` must not pass emitted output.
    after_emit,
    Mistake {
        wrong: Saving::AfterEmit.simulation(Group::Cooperative),
        corrected: Saving::AfterSend.simulation(Group::Cooperative),
        damage: Damage::Lost,
        trigger: Trigger::Any,
        line: "v1 seed=665792696 members=1 inputs=11-12 zombie/before/save/11/1",
    }
}
