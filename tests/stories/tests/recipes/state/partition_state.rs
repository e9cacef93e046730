//! state.md: an actor that stores its partition's state. The state lists the orders, which shows more than a count would.

use std::collections::BTreeMap;

use actix::prelude::*;
use kafka_troupe::testkit::Run;
use kafka_troupe::{
    FailurePolicy, Flush, HandlerError, HandlerResult, MarkError as _, PartitionClaim, Record, Subscription,
    Then,
};
use troupe_stories::Connection;
use troupe_ways::Group;

use crate::harness::{
    Damage, LETTERS, Mistake, Recipe, Scene, TOPIC, Trigger, Variant, assert_exactly_once, mistake, recipe,
};

#[derive(Clone, Copy, PartialEq)]
enum Storing {
    Snapshots,
    WithoutStartAt,
    OffsetApart,
    ConditionalChanges,
    UnconditionalChanges,
    CallBeforeChange,
    CallAfterChange,
}

#[derive(Clone, Default)]
struct Snapshot {
    orders: Vec<u64>,
    next: i64,
}

/// The snapshot of each partition.
type Snapshots = BTreeMap<i32, Snapshot>;

struct Counts {
    storing: Storing,
    database: Connection<Snapshots>,
    claim: PartitionClaim,
    state: Snapshot,
    /// What this actor has loaded or stored last.
    stored: Snapshot,
}

impl Counts {
    async fn load(
        storing: Storing,
        database: Connection<Snapshots>,
        claim: PartitionClaim,
    ) -> anyhow::Result<Self> {
        let partition = claim.partition();
        let stored = database.transact("load", move |snapshots| snapshots.get(&partition).cloned()).await?;
        let stored = stored.unwrap_or_default();

        if storing != Storing::WithoutStartAt {
            claim.start_at(stored.next);
        }
        Ok(Self { storing, database, claim, state: stored.clone(), stored })
    }

    /// Changes the partition's stored snapshot in one transaction.
    fn update(
        &self,
        name: &str,
        change: impl FnOnce(&mut Snapshot) -> HandlerResult + 'static,
    ) -> HandlerResult {
        let partition = self.claim.partition();
        self.database
            .transact_blocking(name, move |snapshots| change(snapshots.entry(partition).or_default()))?
    }

    fn save_snapshot(&self) -> HandlerResult {
        let state = self.state.clone();
        self.update("save", move |snapshot| {
            *snapshot = state;
            Ok(())
        })
    }

    fn save_offset_apart(&self) -> HandlerResult {
        let Snapshot { orders, next } = self.state.clone();
        self.update("save", move |snapshot| {
            snapshot.orders = orders;
            Ok(())
        })?;

        self.update("save offset", move |snapshot| {
            snapshot.next = next;
            Ok(())
        })
    }

    fn save_changes(&self) -> HandlerResult {
        let is_conditional = self.storing == Storing::ConditionalChanges;
        let added = self.state.orders[self.stored.orders.len()..].to_vec();
        let last_stored = self.stored.next;
        let next = self.state.next;

        self.update("save", move |snapshot| {
            if is_conditional && snapshot.next != last_stored {
                return Err(HandlerError::from("another actor has stored the partition"));
            }

            snapshot.orders.extend(added);
            snapshot.next = next;
            Ok(())
        })
    }

    fn call_service(&self) -> HandlerResult {
        Ok(self.database.process.blocking_effect("call", || ()).transient()?)
    }
}

impl Actor for Counts {
    type Context = Context<Self>;
}

impl Handler<Record> for Counts {
    type Result = HandlerResult;

    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> HandlerResult {
        let order = record.text().parse::<u64>().permanent()?;
        if self.storing == Storing::CallBeforeChange {
            self.call_service()?;
        }

        self.state.orders.push(order);
        self.state.next = record.offset() + 1;
        if self.storing == Storing::CallAfterChange {
            self.call_service()?;
        }

        self.claim.defer(&record);
        Ok(())
    }
}

impl Handler<Flush> for Counts {
    type Result = HandlerResult;

    fn handle(&mut self, _: Flush, _: &mut Context<Self>) -> HandlerResult {
        match self.storing {
            Storing::OffsetApart => self.save_offset_apart()?,
            Storing::ConditionalChanges | Storing::UnconditionalChanges => self.save_changes()?,
            _ => self.save_snapshot()?,
        }

        self.stored = self.state.clone();
        Ok(())
    }
}

impl Variant for Storing {
    async fn story(self, run: Run, group: Group) {
        let scene = Scene::<Snapshots>::new(run, group);

        scene.members(scene.config(), move |builder, database| {
            let builder = builder.stores_offsets();
            let policy = FailurePolicy::retry(3).then(Then::DeadLetter(LETTERS.into()));
            let load = async move |claim| Counts::load(self, database.clone(), claim).await;
            builder.subscription(Subscription::topic(TOPIC).on_failure(policy).handle_partitions(load))
        });

        let sent = scene.finish_with_bad_records().await;
        let stored: Vec<_> =
            scene.store.tables().values().flat_map(|snapshot| snapshot.orders.clone()).collect();
        assert_exactly_once(&stored, &sent);
    }
}

recipe! {
    /// state.md: store the state with its offset, and restore both with `start_at`.
    snapshots,
    Recipe {
        simulation: |group| Storing::Snapshots.simulation(group),
        usual_group: Group::Cooperative,
        groups: Group::has_owners,
    }
}

recipe! {
    /// state.md: make the transaction depend on the offset that the actor last stored.
    conditional_changes,
    Recipe {
        simulation: |group| Storing::ConditionalChanges.simulation(group),
        usual_group: Group::ZooKeeper,
        groups: Group::has_owners,
    }
}

mistake! {
    /// state.md: without `start_at`, the actor may see records again.
    without_start_at,
    Mistake {
        wrong: Storing::WithoutStartAt.simulation(Group::Consumer),
        corrected: Storing::Snapshots.simulation(Group::Consumer),
        damage: Damage::Repeated,
        trigger: Trigger::Any,
        line: "v1 seed=264548409 members=1 inputs=12,14 kill/before/save/-/2",
    }
}

mistake! {
    /// state.md: store the state and its offset in one transaction.
    offset_apart,
    Mistake {
        wrong: Storing::OffsetApart.simulation(Group::Cooperative),
        corrected: Storing::Snapshots.simulation(Group::Cooperative),
        damage: Damage::Repeated,
        trigger: Trigger::Any,
        line: "v1 seed=264548409 members=1 inputs=18 lost-effect-response/after/save/-/1",
    }
}

mistake! {
    /// state.md: let the store tolerate a late flush.
    unconditional_changes,
    Mistake {
        wrong: Storing::UnconditionalChanges.simulation(Group::Cooperative),
        corrected: Storing::ConditionalChanges.simulation(Group::Cooperative),
        damage: Damage::Repeated,
        trigger: Trigger::Any,
        line: "v1 seed=665792696 members=1 inputs=12-14 failed-effect/before/save/-/1 zombie/before/save/-/4",
    }
}

mistake! {
    /// state.md: return an error only if the record has left the state unchanged.
    error_after_change,
    Mistake {
        wrong: Storing::CallAfterChange.simulation(Group::ZooKeeper),
        corrected: Storing::CallBeforeChange.simulation(Group::ZooKeeper),
        damage: Damage::Repeated,
        trigger: Trigger::Any,
        line: "v1 seed=85295033 members=1 inputs=18 lost-effect-response/after/call/18/1",
    }
}
