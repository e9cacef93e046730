//! Faults that hold back EndTxn requests. The broker to which one is sent is its member's transaction coordinator.

use std::thread;
use std::time::Duration;

use troupe_cluster::Proxy;

use crate::faults::wait_for_takeover;
use crate::servers::CONTROLLER;
use crate::world::World;
use crate::{MEMBERS, Result, SESSION, TRANSACTION_TIMEOUT, lock};

const END_TXN: [u8; 2] = 26_i16.to_be_bytes();

/// A member's index, a broker's id, and the proxy between them.
type Link<'a> = (usize, usize, &'a Proxy);

/// Holds back an EndTxn on each link that carries one, until its member has timed out and begun further transactions.
pub fn delay_ends(world: &World<'_>, random: &mut fastrand::Rng) -> Result {
    let held = hold(world, |_| true, TRANSACTION_TIMEOUT / 3)?;
    deliver(world, &held, random)
}

/// Kills a member whose offsets are pending. Its EndTxn arrives before or during the takeover.
pub fn kill_in_commit(world: &World<'_>, victim: usize, random: &mut fastrand::Rng) -> Result {
    let mut process = lock(&world.members[victim]);
    let held = hold(world, |&(member, ..)| member == victim, Duration::from_secs(1))?;
    process.kill()?;
    world.sleep(SESSION.mul_f64(random.f64()))?;
    deliver(world, &held, random)?;
    wait_for_takeover(world, victim)?;
    process.start(world)
}

/// Applies `fault` to the id of a broker that coordinates an open transaction, whose EndTxn arrives afterwards.
pub fn at_coordinator(
    world: &World<'_>,
    random: &mut fastrand::Rng,
    fault: impl FnOnce(usize) -> Result,
) -> Result {
    let held = hold(world, |&(_, broker, _)| broker != CONTROLLER, Duration::ZERO)?;
    // the broker's other transactions reach a random phase
    thread::sleep(Duration::from_millis(random.u64(..1000)));
    let (member, broker, _) = held[0];
    world.log(format_args!("  broker {broker}, which coordinates a transaction of member {member}"));
    fault(broker)?;
    deliver(world, &held, random)
}

/// Catches requests on the selected links until `linger` after the first. Returns the links that hold one.
fn hold<'a>(
    world: &'a World<'_>,
    selects: impl Fn(&Link<'_>) -> bool,
    linger: Duration,
) -> Result<Vec<Link<'a>>> {
    let of_member =
        |member| (0..).zip(world.servers.broker_links(member)).map(move |(id, it)| (member, id, it));
    let mut links: Vec<_> = (0..MEMBERS).flat_map(of_member).filter(selects).collect();
    links.iter().for_each(|it| it.2.hold_request(|frame| frame[4..].starts_with(&END_TXN)));
    world.wait("an EndTxn", || Ok(links.iter().find(|it| it.2.holds_request()).ok_or("none was sent")?))?;
    world.sleep(linger)?;
    links.iter().for_each(|it| it.2.heal());
    links.retain(|it| it.2.holds_request());
    Ok(links)
}

/// Delivers each request at a random time after its member has hung up.
fn deliver(world: &World<'_>, held: &[Link<'_>], random: &mut fastrand::Rng) -> Result {
    for (member, broker, link) in held {
        thread::sleep(Duration::from_millis(random.u64(..1500)));
        let reply = world.wait("a late EndTxn", || Ok(link.deliver_abandoned_request()?))?;
        // the code follows the length, the correlation id, the throttle time and, from version 3, one byte of tags
        let code = reply.get(if reply.len() == 14 { 12 } else { 13 }..).and_then(<[u8]>::first_chunk);
        let code = i16::from_be_bytes(*code.ok_or("the EndTxn response is cut")?);
        world.log(format_args!(
            "  broker {broker} answered member {member}'s late EndTxn with error code {code}"
        ));
    }
    Ok(())
}
