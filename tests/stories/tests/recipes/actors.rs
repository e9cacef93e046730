//! actors.md, and "Stopping" in handlers.md: a ledger as each kind of actor.

use std::convert::Infallible;
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe::decoder::Json;
use kafka_troupe::testkit::{Run, Simulation};
use kafka_troupe::{
    Attach, Builder, FailurePolicy, HandlerResult, MarkError as _, Record, SharedActor, Subscription, Then,
};
use tokio::time::sleep;
use troupe_stories::{Connection, Store};
use troupe_ways::Group;

use crate::harness::{
    Damage, LETTERS, Mistake, Recipe, Row, Rows, Scene, TOPIC, Trigger, Variant, assert_exactly_once,
    assert_none_lost, insert, insert_until_stored, mistake, recipe,
};

const BAD_MESSAGE: &str = "a bad message";

#[derive(Clone, Copy, PartialEq)]
enum Kind {
    PerStream,
    StoringWhenStopped,
    StoringInBackground,
    Supervised,
    Attached,
    AttachedInMemory,
    SentTo,
}

/// The addresses of all ledgers that the application has started in a story.
type Ledgers = Store<Vec<Addr<Ledger>>>;

#[derive(Clone)]
struct Ledger {
    kind: Kind,
    database: Connection<Rows>,
    in_memory: Vec<Row>,
}

impl Actor for Ledger {
    type Context = Context<Self>;

    fn stopped(&mut self, _: &mut Context<Self>) {
        if self.kind == Kind::StoringWhenStopped {
            let rows = std::mem::take(&mut self.in_memory);
            let insert = move |table: &mut Rows| rows.into_iter().for_each(|row| table.insert(row));

            // nobody is left to hear of an error
            let _ = self.database.transact_blocking("insert", insert);
        }
    }
}

impl Handler<Attach<Self>> for Ledger {
    type Result = ();

    fn handle(&mut self, attach: Attach<Self>, ctx: &mut Context<Self>) {
        attach.to(ctx);
    }
}

impl Handler<Record<u64>> for Ledger {
    type Result = ResponseFuture<HandlerResult>;

    fn handle(&mut self, record: Record<u64>, ctx: &mut Context<Self>) -> Self::Result {
        let row = Row { key: record.id(), order: *record.decoded() };
        let database = self.database.clone();

        match self.kind {
            Kind::PerStream | Kind::Supervised | Kind::Attached | Kind::SentTo => {
                return Box::pin(async move { Ok(insert(&database, vec![row]).await.transient()?) });
            }
            Kind::StoringInBackground => {
                ctx.spawn(async move { insert_until_stored(&database, vec![row]).await }.into_actor(self));
            }
            Kind::StoringWhenStopped | Kind::AttachedInMemory => self.in_memory.push(row),
        }
        Box::pin(async { Ok(()) })
    }
}

/// Asks for the rows that a ledger holds in its memory.
#[derive(Message)]
#[rtype(result = "Vec<Row>")]
struct InMemory;

impl Handler<InMemory> for Ledger {
    type Result = Vec<Row>;

    fn handle(&mut self, _: InMemory, _: &mut Context<Self>) -> Vec<Row> {
        self.in_memory.clone()
    }
}

#[derive(Message)]
#[rtype(result = "()")]
struct End;

impl Handler<End> for Ledger {
    type Result = ();

    fn handle(&mut self, _: End, ctx: &mut Context<Self>) {
        ctx.stop();
    }
}

#[derive(Message)]
#[rtype(result = "()")]
struct Panic;

impl Handler<Panic> for Ledger {
    type Result = ();

    fn handle(&mut self, _: Panic, _: &mut Context<Self>) {
        panic!("{BAD_MESSAGE}");
    }
}

impl Kind {
    fn is_per_stream(self) -> bool {
        matches!(self, Self::PerStream | Self::StoringWhenStopped | Self::StoringInBackground)
    }

    async fn main(
        self,
        builder: Builder,
        database: Connection<Rows>,
        ledgers: &Ledgers,
    ) -> anyhow::Result<()> {
        let ledger = Ledger { kind: self, database, in_memory: Vec::new() };
        let letters = Then::DeadLetter(LETTERS.into());
        let policy = FailurePolicy::retry(2).then(letters);
        let orders = Subscription::topic(TOPIC).streams(2).decoder(Json::<u64>::new()).on_failure(policy);

        if self.is_per_stream() {
            builder.subscription(orders.handle(move || ledger.clone())).spawn().await?;
            return Ok(());
        }

        if self == Self::Supervised {
            let shared = SharedActor::start(async move |_| Ok::<_, Infallible>(ledger.clone()));
            ledgers.tables().push(shared.address());
            builder.subscription(orders.handle_shared(&shared)).spawn().await?;
            return Ok(());
        }

        let mut address = ledger.clone().start();
        ledgers.tables().push(address.clone());
        let orders = match self {
            Self::SentTo => orders.send_to(address.clone().recipient()),
            _ => orders.attach_to(address.clone()),
        };
        let member = builder.subscription(orders).spawn().await?;

        let ledgers = ledgers.clone();
        actix::spawn(async move {
            loop {
                sleep(Duration::from_secs(1)).await;
                if address.connected() {
                    continue;
                }

                let successor = ledger.clone().start();
                ledgers.tables().push(successor.clone());
                let replaced = match self {
                    Self::SentTo => {
                        member.replace_recipient(TOPIC, successor.clone().recipient::<Record<u64>>()).await
                    }
                    _ => member.replace_actor(TOPIC, successor.clone()).await,
                };
                // after an error, the next round tries again
                if replaced.is_ok() {
                    address = successor;
                }
            }
        });
        Ok(())
    }
}

impl Variant for Kind {
    fn configure(self, simulation: Simulation) -> Simulation {
        simulation.allow_panic(BAD_MESSAGE)
    }

    async fn story(self, run: Run, group: Group) {
        let scene = Scene::<Rows>::new(run, group);
        let ledgers = Ledgers::default();

        if matches!(self, Self::Supervised | Self::Attached | Self::SentTo) {
            let ledgers = ledgers.clone();
            scene
                .run
                .fault("end", async move |_| ledgers.tables().iter().for_each(|ledger| ledger.do_send(End)));
        }

        if self == Self::Supervised {
            let ledgers = ledgers.clone();
            let panic = async move |_| ledgers.tables().iter().for_each(|ledger| ledger.do_send(Panic));
            scene.run.fault("panic", panic);
        }

        let started = ledgers.clone();
        scene.processes(scene.config(), async move |builder, database| {
            self.main(builder, database, &started).await
        });

        if self != Self::AttachedInMemory {
            let sent = scene.finish_with_bad_records().await;
            return assert_exactly_once(&scene.store.tables().orders(), &sent);
        }

        let sent = scene.send();
        scene.run.settle().await;

        let mut known = Vec::new();
        let ledgers = ledgers.tables().clone();
        for ledger in ledgers {
            // the ledger of a process that has ended knows nothing
            let rows = ledger.send(InMemory).await.unwrap_or_default();
            known.extend(rows.iter().map(|row| row.order));
        }
        assert_none_lost(&known, &sent);
    }
}

recipe! {
    /// actors.md: an actor returns a `ResponseFuture`, and an undecodable record gets a letter.
    per_stream,
    Recipe {
        simulation: |group| Kind::PerStream.simulation(group),
        usual_group: Group::Cooperative,
        groups: Group::has_owners,
    }
}

recipe! {
    /// actors.md: a `SharedActor` stores each order once, although messages stop it or make it panic.
    supervised,
    Recipe {
        simulation: |group| Kind::Supervised.simulation(group),
        usual_group: Group::ZooKeeper,
        groups: |_| true,
    }
}

recipe! {
    /// actors.md: an attached actor writes before it returns `Ok`, and its replacement loses no record.
    attached,
    Recipe {
        simulation: |group| Kind::Attached.simulation(group),
        usual_group: Group::ZooKeeper,
        groups: Group::has_owners,
    }
}

recipe! {
    /// actors.md: the same for `send_to` and `replace_recipient`.
    sent_to,
    Recipe {
        simulation: |group| Kind::SentTo.simulation(group),
        usual_group: Group::Consumer,
        groups: Group::has_owners,
    }
}

mistake! {
    /// actors.md, "Share an actor with the web server": totals that are only in memory do not last.
    attached_in_memory,
    Mistake {
        wrong: Kind::AttachedInMemory.simulation(Group::Cooperative),
        corrected: Kind::Attached.simulation(Group::Cooperative),
        damage: Damage::Lost,
        trigger: Trigger::Any,
        line: "v1 seed=264548409 members=1 inputs=7 kill/at/9705/8895",
    }
}

mistake! {
    /// actors.md: write to the database before returning `Ok`.
    storing_in_background,
    Mistake {
        wrong: Kind::StoringInBackground.simulation(Group::Consumer),
        corrected: Kind::PerStream.simulation(Group::Consumer),
        damage: Damage::Lost,
        trigger: Trigger::Any,
        line: "v1 seed=528591607 members=1 inputs=1-3,5-10,12-15 failed-effect/before/insert/-/13",
    }
}

mistake! {
    /// handlers.md, "Stopping": do not acknowledge a record that is only in the actor's memory.
    storing_when_stopped,
    Mistake {
        wrong: Kind::StoringWhenStopped.simulation(Group::Cooperative),
        corrected: Kind::PerStream.simulation(Group::Cooperative),
        damage: Damage::Lost,
        trigger: Trigger::Any,
        line: "v1 seed=768712127 members=1 inputs=18 kill/before/insert/-/1",
    }
}
