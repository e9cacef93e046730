//! The simulation works with every way to consume, and in every kind of group.

use std::collections::BTreeSet;
use std::sync::Arc;

use kafka_troupe::testkit::{self, Cause, Fault, Simulation};
use troupe_stories::{Store, number, orders};
use troupe_ways::{Consumer, Group, Way, Work};

#[derive(Clone, Copy, PartialEq)]
enum Counting {
    EachDelivery,
    EachOrderOnce,
}

#[derive(Default)]
struct Tables {
    seen: BTreeSet<u64>,
    total: u64,
}

fn summing(way: Way, group: Group, counting: Counting) -> Simulation {
    Simulation::new(async move |run| {
        let cluster = run.cluster(way.prepare(group.cluster(1).topic("orders", 2), 2));
        let store = Store::<Tables>::default();

        let shared = store.clone();
        let count = if group == Group::None { 1 } else { 2 };
        run.processes(count, cluster.config("billing"), async move |builder, process| {
            let database = shared.through(process);
            let work: Work = Arc::new(move |records| {
                let orders: Vec<_> = records.iter().map(|record| number(&record.text())).collect();
                let database = database.clone();
                let add = move |tables: &mut Tables| {
                    for order in orders {
                        if tables.seen.insert(order) || counting == Counting::EachDelivery {
                            tables.total += order;
                        }
                    }
                };
                Box::pin(async move { Ok(database.transact("add", add).await?) })
            });

            Consumer::new(way, work).spawn(builder, "orders").await.map(drop)
        });

        let sent = run.inputs("orders", orders(8));
        run.finish().await;
        assert_eq!(store.tables().total, sent.iter().map(|order| number(&order.text())).sum::<u64>());
    })
}

/// Whether a story can tell an effect's input. That needs Troupe to poll the call, which it does not do
/// behind a mailbox or in an `AtomicResponse`.
fn names_inputs(way: Way) -> bool {
    use Way::*;

    match way {
        Mailbox | MailboxByKey | BatchMailbox | AtomicActor | GatheredActor => false,
        Closure | ByKey | ByPartition | Window | WithTimeout | OnRuntime | OnRuntimeByKey | Batches
        | GatheredClosure | GatheredReordering | Actor | WindowActor | BatchActor | PartitionActor
        | State | Supervised | SupervisedWindow | SupervisedGathered | Attached | Pull | PullBatches
        | PullWithAcks | Replies => true,
    }
}

/// Asserts that a fault at the first effect for input 1 counts an order twice, unless the handler prevents that.
#[track_caller]
fn assert_repeats(way: Way, group: Group, fault: &str) {
    let input = if names_inputs(way) { "1" } else { "-" };
    let line = format!("v1 seed=7 members=2 inputs=1-3 {fault}/add/{input}/1");

    let failure = summing(way, group, Counting::EachDelivery)
        .try_replay(&line)
        .expect_err(&format!("{way:?} {group:?}"));
    assert_eq!(failure.cause(), Cause::Check, "{way:?} in {group:?}: {failure}");

    let report = summing(way, group, Counting::EachOrderOnce).try_replay(&line).unwrap();
    assert!(report.redeliveries() > 0, "{way:?} in {group:?}: {report}");
}

/// Tests leave out what `works_in` denies, so a wrong answer would hide a combination from all of them.
#[test]
fn a_member_starts_exactly_if_its_way_works_in_its_group() {
    for group in Group::ALL {
        for way in Way::ALL {
            let started = testkit::run(async {
                let cluster = way.prepare(group.cluster(1).topic("orders", 1), 1);
                let config = cluster.config("billing").build()?;
                let consumer = Consumer::new(way, Arc::new(|_| Box::pin(async { Ok(()) })));

                consumer.spawn(cluster.builder(config), "orders").await?;
                anyhow::Ok(())
            });

            assert_eq!(started.is_ok(), way.works_in(group), "{way:?} in {group:?}: {started:?}");
        }
    }
}

#[test]
fn a_kill_can_be_aimed_in_every_way_to_consume() {
    for way in Way::ALL {
        assert_repeats(way, Group::Consumer, "kill/after");
    }
}

#[test]
fn an_outage_and_a_drop_cost_no_order_in_any_way_to_consume() {
    for way in Way::ALL {
        let input = if names_inputs(way) { "1" } else { "-" };

        for (fault, word) in [
            (Fault::EffectOutage, format!("effect-outage/before/add/{input}/1/10000")),
            (Fault::HungEffects, format!("hung-effects/before/add/{input}/1/10000")),
            (Fault::DroppedEffect, format!("dropped-effect/before/add/{input}/1")),
        ] {
            let line = format!("v1 seed=7 members=2 inputs=1-8 {word}");
            let replayed = summing(way, Group::Consumer, Counting::EachOrderOnce).try_replay(&line);

            let report = replayed.unwrap_or_else(|failure| panic!("{way:?}: {failure}"));
            assert_eq!(report.faults(fault), 1, "{way:?}: {report}");
        }
    }
}

#[test]
fn a_zombie_is_replaced_in_every_kind_of_group() {
    for group in Group::ALL {
        let fault = if group == Group::None { "kill/after" } else { "zombie/before" };
        assert_repeats(Way::Actor, group, fault);
    }
}

#[test]
fn stories_pass_in_every_kind_of_group() {
    for (group, way) in Group::ALL.into_iter().zip([Way::Closure, Way::Actor].into_iter().cycle()) {
        let report = summing(way, group, Counting::EachOrderOnce).stories(12).check();
        assert!(report.faults(Fault::Kill) > 0 && report.redeliveries() > 0, "{group:?}: {report}");
    }
}

#[test]
#[ignore = "long run: more groups"]
fn stories_pass_and_expose_a_repeat_in_every_way_and_kind_of_group() {
    for group in Group::ALL {
        for way in Way::ALL.into_iter().filter(|way| way.works_in(group)) {
            println!("{way:?} in {group:?}");
            let seed = troupe_audit::seed(1);

            summing(way, group, Counting::EachOrderOnce).seed(seed).stories(30).check();
            let failure = troupe_stories::exposes(&summing(way, group, Counting::EachDelivery).seed(seed));
            assert!(!failure.to_string().contains("not repeatable"), "{failure}");
        }
    }
}
