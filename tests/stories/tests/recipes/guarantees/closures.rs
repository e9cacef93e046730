//! guarantees.md, and "Concurrency" in handlers.md: a closure that stores each record.

use kafka_troupe::testkit::Run;
use kafka_troupe::{HandlerResult, InFlight, Offsets, Record, Subscription};
use troupe_stories::Connection;
use troupe_ways::Group;

use crate::harness::{
    Damage, Mistake, Recipe, Row, Rows, Scene, TOPIC, Trigger, Variant, assert_exactly_once, assert_in_order,
    insert, mistake, recipe,
};

#[derive(Clone, Copy, PartialEq)]
enum Closure {
    Upsert,
    AppendWithCommitAfterEach,
    AppendUnlessFenced,
    ByPartition,
    ByKey,
    Window,
    CommitAfterWrite,
    CommitAfterWriteByKey,
    CommitBeforeWrite,
}

impl Closure {
    async fn handle(self, database: &Connection<Rows>, offsets: &Offsets, record: Record) -> HandlerResult {
        let row = Row::of(&record);

        match self {
            Self::Upsert | Self::ByPartition | Self::ByKey | Self::Window => {
                insert(database, vec![row]).await?;
            }
            Self::AppendUnlessFenced if record.is_fenced() => return Err("the partition has moved".into()),
            Self::AppendWithCommitAfterEach | Self::AppendUnlessFenced => {
                database.transact("insert", move |table| table.append(row)).await?;
            }
            Self::CommitAfterWrite | Self::CommitAfterWriteByKey => {
                insert(database, vec![row]).await?;
                offsets.commit_record(&record).await?;
            }
            Self::CommitBeforeWrite => {
                offsets.commit_record(&record).await?;
                insert(database, vec![row]).await?;
            }
        }

        Ok(())
    }

    fn subscription(self) -> Subscription {
        let orders = Subscription::topic(TOPIC);

        match self {
            Self::ByPartition => orders.in_flight(InFlight::by_partition(16)),
            Self::ByKey | Self::CommitAfterWriteByKey => orders.streams(2).in_flight(InFlight::by_key(16)),
            Self::Window => orders.streams(2).in_flight(InFlight::window(16)),
            _ => orders,
        }
    }
}

impl Variant for Closure {
    async fn story(self, run: Run, group: Group) {
        let scene = Scene::<Rows>::new(run, group);

        let mut config = scene.config();
        if matches!(self, Self::CommitAfterWrite | Self::CommitAfterWriteByKey | Self::CommitBeforeWrite) {
            config = config.property("auto.commit.enable", "false");
        }

        scene.members(config, move |mut builder, database| {
            if self == Self::AppendWithCommitAfterEach {
                builder = builder.commit_after(1);
            }

            let offsets = builder.offsets();
            let handle = async move |record| self.handle(&database, &offsets, record).await;
            builder.subscription(self.subscription().handle_async(handle))
        });

        let sent = scene.finish().await;
        let stored = scene.store.tables().orders();
        assert_exactly_once(&stored, &sent);
        assert_in_order(&stored);
    }
}

recipe! {
    /// guarantees.md: with its origin as the key, a redelivered record overwrites its own row.
    upsert,
    Recipe {
        simulation: |group| Closure::Upsert.simulation(group),
        usual_group: Group::ZooKeeper,
        groups: Group::has_owners,
    }
}

recipe! {
    /// handlers.md, "Concurrency": `InFlight::by_partition` keeps each partition, and so each key, in order.
    by_partition,
    Recipe {
        simulation: |group| Closure::ByPartition.simulation(group),
        usual_group: Group::ZooKeeper,
        groups: Group::has_owners,
    }
}

recipe! {
    /// handlers.md, "Concurrency": `InFlight::by_key` keeps each key in order.
    by_key,
    Recipe {
        simulation: |group| Closure::ByKey.simulation(group),
        usual_group: Group::Consumer,
        groups: Group::has_owners,
    }
}

recipe! {
    /// guarantees.md, "Committing", and `commit_message` in rdkafka.md: a handler commits its own record.
    commit_after_write,
    Recipe {
        simulation: |group| Closure::CommitAfterWrite.simulation(group),
        usual_group: Group::Cooperative,
        groups: Group::has_owners,
    }
}

recipe! {
    /// guarantees.md, "Committing": `commit_record` passes no record of another call that is still running.
    commit_after_write_by_key,
    Recipe {
        simulation: |group| Closure::CommitAfterWriteByKey.simulation(group),
        usual_group: Group::Cooperative,
        groups: Group::has_owners,
    }
}

mistake! {
    /// guarantees.md, "Redelivery": records repeat even with `commit_after(1)`.
    append_with_commit_after_each,
    Mistake {
        wrong: Closure::AppendWithCommitAfterEach.simulation(Group::Cooperative),
        corrected: Closure::Upsert.simulation(Group::Cooperative),
        damage: Damage::Repeated,
        trigger: Trigger::Any,
        line: "v1 seed=264548409 members=1 inputs=8 kill/after/insert/8/1",
    }
}

mistake! {
    /// guarantees.md, "One reader per partition": a check of the lease does not make a repeat harmless.
    append_unless_fenced,
    Mistake {
        wrong: Closure::AppendUnlessFenced.simulation(Group::ZooKeeper),
        corrected: Closure::Upsert.simulation(Group::ZooKeeper),
        damage: Damage::Repeated,
        trigger: Trigger::Any,
        line: "v1 seed=264548409 members=1 inputs=14 kill/after/insert/14/1",
    }
}

mistake! {
    /// handlers.md, "Concurrency": `InFlight::window` keeps no order.
    window,
    Mistake {
        wrong: Closure::Window.simulation(Group::Cooperative),
        corrected: Closure::ByKey.simulation(Group::Cooperative),
        damage: Damage::Reordered,
        trigger: Trigger::Any,
        line: "v1 seed=264548409 members=1 inputs=1,6",
    }
}

mistake! {
    /// guarantees.md, "Committing": `commit_record` commits a record even while it is being handled.
    commit_before_write,
    Mistake {
        wrong: Closure::CommitBeforeWrite.simulation(Group::Consumer),
        corrected: Closure::CommitAfterWrite.simulation(Group::Consumer),
        damage: Damage::Lost,
        trigger: Trigger::Any,
        line: "v1 seed=264548409 members=1 inputs=7 kill/before/insert/7/1",
    }
}
