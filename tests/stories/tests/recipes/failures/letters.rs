//! failures.md, "Waiting for a dead letter": a handler that stores its own offsets.

use kafka_troupe::testkit::Simulation;
use kafka_troupe::{FailurePolicy, HandlerError, HandlerResult, MarkError as _, Record, Subscription, Then};
use troupe_stories::{Store, number};
use troupe_ways::{Group, Ledger};

use crate::harness::{
    Damage, Mistake, Recipe, Trigger, add_refused_writes, assert_at_least_once, assert_exactly_once,
    bad_numbers, good_numbers, letters_in, mistake, recipe, rows_in, some_orders, validate,
};

const DEFAULTS: &str = "";
const TRANSACTIONS: &str = "troupe.exactly.once=true";

/// Whether the application calls `stores_offsets`.
#[derive(Clone, Copy, PartialEq)]
enum Offsets {
    Declared,
    Undeclared,
}

fn check(order: &Record) -> HandlerResult {
    validate(number(&order.text())).map(drop).map_err(HandlerError::permanent)
}

fn storing(properties: &'static str, offsets: Offsets, group: Group) -> Simulation {
    Simulation::new(async move |run| {
        let cluster = run.cluster(group.cluster(3).topic("orders", 2).topic("orders.dead", 1));
        let store = Store::<Ledger>::default();
        add_refused_writes(&run, &cluster, "orders.dead");

        let shared = store.clone();
        run.members(2, cluster.config("billing").properties(properties), move |builder, process| {
            let builder = if offsets == Offsets::Declared { builder.stores_offsets() } else { builder };
            let database = shared.through(process);
            let policy = FailurePolicy::retry(3).then(Then::DeadLetter("orders.dead".into()));

            builder.subscription(Subscription::topic("orders").on_failure(policy).handle_async(
                async move |order| {
                    database
                        .transact("store", move |ledger| ledger.store(&[order], &check))
                        .await
                        .transient()?
                },
            ))
        });

        let sent = run.inputs("orders", some_orders());
        run.finish().await;

        assert_exactly_once(&rows_in(&store.tables()), &good_numbers(&sent));
        assert_at_least_once(&letters_in(&cluster, "orders.dead"), &bad_numbers(&sent));
    })
}

recipe! {
    /// failures.md, "Waiting for a dead letter": if you store offsets yourself, call `stores_offsets`.
    stored_offsets,
    Recipe {
        simulation: |group| storing(DEFAULTS, Offsets::Declared, group),
        usual_group: Group::Bridge,
        groups: Group::has_owners,
    }
}

recipe! {
    /// exactly-once.md, "What is not covered": store the offset with the result, and call `stores_offsets`.
    stored_offsets_beside_transactions,
    Recipe {
        simulation: |group| storing(TRANSACTIONS, Offsets::Declared, group),
        usual_group: Group::Cooperative,
        groups: Group::is_broker_group,
    }
}

recipe! {
    /// failures.md, "Waiting for a dead letter": without transactions, later records always wait.
    undeclared_offsets,
    Recipe {
        simulation: |group| storing(DEFAULTS, Offsets::Undeclared, group),
        usual_group: Group::Cooperative,
        groups: Group::has_owners,
    }
}

mistake! {
    /// failures.md, "Waiting for a dead letter": with transactions, later records do not wait for a letter by default.
    an_offset_that_passes_an_aborted_letter,
    Mistake {
        wrong: storing(TRANSACTIONS, Offsets::Undeclared, Group::Cooperative),
        corrected: storing(TRANSACTIONS, Offsets::Declared, Group::Cooperative),
        damage: Damage::Lost,
        trigger: Trigger::OneOf(&["refused-writes", "kill", "aborted-transaction", "isolation", "zombie"]),
        line: "v1 seed=283221139 members=1 inputs=7,13 lost-effect-response/after/store/13/1 \
            kill/before/store/13/2 own:refused-writes/at/2368/4521",
    }
}
