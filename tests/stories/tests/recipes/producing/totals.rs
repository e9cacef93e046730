//! producing.md, "Output": the summary of a batch.

use std::time::Duration;

use actix::prelude::*;
use kafka_troupe::producer::{Outgoing, Output};
use kafka_troupe::testkit::{Fault, Simulation};
use kafka_troupe::{FailurePolicy, Gather, HandlerResult, RecordBatch, Subscription, Then};
use troupe_stories::number;
use troupe_ways::Group;

use crate::harness::{
    Damage, Mistake, Recipe, Trigger, add_refused_writes, add_rejected_records, assert_at_least_once,
    mistake, numbers, orders_in, recipe, some_orders, total_of,
};

#[derive(Clone, Copy)]
enum Writing {
    AsAdvised,
    /// Emits the total as the output of the batch's last record.
    Emits,
}

struct Totals {
    writing: Writing,
    out: Output,
}

impl Actor for Totals {
    type Context = Context<Self>;
}

impl Handler<RecordBatch> for Totals {
    type Result = HandlerResult;

    fn handle(&mut self, batch: RecordBatch, _: &mut Context<Self>) -> HandlerResult {
        let orders: Vec<_> = batch.records().collect();
        let last = orders.last().expect("a batch has a record");
        let total = Outgoing::to("totals").value(total_of(orders.iter().map(|order| number(&order.text()))));

        match self.writing {
            Writing::AsAdvised => Ok(self.out.emit_total(last, total)?),
            Writing::Emits => Ok(self.out.emit(last, total)?),
        }
    }
}

fn batch_totals(writing: Writing, group: Group) -> Simulation {
    Simulation::new(async move |run| {
        let cluster = run.cluster(group.cluster(3).topic("orders", 2).topic("totals", 1));
        add_rejected_records(&run, &cluster, "totals");

        run.members(2, cluster.config("billing"), move |builder, _| {
            let out = builder.output();
            let policy = FailurePolicy::retry(3).rejected_output(Then::Skip);
            let orders = Subscription::topic("orders").on_failure(policy);
            builder.subscription(orders.handle_batches(500, move || Totals { writing, out: out.clone() }))
        });

        let sent = run.inputs("orders", some_orders());
        run.finish().await;
        assert_at_least_once(&orders_in(&cluster, "totals"), &numbers(&sent));
    })
}

fn gathered_totals(writing: Writing, group: Group) -> Simulation {
    Simulation::new(async move |run| {
        let cluster = run.cluster(group.cluster(3).topic("orders", 4).topic("totals", 1));
        add_refused_writes(&run, &cluster, "totals");

        // The mistake needs a commit between a refused write and a kill, and a story's timed faults begin within 12 s.
        let config = cluster.config("billing").property("auto.commit.interval.ms", "200");
        run.members(2, config, move |builder, _| {
            let out = builder.output();
            let gather = Gather::records(500).wait(Duration::from_millis(200));

            builder.subscription(Subscription::topic("orders").handle_gathered_async(
                gather,
                async move |batch| {
                    let orders = batch.iter().map(|order| number(&order.text()));
                    let total = Outgoing::to("totals").value(total_of(orders));

                    match writing {
                        Writing::AsAdvised => out.send(total).await.map(drop),
                        Writing::Emits => out.emit(batch.last().expect("a batch has a record"), total),
                    }
                },
            ))
        });

        let sent = run.inputs("orders", some_orders());
        run.finish().await;
        assert_at_least_once(&orders_in(&cluster, "totals"), &numbers(&sent));
    })
}

recipe! {
    /// producing.md, "Output": a whole batch waits for `emit_total`, and no record is blamed if that is rejected.
    the_total_of_a_batch,
    Recipe {
        simulation: |group| batch_totals(Writing::AsAdvised, group),
        usual_group: Group::Cooperative,
        groups: Group::has_owners,
    }
}

mistake! {
    /// producing.md, "Output": the summary of a batch needs `emit_total`, or the policy gives it up with one record.
    emit_for_the_total_of_a_batch,
    Mistake {
        wrong: batch_totals(Writing::Emits, Group::Cooperative),
        corrected: batch_totals(Writing::AsAdvised, Group::Cooperative),
        damage: Damage::Lost,
        trigger: Trigger::OneOf(&["rejected-records"]),
        line: "v1 seed=85295033 members=1 inputs=15 own:rejected-records/at/3226/9315",
    }
}

recipe! {
    /// producing.md, "Output": to write the summary of a gathered batch, await `send`.
    the_total_of_a_gathered_batch,
    Recipe {
        simulation: |group| gathered_totals(Writing::AsAdvised, group),
        usual_group: Group::Consumer,
        groups: Group::has_owners,
    }
}

mistake! {
    /// producing.md, "Output": the emitted summary of a gathered batch holds back only its own partition.
    emit_for_the_total_of_a_gathered_batch,
    Mistake {
        wrong: gathered_totals(Writing::Emits, Group::Cooperative).only([Fault::Kill]),
        corrected: gathered_totals(Writing::AsAdvised, Group::Cooperative),
        damage: Damage::Lost,
        trigger: Trigger::OneOf(&["refused-writes"]),
        line: "v1 seed=528591607 members=1 inputs=9-10 kill/at/11582/7608 own:refused-writes/at/1710/2849",
    }
}
