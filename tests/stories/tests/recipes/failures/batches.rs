//! failures.md, "Failures in a batch": a batch that is stored in one transaction.

use std::collections::BTreeSet;
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe::testkit::Simulation;
use kafka_troupe::{
    AssignedPartitions, FailurePolicy, Gather, HandlerError, HandlerResult, MarkError as _, Record,
    RecordBatch, Subscription, Then,
};
use troupe_stories::{Connection, Store, number};
use troupe_ways::{Group, Ledger};

use crate::harness::{
    Damage, Mistake, Recipe, Trigger, assert_at_least_once, bad_numbers, good_numbers, letters_in, mistake,
    recipe, rows_in, some_orders, validate,
};

fn policy() -> FailurePolicy {
    FailurePolicy::retry(3).then(Then::DeadLetter("orders.dead".into()))
}

fn parse(record: &Record) -> Result<u64, HandlerError> {
    validate(number(&record.text())).map_err(HandlerError::permanent)
}

#[derive(Clone, Copy, PartialEq)]
enum Gathering {
    /// Blames the bad record with `HandlerError::at`.
    NamesTheRecord,
    /// Lets Troupe halve the batch until the bad record fails alone.
    FailsTheBatch,
    LeavesOutagesUnmarked,
}

fn gathered(gathering: Gathering, group: Group) -> Simulation {
    Simulation::new(async move |run| {
        let cluster = run.cluster(group.cluster(3).topic("orders", 4).topic("orders.dead", 1));
        let rows = Store::<BTreeSet<u64>>::default();

        let shared = rows.clone();
        run.members(2, cluster.config("billing"), move |builder, process| {
            let database = shared.through(process);
            let insert = async move |orders: Vec<u64>| {
                anyhow::Ok(database.transact("insert", move |rows| rows.extend(orders)).await?)
            };

            let gather = Gather::records(500).wait(Duration::from_millis(200));
            let subscription = Subscription::topic("orders").on_failure(policy());
            builder.subscription(subscription.handle_gathered_async(gather, async move |batch| {
                let mut orders = Vec::new();
                for record in &batch {
                    match parse(record) {
                        Ok(order) => orders.push(order),
                        Err(error) if gathering == Gathering::FailsTheBatch => return Err(error),
                        Err(error) => return Err(HandlerError::at(record, error)),
                    }
                }

                let inserted = insert(orders).await;
                if gathering == Gathering::LeavesOutagesUnmarked {
                    return Ok(inserted?);
                }
                inserted.map_err(HandlerError::transient)
            }))
        });

        let sent = run.inputs("orders", some_orders());
        run.finish().await;

        assert_at_least_once(&Vec::from_iter(rows.tables().clone()), &good_numbers(&sent));
        assert_at_least_once(&letters_in(&cluster, "orders.dead"), &bad_numbers(&sent));
    })
}

recipe! {
    /// failures.md, "Failures in a batch": the policy applies to the named record, and the others are delivered again.
    a_named_record_of_a_gathered_batch,
    Recipe {
        simulation: |group| gathered(Gathering::NamesTheRecord, group),
        usual_group: Group::ZooKeeper,
        groups: Group::has_owners,
    }
}

recipe! {
    /// failures.md, "Failures in a batch": a gathered batch is halved until one record fails alone.
    a_halved_batch,
    Recipe {
        simulation: |group| gathered(Gathering::FailsTheBatch, group),
        usual_group: Group::Consumer,
        groups: Group::has_owners,
    }
}

mistake! {
    /// failures.md, "Failures in a batch": mark the errors of an outage as transient, or every record fails alone in turn.
    an_outage_that_is_not_marked,
    Mistake {
        wrong: gathered(Gathering::LeavesOutagesUnmarked, Group::Cooperative),
        corrected: gathered(Gathering::NamesTheRecord, Group::Cooperative),
        damage: Damage::Lost,
        trigger: Trigger::OneOf(&["effect-outage"]),
        line: "v1 seed=36297970 members=1 inputs=13 effect-outage/before/insert/13/1/2000",
    }
}

#[derive(Clone, Copy)]
enum Looping {
    ReturnsThePlainError,
    NamesTheRecord,
    UsesTryForEach,
}

/// Stores each batch of a partition in a transaction, which an error rolls back.
struct Sink {
    looping: Looping,
    database: Connection<BTreeSet<u64>>,
}

impl Actor for Sink {
    type Context = Context<Self>;
}

impl Handler<RecordBatch> for Sink {
    type Result = HandlerResult;

    fn handle(&mut self, batch: RecordBatch, _: &mut Context<Self>) -> HandlerResult {
        let mut orders = Vec::new();
        let mut add = |record: &Record| parse(record).map(|order| orders.push(order));

        match self.looping {
            Looping::ReturnsThePlainError => {
                for record in batch.records() {
                    add(&record)?;
                }
            }
            Looping::NamesTheRecord => {
                for record in batch.records() {
                    add(&record).map_err(|error| HandlerError::at(&record, error))?;
                }
            }
            Looping::UsesTryForEach => batch.try_for_each(add)?,
        }

        Ok(self.database.transact_blocking("commit", move |rows| rows.extend(orders)).transient()?)
    }
}

fn batched(looping: Looping, group: Group) -> Simulation {
    Simulation::new(async move |run| {
        let cluster = run.cluster(group.cluster(3).topic("orders", 2).topic("orders.dead", 1));
        let rows = Store::<BTreeSet<u64>>::default();

        let shared = rows.clone();
        run.members(2, cluster.config("billing"), move |builder, process| {
            let database = shared.through(process);
            let orders = Subscription::topic("orders").on_failure(policy());
            builder.subscription(
                orders.handle_batches(500, move || Sink { looping, database: database.clone() }),
            )
        });

        let sent = run.inputs("orders", some_orders());
        run.finish().await;

        assert_at_least_once(&Vec::from_iter(rows.tables().clone()), &good_numbers(&sent));
        assert_at_least_once(&letters_in(&cluster, "orders.dead"), &bad_numbers(&sent));
    })
}

recipe! {
    /// failures.md, "Failures in a batch": a batch of one partition is halved too.
    a_batch_that_is_rolled_back,
    Recipe {
        simulation: |group| batched(Looping::ReturnsThePlainError, group),
        usual_group: Group::Static,
        groups: Group::has_owners,
    }
}

recipe! {
    /// failures.md, "Failures in a batch": `at` acknowledges no earlier record.
    at_in_a_batch_that_is_rolled_back,
    Recipe {
        simulation: |group| batched(Looping::NamesTheRecord, group),
        usual_group: Group::Cooperative,
        groups: Group::has_owners,
    }
}

recipe! {
    /// failures.md, "Failures in a batch": neither does `try_for_each`.
    try_for_each_in_a_batch_that_is_rolled_back,
    Recipe {
        simulation: |group| batched(Looping::UsesTryForEach, group),
        usual_group: Group::Eager,
        groups: Group::has_owners,
    }
}

/// Each partition starts at its stored offset, so a letter that is lost would never be written again.
fn undecodable(group: Group) -> Simulation {
    Simulation::new(async move |run| {
        let cluster = run.cluster(group.cluster(3).topic("orders", 2).topic("orders.dead", 1));
        let store = Store::<Ledger>::default();

        let shared = store.clone();
        run.members(2, cluster.config("billing"), move |builder, process| {
            let database = shared.through(process);
            let reading = database.clone();
            let load_offsets = async move |assigned: AssignedPartitions| {
                reading.transact("load", move |ledger| ledger.start_offsets(&assigned.partitions)).await
            };

            let decoder = |record: &Record| parse(record).map_err(HandlerError::into_error);
            let orders = Subscription::topic("orders").decoder(decoder).on_failure(policy());
            let orders = orders.handle_gathered_async(Gather::records(500), async move |batch| {
                let records = Vec::from_iter(batch.iter().map(Record::undecoded));
                database
                    .transact("insert", move |ledger| ledger.store(&records, &|_| Ok(())))
                    .await
                    .transient()?
            });
            builder.stores_offsets().on_assigned(load_offsets).subscription(orders)
        });

        let sent = run.inputs("orders", some_orders());
        run.finish().await;

        assert_at_least_once(&rows_in(&store.tables()), &good_numbers(&sent));
        assert_at_least_once(&letters_in(&cluster, "orders.dead"), &bad_numbers(&sent));
    })
}

recipe! {
    /// failures.md, "Failures in a batch": a batch waits for the dead letters of its undecodable records.
    undecodable_records_in_a_batch_that_stores_its_offsets,
    Recipe { simulation: undecodable, usual_group: Group::Consumer, groups: Group::has_owners }
}
