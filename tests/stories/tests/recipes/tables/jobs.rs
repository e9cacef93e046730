//! "Jobs" and "Catching up" in tables.md. The simulation starts a job again whenever it ends, as a scheduler would.

use std::sync::Arc;
use std::time::Duration;

use kafka_troupe::testkit::Run;
use kafka_troupe::{Builder, ConsumerHandle, HandlerResult, Subscription};
use tokio::sync::Mutex;
use troupe_stories::{Connection, Store, number};
use troupe_ways::Group;

use crate::harness::{
    Damage, Mistake, Recipe, Row, Rows, Scene, TOPIC, Trigger, Variant, assert_exactly_once,
    assert_none_lost, insert, mistake, recipe,
};

#[derive(Clone, Copy, PartialEq)]
enum Export {
    RunToEnd,
    StartingAtTheEnd,
    EndingWhenCaughtUp,
    FlushingAndCommitting,
    StoringThenCommitting,
    UnlockingBeforeCommit,
    CommittingThenStoring,
}

/// The rows that the handler has collected. It waits while they are locked.
type Buffer = Arc<Mutex<Vec<Row>>>;

/// What one successful job has promised, and what was stored when it ended.
struct Success {
    existing: Vec<u64>,
    stored: Vec<u64>,
}

impl Export {
    fn has_manual_commits(self) -> bool {
        matches!(
            self,
            Self::FlushingAndCommitting
                | Self::StoringThenCommitting
                | Self::UnlockingBeforeCommit
                | Self::CommittingThenStoring
        )
    }

    async fn run(self, builder: Builder, database: Connection<Rows>) -> anyhow::Result<()> {
        if self.has_manual_commits() {
            return self.run_buffering(builder, database).await;
        }

        let store = async move |record| insert(&database, vec![Row::of(&record)]).await;
        let member = builder.subscription(Subscription::topic(TOPIC).handle_async(store)).spawn().await?;

        if self == Self::EndingWhenCaughtUp {
            member.caught_up().await?;
            member.shutdown().await;
        } else {
            member.run_to_end().await?;
        }
        Ok(())
    }

    async fn run_buffering(self, builder: Builder, database: Connection<Rows>) -> anyhow::Result<()> {
        let buffer = Buffer::default();

        let filled = buffer.clone();
        let orders = Subscription::topic(TOPIC).handle_async(async move |record| {
            filled.lock().await.push(Row::of(&record));
            anyhow::Ok(())
        });
        let member = builder.subscription(orders).spawn().await?;

        let committer = member.clone();
        let job = member.job().within(Duration::from_secs(3600));
        job.commit_with(move || self.commit(committer.clone(), database.clone(), buffer.clone()))
            .run()
            .await?;
        Ok(())
    }

    async fn commit(
        self,
        member: ConsumerHandle,
        database: Connection<Rows>,
        buffer: Buffer,
    ) -> HandlerResult {
        if self == Self::FlushingAndCommitting {
            let flush = || async {
                let rows = buffer.lock().await.clone();
                insert(&database, rows.clone()).await?;
                buffer.lock().await.drain(..rows.len());
                HandlerResult::Ok(())
            };

            member.offsets().flush_and_commit(flush).await?.all()?;
            return Ok(());
        }

        if self == Self::CommittingThenStoring {
            member.commit().await?.all()?;
        }

        let mut locked = buffer.lock().await;
        let rows = std::mem::take(&mut *locked);
        if self == Self::UnlockingBeforeCommit {
            drop(locked);
        }
        insert(&database, rows).await?;

        if self != Self::CommittingThenStoring {
            member.commit().await?.all()?;
        }
        Ok(())
    }
}

impl Variant for Export {
    async fn story(self, run: Run, group: Group) {
        let scene = Scene::<Rows>::new(run, group);
        let successes = Store::<Vec<Success>>::default();

        let mut config = scene.config();
        if self == Self::StartingAtTheEnd {
            config = config.property("auto.offset.reset", "latest");
        }
        if self.has_manual_commits() {
            config = config.property("enable.auto.commit", "false");
        }

        let cluster = scene.cluster.clone();
        let store = scene.store.clone();
        let noted = successes.clone();
        scene.processes(config, async move |builder, database| {
            let existing = cluster.records(TOPIC).iter().map(|record| number(&record.text())).collect();
            self.run(builder, database).await?;

            noted.tables().push(Success { existing, stored: store.tables().orders() });
            Ok(())
        });

        let sent = scene.finish().await;
        assert_exactly_once(&scene.store.tables().orders(), &sent);
        for success in successes.tables().iter() {
            assert_none_lost(&success.stored, &success.existing);
        }
    }
}

recipe! {
    /// tables.md, "Jobs": when a job succeeds, the group has handled all that existed at its start.
    run_to_end,
    Recipe {
        simulation: |group| Export::RunToEnd.simulation(group),
        usual_group: Group::Cooperative,
        groups: Group::has_owners,
    }
}

recipe! {
    /// tables.md, "A deadline and manual commits": use `flush_and_commit`.
    flushing_and_committing,
    Recipe {
        simulation: |group| Export::FlushingAndCommitting.simulation(group),
        usual_group: Group::Cooperative,
        groups: Group::has_owners,
    }
}

recipe! {
    /// The control of `unlocking_before_commit`: while the buffer is locked, no record can overtake a `commit`.
    storing_then_committing,
    Recipe {
        simulation: |group| Export::StoringThenCommitting.simulation(group),
        usual_group: Group::Consumer,
        groups: Group::has_owners,
    }
}

mistake! {
    /// rdkafka.md: with `auto.offset.reset=latest`, a job without offsets skips the existing records.
    starting_at_the_end,
    Mistake {
        wrong: Export::StartingAtTheEnd.simulation(Group::Cooperative),
        corrected: Export::RunToEnd.simulation(Group::Cooperative),
        damage: Damage::Lost,
        trigger: Trigger::Any,
        line: "v1 seed=502142137 members=1 inputs=3",
    }
}

mistake! {
    /// tables.md, "Catching up": in a group, `caught_up` does not mean that a topic is finished.
    ending_when_caught_up,
    Mistake {
        wrong: Export::EndingWhenCaughtUp.simulation(Group::Cooperative),
        corrected: Export::RunToEnd.simulation(Group::Cooperative),
        damage: Damage::Lost,
        trigger: Trigger::Any,
        line: "v1 seed=502142137 members=2 inputs=1-3",
    }
}

mistake! {
    /// tables.md, "A deadline and manual commits": first store whatever the handlers have buffered.
    committing_then_storing,
    Mistake {
        wrong: Export::CommittingThenStoring.simulation(Group::Cooperative),
        corrected: Export::FlushingAndCommitting.simulation(Group::Cooperative),
        damage: Damage::Lost,
        trigger: Trigger::Any,
        line: "v1 seed=504504406 members=1 inputs=3 failed-effect/before/insert/-/1",
    }
}

mistake! {
    /// tables.md, "A deadline and manual commits": a plain `commit` covers a record that arrived during the write.
    unlocking_before_commit,
    Mistake {
        wrong: Export::UnlockingBeforeCommit.simulation(Group::Consumer),
        corrected: Export::FlushingAndCommitting.simulation(Group::Consumer),
        damage: Damage::Lost,
        trigger: Trigger::Any,
        line: "v1 seed=504504406 members=1 inputs=15 late-effect/before/insert/-/1",
    }
}
