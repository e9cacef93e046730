//! failures.md: mark an outage as transient and a bad record as permanent.

use std::collections::BTreeSet;
use std::time::Duration;

use kafka_troupe::testkit::{Fault, Simulation};
use kafka_troupe::{FailurePolicy, MarkError as _, Subscription, Then};
use troupe_stories::{Store, number, orders};
use troupe_ways::Group;

use crate::harness::{
    Damage, Mistake, Recipe, Trigger, assert_at_least_once, bad_numbers, good_numbers, letters_in, mistake,
    numbers, recipe, some_orders, validate,
};

#[derive(Clone, Copy, PartialEq)]
enum Variant {
    AsAdvised,
    UnmarkedErrors,
    UnmarkedTimeouts,
}

fn policy(variant: Variant) -> FailurePolicy {
    let policy = FailurePolicy::retry(3).then(Then::DeadLetter("orders.dead".into()));
    if variant == Variant::UnmarkedTimeouts { policy } else { policy.transient_timeouts() }
}

fn inserting(variant: Variant, group: Group) -> Simulation {
    Simulation::new(async move |run| {
        let cluster = run.cluster(group.cluster(3).topic("orders", 4).topic("orders.dead", 1));
        let rows = Store::<BTreeSet<u64>>::default();

        let shared = rows.clone();
        run.members(2, cluster.config("billing"), move |builder, process| {
            let database = shared.through(process);
            let insert = async move |amount| {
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
    /// failures.md: a transient error is retried until it passes, and only the bad record is a dead letter. With
    /// `transient_timeouts()`, a timeout uses up no retries either.
    an_outage_whose_calls_fail_or_hang,
    Recipe {
        simulation: |group| inserting(Variant::AsAdvised, group),
        usual_group: Group::Static,
        groups: |_| true,
    }
}

mistake! {
    /// failures.md: mark an outage as transient, or the policy gives up good records.
    an_outage_that_is_not_marked,
    Mistake {
        wrong: inserting(Variant::UnmarkedErrors, Group::Cooperative),
        corrected: inserting(Variant::AsAdvised, Group::Cooperative),
        damage: Damage::Lost,
        trigger: Trigger::OneOf(&["effect-outage"]),
        line: "v1 seed=36297970 members=1 inputs=16 effect-outage/before/insert/16/1/1000",
    }
}

mistake! {
    /// failures.md: without `transient_timeouts()`, each record uses up its retries on calls that hang.
    timeouts_that_are_not_transient,
    Mistake {
        wrong: inserting(Variant::UnmarkedTimeouts, Group::Cooperative),
        corrected: inserting(Variant::AsAdvised, Group::Cooperative),
        damage: Damage::Lost,
        trigger: Trigger::OneOf(&["hung-effects"]),
        line: "v1 seed=283221139 members=1 inputs=14 hung-effects/before/insert/14/1/30000",
    }
}

/// More than an outage of an hour costs.
const MOST_GIVEN_UP: usize = 13;

/// A restart or a new owner would begin anew, so the stories have one member and no fault but the outage.
fn without_marks(policy: FailurePolicy, group: Group) -> Simulation {
    let simulation = Simulation::new(async move |run| {
        let cluster = run.cluster(group.cluster(3).topic("orders", 4));
        let rows = Store::<BTreeSet<u64>>::default();

        let (shared, policy) = (rows.clone(), policy.clone().then(Then::Skip));
        run.members(1, cluster.config("billing"), move |builder, process| {
            let database = shared.through(process);
            let orders =
                Subscription::topic("orders").timeout(Duration::from_secs(2)).on_failure(policy.clone());

            builder.subscription(orders.handle_async(async move |record| {
                let order = number(&record.text());
                database.transact("insert", move |rows| rows.insert(order)).await.map(drop)
            }))
        });

        let mut skipped = numbers(&run.inputs("orders", orders(40)));
        run.finish().await;

        skipped.retain(|order| !rows.tables().contains(order));
        assert!(skipped.len() <= MOST_GIVEN_UP, "{}: {skipped:?}", Damage::Lost.heading());
    });

    simulation.only([Fault::EffectOutage, Fault::HungEffects])
}

recipe! {
    /// failures.md, "An outage that is not marked": giving up slows down, so the backlog survives.
    an_outage_without_marks_costs_few_records,
    Recipe {
        simulation: |group| without_marks(FailurePolicy::retry(3), group),
        usual_group: Group::Cooperative,
        groups: |_| true,
    }
}

mistake! {
    /// failures.md, "An outage that is not marked": `give_up_at_once()` turns the rule off.
    giving_up_at_once,
    Mistake {
        wrong: without_marks(FailurePolicy::retry(3).give_up_at_once(), Group::Cooperative),
        corrected: without_marks(FailurePolicy::retry(3), Group::Cooperative),
        damage: Damage::Lost,
        trigger: Trigger::OneOf(&["effect-outage"]),
        line: "v1 seed=1 members=1 inputs=1-40 effect-outage/before/insert/1/1/60000",
    }
}
