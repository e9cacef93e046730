//! The actor of state.md that stores its partition's state, with each way to write it, right or wrong. The
//! state lists the orders, which shows more than a count would.

use std::collections::BTreeMap;

use actix::prelude::*;
use kafka_troupe::{
    Flush, HandlerError, HandlerResult, MarkError as _, PartitionClaim, Record, Subscribed, Subscription,
};
use kafka_troupe_proto::TopicId;
use troupe_stories::Connection;

#[derive(Clone, Copy, PartialEq)]
pub enum Storing {
    Snapshots,
    /// Drops a snapshot that has another topic id.
    WithTopicId,
    WithoutStartAt,
    /// Starts at the group's offset, and ignores repeats by the order's number.
    IgnoringRepeats,
    OffsetApart,
    ConditionalChanges,
    UnconditionalChanges,
    CallBeforeChange,
    CallAfterChange,
}

#[derive(Clone, Default)]
pub struct Snapshot {
    orders: Vec<u64>,
    next: i64,
    topic_id: Option<TopicId>,
}

/// The snapshot of each partition.
pub type Snapshots = BTreeMap<i32, Snapshot>;

impl Storing {
    pub fn subscribe(self, orders: Subscription, database: Connection<Snapshots>) -> Subscribed {
        orders.handle_partitions(async move |claim| Counts::load(self, database.clone(), claim).await)
    }
}

pub fn stored_orders(snapshots: &Snapshots) -> Vec<u64> {
    snapshots.values().flat_map(|snapshot| snapshot.orders.clone()).collect()
}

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
        let mut stored = stored.unwrap_or_default();

        if storing == Storing::WithTopicId && stored.topic_id != claim.topic_id() {
            stored = Snapshot { topic_id: claim.topic_id(), ..Snapshot::default() };
        }
        if !matches!(storing, Storing::WithoutStartAt | Storing::IgnoringRepeats) {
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
        let Snapshot { orders, next, .. } = self.state.clone();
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

        let is_ignored = self.storing == Storing::IgnoringRepeats && self.state.orders.contains(&order);
        if !is_ignored {
            self.state.orders.push(order);
        }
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
