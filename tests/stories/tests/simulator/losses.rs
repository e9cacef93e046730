//! Mistakes that lose records, which a few stories must find, and their corrections.

use std::collections::BTreeSet;
use std::time::Duration;

use actix::prelude::*;
use futures_util::StreamExt as _;
use kafka_troupe::producer::{Outgoing, Producer};
use kafka_troupe::testkit::{Cause, EffectError, Run, Simulation, TestCluster};
use kafka_troupe::{
    Builder, FailurePolicy, HandlerResult, InFlight, MarkError as _, Offsets, Record, Subscription, Then,
    TopicPartition,
};
use tokio::time::sleep;
use troupe_stories::{Connection, Store, exposes, number, orders};
use troupe_ways::Group;

use crate::mistakes::Version;

/// The stories within which each mistake must be found.
const STORIES: usize = 20;

type Rows = BTreeSet<u64>;

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Mistake {
    /// The errors of an outage use up the retries.
    UnmarkedErrors,
    /// The same, in a handler that does not await.
    UnmarkedBlockingErrors,
    /// The same, in only the last of three effects.
    OneUnmarkedEffect,
    /// The timeouts of an outage use up the retries.
    UnmarkedTimeouts,
    /// After an error, the handler writes to a table of failures, and ignores the error of that.
    IgnoredFallback,
    /// The handler commits the offset after its own record while an earlier one is in flight.
    CommitOfLaterRecord,
    /// A loop acknowledges each record before it awaits the write.
    EarlyAck,
    TaskOfTokio,
    TaskOfActix,
    /// The task sleeps first, so that the commit usually precedes its effect.
    SleepingTask,
    /// The handler passes its write to another actor with `do_send`.
    MessageToWriter,
    /// The handler enqueues a record with the producer of its process.
    Enqueue,
    /// The same, with one producer for all processes, which outlasts a kill.
    EnqueueWithSharedProducer,
    /// A task of `tokio::spawn` sends the record.
    SpawnedSend,
}

impl Mistake {
    const ALL: [Self; 14] = [
        Self::UnmarkedErrors,
        Self::UnmarkedBlockingErrors,
        Self::OneUnmarkedEffect,
        Self::UnmarkedTimeouts,
        Self::IgnoredFallback,
        Self::CommitOfLaterRecord,
        Self::EarlyAck,
        Self::TaskOfTokio,
        Self::TaskOfActix,
        Self::SleepingTask,
        Self::MessageToWriter,
        Self::Enqueue,
        Self::EnqueueWithSharedProducer,
        Self::SpawnedSend,
    ];

    fn uses_producer(self) -> bool {
        matches!(self, Self::Enqueue | Self::EnqueueWithSharedProducer | Self::SpawnedSend)
    }
}

async fn insert(database: Connection<Rows>, order: u64) -> Result<(), EffectError> {
    database.transact("insert", move |rows| rows.insert(order)).await.map(drop)
}

#[derive(Message)]
#[rtype(result = "Result<(), EffectError>")]
struct Insert(u64);

struct Writer(Connection<Rows>);

impl Actor for Writer {
    type Context = Context<Self>;
}

impl Handler<Insert> for Writer {
    type Result = ResponseFuture<Result<(), EffectError>>;

    fn handle(&mut self, Insert(order): Insert, _: &mut Context<Self>) -> Self::Result {
        Box::pin(insert_until_stored(self.0.clone(), order))
    }
}

/// Retries each error, so that only a kill can lose the row.
async fn insert_until_stored(database: Connection<Rows>, order: u64) -> Result<(), EffectError> {
    while insert(database.clone(), order).await.is_err() {
        sleep(Duration::from_secs(5)).await;
    }
    Ok(())
}

/// The handler of one process.
struct Application {
    mistake: Mistake,
    version: Version,
    database: Connection<Rows>,
    writer: Addr<Writer>,
    producer: Producer,
    offsets: Offsets,
}

impl Application {
    fn subscription(&self) -> Subscription {
        let mut policy = FailurePolicy::retry(3).then(Then::DeadLetter("orders.dead".into()));
        if self.mistake != Mistake::UnmarkedTimeouts || self.version == Version::Corrected {
            policy = policy.transient_timeouts();
        }

        let orders = Subscription::topic("orders").in_flight(InFlight::window(64)).on_failure(policy);
        if self.mistake == Mistake::UnmarkedTimeouts {
            orders.timeout(Duration::from_secs(30))
        } else {
            orders
        }
    }

    async fn handle(&self, record: Record) -> HandlerResult {
        let order = number(&record.text());
        let database = self.database.clone();

        match self.mistake {
            Mistake::UnmarkedErrors => self.marked(insert(database, order).await),
            Mistake::UnmarkedBlockingErrors => {
                self.marked(database.transact_blocking("insert", move |rows| rows.insert(order)).map(drop))
            }
            Mistake::OneUnmarkedEffect => {
                database.transact("audit", |_| ()).await.transient()?;
                database.transact("check", |_| ()).await.transient()?;
                self.marked(insert(database, order).await)
            }
            Mistake::UnmarkedTimeouts => Ok(insert(database, order).await.transient()?),
            Mistake::IgnoredFallback => {
                if insert(database.clone(), order).await.is_ok() {
                    return Ok(());
                }

                let parked = database.transact("park", move |rows| rows.insert(order)).await;
                if self.version == Version::Corrected {
                    parked.transient()?;
                }
                Ok(())
            }
            Mistake::CommitOfLaterRecord => {
                insert(database, order).await.transient()?;
                if self.version == Version::Wrong {
                    let next = (TopicPartition::new(record.topic(), record.partition()), record.offset() + 1);
                    self.offsets.commit_offsets([next]).await.transient()?.all().transient()?;
                }
                Ok(())
            }
            Mistake::EarlyAck => unreachable!("this application pulls its records"),
            Mistake::TaskOfTokio => self.finish(tokio::spawn(insert_until_stored(database, order))).await,
            Mistake::TaskOfActix => self.finish(actix::spawn(insert_until_stored(database, order))).await,
            Mistake::SleepingTask => {
                let task = tokio::spawn(async move {
                    sleep(Duration::from_millis(200)).await;
                    insert_until_stored(database, order).await
                });
                self.finish(task).await
            }
            Mistake::MessageToWriter if self.version == Version::Wrong => {
                self.writer.do_send(Insert(order));
                Ok(())
            }
            Mistake::MessageToWriter => self.finish(self.writer.send(Insert(order))).await,
            Mistake::Enqueue | Mistake::EnqueueWithSharedProducer => {
                let delivery = self.producer.enqueue(Outgoing::to("rows").value(order.to_string())).await?;
                self.finish(delivery).await
            }
            Mistake::SpawnedSend => {
                let producer = self.producer.clone();
                let send = async move { producer.send(Outgoing::to("rows").value(order.to_string())).await };
                self.finish(tokio::spawn(async move { send.await.expect("the brokers return in time") }))
                    .await
            }
        }
    }

    /// Only the corrected version marks the error of an outage.
    fn marked(&self, result: Result<(), EffectError>) -> HandlerResult {
        match self.version {
            Version::Wrong => Ok(result?),
            Version::Corrected => Ok(result.transient()?),
        }
    }

    /// Only the corrected version waits for a write that has begun.
    async fn finish<T, E: Into<anyhow::Error>>(
        &self,
        write: impl Future<Output = Result<T, E>>,
    ) -> HandlerResult {
        if self.version == Version::Corrected {
            write.await.map_err(Into::into).transient()?;
        }
        Ok(())
    }
}

async fn pull(builder: Builder, database: Connection<Rows>, version: Version) -> anyhow::Result<()> {
    let member = builder.subscription(Subscription::topic("orders").pull_with_acks()).spawn().await?;
    let mut orders = member.streams("orders").remove(0);

    while let Some(order) = orders.next().await.transpose()? {
        if version == Version::Wrong {
            orders.ack();
        }
        insert_until_stored(database.clone(), number(&order.text())).await?;
        orders.ack();
    }
    Ok(())
}

async fn story(run: Run, mistake: Mistake, version: Version, cluster: TestCluster) {
    let cluster = run.cluster(cluster.topic("orders", 4).topic("orders.dead", 1).topic("rows", 1));
    let store = Store::<Rows>::default();
    let shared_producer =
        if mistake == Mistake::EnqueueWithSharedProducer { Some(cluster.producer().await) } else { None };

    let shared_store = store.clone();
    let shared_cluster = cluster.clone();
    let commits_itself = mistake == Mistake::CommitOfLaterRecord && version == Version::Wrong;
    let mut config = cluster.config("billing");
    if commits_itself {
        config = config.property("enable.auto.commit", "false");
    }

    run.processes(2, config, async move |builder, process| {
        let database = shared_store.through(process);
        if mistake == Mistake::EarlyAck {
            return pull(builder, database, version).await;
        }

        let producer = match &shared_producer {
            Some(producer) => producer.clone(),
            None => shared_cluster.producer_with(shared_cluster.config("billing").build_producer()?).await?,
        };
        let writer = Writer(database.clone()).start();
        let application =
            Application { mistake, version, database, writer, producer, offsets: builder.offsets() };

        let orders =
            application.subscription().handle_async(async move |order| application.handle(order).await);
        builder.subscription(orders).spawn().await?;
        anyhow::Ok(())
    });

    let sent = run.inputs("orders", orders(4));
    run.finish().await;

    let mut stored = store.tables().clone();
    if mistake.uses_producer() {
        stored = cluster.records("rows").iter().map(|row| number(&row.text())).collect();
    }
    assert_eq!(stored, sent.iter().map(|order| number(&order.text())).collect());
}

pub fn simulation(mistake: Mistake, version: Version, group: Group) -> Simulation {
    // a producer finds its brokers without ZooKeeper
    let cluster = move || group.cluster(1).property("bootstrap.servers", "broker-0:9092");
    Simulation::new(async move |run| story(run, mistake, version, cluster()).await).stories(STORIES)
}

/// Asserts that the search finds a mistake and shrinks its story, and that the correction survives that story.
fn assert_found(mistake: Mistake, group: Group, seed: u64) {
    println!("{mistake:?} in {group:?}, seed {seed}");
    let failure = exposes(&simulation(mistake, Version::Wrong, group).seed(seed));
    println!("{failure}");

    assert!((1..=2).contains(&failure.faults()) && failure.inputs() <= 2);
    simulation(mistake, Version::Corrected, group).replay(&failure.replay_line());
}

#[test]
fn twenty_stories_find_each_loss() {
    for mistake in Mistake::ALL {
        assert_found(mistake, Group::Cooperative, 0);
    }
}

#[test]
fn twenty_stories_find_a_loss_in_every_kind_of_group() {
    for group in Group::ALL {
        assert_found(Mistake::UnmarkedErrors, group, 0);

        // without a group, nothing is committed
        if group != Group::None {
            assert_found(Mistake::TaskOfTokio, group, 0);
        }
    }
}

#[test]
fn transactions_hide_no_loss_outside_them() {
    let with_transactions = |mistake, version| {
        let cluster = || Group::Consumer.cluster(1).property("troupe.exactly.once", "true");
        Simulation::new(async move |run| story(run, mistake, version, cluster()).await).stories(STORIES)
    };

    for mistake in [Mistake::UnmarkedErrors, Mistake::TaskOfTokio, Mistake::Enqueue] {
        let failure = exposes(&with_transactions(mistake, Version::Wrong));
        with_transactions(mistake, Version::Corrected).replay(&failure.replay_line());
    }
}

#[test]
fn each_correction_passes_the_planned_probes() {
    for mistake in Mistake::ALL {
        simulation(mistake, Version::Corrected, Group::Cooperative).stories(6).check();
    }
}

#[test]
#[ignore = "long run: more seeds"]
fn twenty_stories_find_each_loss_for_20_of_20_seeds() {
    let mut missed = Vec::new();

    for mistake in Mistake::ALL {
        for seed in (troupe_audit::seed(1)..).take(20) {
            let Err(failure) = simulation(mistake, Version::Wrong, Group::Cooperative).seed(seed).try_check()
            else {
                missed.push(format!("{mistake:?} for the seed {seed}"));
                continue;
            };

            assert_eq!(failure.cause(), Cause::Check, "{failure}");
            println!("{mistake:?}, seed {seed}: {}", failure.to_string().lines().next().unwrap());
        }
    }

    assert_eq!(missed, [""; 0]);
}

#[test]
#[ignore = "long run: more groups"]
fn each_correction_passes_in_every_kind_of_group() {
    for mistake in Mistake::ALL {
        let can_pull = |group: &Group| mistake != Mistake::EarlyAck || *group != Group::Share;

        for group in Group::ALL.into_iter().filter(can_pull) {
            println!("{mistake:?} in {group:?}");
            simulation(mistake, Version::Corrected, group).seed(troupe_audit::seed(1)).check();
        }
    }
}
