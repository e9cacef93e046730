//! Faults of members, ZooKeeper and brokers. They start one at a time, but their effects overlap.

use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use kafka_troupe::testkit::internals::Chance;

use super::plan::Plan;
use super::world::{State, World};
use super::{group_faults, handling, letters, load, offsets_faults};

/// The actors of a member that can be made to panic.
const CHILDREN: [&str; 7] = [
    "zk-session",
    "rebalance-coordinator",
    "fetcher-manager",
    "offset-committer",
    "broker-fetchers",
    "stream-queue/orders-0",
    "stream-queue/payments-0",
];

/// Picks an actor of this run's members.
fn a_child(world: &World) -> Option<&'static str> {
    match world.plan.by_brokers {
        Some(_) => world.chance.one_of(&[&CHILDREN[1..], &["group-session", "topic-metadata"]].concat()),
        None => world.chance.one_of(&CHILDREN),
    }
}

pub type Fault = fn(&Rc<World>);

/// The events of a calm run.
const CALM: [Fault; 6] = [join, leave, move_leader, add_partitions, create_topic, commit];

/// The events of a run with failures in a ZooKeeper group.
const TROUBLE: [Fault; 20] = [
    join,
    leave,
    kill,
    suspend,
    suspend_all,
    cut_off,
    lag,
    lose_reply,
    slow_network,
    stop_broker,
    move_leader,
    no_leader,
    cut_connections,
    add_partitions,
    create_topic,
    delete_records,
    rob,
    crash,
    crash_two,
    commit,
];

/// The failures among those that need no ZooKeeper.
const WITHOUT_ZOOKEEPER: [Fault; 8] =
    [kill, slow_network, stop_broker, no_leader, cut_connections, delete_records, crash, crash_two];

/// What accompanies the changes to topics.
const BESIDE_CHANGES: [Fault; 6] = [join, move_leader, commit, cut_connections, slow_network, delete_records];

/// Chooses the faults of a run: all of them, or a few, which then coincide more often.
pub fn draw(chance: &Chance, plan: &Plan) -> Vec<Fault> {
    if plan.per_record.is_some() {
        return [&CALM[..], load::faults(chance), &[handling::pause]].concat();
    }
    let mut others = offsets_faults::draw(chance, plan);
    others.extend(letters::faults(plan));
    if plan.pauses {
        others.push(handling::pause);
    }
    if plan.changes {
        others.extend(BESIDE_CHANGES.into_iter().filter(|_| chance.once_in(2)));
        return others;
    }
    if plan.calm {
        others.extend(plan.by_brokers.map(|_| group_faults::restart as Fault));
        return [&CALM[..], &others].concat();
    }
    let mut faults = match plan.by_brokers {
        Some(_) => [&CALM[..], &WITHOUT_ZOOKEEPER, &group_faults::TROUBLE].concat(),
        None => TROUBLE.to_vec(),
    };
    if chance.once_in(4) {
        faults.extend(others);
        return faults;
    }
    chance.draw(|rng| rng.shuffle(&mut faults));
    faults.truncate(chance.draw(|rng| rng.usize(2..=8)));
    faults.push(join);
    faults.extend(others);
    faults
}

/// Injects one random fault.
pub fn strike(world: &Rc<World>) {
    if let Some(fault) = world.chance.one_of(&world.faults) {
        fault(world);
    }
}

/// Ends all faults.
pub fn heal(world: &Rc<World>) {
    world.log(format_args!("everything works again"));
    world.steady.store(true, Ordering::SeqCst);
    world.pace.store(world.plan.pace, Ordering::SeqCst);
    for broker in 0..world.plan.brokers {
        world.brokers.start(broker);
    }
    world.brokers.elect();
    world.brokers.heal_offsets();
    world.request_faults.clear();
    letters::heal(&world.brokers);
    for id in 1..=world.zookeeper.sessions().last().copied().unwrap_or_default() {
        world.zookeeper.reconnect(id);
        world.zookeeper.catch_up(id);
    }
}

fn join(world: &Rc<World>) {
    let there = world.members(&[State::Starting, State::Running, State::Leaving]);
    if there.len() < world.plan.most_members {
        world.join(false);
    }
}

fn leave(world: &Rc<World>) {
    let Some(member) = world.chance.one_of(&world.running()) else { return };
    world.history.count("leaves");
    world.leave(&member);
}

fn kill(world: &Rc<World>) {
    let Some(member) = world.chance.one_of(&world.running()) else { return };
    world.history.count("kills");
    world.kill(&member);
}

/// Picks a session of a running member.
fn a_session(world: &World) -> Option<i64> {
    let member = world.chance.one_of(&world.running())?;
    world.chance.one_of(&world.zookeeper.sessions_of(member.process()))
}

/// The connection to ZooKeeper is lost, for less or more than the session timeout.
fn suspend(world: &Rc<World>) {
    let Some(id) = a_session(world) else { return };
    let time = world.chance.millis(10, world.plan.session_timeout * 2);
    world.log(format_args!("session {id} is disconnected for {time:?}"));
    world.history.count("disconnects");
    world.zookeeper.suspend(id);
    world.after(time, move |world| {
        world.history.add("expiries", (!world.zookeeper.sessions().contains(&id)).into());
        world.log(format_args!("session {id} is connected again"));
        world.zookeeper.reconnect(id);
    });
}

/// Makes the ensemble unreachable.
fn suspend_all(world: &Rc<World>) {
    let time = world.chance.millis(10, world.plan.session_timeout);
    world.log(format_args!("nobody reaches ZooKeeper for {time:?}"));
    world.history.count("ensemble away");
    for id in world.zookeeper.sessions() {
        world.zookeeper.suspend(id);
        let more = world.chance.millis(0, 500);
        world.after(time + more, move |world| world.zookeeper.reconnect(id));
    }
}

/// Deletes an owner node without checking its owner, as a Scala member does.
fn rob(world: &Rc<World>) {
    let Some(partition) = world.chance.one_of(&world.partitions()) else { return };
    world.log(format_args!("somebody deletes the owner node of {partition}"));
    world.history.count("foreign deletions");
    // the owner notices at the latest when its session ends
    let notice = Duration::from_millis(world.plan.session_timeout * 2) + Duration::from_secs(10);
    world.history.rob(&partition, notice);
}

/// Cuts a session's server off from the leader. Later the server drops its clients or rejoins.
fn cut_off(world: &Rc<World>) {
    let Some(id) = a_session(world) else { return };
    let time = world.chance.millis(100, world.plan.session_timeout * 3 / 2);
    world.log(format_args!("session {id} is cut off from the leader for {time:?}"));
    world.history.count("cut off");
    world.zookeeper.cut_off(id);
    let drops = world.chance.once_in(2);
    world.after(time, move |world| {
        world.history.add("expiries", (!world.zookeeper.sessions().contains(&id)).into());
        world.log(format_args!("session {id} is no longer cut off (dropped: {drops})"));
        if drops {
            world.zookeeper.suspend(id);
            world.zookeeper.reconnect(id);
        } else {
            world.zookeeper.catch_up(id);
        }
    });
}

fn lag(world: &Rc<World>) {
    let Some(id) = a_session(world) else { return };
    let time = world.chance.millis(10, 3_000);
    world.log(format_args!("the server of session {id} lags for {time:?}"));
    world.history.count("lags");
    world.zookeeper.lag(id);
    world.after(time, move |world| world.zookeeper.catch_up(id));
}

fn lose_reply(world: &Rc<World>) {
    let Some(id) = a_session(world) else { return };
    world.log(format_args!("session {id} loses a reply"));
    world.history.count("lost replies");
    world.zookeeper.lose_reply(id);
}

fn slow_network(world: &Rc<World>) {
    let longest = world.chance.draw(|rng| rng.u64(50..=1_500));
    let time = world.chance.millis(1_000, 8_000);
    world.log(format_args!("messages take up to {longest} ms for {time:?}"));
    world.history.count("slow networks");
    world.pace.store(longest, Ordering::SeqCst);
    world.after(time, |world| world.pace.store(world.plan.pace, Ordering::SeqCst));
}

fn stop_broker(world: &Rc<World>) {
    let Some(broker) = world.chance.one_of(&world.brokers.up()) else { return };
    let (elected, back) = (world.chance.millis(10, 3_000), world.chance.millis(500, 10_000));
    world.log(format_args!("broker {broker} is down for {back:?}"));
    world.history.count("brokers down");
    world.brokers.stop(broker);
    world.after(elected, |world| world.brokers.elect());
    world.after(back, move |world| {
        world.brokers.start(broker);
        world.brokers.elect();
    });
}

fn move_leader(world: &Rc<World>) {
    let partition = world.chance.one_of(&world.partitions());
    let (Some(partition), Some(broker)) = (partition, world.chance.one_of(&world.brokers.up())) else {
        return;
    };
    world.log(format_args!("broker {broker} leads {partition}"));
    world.history.count("leader moves");
    world.brokers.set_leader(&partition, Some(broker));
    // raises the leader epoch, if there is one, and keeps all records
    world.brokers.truncate(&partition, i64::MAX);
}

fn no_leader(world: &Rc<World>) {
    let Some(partition) = world.chance.one_of(&world.partitions()) else { return };
    let time = world.chance.millis(10, 5_000);
    world.log(format_args!("nobody leads {partition} for {time:?}"));
    world.history.count("leaderless");
    world.brokers.set_leader(&partition, None);
    world.after(time, |world| world.brokers.elect());
}

fn cut_connections(world: &Rc<World>) {
    let Some(member) = world.chance.one_of(&world.running()) else { return };
    world.log(format_args!("{} loses its brokers' connections", member.name));
    world.history.count("cut connections");
    world.brokers.cut(&member.name);
}

fn add_partitions(world: &Rc<World>) {
    let topics: Vec<_> = world.topics().into_iter().collect();
    if let Some((topic, partitions)) = world.chance.one_of(&topics).filter(|(_, count)| *count < 10) {
        let more = world.chance.draw(|rng| rng.usize(1..=2));
        world.log(format_args!("{topic} gets {more} partitions"));
        world.history.count("partitions added");
        world.brokers.create_topic(&topic, partitions + more);
    }
}

fn create_topic(world: &Rc<World>) {
    if world.topics().len() < 4 {
        let topic = format!("topic-{}", world.topics().len());
        world.log(format_args!("{topic} is created"));
        world.history.count("topics created");
        world.brokers.create_topic(&topic, 2);
    }
}

/// Deletes old records, handled or not, as retention does.
fn delete_records(world: &Rc<World>) {
    // `largest` skips to the end of the log, which suspends the checks of the partition's order
    if world.plan.largest && !world.plan.changes {
        return;
    }
    let Some(partition) = world.chance.one_of(&world.partitions()) else { return };
    let Some((start, end)) = world.brokers.range(&partition) else { return };
    let offset = world.chance.draw(|rng| rng.i64(start..=end));
    world.log(format_args!("{partition} has nothing before {offset} any more"));
    world.history.count("deleted records");
    world.history.expired(&partition);

    let unhandled = world.history.handled(&partition);
    world.brokers.delete_before(&partition, offset);

    let has_passed = world.brokers.range(&partition).is_some_and(|(start, _)| start > unhandled);
    world.history.add("retention past the group's offset", has_passed.into());
}

fn crash(world: &Rc<World>) {
    let member = world.chance.one_of(&world.running());
    if let (Some(member), Some(child)) = (member, a_child(world)) {
        world.crash(&member, child);
    }
}

/// Two actors of one member panic at once.
fn crash_two(world: &Rc<World>) {
    let Some(member) = world.chance.one_of(&world.running()) else { return };
    for _ in 0..2 {
        if let Some(child) = a_child(world) {
            world.crash(&member, child);
        }
    }
}

/// Commits explicitly.
fn commit(world: &Rc<World>) {
    let Some(member) = world.chance.one_of(&world.running()) else { return };
    let Some(handle) = world.handle(&member) else { return };
    let world = Rc::clone(world);
    actix::spawn(async move {
        let outcome = handle.commit().await.and_then(|outcome| outcome.all());
        world.history.count(if outcome.is_ok() { "own commits" } else { "failed own commits" });
    });
}
