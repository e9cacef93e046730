//! failures.md: mark an outage as transient and a bad record as permanent.

use std::collections::BTreeSet;
use std::time::Duration;

use kafka_troupe::testkit::Simulation;
use kafka_troupe::{FailurePolicy, MarkError as _, Subscription, Then};
use troupe_stories::{Store, number};
use troupe_ways::Group;

use crate::harness::{
    Damage, Mistake, Outages, Recipe, Trigger, assert_at_least_once, bad_numbers, good_numbers, letters_in,
    mistake, recipe, some_orders, validate,
};

#[derive(Clone, Copy, PartialEq)]
enum Variant {
    AsAdvised,
    UnmarkedErrors,
    UnmarkedTimeouts,
}

/// What a call does during an outage.
#[derive(Clone, Copy)]
enum Call {
    Fails,
    Hangs,
}

fn policy(variant: Variant) -> FailurePolicy {
    let policy = FailurePolicy::retry(3).then(Then::DeadLetter("orders.dead".into()));
    if variant == Variant::UnmarkedTimeouts { policy } else { policy.transient_timeouts() }
}

fn inserting(variant: Variant, call: Call, group: Group) -> Simulation {
    Simulation::new(async move |run| {
        let cluster = run.cluster(group.cluster(3).topic("orders", 4).topic("orders.dead", 1));
        let rows = Store::<BTreeSet<u64>>::default();
        let outages = Outages::add_to(&run);

        let shared = rows.clone();
        run.members(2, cluster.config("billing"), move |builder, process| {
            let database = shared.through(process);
            let outages = outages.clone();
            let insert = async move |amount| {
                match call {
                    Call::Fails => outages.connect()?,
                    Call::Hangs => outages.wait_for_connection().await,
                }
                anyhow::Ok(database.transact("insert", move |rows| rows.insert(amount)).await?)
            };

            let orders =
                Subscription::topic("orders").timeout(Duration::from_secs(5)).on_failure(policy(variant));
            builder.subscription(orders.handle_async(async move |record| {
                let amount = validate(number(&record.text())).permanent()?;

                let inserted = insert(amount).await;
                if variant == Variant::UnmarkedErrors {
                    inserted?;
                } else {
                    inserted.transient()?;
                }
                anyhow::Ok(())
            }))
        });

        let sent = run.inputs("orders", some_orders());
        run.finish().await;

        assert_at_least_once(&Vec::from_iter(rows.tables().clone()), &good_numbers(&sent));
        assert_at_least_once(&letters_in(&cluster, "orders.dead"), &bad_numbers(&sent));
    })
}

recipe! {
    /// failures.md: a transient error is retried until it passes, and only the bad record is a dead letter.
    an_outage_whose_calls_fail,
    Recipe {
        simulation: |group| inserting(Variant::AsAdvised, Call::Fails, group),
        usual_group: Group::None,
        groups: |_| true,
    }
}

recipe! {
    /// failures.md: with `transient_timeouts()`, a timeout uses up no retries.
    an_outage_whose_calls_hang,
    Recipe {
        simulation: |group| inserting(Variant::AsAdvised, Call::Hangs, group),
        usual_group: Group::Static,
        groups: |_| true,
    }
}

mistake! {
    /// failures.md: mark an outage as transient, or the policy gives up good records.
    an_outage_that_is_not_marked,
    Mistake {
        wrong: inserting(Variant::UnmarkedErrors, Call::Fails, Group::Cooperative),
        corrected: inserting(Variant::AsAdvised, Call::Fails, Group::Cooperative),
        damage: Damage::Lost,
        trigger: Trigger::OneOf(&["outage"]),
        line: "v1 seed=36297970 members=1 inputs=16 own:outage/at/2419/2718",
    }
}

mistake! {
    /// failures.md: without `transient_timeouts()`, each record uses up its retries on calls that hang.
    timeouts_that_are_not_transient,
    Mistake {
        wrong: inserting(Variant::UnmarkedTimeouts, Call::Hangs, Group::Cooperative),
        corrected: inserting(Variant::AsAdvised, Call::Hangs, Group::Cooperative),
        damage: Damage::Lost,
        trigger: Trigger::OneOf(&["outage"]),
        line: "v1 seed=283221139 members=1 inputs=14 own:outage/at/6987/8962",
    }
}
