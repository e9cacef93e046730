//! "Pulling" in handlers.md, and the loops of rdkafka.md.

use std::time::Duration;

use futures_util::StreamExt as _;
use kafka_troupe::config::ConsumerConfigBuilder;
use kafka_troupe::pull::KafkaStream;
use kafka_troupe::testkit::Run;
use kafka_troupe::{ConsumerHandle, Record, Subscription};
use tokio::time::{Instant, sleep, timeout_at};
use troupe_stories::Connection;
use troupe_ways::Group;

use crate::harness::{
    BACKOFF, Damage, GROUP, Mistake, Recipe, Row, Rows, Scene, TOPIC, Trigger, Variant, assert_exactly_once,
    insert, insert_until_stored, mistake, recipe,
};

/// How long a collecting loop waits for further records. An automatic commit falls within this time.
const COLLECTING: Duration = Duration::from_secs(8);

#[derive(Clone, Copy, PartialEq)]
enum Loop {
    SeekingAfterErrors,
    ContinuingAfterErrors,
    Tokens,
    TasksWithoutTokens,
    TasksAcknowledgingEarlier,
    TasksWithStreamAck,
    Collecting,
    CollectingWithoutAcks,
    CollectingWithOffsetStoreOff,
    Chunks,
    TasksOwningRecords,
    CommittingAfterAck,
    CommittingWithoutAck,
}

impl Loop {
    fn config(self, config: ConsumerConfigBuilder) -> ConsumerConfigBuilder {
        match self {
            Self::CollectingWithOffsetStoreOff => config
                .property("enable.auto.offset.store", "false")
                .property("troupe.pull.max.open.records", "2"),
            Self::CommittingAfterAck | Self::CommittingWithoutAck => {
                config.property("enable.auto.commit", "false")
            }
            _ => config,
        }
    }

    fn has_acks(self) -> bool {
        matches!(
            self,
            Self::Tokens | Self::TasksAcknowledgingEarlier | Self::TasksWithStreamAck | Self::Collecting
        )
    }

    async fn pull(self, member: ConsumerHandle, database: Connection<Rows>) -> anyhow::Result<()> {
        let mut stream = member.streams(TOPIC).remove(0);
        if matches!(self, Self::Collecting | Self::CollectingWithoutAcks | Self::CollectingWithOffsetStoreOff)
        {
            return self.collect(stream, &database).await;
        }

        if self == Self::Chunks {
            return store_chunks(stream, &database).await;
        }

        while let Some(record) = stream.next().await.transpose()? {
            match self {
                Self::TasksOwningRecords => {
                    let database = database.clone();
                    actix::spawn(async move { insert_until_stored(&database, vec![Row::of(&record)]).await });
                }
                Self::SeekingAfterErrors | Self::ContinuingAfterErrors => {
                    self.try_once(&mut stream, &database, record).await;
                }
                Self::CommittingAfterAck | Self::CommittingWithoutAck => {
                    insert_until_stored(&database, vec![Row::of(&record)]).await;
                    self.commit(&mut stream, &member).await;
                }
                _ => self.dispatch(&mut stream, database.clone(), &record)?,
            }
        }
        Ok(())
    }

    async fn try_once(self, stream: &mut KafkaStream, database: &Connection<Rows>, record: Record) {
        let has_failed = insert(database, vec![Row::of(&record)]).await.is_err();

        if has_failed && self == Self::SeekingAfterErrors {
            // a seek that fails does not acknowledge the record either
            let _ = stream.seek(record.topic(), record.partition(), record.offset()).await;
        }
    }

    async fn commit(self, stream: &mut KafkaStream, member: &ConsumerHandle) {
        if self == Self::CommittingAfterAck {
            stream.ack();
        }

        while member.commit().await.is_ok_and(|outcome| outcome.all().is_err()) {
            sleep(BACKOFF).await;
        }
    }

    fn dispatch(
        self,
        stream: &mut KafkaStream,
        database: Connection<Rows>,
        record: &Record,
    ) -> anyhow::Result<()> {
        let has_token = matches!(self, Self::Tokens | Self::TasksAcknowledgingEarlier);
        let token = if has_token { Some(record.ack_token()?) } else { None };
        let row = Row::of(record);

        actix::spawn(async move {
            insert_until_stored(&database, vec![row]).await;

            match token {
                Some(token) if self == Self::TasksAcknowledgingEarlier => token.ack_with_earlier(),
                Some(token) => token.ack(),
                None => {}
            }
        });

        if self == Self::TasksWithStreamAck {
            stream.ack();
        }
        Ok(())
    }

    async fn collect(self, mut stream: KafkaStream, database: &Connection<Rows>) -> anyhow::Result<()> {
        while let Some(first) = stream.next().await.transpose()? {
            let mut rows = vec![Row::of(&first)];
            let deadline = Instant::now() + COLLECTING;
            while let Ok(Some(record)) = timeout_at(deadline, stream.next()).await {
                rows.push(Row::of(&record?));
            }

            insert_until_stored(database, rows).await;
            if self != Self::CollectingWithoutAcks {
                stream.ack();
            }
        }
        Ok(())
    }
}

/// Holds the records of each chunk until they are stored, and never acknowledges.
async fn store_chunks(mut stream: KafkaStream, database: &Connection<Rows>) -> anyhow::Result<()> {
    while let Some(first) = stream.next().await.transpose()? {
        let mut chunk = vec![first];
        let deadline = Instant::now() + COLLECTING;
        while let Ok(Some(record)) = timeout_at(deadline, stream.next()).await {
            chunk.push(record?);
        }

        insert_until_stored(database, chunk.iter().map(Row::of).collect()).await;
    }
    Ok(())
}

impl Variant for Loop {
    async fn story(self, run: Run, group: Group) {
        let scene = Scene::<Rows>::new(run, group);

        scene.processes(self.config(scene.config()), async move |builder, database| {
            let orders = Subscription::topic(TOPIC);
            let orders = if self.has_acks() { orders.pull_with_acks() } else { orders.pull() };

            let member = builder.subscription(orders).spawn().await?;
            self.pull(member, database).await
        });

        let sent = scene.finish().await;
        assert_exactly_once(&scene.store.tables().orders(), &sent);

        let lag = scene.cluster.group(GROUP).lag(TOPIC);
        assert_eq!(lag, 0, "{} at the next start", Damage::Repeated.heading());
    }
}

recipe! {
    /// handlers.md, "Pulling": to retry a record, call `stream.seek`.
    seeking_after_errors,
    Recipe {
        simulation: |group| Loop::SeekingAfterErrors.simulation(group),
        usual_group: Group::Cooperative,
        groups: Group::has_owners,
    }
}

recipe! {
    /// handlers.md, "Pulling": a token acknowledges one record, from any task and in any order.
    tokens,
    Recipe {
        simulation: |group| Loop::Tokens.simulation(group),
        usual_group: Group::Consumer,
        groups: Group::has_owners,
    }
}

recipe! {
    /// handlers.md, "Pulling": a collecting loop has a timer, and calls `stream.ack()` when it has stored its
    /// records.
    collecting,
    Recipe {
        simulation: |group| Loop::Collecting.simulation(group),
        usual_group: Group::ZooKeeper,
        groups: Group::has_owners,
    }
}

recipe! {
    /// handlers.md, "Pulling": `enable.auto.offset.store=false` means `pull_with_acks`, also at its limit.
    collecting_with_offset_store_off,
    Recipe {
        simulation: |group| Loop::CollectingWithOffsetStoreOff.simulation(group),
        usual_group: Group::Cooperative,
        groups: Group::has_owners,
    }
}

recipe! {
    /// handlers.md, "Pulling": no commit passes the records of a chunk that the loop holds.
    chunks,
    Recipe {
        simulation: |group| Loop::Chunks.simulation(group),
        usual_group: Group::Cooperative,
        groups: Group::has_owners,
    }
}

recipe! {
    /// handlers.md, "Pulling": no commit passes a record that a task owns.
    tasks_owning_records,
    Recipe {
        simulation: |group| Loop::TasksOwningRecords.simulation(group),
        usual_group: Group::Consumer,
        groups: Group::has_owners,
    }
}

recipe! {
    /// rdkafka.md, `commit_consumer_state`: a loop calls `stream.ack()` before it commits.
    committing_after_ack,
    Recipe {
        simulation: |group| Loop::CommittingAfterAck.simulation(group),
        usual_group: Group::Consumer,
        groups: Group::has_owners,
    }
}

mistake! {
    /// handlers.md, "Pulling": a pull acknowledges each dropped record, even one that has failed.
    continuing_after_errors,
    Mistake {
        wrong: Loop::ContinuingAfterErrors.simulation(Group::ZooKeeper),
        corrected: Loop::SeekingAfterErrors.simulation(Group::ZooKeeper),
        damage: Damage::Lost,
        trigger: Trigger::Any,
        line: "v1 seed=643095037 members=1 inputs=5 failed-effect/before/insert/5/1",
    }
}

mistake! {
    /// handlers.md, "Pulling": a loop that passes copies of the data to tasks needs `pull_with_acks`.
    tasks_without_tokens,
    Mistake {
        wrong: Loop::TasksWithoutTokens.simulation(Group::Cooperative),
        corrected: Loop::Tokens.simulation(Group::Cooperative),
        damage: Damage::Lost,
        trigger: Trigger::Any,
        line: "v1 seed=528591607 members=1 inputs=4-16 failed-effect/before/insert/-/13",
    }
}

mistake! {
    /// rdkafka.md: `ack_with_earlier` covers the earlier records of its partition, finished or not.
    tasks_acknowledging_earlier,
    Mistake {
        wrong: Loop::TasksAcknowledgingEarlier.simulation(Group::Cooperative),
        corrected: Loop::Tokens.simulation(Group::Cooperative),
        damage: Damage::Lost,
        trigger: Trigger::Any,
        line: "v1 seed=528591607 members=1 inputs=1-10,13-16 failed-effect/before/insert/-/13",
    }
}

mistake! {
    /// rdkafka.md: `stream.ack()` acknowledges all records pulled so far.
    tasks_with_stream_ack,
    Mistake {
        wrong: Loop::TasksWithStreamAck.simulation(Group::Consumer),
        corrected: Loop::Tokens.simulation(Group::Consumer),
        damage: Damage::Lost,
        trigger: Trigger::Any,
        line: "v1 seed=528591607 members=1 inputs=4-16 failed-effect/before/insert/-/13",
    }
}

mistake! {
    /// handlers.md, "Pulling": a loop that collects copies of the data needs `pull_with_acks`.
    collecting_without_acks,
    Mistake {
        wrong: Loop::CollectingWithoutAcks.simulation(Group::Cooperative),
        corrected: Loop::Collecting.simulation(Group::Cooperative),
        damage: Damage::Lost,
        trigger: Trigger::Any,
        line: "v1 seed=264548409 members=1 inputs=12 kill/before/insert/12/1",
    }
}

mistake! {
    /// rdkafka.md, `commit_consumer_state`: without `stream.ack()`, the commit omits the last record.
    committing_without_ack,
    Mistake {
        wrong: Loop::CommittingWithoutAck.simulation(Group::Cooperative),
        corrected: Loop::CommittingAfterAck.simulation(Group::Cooperative),
        damage: Damage::Repeated,
        trigger: Trigger::Any,
        line: "v1 seed=502142137 members=1 inputs=16",
    }
}
