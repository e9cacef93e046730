//! share-groups.md: jobs of a queue.

use std::collections::BTreeMap;
use std::time::Duration;

use kafka_troupe::testkit::{Fault, Simulation};
use kafka_troupe::{FailurePolicy, InFlight, MarkError as _, Record, Subscribed, Subscription, Then};
use troupe_stories::{Store, number};
use troupe_ways::Group;

use crate::harness::{
    BAD_ORDER, Damage, Mistake, Recipe, Trigger, assert_at_least_once, assert_exactly_once, assert_latest,
    bad_numbers, customer_of, good_numbers, letters_in, mistake, recipe, some_orders, validate,
};

fn jobs(work: impl AsyncFn(Record) -> anyhow::Result<()> + Send + Sync + 'static) -> Subscribed {
    Subscription::topic("jobs")
        .in_flight(InFlight::window(32))
        .timeout(Duration::from_secs(15))
        .on_failure(FailurePolicy::retry(3).transient_timeouts().then(Then::DeadLetter("jobs.dead".into())))
        .handle_async(work)
}

#[derive(Clone, Copy, PartialEq)]
enum Variant {
    AsAdvised,
    NotIdempotent,
    /// Lets each job overwrite the customer's latest.
    ReliesOnOrder,
}

#[derive(Default)]
struct Tables {
    done: Vec<u64>,
    /// The last job of each customer.
    latest: BTreeMap<u64, u64>,
}

impl Tables {
    fn finish(&mut self, variant: Variant, job: u64) {
        if variant != Variant::NotIdempotent && self.done.contains(&job) {
            return;
        }
        self.done.push(job);

        let latest = self.latest.entry(customer_of(job)).or_default();
        if variant == Variant::ReliesOnOrder || job > *latest {
            *latest = job;
        }
    }
}

fn working(variant: Variant, group: Group) -> Simulation {
    Simulation::new(async move |run| {
        let cluster = run.cluster(group.cluster(3).topic("jobs", 2).topic("jobs.dead", 1));
        let store = Store::<Tables>::default();

        let shared = store.clone();
        run.members(2, cluster.config("workers"), move |builder, process| {
            let database = shared.through(process);
            builder.subscription(jobs(async move |record| {
                let job = validate(number(&record.text())).permanent()?;
                Ok(database
                    .transact("finish", move |tables| tables.finish(variant, job))
                    .await
                    .transient()?)
            }))
        });

        let mut sent = run.inputs("jobs", some_orders());
        run.finish().await;

        let tables = store.tables();
        assert_exactly_once(&tables.done, &good_numbers(&sent));
        assert_at_least_once(&letters_in(&cluster, "jobs.dead"), &bad_numbers(&sent));

        sent.retain(|job| number(&job.text()) != BAD_ORDER);
        assert_latest(&tables.latest, &sent);
    })
}

recipe! {
    /// share-groups.md: an idempotent handler finishes each job once, and the bad one is a dead letter.
    idempotent_jobs,
    Recipe {
        simulation: |group| working(Variant::AsAdvised, group),
        usual_group: Group::Share,
        groups: |group| group == Group::Share,
    }
}

mistake! {
    /// share-groups.md, "The guarantees are weaker": two handlers can have one record.
    a_handler_that_is_not_idempotent,
    Mistake {
        wrong: working(Variant::NotIdempotent, Group::Share),
        corrected: working(Variant::AsAdvised, Group::Share),
        damage: Damage::Repeated,
        trigger: Trigger::OneOf(&[
            "kill", "zombie", "late-effect", "lost-effect-response", "isolation", "broker-outage",
        ]),
        line: "v1 seed=264548409 members=2 inputs=1,4 kill/before/finish/4/1",
    }
}

mistake! {
    /// share-groups.md, "The guarantees are weaker": there is no order, not even for one key.
    a_handler_that_relies_on_order,
    Mistake {
        wrong: working(Variant::ReliesOnOrder, Group::Share),
        corrected: working(Variant::AsAdvised, Group::Share),
        damage: Damage::Wrong,
        trigger: Trigger::OneOf(&["late-effect", "failed-effect", "zombie", "kill"]),
        line: "v1 seed=504504406 members=1 inputs=1,6 late-effect/before/finish/1/1",
    }
}

/// The bad job ends its process at each delivery. Any other fault could cost a good job, so the stories have
/// none.
fn crashing(delivery_limit: &'static str, group: Group) -> Simulation {
    let simulation = Simulation::new(async move |run| {
        let cluster = run.cluster(group.cluster(3).topic("jobs", 1).topic("jobs.dead", 1));
        cluster.brokers().set_group_config("workers", &[("share.delivery.count.limit", delivery_limit)]);
        let done = Store::<Vec<u64>>::default();

        let shared = done.clone();
        run.members(2, cluster.config("workers"), move |builder, process| {
            let database = shared.through(process);
            builder.subscription(jobs(async move |record| {
                let job = number(&record.text());
                if job == BAD_ORDER {
                    database.process.kill();
                }

                Ok(database.transact("finish", move |done| done.push(job)).await.transient()?)
            }))
        });

        let sent = run.inputs("jobs", some_orders());
        run.finish().await;
        assert_at_least_once(&done.tables(), &good_numbers(&sent));
        if delivery_limit == "5" {
            assert_at_least_once(&letters_in(&cluster, "jobs.dead"), &bad_numbers(&sent));
        }
    });

    simulation.only([])
}

recipe! {
    /// share-groups.md, "A record that crashes its worker": the good jobs succeed, and the fatal one becomes
    /// a dead letter.
    a_job_that_crashes_its_worker,
    Recipe {
        simulation: |group| crashing("5", group),
        usual_group: Group::Share,
        groups: |group| group == Group::Share,
    }
}

mistake! {
    /// share-groups.md, "A record that crashes its worker": with a limit of 2, the jobs behind the fatal one
    /// are dropped.
    a_limit_of_two_deliveries,
    Mistake {
        wrong: crashing("2", Group::Share),
        corrected: crashing("5", Group::Share),
        damage: Damage::Lost,
        trigger: Trigger::NoFault,
        line: "v1 seed=85295033 members=2 inputs=7-8",
    }
}

/// share-groups.md, "A record that crashes its worker": the fatal job waits while a good one is retried.
#[test]
fn a_short_outage_does_not_let_the_fatal_job_take_a_good_one_with_it() {
    let outage: String = (1..=6).map(|ordinal| format!(" failed-effect/before/finish/4/{ordinal}")).collect();

    let report =
        crashing("5", Group::Share).replay(&format!("v1 seed=310295709 members=1 inputs=4,7{outage}"));
    assert_eq!(report.faults(Fault::FailedEffect), 6, "{report}");
}
