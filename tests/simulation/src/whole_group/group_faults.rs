//! Faults of the group coordinator and of the requests to it, for broker groups.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use kafka_troupe_actors::testkit::Fate;
use kafka_troupe_proto::kafka::frame::ApiKey::{self, *};
use tokio::time::{Instant, sleep};

use super::coordination::Protocol;
use super::faults::Fault;
use super::world::{State, World};
use crate::GROUP;

pub const TROUBLE: [Fault; 6] = [cut_off, spoil_request, spoil_request, evict, isolate, restart];

/// An unknown error, a coordinator that is loading, down or moved, and a missing ACL.
const ERRORS: [i16; 5] = [-1, 14, 15, 16, 30];

/// Lets the world's faults and pauses decide the fate of each request to the coordinator.
pub fn install_script(world: &World) {
    const APIS: [ApiKey; 7] =
        [JoinGroup, SyncGroup, Heartbeat, LeaveGroup, ConsumerGroupHeartbeat, OffsetCommit, OffsetFetch];

    let faults = Arc::clone(&world.request_faults);
    let freezes = Arc::clone(&world.freezes);

    world.brokers.set_script(move |request| {
        if APIS.iter().all(|api| api.code() != request.api) {
            return Fate::Respond;
        }

        let delayed = || freezes.unheard_for().map_or(Fate::Respond, Fate::ApplyLate);
        faults.fate(request).unwrap_or_else(delayed)
    });
}

/// A member can still fetch but cannot reach the coordinator, for less or more than the session timeout.
fn cut_off(world: &Rc<World>) {
    let Some(member) = world.chance.one_of(&world.running()) else { return };
    let time = world.chance.millis(10, world.plan.session_timeout * 2);
    world.log(format_args!("{} cannot reach the coordinator for {time:?}", member.name));
    world.history.count("cut off from the coordinator");
    world.request_faults.cut_off(member.process(), Some(Instant::now() + time));
}

fn spoil_request(world: &Rc<World>) {
    let (chance, protocol) = (&world.chance, world.plan.by_brokers.map(|it| it.protocol));
    let apis: &[ApiKey] = match protocol {
        Some(Protocol::Consumer) => &[ConsumerGroupHeartbeat],
        _ => &[JoinGroup, SyncGroup, Heartbeat, LeaveGroup],
    };
    let (delay, code) =
        (chance.millis(10, world.plan.session_timeout * 3 / 2), chance.one_of(&ERRORS).unwrap_or(-1));
    let fates = [
        Fate::LoseResponse,
        Fate::Close,
        Fate::Ignore,
        Fate::Refuse(code),
        Fate::ApplyLate(delay),
        Fate::RespondLate(delay),
    ];
    if let (Some(api), Some(fate)) = (chance.one_of(apis), chance.one_of(&fates)) {
        world.log(format_args!("next {api:?}: {fate:?}"));
        world.history.count("faulty group requests");
        world.request_faults.spoil_next(api, fate);
    }
}

/// An administrator removes a member. No lease covers that, so it may deliver until its lease ends.
fn evict(world: &Rc<World>) {
    let members = world.brokers.group(GROUP).members;
    let Some(member) = world.chance.one_of(&world.running()) else { return };
    world.log(format_args!("an administrator removes {}", member.name));
    for its in members.iter().filter(|it| &*it.process == member.process()) {
        world.history.count("evictions");
        for partition in its.assigned.union(&its.revoking) {
            world.history.rob(partition, Duration::from_millis(world.plan.session_timeout * 2));
        }
    }
    world.brokers.evict(GROUP, member.process());
}

/// The coordinator is replaced without noticing. Only automatic commits reveal that to a member.
fn isolate(world: &Rc<World>) {
    let Some(former) = world.brokers.coordinator().filter(|_| world.plan.auto_commit) else { return };
    let others: Vec<_> = world.brokers.up().into_iter().filter(|it| *it != former).collect();
    let Some(successor) = world.chance.one_of(&others) else { return };
    let time = world.chance.millis(1_000, world.plan.session_timeout * 3);
    world.log(format_args!(
        "broker {successor} coordinates the groups, and so does isolated {former} for {time:?}"
    ));
    world.history.count("isolated coordinators");
    world.brokers.isolate_coordinator(successor);
    world.after(time, move |world| world.brokers.thaw(former));
}

/// A member shuts down and starts again under its name, which a static member does without a rebalance.
pub fn restart(world: &Rc<World>) {
    let Some(member) = world.chance.one_of(&world.running()) else { return };
    world.history.count("member restarts");
    world.leave(&member);
    let world = Rc::clone(world);
    actix::spawn(async move {
        while member.state.get() != State::Gone {
            sleep(Duration::from_millis(10)).await;
        }
        let there = world.members(&[State::Starting, State::Running, State::Leaving]);
        if there.iter().all(|it| it.name != member.name) {
            world.join_again(&member);
        }
    });
}
