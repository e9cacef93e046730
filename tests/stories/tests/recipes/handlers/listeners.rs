//! handlers.md, "Rebalances": a handler that only collects its records, and a listener that stores them.

use actix::prelude::*;
use kafka_troupe::messages::{BeforeReleasingPartitions, OwnershipLost};
use kafka_troupe::testkit::Run;
use kafka_troupe::{HandlerResult, Offsets, Subscription};
use troupe_stories::{Connection, Store};
use troupe_ways::{Group, Listener};

use crate::harness::{
    Damage, Mistake, Recipe, Row, Rows, Scene, TOPIC, Trigger, Variant, assert_exactly_once, insert, mistake,
    recipe,
};

#[derive(Clone, Copy, PartialEq)]
enum Commits {
    OfReleasedPartitions,
    Automatic,
}

#[derive(Clone)]
struct Collector {
    commits: Commits,
    database: Connection<Rows>,
    offsets: Offsets,
    /// The rows that the handler has collected in this process.
    collected: Store<Vec<Row>>,
}

impl Collector {
    async fn flush(&self, releasing: &BeforeReleasingPartitions) -> HandlerResult {
        let rows = self.collected.tables().clone();
        insert(&self.database, rows).await?;

        let released = releasing.partitions.iter();
        let released = released.filter_map(|(partition, next)| Some((partition.clone(), (*next)?)));
        if self.commits == Commits::OfReleasedPartitions {
            self.offsets.commit_offsets(released).await?.all()?;
        }
        Ok(())
    }

    fn forget(&self, lost: &OwnershipLost) {
        let is_lost = |row: &Row| lost.partitions.iter().any(|lost| lost.partition == row.key.partition());
        self.collected.tables().retain(|row| !is_lost(row));
    }

    fn start_listener(self) -> Addr<Listener> {
        let flushing = self.clone();
        let flush = move |releasing| {
            let collector = flushing.clone();
            Response::fut(async move {
                if let Err(error) = collector.flush(&releasing).await {
                    releasing.fail(error);
                }
            })
        };

        let forget = move |lost| self.forget(&lost);
        Listener { releasing: Box::new(flush), lost: Box::new(forget), ..Listener::default() }.start()
    }
}

impl Variant for Commits {
    async fn story(self, run: Run, group: Group) {
        let scene = Scene::<Rows>::new(run, group);

        let mut config = scene.config();
        if self != Self::Automatic {
            config = config.property("auto.commit.enable", "false");
        }

        scene.members(config, move |builder, database| {
            let collected = Store::<Vec<Row>>::default();
            let collector = Collector {
                commits: self,
                database,
                offsets: builder.offsets(),
                collected: collected.clone(),
            };

            let orders = Subscription::topic(TOPIC).handle_async(async move |record| {
                collected.tables().push(Row::of(&record));
                anyhow::Ok(())
            });
            builder.rebalance_listener(collector.start_listener()).subscription(orders)
        });

        let sent = scene.finish().await;
        assert_exactly_once(&scene.store.tables().orders(), &sent);
    }
}

recipe! {
    /// handlers.md: if only the listener stores your state, turn off automatic commits. This listener commits
    /// only the released partitions, whose handlers have finished.
    recipe,
    Recipe {
        simulation: |group| Commits::OfReleasedPartitions.simulation(group),
        usual_group: Group::Cooperative,
        groups: Group::has_owners,
    }
}

mistake! {
    /// handlers.md: automatic commits pass the records that only the listener would store.
    automatic_commits,
    Mistake {
        wrong: Commits::Automatic.simulation(Group::Cooperative),
        corrected: Commits::OfReleasedPartitions.simulation(Group::Cooperative),
        damage: Damage::Lost,
        trigger: Trigger::Any,
        line: "v1 seed=264548409 members=1 inputs=16 kill/before/insert/-/1",
    }
}
