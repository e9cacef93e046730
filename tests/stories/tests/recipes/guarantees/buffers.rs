//! guarantees.md: each stream's actor has a buffer, and commits are manual.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe::messages::BufferOffsets;
use kafka_troupe::testkit::Run;
use kafka_troupe::{HandlerResult, Offsets, Record, Subscription};
use troupe_stories::Connection;
use troupe_ways::Group;

use crate::harness::{
    Damage, Mistake, Recipe, Row, Rows, Scene, TOPIC, Trigger, Variant, assert_exactly_once, insert, mistake,
    recipe,
};

#[derive(Clone, Copy, PartialEq)]
enum Commits {
    OwnPartitions,
    AllPartitions,
}

#[derive(Clone)]
struct Buffer {
    commits: Commits,
    rows: Rc<RefCell<Vec<Row>>>,
    database: Connection<Rows>,
    member_offsets: Offsets,
    offsets: BufferOffsets,
}

impl Buffer {
    async fn flush(self) {
        let store = async || {
            let rows = self.rows.borrow().clone();
            let count = rows.len();
            if count > 0 {
                insert(&self.database, rows).await?;
                self.rows.borrow_mut().drain(..count);
            }
            anyhow::Ok(())
        };

        // the next flush repeats whatever has failed
        let _ = match self.commits {
            Commits::OwnPartitions => self.offsets.flush_and_commit(store).await,
            Commits::AllPartitions => self.member_offsets.flush_and_commit(store).await,
        };
    }
}

impl Actor for Buffer {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        ctx.run_interval(Duration::from_secs(3), |buffer, _| {
            actix::spawn(buffer.clone().flush());
        });
    }
}

impl Handler<Record> for Buffer {
    type Result = HandlerResult;

    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> HandlerResult {
        self.rows.borrow_mut().push(Row::of(&record));
        self.offsets.add(&record);
        Ok(())
    }
}

impl Variant for Commits {
    async fn story(self, run: Run, group: Group) {
        let scene = Scene::<Rows>::new(run, group);

        scene.members(scene.config().property("enable.auto.commit", "false"), move |builder, database| {
            let offsets = builder.offsets();
            builder.subscription(Subscription::topic(TOPIC).streams(2).handle(move || Buffer {
                commits: self,
                rows: Rc::default(),
                database: database.clone(),
                member_offsets: offsets.clone(),
                offsets: offsets.for_buffer(),
            }))
        });

        let sent = scene.finish().await;
        assert_exactly_once(&scene.store.tables().orders(), &sent);
    }
}

recipe! {
    /// guarantees.md, "Buffers": no record is committed before its buffer is stored.
    handle_for_each_buffer,
    Recipe {
        simulation: |group| Commits::OwnPartitions.simulation(group),
        usual_group: Group::Cooperative,
        groups: |group| group.has_owners() && group != Group::None,
    }
}

mistake! {
    /// guarantees.md, "Buffers": give each buffer its own handle.
    handle_of_the_member,
    Mistake {
        wrong: Commits::AllPartitions.simulation(Group::Cooperative),
        corrected: Commits::OwnPartitions.simulation(Group::Cooperative),
        damage: Damage::Lost,
        trigger: Trigger::Any,
        line: "v1 seed=264548409 members=2 inputs=12,16 kill/before/insert/-/2 kill/after/insert/-/1",
    }
}
