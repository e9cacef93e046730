//! state.md: an actor that stores its partition's state.

use kafka_troupe::testkit::Run;
use kafka_troupe::{FailurePolicy, Subscription, Then};
use troupe_ways::Group;

use super::snapshot_actor::{Snapshots, Storing, stored_orders};
use crate::harness::{
    Damage, LETTERS, Mistake, Recipe, Scene, TOPIC, Trigger, Variant, assert_exactly_once, mistake, recipe,
};

impl Variant for Storing {
    async fn story(self, run: Run, group: Group) {
        let scene = Scene::<Snapshots>::new(run, group);

        scene.members(scene.config(), move |builder, database| {
            let builder = builder.stores_offsets();
            let policy = FailurePolicy::retry(3).then(Then::DeadLetter(LETTERS.into()));
            builder.subscription(self.subscribe(Subscription::topic(TOPIC).on_failure(policy), database))
        });

        let sent = scene.finish_with_bad_records().await;
        assert_exactly_once(&stored_orders(&scene.store.tables()), &sent);
    }
}

recipe! {
    /// state.md: store the state with its offset, and restore both with `start_at`.
    snapshots,
    Recipe {
        simulation: |group| Storing::Snapshots.simulation(group),
        usual_group: Group::Cooperative,
        groups: Group::has_owners,
    }
}

recipe! {
    /// state.md: make the transaction depend on the offset that the actor last stored.
    conditional_changes,
    Recipe {
        simulation: |group| Storing::ConditionalChanges.simulation(group),
        usual_group: Group::ZooKeeper,
        groups: Group::has_owners,
    }
}

mistake! {
    /// state.md: without `start_at`, the actor may see records again.
    without_start_at,
    Mistake {
        wrong: Storing::WithoutStartAt.simulation(Group::Consumer),
        corrected: Storing::Snapshots.simulation(Group::Consumer),
        damage: Damage::Repeated,
        trigger: Trigger::Any,
        line: "v1 seed=264548409 members=1 inputs=12,14 kill/before/save/-/2",
    }
}

mistake! {
    /// state.md: store the state and its offset in one transaction.
    offset_apart,
    Mistake {
        wrong: Storing::OffsetApart.simulation(Group::Cooperative),
        corrected: Storing::Snapshots.simulation(Group::Cooperative),
        damage: Damage::Repeated,
        trigger: Trigger::Any,
        line: "v1 seed=264548409 members=1 inputs=18 lost-effect-response/after/save/-/1",
    }
}

mistake! {
    /// state.md: let the store tolerate a late flush.
    unconditional_changes,
    Mistake {
        wrong: Storing::UnconditionalChanges.simulation(Group::Cooperative),
        corrected: Storing::ConditionalChanges.simulation(Group::Cooperative),
        damage: Damage::Repeated,
        trigger: Trigger::Any,
        line: "v1 seed=665792696 members=1 inputs=12-14 failed-effect/before/save/-/1 zombie/before/save/-/4",
    }
}

mistake! {
    /// state.md: return an error only if the record has left the state unchanged.
    error_after_change,
    Mistake {
        wrong: Storing::CallAfterChange.simulation(Group::ZooKeeper),
        corrected: Storing::CallBeforeChange.simulation(Group::ZooKeeper),
        damage: Damage::Repeated,
        trigger: Trigger::Any,
        line: "v1 seed=85295033 members=1 inputs=18 lost-effect-response/after/call/18/1",
    }
}
