//! exactly-once.md: what a transaction covers, and what it does not.

use std::collections::{BTreeMap, HashMap};
use std::sync::Mutex;

use actix::prelude::*;
use kafka_troupe::config::ConsumerConfigBuilder;
use kafka_troupe::producer::{Outgoing, Output};
use kafka_troupe::testkit::{Process, Simulation, StoredRecord, TestCluster};
use kafka_troupe::{Flush, HandlerResult, MarkError as _, PartitionClaim, Record, Subscription};
use troupe_stories::{Store, number};
use troupe_ways::Group;

use crate::harness::{
    Damage, Mistake, Recipe, Trigger, assert_exactly_once, assert_in_order, customer_of, mistake, numbers,
    orders_in, recipe, some_orders,
};

/// The faults that abort a transaction, or redeliver its records.
const ABORTS: &[&str] = &["kill", "aborted-transaction", "isolation", "zombie"];

fn transactional(cluster: &TestCluster) -> ConsumerConfigBuilder {
    cluster.config("billing").property("troupe.exactly.once", "true")
}

/// A call that changes nothing, at which the stories can aim their faults.
async fn look_up_price(process: &Process) -> anyhow::Result<()> {
    Ok(process.effect("price", || ()).await.transient()?)
}

#[derive(Clone, Copy)]
enum Writing {
    Emits,
    Sends,
    UsesProducer,
}

fn invoicing(writing: Writing, group: Group) -> Simulation {
    Simulation::new(async move |run| {
        let cluster = run.cluster(group.cluster(3).topic("orders", 4).topic("invoices", 2));

        let shared = cluster.clone();
        run.processes(2, transactional(&cluster), async move |builder, process| {
            let out = builder.output();
            let producer = match writing {
                Writing::UsesProducer => {
                    Some(shared.producer_with(shared.config("billing").build_producer()?).await?)
                }
                Writing::Emits | Writing::Sends => None,
            };

            let orders = Subscription::topic("orders").handle_async(async move |order| {
                look_up_price(&process).await?;

                let invoice = Outgoing::to("invoices").key(order.key()).value(order.value());
                match (writing, &producer) {
                    (_, Some(producer)) => drop(producer.send(invoice).await?),
                    (Writing::Sends, None) => drop(out.send(invoice).await?),
                    (_, None) => out.emit(&order, invoice)?,
                }
                anyhow::Ok(())
            });

            builder.subscription(orders).spawn().await?;
            anyhow::Ok(())
        });

        let sent = run.inputs("orders", some_orders());
        run.finish().await;

        let invoices = orders_in(&cluster, "invoices");
        assert_exactly_once(&invoices, &numbers(&sent));
        assert_in_order(&invoices);
    })
}

recipe! {
    /// exactly-once.md: a reader sees each emitted record once, in the order of its input partition.
    emitted_output,
    Recipe {
        simulation: |group| invoicing(Writing::Emits, group),
        usual_group: Group::Consumer,
        groups: Group::is_broker_group,
    }
}

mistake! {
    /// exactly-once.md, "What is not covered": records written with `Output::send`.
    output_through_send,
    Mistake {
        wrong: invoicing(Writing::Sends, Group::Cooperative),
        corrected: invoicing(Writing::Emits, Group::Cooperative),
        damage: Damage::Repeated,
        trigger: Trigger::OneOf(ABORTS),
        line: "v1 seed=264548409 members=1 inputs=11 isolation/at/5301/8086",
    }
}

mistake! {
    /// exactly-once.md, "What is not covered": records written with a `Producer`.
    output_through_a_producer,
    Mistake {
        wrong: invoicing(Writing::UsesProducer, Group::Cooperative),
        corrected: invoicing(Writing::Emits, Group::Cooperative),
        damage: Damage::Repeated,
        trigger: Trigger::OneOf(ABORTS),
        line: "v1 seed=504504406 members=2 inputs=9 aborted-transaction/at/1717/6181",
    }
}

/// A second group stores each invoice under its id, so it repeats only what the topic shows twice.
fn pipeline(isolation_level: &'static str, group: Group) -> Simulation {
    Simulation::new(async move |run| {
        let cluster = run.cluster(group.cluster(3).topic("orders", 4).topic("invoices", 2));
        let rows = Store::<HashMap<_, u64>>::default();

        run.members(2, transactional(&cluster), |builder, process| {
            let out = builder.output();
            builder.subscription(Subscription::topic("orders").handle_async(async move |order| {
                look_up_price(&process).await?;
                anyhow::Ok(out.emit(&order, Outgoing::to("invoices").key(order.key()).value(order.value()))?)
            }))
        });

        let shared = rows.clone();
        let reader = cluster.config("accounting").property("isolation.level", isolation_level);
        run.members(1, reader, move |builder, process| {
            let database = shared.through(process);
            builder.subscription(Subscription::topic("invoices").handle_async(async move |invoice| {
                let order = number(&invoice.text());
                database.transact("insert", move |rows| rows.insert(invoice.id(), order)).await.map(drop)
            }))
        });

        let sent = run.inputs("orders", some_orders());
        run.finish().await;

        let stored: Vec<_> = rows.tables().values().copied().collect();
        assert_exactly_once(&stored, &numbers(&sent));
    })
}

recipe! {
    /// exactly-once.md: a reader with `isolation.level=read_committed` sees no aborted record.
    a_reader_of_committed_records,
    Recipe {
        simulation: |group| pipeline("read_committed", group),
        usual_group: Group::Cooperative,
        groups: Group::is_broker_group,
    }
}

mistake! {
    /// exactly-once.md, "What is not covered": readers with `read_uncommitted` also see aborted records.
    a_reader_of_uncommitted_records,
    Mistake {
        wrong: pipeline("read_uncommitted", Group::Cooperative),
        corrected: pipeline("read_committed", Group::Cooperative),
        damage: Damage::Repeated,
        trigger: Trigger::OneOf(ABORTS),
        line: "v1 seed=264548409 members=2 inputs=11 isolation/at/5301/8086",
    }
}

/// The number of orders of each customer so far.
#[derive(Default)]
struct Counts(BTreeMap<u64, u64>);

impl Counts {
    /// Counts an order, and returns a line with its number and its customer's count.
    fn add(&mut self, order: u64) -> String {
        let count = self.0.entry(customer_of(order)).or_default();
        *count += 1;

        format!("order {order} is number {count}")
    }
}

struct Counter {
    counts: Counts,
    out: Output,
}

impl Actor for Counter {
    type Context = Context<Self>;
}

impl Handler<Record> for Counter {
    type Result = HandlerResult;

    fn handle(&mut self, order: Record, _: &mut Context<Self>) -> HandlerResult {
        let line = self.counts.add(number(&order.text()));
        Ok(self.out.emit(&order, Outgoing::to("counts").value(line))?)
    }
}

impl Handler<Flush> for Counter {
    type Result = HandlerResult;

    fn handle(&mut self, _: Flush, _: &mut Context<Self>) -> HandlerResult {
        Ok(())
    }
}

#[derive(Clone, Copy)]
enum State {
    RebuiltFromTheLog,
    InTheProcess,
}

fn counting(state: State, group: Group) -> Simulation {
    Simulation::new(async move |run| {
        let cluster = run.cluster(group.cluster(3).topic("orders", 2).topic("counts", 1));

        run.members(2, transactional(&cluster), move |builder, _| {
            let out = builder.output();
            let orders = Subscription::topic("orders");

            builder.subscription(match state {
                State::RebuiltFromTheLog => orders.handle_partitions(async move |claim: PartitionClaim| {
                    claim.start_at(0);
                    anyhow::Ok(Counter { counts: Counts::default(), out: out.clone() })
                }),
                State::InTheProcess => {
                    let counts = Mutex::new(Counts::default());
                    orders.handle_async(async move |order| {
                        let line = counts.lock().unwrap().add(number(&order.text()));
                        out.emit(&order, Outgoing::to("counts").value(line))
                    })
                }
            })
        });

        let sent = run.inputs("orders", some_orders());
        run.finish().await;

        let mut counts = Counts::default();
        let mut expected: Vec<_> = numbers(&sent).into_iter().map(|order| counts.add(order)).collect();
        expected.sort();

        let mut lines: Vec<_> = cluster.records("counts").iter().map(StoredRecord::text).collect();
        lines.sort();
        assert_eq!(lines, expected, "{}", Damage::Wrong.heading());
    })
}

recipe! {
    /// exactly-once.md, "State and windows": `claim.start_at(0)` rebuilds state, and the output of that replay is dropped.
    state_that_is_rebuilt_from_the_log,
    Recipe {
        simulation: |group| counting(State::RebuiltFromTheLog, group),
        usual_group: Group::Cooperative,
        groups: Group::is_broker_group,
    }
}

mistake! {
    /// exactly-once.md, "What is not covered": state in memory, except in a partition's actor.
    state_in_the_memory_of_the_process,
    Mistake {
        wrong: counting(State::InTheProcess, Group::Cooperative),
        corrected: counting(State::RebuiltFromTheLog, Group::Cooperative),
        damage: Damage::Wrong,
        trigger: Trigger::OneOf(&["kill", "aborted-transaction", "isolation", "join", "leave"]),
        line: "v1 seed=264548409 members=1 inputs=6,16 kill/at/1941/4884",
    }
}
