//! state.md, "When the log changes". Nobody can store a deleted record, so only those that remain in the log are expected.

use std::time::Duration;

use kafka_troupe::Subscription;
use kafka_troupe::testkit::{Fault, Run, Simulation};
use troupe_ways::Group;

use super::snapshot_actor::{Snapshots, Storing, stored_orders};
use crate::harness::{
    Damage, Mistake, PARTITIONS, Recipe, Scene, TOPIC, Trigger, Variant, assert_none_lost,
    assert_none_repeated, mistake, orders_in, recipe,
};

/// A log changes in a story's first seconds, and an offset must be stored before that.
const FLUSH_AFTER: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, PartialEq)]
enum Change {
    Retention,
    RetentionWithLatest,
    RecreationWithTopicId,
    RecreationWithoutTopicId,
    TruncationWithStartAt,
    /// The group's offset has the evidence of a truncation.
    TruncationWithGroupOffset,
}

impl Variant for Change {
    async fn story(self, run: Run, group: Group) {
        let scene = Scene::<Snapshots>::new(run, group);

        if matches!(self, Self::RecreationWithTopicId | Self::RecreationWithoutTopicId) {
            let cluster = scene.cluster.clone();
            scene.run.fault("recreation", async move |_| {
                cluster.delete_topic(TOPIC);
                cluster.create_topic(TOPIC, PARTITIONS);
            });
        }

        let config = match self {
            Self::Retention => scene.config(),
            Self::RetentionWithLatest => scene.config().property("auto.offset.reset", "latest"),
            // on the defaults, an offset beyond the end would stop its partition
            _ => scene.config().property("auto.offset.reset", "earliest"),
        };
        let storing = match self {
            Self::RecreationWithTopicId => Storing::WithTopicId,
            Self::TruncationWithGroupOffset => Storing::IgnoringRepeats,
            _ => Storing::Snapshots,
        };
        scene.members(config, move |builder, database| {
            builder.subscription(
                storing.subscribe(Subscription::topic(TOPIC).flush_after(FLUSH_AFTER), database),
            )
        });

        scene.finish().await;

        let stored = stored_orders(&scene.store.tables());
        assert_none_lost(&stored, &orders_in(&scene.cluster, TOPIC));

        // A member that has seen the recreation ignores a start offset that would skip records, so records can repeat.
        if self != Self::RecreationWithTopicId {
            assert_none_repeated(&stored);
        }
    }

    fn configure(self, simulation: Simulation) -> Simulation {
        match self {
            Self::Retention | Self::RetentionWithLatest => simulation.with(Fault::Retention),
            Self::TruncationWithStartAt | Self::TruncationWithGroupOffset => {
                simulation.with(Fault::Truncation)
            }
            Self::RecreationWithTopicId | Self::RecreationWithoutTopicId => simulation,
        }
    }
}

recipe! {
    /// state.md: if retention has deleted the start offset, no further record is lost.
    retention,
    Recipe {
        simulation: |group| Change::Retention.simulation(group),
        usual_group: Group::Consumer,
        groups: Group::is_broker_group,
    }
}

recipe! {
    /// state.md: store `claim.topic_id()` with the offset, and compare it.
    recreation,
    Recipe {
        simulation: |group| Change::RecreationWithTopicId.simulation(group),
        usual_group: Group::Cooperative,
        groups: Group::is_broker_group,
    }
}

mistake! {
    /// guarantees.md: `auto.offset.reset` also applies to an offset that retention has deleted.
    retention_with_latest,
    Mistake {
        wrong: Change::RetentionWithLatest.simulation(Group::Cooperative),
        corrected: Change::Retention.simulation(Group::Cooperative),
        damage: Damage::Lost,
        trigger: Trigger::Any,
        line: "v1 seed=987164196 members=1 inputs=2,7 retention/at/1875/6617",
    }
}

mistake! {
    /// state.md: records can be skipped if the topic was recreated before the member started.
    recreation_without_topic_id,
    Mistake {
        wrong: Change::RecreationWithoutTopicId.simulation(Group::Cooperative),
        corrected: Change::RecreationWithTopicId.simulation(Group::Cooperative),
        damage: Damage::Lost,
        trigger: Trigger::Any,
        line: "v1 seed=661663242 members=1 inputs=2,12 own:recreation/at/4111/3677 kill/at/2495/1668",
    }
}

mistake! {
    /// state.md: after a truncation, a start offset skips the new records, or is reset so that old ones count again.
    truncation,
    Mistake {
        wrong: Change::TruncationWithStartAt.simulation(Group::Cooperative),
        corrected: Change::TruncationWithGroupOffset.simulation(Group::Cooperative),
        damage: Damage::LostOrRepeated,
        trigger: Trigger::Any,
        line: "v1 seed=547559004 members=1 inputs=3-5,8-10 truncation/at/5992/8233 kill/after/save/-/1",
    }
}
