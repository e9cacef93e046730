//! database.md: offsets in the transaction. The sink follows that of `examples/postgres`.

use std::collections::BTreeMap;
use std::time::Duration;

use kafka_troupe::producer::{Outgoing, Output};
use kafka_troupe::testkit::Run;
use kafka_troupe::{
    AssignedPartitions, FailurePolicy, Gather, Gathered, HandlerError, HandlerResult, MarkError as _, Record,
    Subscription, Then, TopicPartition,
};
use tokio::time::timeout;
use troupe_stories::Connection;
use troupe_ways::{Group, Ledger};

use crate::harness::{
    Damage, LETTERS, Mistake, OUTPUT, Recipe, Scene, TOPIC, Trigger, Variant, assert_at_least_once,
    assert_exactly_once, mistake, orders_in, recipe, rows_in,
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

/// The rows stay locked from the check of the lease to the commit, so both are one step.
async fn claim(
    database: &Connection<Ledger>,
    assigned: AssignedPartitions,
) -> Result<BTreeMap<TopicPartition, i64>, HandlerError> {
    let owner = database.process.name().to_owned();
    database.transact("claim", move |ledger| ledger.claim(&owner, &assigned)).await?
}

fn validate(record: &Record) -> HandlerResult {
    let order = record.text().parse::<u64>();
    order.map(drop).map_err(|error| HandlerError::at(record, HandlerError::permanent(error)))
}

impl Sink {
    fn emits(self) -> bool {
        matches!(self, Self::Emitting | Self::EmittingInTransactions)
    }

    /// Emits for each record that has a row, whichever delivery has written it.
    async fn emit(database: &Connection<Ledger>, output: &Output, batch: &Gathered) -> HandlerResult {
        let mut records = batch.to_vec();
        let select = move |ledger: &mut Ledger| {
            records.retain(|record| ledger.has_row(record));
            records
        };

        for record in database.transact("select", select).await.transient()? {
            output.emit(&record, Outgoing::to(OUTPUT).value(record.value()))?;
        }
        Ok(())
    }

    async fn store(self, database: &Connection<Ledger>, batch: &Gathered) -> HandlerResult {
        let owner = database.process.name().to_owned();
        let records = batch.to_vec();

        let store = move |ledger: &mut Ledger| self.write(ledger, &owner, &records);
        database.transact("store", store).await.transient()??;

        if self == Self::TwoTransactions {
            let records = batch.to_vec();
            database.transact("advance", move |ledger| ledger.advance(&records)).await.transient()?;
        }
        Ok(())
    }

    /// One transaction, which changes nothing if it fails.
    fn write(self, ledger: &mut Ledger, owner: &str, records: &[Record]) -> HandlerResult {
        ledger.check_owner(owner, records)?;

        match self {
            Self::NotIgnoringRepeats => {
                records.iter().try_for_each(validate)?;
                ledger.insert(records);
                ledger.advance(records);
            }
            Self::TwoTransactions => {
                let new_records = ledger.without_repeats(records);
                new_records.iter().try_for_each(validate)?;
                ledger.insert(&new_records);
            }
            _ => ledger.store(records, &validate)?,
        }
        Ok(())
    }

    fn subscription() -> Subscription {
        let policy = FailurePolicy::retry(3).transient_timeouts().then(Then::DeadLetter(LETTERS.into()));

        Subscription::topic(TOPIC).streams(2).timeout(CALL_TIMEOUT).on_failure(policy)
    }
}

impl Variant for Sink {
    async fn story(self, run: Run, group: Group) {
        let scene = Scene::<Ledger>::new(run, group);
        if self == Self::WithOffsetsOfDeletedTopic {
            scene.store.tables().next_offsets.insert(TopicPartition::new(TOPIC, 0), 1);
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
                .on_assigned(async move |assigned| timeout(CALL_TIMEOUT, claim(&claiming, assigned)).await?)
                .subscription(Self::subscription().handle_gathered_async(gather, store))
        });

        let sent = scene.finish_with_bad_records().await;
        assert_exactly_once(&rows_in(&scene.store.tables()), &sent);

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
