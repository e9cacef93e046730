//! database.md: offsets in the transaction. The sink follows that of `examples/postgres`.

use std::collections::BTreeMap;
use std::time::Duration;

use kafka_troupe::producer::{Outgoing, Output};
use kafka_troupe::testkit::Run;
use kafka_troupe::{
    AssignedPartitions, FailurePolicy, Gather, Gathered, HandlerError, HandlerResult, Record, Subscription,
    Then, TopicPartition,
};
use tokio::time::timeout;
use troupe_stories::Connection;
use troupe_ways::Group;

use crate::harness::{
    Damage, LETTERS, Mistake, OUTPUT, Recipe, Scene, TOPIC, Trigger, Variant, assert_at_least_once,
    assert_exactly_once, mistake, orders_in, recipe,
};

const CALL_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, PartialEq)]
enum Sink {
    Recipe,
    NotIgnoringRepeats,
    TwoTransactions,
    WithOffsetsOfDeletedTopic,
    /// The recipe for a row and an event.
    Emitting,
    EmittingInTransactions,
}

#[derive(Clone, Default)]
struct Position {
    next_offset: i64,
    owner: String,
}

type Positions = BTreeMap<i32, Position>;

#[derive(Default)]
struct Tables {
    orders: Vec<u64>,
    positions: Positions,
}

impl Sink {
    /// The rows stay locked from the check of the lease to the commit, so both are one step.
    async fn claim(
        database: &Connection<Tables>,
        assigned: AssignedPartitions,
    ) -> anyhow::Result<Vec<(TopicPartition, i64)>> {
        let owner = database.process.name().to_owned();

        let claim = move |tables: &mut Tables| {
            anyhow::ensure!(!assigned.is_fenced(), "the partitions may have a new owner");

            let mut starts = Vec::new();
            for key in assigned.partitions.into_keys().filter(|key| &*key.topic == TOPIC) {
                let position = tables.positions.entry(key.partition).or_default();
                position.owner.clone_from(&owner);
                starts.push((key, position.next_offset));
            }
            Ok(starts)
        };
        database.transact("claim", claim).await?
    }

    fn emits(self) -> bool {
        matches!(self, Self::Emitting | Self::EmittingInTransactions)
    }

    /// Emits for each record that has a row, whichever delivery has written it.
    async fn emit(database: &Connection<Tables>, output: &Output, batch: &Gathered) -> HandlerResult {
        let rows = database.transact("select", |tables| tables.orders.clone()).await;
        let rows = rows.map_err(HandlerError::transient)?;

        for record in batch {
            if record.text().parse().is_ok_and(|order| rows.contains(&order)) {
                output.emit(record, Outgoing::to(OUTPUT).value(record.value()))?;
            }
        }
        Ok(())
    }

    async fn store(self, database: &Connection<Tables>, batch: &Gathered) -> HandlerResult {
        let owner = database.process.name().to_owned();
        let records = batch.to_vec();

        let store = move |tables: &mut Tables| self.write(tables, &owner, &records);
        let positions = database.transact("store", store).await.map_err(HandlerError::transient)??;

        if self == Self::TwoTransactions {
            let advance = database.transact("advance", move |tables| tables.positions.extend(positions));
            advance.await.map_err(HandlerError::transient)?;
        }
        Ok(())
    }

    /// One transaction, which changes nothing if it fails. Returns the new positions of the records' partitions.
    fn write(self, tables: &mut Tables, owner: &str, records: &[Record]) -> Result<Positions, HandlerError> {
        let mut positions = Positions::new();
        let mut orders = Vec::new();

        for record in records {
            let origin = record.origin();
            let stored = tables.positions.get(&origin.partition).cloned().unwrap_or_default();

            if stored.owner != owner {
                return Err(HandlerError::transient("the database names another owner"));
            }

            let position = positions.entry(origin.partition).or_insert(stored);
            if origin.offset < position.next_offset && self != Self::NotIgnoringRepeats {
                continue;
            }

            let order = record.text().parse();
            orders.push(order.map_err(|error| HandlerError::at(record, HandlerError::permanent(error)))?);
            position.next_offset = origin.offset + 1;
        }

        tables.orders.extend::<Vec<u64>>(orders);
        if self != Self::TwoTransactions {
            tables.positions.extend(positions.clone());
        }
        Ok(positions)
    }

    fn subscription() -> Subscription {
        let policy = FailurePolicy::retry(3).transient_timeouts().then(Then::DeadLetter(LETTERS.into()));

        Subscription::topic(TOPIC).streams(2).timeout(CALL_TIMEOUT).on_failure(policy)
    }
}

impl Variant for Sink {
    async fn story(self, run: Run, group: Group) {
        let scene = Scene::<Tables>::new(run, group);
        if self == Self::WithOffsetsOfDeletedTopic {
            scene.store.tables().positions.insert(0, Position { next_offset: 1, owner: String::new() });
        }

        let mut config = scene.config();
        if self == Self::EmittingInTransactions {
            config = config.property("troupe.exactly.once", "true");
        }

        scene.members(config, move |builder, storing| {
            let claiming = storing.clone();
            let output = self.emits().then(|| builder.output());
            let store = async move |batch| {
                self.store(&storing, &batch).await?;
                match &output {
                    Some(output) => Self::emit(&storing, output, &batch).await,
                    None => Ok(()),
                }
            };

            let gather = Gather::records(500).wait(Duration::from_millis(200));
            let builder = if self.emits() { builder.emits_for_repeats() } else { builder };
            builder
                .on_assigned(async move |assigned| {
                    timeout(CALL_TIMEOUT, Self::claim(&claiming, assigned)).await?
                })
                .subscription(Self::subscription().handle_gathered_async(gather, store))
        });

        let sent = scene.finish_with_bad_records().await;
        assert_exactly_once(&scene.store.tables().orders, &sent);

        if self == Self::EmittingInTransactions {
            assert_exactly_once(&orders_in(&scene.cluster, OUTPUT), &sent);
        } else if self.emits() {
            assert_at_least_once(&orders_in(&scene.cluster, OUTPUT), &sent);
        }
    }
}

recipe! {
    /// database.md, "A row and an event": each record has one row and at least one event.
    row_and_event,
    Recipe {
        simulation: |group| Sink::Emitting.simulation(group),
        usual_group: Group::ZooKeeper,
        groups: |group| group.has_owners() && group != Group::None,
    }
}

recipe! {
    /// database.md, "A row and an event": with transactions, each event appears once.
    row_and_event_in_transactions,
    Recipe {
        simulation: |group| Sink::EmittingInTransactions.simulation(group),
        usual_group: Group::Cooperative,
        groups: Group::is_broker_group,
    }
}

recipe! {
    /// database.md, "Offsets in the transaction": each record is stored once, and only a bad one gets a letter.
    recipe,
    Recipe {
        simulation: |group| Sink::Recipe.simulation(group),
        usual_group: Group::Consumer,
        groups: Group::has_owners,
    }
}

mistake! {
    /// database.md, "Offsets in the transaction": ignore the records before the stored offset.
    not_ignoring_repeats,
    Mistake {
        wrong: Sink::NotIgnoringRepeats.simulation(Group::Cooperative),
        corrected: Sink::Recipe.simulation(Group::Cooperative),
        damage: Damage::Repeated,
        trigger: Trigger::Any,
        line: "v1 seed=504504406 members=1 inputs=12 lost-effect-response/after/store/12/1",
    }
}

mistake! {
    /// database.md, "Offsets in the transaction": write the rows and the offsets in one transaction.
    two_transactions,
    Mistake {
        wrong: Sink::TwoTransactions.simulation(Group::ZooKeeper),
        corrected: Sink::Recipe.simulation(Group::ZooKeeper),
        damage: Damage::Repeated,
        trigger: Trigger::Any,
        line: "v1 seed=264548409 members=1 inputs=9 kill/after/store/9/1",
    }
}

mistake! {
    /// database.md, "If offsets are used again": delete the topic's rows in the table of offsets.
    offsets_of_deleted_topic,
    Mistake {
        wrong: Sink::WithOffsetsOfDeletedTopic.simulation(Group::Cooperative),
        corrected: Sink::Recipe.simulation(Group::Cooperative),
        damage: Damage::Lost,
        trigger: Trigger::Any,
        line: "v1 seed=502142137 members=1 inputs=18",
    }
}
