//! state.md, "Windows", without `close_window`: the actor emits the total, and then acknowledges the receipt.

use std::time::Duration;

use kafka_troupe::Subscription;
use kafka_troupe::testkit::Simulation;
use troupe_ways::Group;

use super::window_actor::{Closing, Variant, Windows, assert_stops_its_partition};
use crate::harness::{
    Damage, Mistake, OUTPUT, Recipe, Scene, TOPIC, Trigger, assert_at_least_once, mistake, orders_in, recipe,
};

fn windows(variant: Variant, length: Duration, flush_after: Option<Duration>, group: Group) -> Simulation {
    let windows = Windows { variant, closing: Closing::EmitAndAcknowledge, length, output_topic: OUTPUT };

    Simulation::new(async move |run| {
        let scene = Scene::<()>::new(run, group);

        scene.members(scene.config(), move |builder, _| {
            let mut orders = Subscription::topic(TOPIC);
            if let Some(age) = flush_after {
                orders = orders.flush_after(age);
            }

            let subscribed = windows.subscribe(orders, builder.output());
            builder.subscription(subscribed)
        });

        let sent = scene.finish().await;
        assert_at_least_once(&orders_in(&scene.cluster, OUTPUT), &sent);
    })
}

/// Timed faults occur in a story's first 12 s, so these windows close and are flushed among them.
fn short_windows(variant: Variant, group: Group) -> Simulation {
    windows(variant, Duration::from_secs(10), Some(Duration::from_secs(1)), group)
}

/// state.md, "Windows", with the times of the manual.
#[test]
#[ignore = "long run: more sizes"]
fn windows_of_five_minutes_pass_in_each_group() {
    let simulation = |group| windows(Variant::AsAdvised, Duration::from_secs(300), None, group);
    Recipe { simulation, usual_group: Group::Cooperative, groups: Group::has_owners }.check_in_each_group();
}

recipe! {
    /// state.md, "Windows": no commit passes a window before its total is stored.
    recipe,
    Recipe {
        simulation: |group| short_windows(Variant::AsAdvised, group),
        usual_group: Group::Cooperative,
        groups: Group::has_owners,
    }
}

recipe! {
    /// state.md, "Windows": to hand a window over whole, keep the final flush open too.
    handed_over_whole,
    Recipe {
        simulation: |group| short_windows(Variant::HandsOverWhole, group),
        usual_group: Group::Consumer,
        groups: Group::has_owners,
    }
}

/// state.md, "Windows": defer each input.
#[test]
fn inputs_that_are_not_deferred_stop_their_partition() {
    let length = Duration::from_secs(2);
    assert_stops_its_partition(windows(Variant::DefersNothing, length, None, Group::Cooperative));
}

mistake! {
    /// state.md, "The life of an actor": `Ok` acknowledges all deferred records, unless the actor keeps them open.
    not_kept_open,
    Mistake {
        wrong: short_windows(Variant::IgnoresFlushes, Group::Cooperative),
        corrected: short_windows(Variant::AsAdvised, Group::Cooperative),
        damage: Damage::Lost,
        trigger: Trigger::Any,
        line: "v1 seed=264548409 members=1 inputs=7 kill/at/9705/8895",
    }
}

mistake! {
    /// state.md, "Windows": the final flush must close the window, or keep it open.
    not_closed_at_the_end,
    Mistake {
        wrong: short_windows(Variant::IgnoresTheFinalFlush, Group::ZooKeeper),
        corrected: short_windows(Variant::AsAdvised, Group::ZooKeeper),
        damage: Damage::Lost,
        trigger: Trigger::Any,
        line: "v1 seed=595926195 members=2 inputs=3 join/at/1660/6771",
    }
}
