//! failures.md, "Limiting the records that are given up": for a while, a release fails every record.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use kafka_troupe::status::FaultKind;
use kafka_troupe::testkit::Simulation;
use kafka_troupe::{ConsumerHandle, FailurePolicy, MarkError as _, Subscription, Then, TopicPartition};
use troupe_stories::{Store, number, orders};
use troupe_ways::Group;

use crate::harness::{Damage, Mistake, Outages, Recipe, Trigger, mistake, numbers, recipe};

const MOST_GIVEN_UP: u32 = 10;
const INSPECTION_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Clone, Copy)]
enum Policy {
    Limited,
    Unlimited,
}

/// Resumes the stopped partition once the release is repaired, until the member has ended.
async fn operate(member: &ConsumerHandle, release: &Outages, resumes: &Cell<u32>) -> anyhow::Result<()> {
    while let Ok(status) = member.status().await {
        let is_stopped = status.faults.iter().any(|fault| fault.kind == FaultKind::RecordFailed);
        if is_stopped && release.connect().is_ok() {
            resumes.set(resumes.get() + 1);
            member.resume([TopicPartition::new("orders", 0)]).await?;
        }

        tokio::time::sleep(INSPECTION_INTERVAL).await;
    }

    Ok(())
}

/// A restart or a new owner would begin the count again, so the stories have one member and no other faults.
fn skipping(policy: Policy, group: Group) -> Simulation {
    let simulation = Simulation::new(async move |run| {
        let cluster = run.cluster(group.cluster(3).topic("orders", 1));
        let rows = Store::<Vec<u64>>::default();
        let release = Outages::add_to(&run);
        let resumes = Rc::new(Cell::new(0));

        let shared_rows = rows.clone();
        let shared_resumes = Rc::clone(&resumes);
        run.processes(1, cluster.config("billing"), async move |builder, process| {
            let skips = FailurePolicy::retry(3).then(Then::Skip);
            let policy = match policy {
                Policy::Limited => skips.give_up_at_most(MOST_GIVEN_UP, 1000),
                Policy::Unlimited => skips,
            };

            let database = shared_rows.through(process);
            let running = release.clone();
            let orders = Subscription::topic("orders").on_failure(policy).handle_async(async move |record| {
                running.connect().permanent()?;

                let order = number(&record.text());
                database.transact("insert", move |rows| rows.push(order)).await.transient()
            });

            let member = builder.subscription(orders).spawn().await?;
            operate(&member, &release, &shared_resumes).await
        });

        let mut skipped = numbers(&run.inputs("orders", orders(20)));
        run.finish().await;

        // each resume begins the count again
        let limit = MOST_GIVEN_UP * (resumes.get() + 1);
        skipped.retain(|order| !rows.tables().contains(order));
        assert!(skipped.len() <= limit as usize, "{}: {skipped:?}", Damage::Lost.heading());
    });

    simulation.only([])
}

recipe! {
    /// failures.md, "Limiting the records that are given up": the eleventh record stops the partition.
    a_limit_of_ten_records,
    Recipe {
        simulation: |group| skipping(Policy::Limited, group),
        usual_group: Group::Consumer,
        groups: Group::has_owners,
    }
}

mistake! {
    /// failures.md, "Limiting the records that are given up": a bad release can fail every record.
    a_policy_without_a_limit,
    Mistake {
        wrong: skipping(Policy::Unlimited, Group::Cooperative),
        corrected: skipping(Policy::Limited, Group::Cooperative),
        damage: Damage::Lost,
        trigger: Trigger::OneOf(&["outage"]),
        line: "v1 seed=504504406 members=1 inputs=10-20 own:outage/at/5026/9109 own:outage/at/2994/5904",
    }
}
