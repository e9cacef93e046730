//! `--kill-rounds`: one or two members work off a backlog, and are killed while they start, handle, commit
//! or rebalance. Nothing else goes wrong, so [`Repeats`](troupe_killed::repeats::Repeats) can account for
//! each record that is handled again.

pub mod handler;

use std::thread::sleep;
use std::time::Duration;

use troupe_cluster::Cluster;
use troupe_killed::repeats::{COMMIT_INTERVAL, Life};

use crate::servers::PARTITIONS;
use crate::world::{RATE, World};
use crate::{Result, lock, verdict};

/// The batches that each partition gets before each kill, and after the last.
const BATCHES: usize = 10;
const BACKLOG: usize = BATCHES * RATE as usize * PARTITIONS;

/// What a member is doing when it is killed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Moment {
    Starting,
    Handling,
    Committing,
    Rebalancing,
}

/// The properties that all groups share.
pub fn properties(cluster: &Cluster) -> String {
    // the members commit only by their count of records, and before a release
    format!(
        "zookeeper.connect={} zookeeper.session.timeout.ms=4000 rebalance.backoff.ms=1000 \
         auto.offset.reset=smallest auto.commit.interval.ms=3600000",
        cluster.zookeeper_connect()
    )
}

pub fn run(world: &World<'_>, rounds: u32) -> Result {
    use Moment::*;

    for (_, audit) in lock(&world.audits).iter_mut() {
        audit.repeats.get_or_insert_default();
    }

    let mut killer = Killer { world, random: fastrand::Rng::with_seed(world.args.seed), running: Vec::new() };
    let mut round = [Starting, Handling, Handling, Committing, Committing, Rebalancing];
    for _ in 0..rounds {
        killer.random.shuffle(&mut round);
        round.iter().try_for_each(|moment| killer.kill(*moment))?;
    }

    killer.produce_backlog()?;
    killer.start_up_to(1)?;
    killer.wait("the last records", || false)?;
    killer.running.iter().try_for_each(|member| lock(&world.members[*member]).stop(world))?;

    verdict::finish_kills(world)
}

struct Killer<'a> {
    world: &'a World<'a>,
    random: fastrand::Rng,
    /// The indexes of the running members, oldest first.
    running: Vec<usize>,
}

impl Killer<'_> {
    fn kill(&mut self, moment: Moment) -> Result {
        self.produce_backlog()?;
        let victim = self.choose_victim(moment)?;
        let name = lock(&self.world.members[victim]).name();

        let before = self.life(&name);
        let share = BACKLOG / self.running.len();
        match moment {
            Moment::Starting => sleep(Duration::from_millis(self.random.u64(..6000))),
            Moment::Rebalancing => sleep(Duration::from_millis(self.random.u64(..1000))),
            Moment::Handling => {
                let handled = before.handled + self.random.usize(1..share);
                self.wait("records", || self.life(&name).handled >= handled)?;
            }
            Moment::Committing => {
                let commits = before.commits + self.random.usize(1..=share / COMMIT_INTERVAL);
                self.wait("commits", || self.life(&name).commits >= commits)?;
            }
        }

        lock(&self.world.members[victim]).kill()?;
        self.running.retain(|member| *member != victim);
        for (_, audit) in lock(&self.world.audits).iter_mut() {
            audit.repeats.get_or_insert_default().killed(&name);
        }

        self.world.log(format_args!("killed {name}: {moment:?}"));
        Ok(())
    }

    /// Starts the members that the moment needs, and returns the index of one.
    fn choose_victim(&mut self, moment: Moment) -> Result<usize> {
        let count = match moment {
            Moment::Starting => self.running.len() + 1,
            Moment::Handling | Moment::Committing => self.random.usize(1..=2),
            Moment::Rebalancing => {
                self.start_up_to(1)?;
                let first = lock(&self.world.members[self.running[0]]).name();
                self.wait("the first member", || self.life(&first).handled > 0)?;
                2
            }
        };
        self.start_up_to(count)?;

        let place = if moment == Moment::Starting { count - 1 } else { self.random.usize(..count) };
        Ok(self.running[place])
    }

    fn produce_backlog(&self) -> Result {
        let client = self.world.servers.cluster.client();
        (0..BATCHES).try_for_each(|_| self.world.append(&client))
    }

    fn start_up_to(&mut self, count: usize) -> Result {
        while self.running.len() < count {
            let member = if self.running.contains(&0) { 1 } else { 0 };
            lock(&self.world.members[member]).start(self.world)?;
            self.running.push(member);
        }
        Ok(())
    }

    /// What a process has done in the last group. Its commits go to two stores, so a kill can split one.
    fn life(&self, name: &str) -> Life {
        let audits = lock(&self.world.audits);
        let repeats = audits.last().and_then(|(_, audit)| audit.repeats.as_ref());

        repeats.map(|repeats| repeats.life(name)).unwrap_or_default()
    }

    /// Waits until the condition holds, or every record is handled.
    fn wait(&self, what: &str, is_reached: impl Fn() -> bool) -> Result {
        let world = self.world;
        let ends = lock(&world.ends).clone();

        world.wait_promptly(what, || {
            self.running.iter().try_for_each(|member| lock(&world.members[*member]).check_running())?;
            if is_reached() { Ok(()) } else { world.check(|_, audit| audit.check_reached(&ends)) }
        })
    }
}
