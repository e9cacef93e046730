//! The group's offset stores, and the migration of a running group between them.

use std::rc::Rc;
use std::time::Duration;

use kafka_troupe::testkit::internals::Chance;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::zk::paths::GroupPaths;
use tokio::time::sleep;

use super::world::{State, World};
use crate::GROUP;

const POLL: Duration = Duration::from_millis(500);

/// `offsets.storage` and `dual.commit.enabled`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Storage {
    ZooKeeper,
    Both,
    Kafka,
}

impl Storage {
    pub fn properties(self) -> &'static str {
        match self {
            Self::ZooKeeper => "offsets.storage=zookeeper\n",
            Self::Both => "offsets.storage=kafka\ndual.commit.enabled=true\n",
            Self::Kafka => "offsets.storage=kafka\ndual.commit.enabled=false\n",
        }
    }

    pub fn in_zookeeper(self) -> bool {
        self != Self::Kafka
    }

    pub fn in_kafka(self) -> bool {
        self != Self::ZooKeeper
    }
}

/// Chooses one store for the whole run, or a migration to Kafka and back.
pub fn draw(chance: &Chance) -> Vec<Storage> {
    use Storage::{Both, Kafka, ZooKeeper};
    match chance.draw(|rng| rng.u32(..4)) {
        0 => vec![ZooKeeper],
        1 => vec![Both],
        2 => vec![Kafka],
        _ => vec![ZooKeeper, Both, Kafka, Both, ZooKeeper],
    }
}

/// Migrates as `docs/migration.md` describes: a rolling restart for each step, once the stores have caught up.
pub async fn migrate(world: Rc<World>) {
    for storage in world.plan.storages.iter().skip(1).copied() {
        sleep(world.chance.millis(1_000, 8_000)).await;
        caught_up(&world).await;
        if world.storage.get() == Storage::Kafka {
            delete_outdated(&world);
        }
        world.log(format_args!("from now on members start with {storage:?}"));
        world.storage.set(storage);
        restart_all(&world).await;
        world.history.count("storages changed");
    }
    caught_up(&world).await;
    world.migrated.set(true);
}

/// Deletes ZooKeeper's offsets of rewritten logs, which would undo a reset that only Kafka has stored.
fn delete_outdated(world: &World) {
    for partition in world.partitions() {
        if world.history.is_rewritten(&partition) && world.brokers.stored_offset(GROUP, &partition).is_some()
        {
            world.zookeeper.remove(&GroupPaths::new(GROUP).offset(&partition));
        }
    }
}

/// Restarts members one by one until all use the current store.
async fn restart_all(world: &Rc<World>) {
    let all = [State::Starting, State::Running, State::Leaving];
    loop {
        let there = world.members(&all).into_iter();
        let old: Vec<_> = there.filter(|member| member.storage() != world.storage.get()).collect();
        if old.is_empty() {
            return;
        }
        if let Some(member) = old.iter().find(|member| member.state.get() == State::Running) {
            world.leave(member);
            while member.state.get() != State::Gone {
                sleep(POLL).await;
            }
            world.join_again(member);
        }
        sleep(POLL).await;
    }
}

/// Waits until each store in use has reached the larger of each partition's two current offsets. Those of
/// a rewritten log may never be reached, so the stores must agree instead.
async fn caught_up(world: &World) {
    let aims: Vec<_> = world.partitions().into_iter().map(|it| (held(world, &it), it)).collect();
    let storage = world.storage.get();
    let is_behind = |(aim, partition): &((i64, i64), TopicPartition)| {
        let (aim, (in_zookeeper, in_kafka)) = (aim.0.max(aim.1), held(world, partition));
        if world.history.is_rewritten(partition) {
            let has_records = world.brokers.range(partition).is_some_and(|(_, end)| end > 0);
            return storage == Storage::Both && has_records && in_zookeeper != in_kafka;
        }
        storage.in_zookeeper() && in_zookeeper < aim || storage.in_kafka() && in_kafka < aim
    };
    while aims.iter().any(is_behind) {
        sleep(POLL).await;
    }
}

/// The partition's offsets in ZooKeeper and Kafka, or -1 for none.
fn held(world: &World, partition: &TopicPartition) -> (i64, i64) {
    let in_zookeeper = world.history.in_zookeeper(partition);
    (in_zookeeper.unwrap_or(-1), world.brokers.stored_offset(GROUP, partition).unwrap_or(-1))
}
