//! state.md, "Windows": defer each input, emit the total, and then acknowledge the last receipt.

use std::time::Duration;

use kafka_troupe::Subscription;
use kafka_troupe::testkit::Simulation;
use troupe_ways::Group;

use super::window_actor::{Closing, Variant, Windows, assert_stops_its_partition};
use crate::harness::{
    Damage, Mistake, Recipe, Trigger, add_refused_writes, add_rejected_records, assert_at_least_once,
    assert_exactly_once, mistake, numbers, orders_in, recipe, some_orders,
};

#[derive(Clone, Copy)]
struct Timing {
    window: Duration,
    flush_after: Duration,
}

/// The times of the manual.
const MINUTES: Timing = Timing { window: Duration::from_secs(300), flush_after: Duration::from_secs(60) };
/// Most timed faults begin within 12 s, so these windows close and are flushed among them.
const SECONDS: Timing = Timing { window: Duration::from_secs(4), flush_after: Duration::from_secs(1) };

#[derive(Clone, Copy, PartialEq)]
enum Guarantee {
    AtLeastOnce,
    ExactlyOnce,
}

fn windows(variant: Variant, timing: Timing, guarantee: Guarantee, group: Group) -> Simulation {
    Simulation::new(async move |run| {
        let cluster = run.cluster(group.cluster(3).topic("clicks", 2).topic("counts", 1));
        add_refused_writes(&run, &cluster, "counts");
        add_rejected_records(&run, &cluster, "counts");

        let has_transactions = guarantee == Guarantee::ExactlyOnce;
        let config = cluster.config("windows").property("troupe.exactly.once", &has_transactions.to_string());

        run.members(2, config, move |builder, _| {
            let windows = Windows {
                variant,
                closing: Closing::CloseWindow,
                length: timing.window,
                output_topic: "counts",
            };
            let clicks = Subscription::topic("clicks").flush_after(timing.flush_after);

            let subscribed = windows.subscribe(clicks, builder.output());
            builder.subscription(subscribed)
        });

        let sent = run.inputs("clicks", some_orders());
        run.finish().await;

        let counted = orders_in(&cluster, "counts");
        match guarantee {
            Guarantee::AtLeastOnce => assert_at_least_once(&counted, &numbers(&sent)),
            Guarantee::ExactlyOnce => assert_exactly_once(&counted, &numbers(&sent)),
        }
    })
}

/// The faults after which an open window, or its total, is gone.
const WINDOW_LOSSES: &[&str] =
    &["kill", "aborted-transaction", "isolation", "refused-writes", "rejected-records"];

fn short_windows(variant: Variant) -> Simulation {
    windows(variant, SECONDS, Guarantee::ExactlyOnce, Group::Cooperative)
}

recipe! {
    /// state.md, "Windows": no commit passes a window before its total is stored.
    windows_of_five_minutes,
    Recipe {
        simulation: |group| windows(Variant::AsAdvised, MINUTES, Guarantee::AtLeastOnce, group),
        usual_group: Group::Cooperative,
        groups: Group::has_owners,
    }
}

recipe! {
    /// exactly-once.md, "State and windows": each record is in exactly one total, and a rejected total costs no record.
    windows_in_transactions,
    Recipe {
        simulation: |group| windows(Variant::AsAdvised, SECONDS, Guarantee::ExactlyOnce, group),
        usual_group: Group::Consumer,
        groups: Group::is_broker_group,
    }
}

recipe! {
    /// state.md, "Windows": to hand a window over whole, keep the final flush open too.
    windows_that_are_handed_over_whole,
    Recipe {
        simulation: |group| windows(Variant::HandsOverWhole, SECONDS, Guarantee::AtLeastOnce, group),
        usual_group: Group::ZooKeeper,
        groups: Group::has_owners,
    }
}

/// state.md, "Windows": defer each input.
#[test]
fn inputs_that_are_not_deferred_stop_their_partition() {
    assert_stops_its_partition(short_windows(Variant::DefersNothing));
}

/// state.md, "Windows": emit the total, and only then acknowledge the last receipt.
#[test]
fn a_receipt_before_its_total_stops_its_partition() {
    assert_stops_its_partition(short_windows(Variant::AcknowledgesBeforeEmitting));
}

mistake! {
    /// state.md, "The life of an actor": a flush acknowledges all deferred records, unless the actor keeps them open.
    a_flush_that_is_not_kept_open,
    Mistake {
        wrong: short_windows(Variant::IgnoresFlushes),
        corrected: short_windows(Variant::AsAdvised),
        damage: Damage::Lost,
        trigger: Trigger::OneOf(WINDOW_LOSSES),
        line: "v1 seed=264548409 members=1 inputs=8 kill/at/1908/4632",
    }
}

mistake! {
    /// failures.md, "Rejected totals": `discard_rejected_totals` drops a total, and commits its records.
    a_discarded_total,
    Mistake {
        wrong: short_windows(Variant::DiscardsRejectedTotals),
        corrected: short_windows(Variant::AsAdvised),
        damage: Damage::Lost,
        trigger: Trigger::OneOf(&["rejected-records"]),
        line: "v1 seed=595926195 members=1 inputs=16 own:rejected-records/at/2944/3482",
    }
}
