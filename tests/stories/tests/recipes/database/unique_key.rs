//! database.md: what both recipes need, and the one with a unique key.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use kafka_troupe::testkit::{EffectError, Run};
use kafka_troupe::{
    FailurePolicy, HandlerError, HandlerResult, InFlight, Record, RecordId, Subscription, Then,
};
use tokio::time::sleep;
use troupe_stories::Connection;
use troupe_ways::Group;

use crate::harness::{
    BACKOFF, Damage, LETTERS, Mistake, RETRIES, Recipe, Row, Rows, Scene, TOPIC, Trigger, Variant,
    assert_exactly_once, mistake, recipe,
};

const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// An outage outlasts all attempts at one record.
const OUTAGE: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, PartialEq)]
enum Sink {
    Recipe,
    WithoutKey,
    BlamingErrors,
    BlamingTimeouts,
    WithTableOfDeletedTopic,
    RetryTopic,
    RetryTopicKeyedByOffset,
}

/// The number of outages that are in progress. Calls hang while there is one.
#[derive(Clone, Default)]
struct Outages(Arc<AtomicUsize>);

impl Outages {
    async fn cause(&self) {
        self.0.fetch_add(1, Relaxed);
        sleep(OUTAGE).await;
        self.0.fetch_sub(1, Relaxed);
    }

    async fn wait_out(&self) {
        while self.0.load(Relaxed) > 0 {
            sleep(BACKOFF).await;
        }
    }
}

impl Sink {
    fn policy(self) -> FailurePolicy {
        let policy = match self {
            Self::BlamingTimeouts => FailurePolicy::retry(3),
            Self::RetryTopic | Self::RetryTopicKeyedByOffset => FailurePolicy::retry(0)
                .transient_timeouts()
                .retry_topics([(RETRIES, Duration::from_secs(5))])
                .allow_reordering(),
            _ => FailurePolicy::retry(3).transient_timeouts(),
        };

        policy.then(Then::DeadLetter(LETTERS.into()))
    }

    fn classify(self, error: EffectError, record: &Record) -> HandlerError {
        match self {
            Self::BlamingErrors => HandlerError::permanent(error),
            // only an unmarked error leads to the retry topic
            Self::RetryTopic | Self::RetryTopicKeyedByOffset if record.topic() == TOPIC => error.into(),
            _ => HandlerError::transient(error),
        }
    }

    async fn store(self, database: &Connection<Rows>, outages: &Outages, record: Record) -> HandlerResult {
        let order = record.text().parse().map_err(HandlerError::permanent)?;

        let key = match self {
            Self::RetryTopicKeyedByOffset => {
                RecordId::new(record.topic(), record.partition(), record.offset())
            }
            _ => record.id(),
        };
        let row = Row { key, order };

        let insert = move |table: &mut Rows| match self {
            Self::WithoutKey => table.append(row),
            _ => table.insert(row),
        };
        outages.wait_out().await;
        database.transact("insert", insert).await.map_err(|error| self.classify(error, &record))
    }
}

impl Variant for Sink {
    async fn story(self, run: Run, group: Group) {
        let scene = Scene::<Rows>::new(run, group);
        if self == Self::WithTableOfDeletedTopic {
            let key = RecordId::new(TOPIC, 0, 0);
            scene.store.tables().insert(Row { key, order: 0 });
        }
        let old_rows = scene.store.tables().orders().len();

        let outages = Outages::default();
        let caused = outages.clone();
        scene.run.fault("outage", async move |_| caused.cause().await);

        scene.members(scene.config(), move |builder, database| {
            let outages = outages.clone();
            let orders =
                Subscription::topic(TOPIC).streams(2).timeout(CALL_TIMEOUT).on_failure(self.policy());
            let orders = orders.in_flight(InFlight::by_key(4));

            builder.subscription(
                orders.handle_async(async move |record| self.store(&database, &outages, record).await),
            )
        });

        let sent = scene.finish_with_bad_records().await;
        assert_exactly_once(&scene.store.tables().orders()[old_rows..], &sent);
    }
}

recipe! {
    /// database.md, "A unique key": each record is stored once, and only a bad one gets a letter.
    recipe,
    Recipe {
        simulation: |group| Sink::Recipe.simulation(group),
        usual_group: Group::Cooperative,
        groups: Group::has_owners,
    }
}

recipe! {
    /// database.md, "A unique key": records may be stored in any order, with retry topics.
    retry_topic,
    Recipe {
        simulation: |group| Sink::RetryTopic.simulation(group),
        usual_group: Group::Consumer,
        groups: Group::has_owners,
    }
}

mistake! {
    /// database.md: a sink must recognize repeats.
    without_key,
    Mistake {
        wrong: Sink::WithoutKey.simulation(Group::ZooKeeper),
        corrected: Sink::Recipe.simulation(Group::ZooKeeper),
        damage: Damage::Repeated,
        trigger: Trigger::Any,
        line: "v1 seed=264548409 members=1 inputs=2,8 kill/before/insert/8/1",
    }
}

mistake! {
    /// database.md, "A unique key": unlike the offset, the id stays the same in a retry topic.
    keyed_by_offset,
    Mistake {
        wrong: Sink::RetryTopicKeyedByOffset.simulation(Group::Cooperative),
        corrected: Sink::RetryTopic.simulation(Group::Cooperative),
        damage: Damage::Repeated,
        trigger: Trigger::Any,
        line: "v1 seed=504504406 members=1 inputs=12 lost-effect-response/after/insert/12/1",
    }
}

mistake! {
    /// database.md, "What all need": tell a bad record from an outage.
    blaming_errors,
    Mistake {
        wrong: Sink::BlamingErrors.simulation(Group::Consumer),
        corrected: Sink::Recipe.simulation(Group::Consumer),
        damage: Damage::GivenUp,
        trigger: Trigger::Any,
        line: "v1 seed=595926195 members=1 inputs=1 failed-effect/before/insert/1/1",
    }
}

mistake! {
    /// database.md, "What all need": blame no record for a timeout.
    blaming_timeouts,
    Mistake {
        wrong: Sink::BlamingTimeouts.simulation(Group::Cooperative),
        corrected: Sink::Recipe.simulation(Group::Cooperative),
        damage: Damage::GivenUp,
        trigger: Trigger::Any,
        line: "v1 seed=36297970 members=1 inputs=18 own:outage/at/2419/2718",
    }
}

mistake! {
    /// database.md, "If offsets are used again": start a new table for the unique keys.
    table_of_deleted_topic,
    Mistake {
        wrong: Sink::WithTableOfDeletedTopic.simulation(Group::Cooperative),
        corrected: Sink::Recipe.simulation(Group::Cooperative),
        damage: Damage::Lost,
        trigger: Trigger::Any,
        line: "v1 seed=502142137 members=1 inputs=18",
    }
}
