//! "Handlers without a group" in tables.md, and `assign` in rdkafka.md.

use std::collections::BTreeMap;

use kafka_troupe::testkit::{Run, TestCluster};
use kafka_troupe::{Builder, Record, Subscription, TopicPartition};
use kafka_troupe_proto::kafka::records::NewRecord;
use troupe_stories::{Connection, number};
use troupe_ways::Group;

use crate::harness::{
    Damage, Mistake, Recipe, Scene, TOPIC, Trigger, Variant, assert_exactly_once, mistake, recipe,
};

#[derive(Clone, Copy, PartialEq)]
enum Reader {
    Recipe,
    StoringOwnOffset,
    StartingAtTheEnd,
    ReadingUncommitted,
}

#[derive(Default)]
struct Tables {
    orders: Vec<u64>,
    /// The offset at which each partition continues.
    positions: BTreeMap<i32, i64>,
}

impl Reader {
    fn store(self, tables: &mut Tables, record: &Record) {
        let position = tables.positions.entry(record.partition()).or_default();
        if record.offset() < *position {
            return;
        }

        tables.orders.push(number(&record.text()));
        *position = if self == Self::StoringOwnOffset { record.offset() } else { record.offset() + 1 };
    }

    async fn main(self, mut builder: Builder, database: Connection<Tables>) -> anyhow::Result<()> {
        if self != Self::StartingAtTheEnd {
            let positions = database.transact("load", |tables| tables.positions.clone()).await?;
            let starts =
                positions.into_iter().map(|(partition, next)| (TopicPartition::new(TOPIC, partition), next));
            builder = builder.start_offsets(starts);
        }

        let store =
            async move |record| database.transact("store", move |tables| self.store(tables, &record)).await;
        builder.subscription(Subscription::topic(TOPIC).handle_async(store)).spawn().await?;
        Ok(())
    }
}

/// Writes an order in a transaction, and aborts that.
fn abort_an_order(cluster: &TestCluster) {
    let partition = TopicPartition::new(TOPIC, 0);
    let order = NewRecord { timestamp: 0, key: None, value: Some(b"0"), headers: &[] };

    cluster.brokers().append_in_transaction(&partition, &order);
    cluster.brokers().append_marker(&partition, false);
}

impl Variant for Reader {
    async fn story(self, run: Run, group: Group) {
        let scene = Scene::<Tables>::new(run, group);

        let cluster = scene.cluster.clone();
        scene.run.fault("aborted-order", async move |_| abort_an_order(&cluster));

        let mut config = scene.config();
        if self == Self::ReadingUncommitted {
            config = config.property("isolation.level", "read_uncommitted");
        }
        if self == Self::StartingAtTheEnd {
            config = config.property("auto.offset.reset", "latest");
        }

        // Each process reads every record, so there is only one.
        let store = scene.store.clone();
        scene.run.processes(1, config, async move |builder, process| {
            self.main(builder, store.through(process)).await
        });

        let sent = scene.finish().await;
        assert_exactly_once(&scene.store.tables().orders, &sent);
    }
}

recipe! {
    /// rdkafka.md, `assign`: store each record's offset + 1, and pass it to `start_offsets`.
    recipe,
    Recipe {
        simulation: |group| Reader::Recipe.simulation(group),
        usual_group: Group::None,
        groups: |group| group == Group::None,
    }
}

mistake! {
    /// rdkafka.md, `assign`: the stored offset is that of the next record.
    storing_own_offset,
    Mistake {
        wrong: Reader::StoringOwnOffset.simulation(Group::None),
        corrected: Reader::Recipe.simulation(Group::None),
        damage: Damage::Repeated,
        trigger: Trigger::Any,
        line: "v1 seed=264548409 members=1 inputs=14 kill/after/store/14/1",
    }
}

mistake! {
    /// tables.md: each process starts anew, by default at the end.
    starting_at_the_end,
    Mistake {
        wrong: Reader::StartingAtTheEnd.simulation(Group::None),
        corrected: Reader::Recipe.simulation(Group::None),
        damage: Damage::Lost,
        trigger: Trigger::Any,
        line: "v1 seed=502142137 members=1 inputs=3",
    }
}

mistake! {
    /// exactly-once.md: with `read_uncommitted`, handlers get the records of aborted transactions.
    reading_uncommitted,
    Mistake {
        wrong: Reader::ReadingUncommitted.simulation(Group::None),
        corrected: Reader::Recipe.simulation(Group::None),
        damage: Damage::Invented,
        trigger: Trigger::Any,
        line: "v1 seed=595926195 members=1 inputs=16 own:aborted-order/at/9215/4826",
    }
}
