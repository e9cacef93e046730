//! The faults. Each is injected, held and repaired by one call.

use std::time::{Duration, Instant};
use std::{fmt, fs};

use clap::ValueEnum;
use troupe_cluster::secure::Resource;
use troupe_cluster::{Broker, Operation, Proxy};

use crate::changes::OfTopic;
use crate::member::Behaviour;
use crate::servers::{CONTROLLER, COORDINATOR, LEADER};
use crate::world::World;
use crate::{
    Args, MEMBERS, Mode, Result, SESSION, TOPIC, TRANSACTION_TIMEOUT, gaps, lock, share, transactions,
};

/// Long enough for a session to expire and for a successor to read.
const PAST_SESSION: Duration = Duration::from_secs(SESSION.as_secs() + 5);
/// A group's produce quota at each broker, in bytes per second: about half of its padded output.
const QUOTA: u32 = 16_000;

#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum Fault {
    /// `kill -9` of a member
    KillMember,
    /// SIGSTOP of a member, past its session
    PauseMember,
    /// All of a member's requests are delayed until it is replaced
    IsolateMember,
    /// A member cannot reach the group coordinator
    CutMemberFromCoordinator,
    /// A member cannot reach a partition's leader
    CutMemberFromLeader,
    /// A member cannot reach ZooKeeper
    CutMemberFromZookeeper,
    /// A broker cannot reach the controller
    CutBrokerFromController,
    /// The other brokers cannot reach a broker
    CutBrokerFromPeers,
    /// A ZooKeeper follower is cut off from its ensemble
    CutZookeeperFollower,
    /// `kill -9` of the group coordinator
    KillCoordinator,
    /// `kill -9` of a partition's leader
    KillLeader,
    /// `kill -9` of a transaction coordinator
    KillTransactionCoordinator,
    /// SIGSTOP of a transaction coordinator
    PauseTransactionCoordinator,
    /// An EndTxn request arrives after its member has timed out
    DelayEndTxn,
    /// An EndTxn request arrives after its member was killed
    KillMemberInCommit,
    /// `kill -9` of the KRaft controller, while a member is replaced
    KillController,
    /// `kill -9` of ZooKeeper's leader
    KillZookeeperLeader,
    /// A broker's log directory fails
    FailLogDirectory,
    /// The groups' Read ACL is removed and restored
    RemoveGroupAcl,
    /// The topic's Read ACL is removed and restored
    RemoveTopicAcl,
    /// A partition is added
    GrowTopic,
    /// The topic is deleted and recreated; not in `moving`
    RecreateTopic,
    /// An unclean election truncates a log; not in `moving` or with transactions
    TruncateLog,
    /// Java's producer aborts a transaction in the topic; not with durable state
    AbortedInput,
    /// Retention passes the groups' offsets while no member runs; not in `moving` or with durable state
    Retention,
    /// A produce quota allows about half of the output, and a member restarts under it
    SlowWrites,
    /// Handlers outlast the drain timeout during a restart
    SlowHandlers,
    /// Handlers panic
    PanickingHandlers,
    /// No member runs for many lifetimes of a value, while the input continues; only with record time
    Downtime,
    /// A member of a share group restarts gracefully
    RestartMember,
    /// All connections of a share group are reset eight times, which can use up a slow job's deliveries
    ResetConnections,
    /// A reassignment moves each leader of a share group's topic
    MoveLeaders,
    /// A broker restarts gracefully under a share group
    RestartBroker,
}

impl fmt::Display for Fault {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.to_possible_value().ok_or(fmt::Error)?.get_name())
    }
}

impl Fault {
    pub fn applies_to(self, args: &Args) -> bool {
        let mode = args.coordination;
        match self {
            Self::KillMember
            | Self::PauseMember
            | Self::IsolateMember
            | Self::CutMemberFromCoordinator
            | Self::CutMemberFromLeader
            | Self::KillCoordinator
            | Self::KillLeader
            | Self::SlowHandlers
            | Self::PanickingHandlers => true,
            Self::RestartMember | Self::ResetConnections | Self::MoveLeaders | Self::RestartBroker => {
                mode == Mode::Share
            }
            _ if mode == Mode::Share => false,
            Self::Downtime => args.record_time.is_some(),
            Self::CutMemberFromZookeeper | Self::CutZookeeperFollower | Self::KillZookeeperLeader => {
                mode.uses_zookeeper()
            }
            Self::KillController => args.kafka().is_kraft(),
            Self::KillTransactionCoordinator
            | Self::PauseTransactionCoordinator
            | Self::DelayEndTxn
            | Self::KillMemberInCommit => args.exactly_once,
            // it waits for commits while a broker that must store their transaction markers is unreachable
            Self::TruncateLog if args.exactly_once => false,
            // the first stops the topic until an operator accepts it, and after the second no count is known
            Self::GrowTopic | Self::RecreateTopic if args.state => false,
            // a count is known only if each offset has a record
            Self::AbortedInput | Self::Retention if args.state => false,
            // a move restarts the members, and waits for their offsets
            Self::Retention => mode != Mode::Moving,
            // a move requires that nobody lowers an offset in only one store
            Self::RecreateTopic | Self::TruncateLog => mode != Mode::Moving,
            _ => true,
        }
    }

    /// The change to the topic, if the fault is one. It is [combined](crate::changes::combine) with a change of owner.
    pub fn change(self) -> Option<OfTopic> {
        match self {
            Self::GrowTopic => Some(OfTopic::Growth),
            Self::RecreateTopic => Some(OfTopic::Recreation),
            Self::TruncateLog => Some(OfTopic::Truncation),
            Self::RemoveTopicAcl => Some(OfTopic::WithdrawnAcl),
            _ => None,
        }
    }

    pub fn inject(self, world: &World<'_>, random: &mut fastrand::Rng) -> Result {
        let (servers, cluster) = (&world.servers, &world.servers.cluster);
        let ensemble = cluster.ensemble();
        // no fault restarts member 0, so that a leak has the whole run to show
        let (member, restarted) = (random.usize(..MEMBERS), random.usize(1..MEMBERS));
        let (broker, silently) = (random.usize(COORDINATOR..=LEADER), random.bool());
        let everyone = Vec::from_iter(0..MEMBERS);
        let cut_member =
            |links: &[&Proxy]| with_backlog(world, &[member], || cut(world, links, silently, PAST_SESSION));
        match self {
            Self::KillMember => {
                let mut process = lock(&world.members[restarted]);
                process.kill()?;
                wait_for_takeover(world, restarted)?;
                process.start(world)
            }
            Self::RestartMember => {
                let mut process = lock(&world.members[restarted]);
                process.stop(world)?;
                process.start(world)
            }
            // often enough that a slow job uses up its five deliveries
            Self::ResetConnections => (0..8).try_for_each(|_| {
                (0..MEMBERS).flat_map(|member| servers.broker_links(member)).for_each(Proxy::reset);
                world.sleep(Duration::from_secs(2))
            }),
            Self::MoveLeaders => share::admin::move_leaders(world),
            Self::RestartBroker => {
                world.log(format_args!("  broker {broker}"));
                cluster.broker(broker).stop()?;
                restart(world, cluster.broker(broker))
            }
            Self::Downtime => {
                while_all_are_down(world, || world.sleep(Duration::from_secs(random.u64(20..40))))
            }
            Self::AbortedInput => gaps::abort_input(world),
            Self::Retention => gaps::pass_offsets(world),
            Self::PauseMember => pause(world, member),
            Self::IsolateMember => isolate(world, member),
            Self::CutMemberFromCoordinator => cut_member(&[servers.broker_links(member)[COORDINATOR]]),
            Self::CutMemberFromLeader => cut_member(&[servers.broker_links(member)[LEADER]]),
            Self::CutMemberFromZookeeper => cut_member(&Vec::from_iter(&servers.zookeeper_links[member])),
            Self::CutBrokerFromController => {
                let link = cluster.control_proxy().ok_or("the controller has no proxy")?;
                // the broker's session expires first, and then those of the members that stay with it
                with_backlog(world, &everyone, || cut(world, &[link], false, PAST_SESSION * 2))
            }
            Self::CutBrokerFromPeers => {
                world.log(format_args!("  broker {broker}"));
                cut(world, &[peer_link(cluster.broker(broker))?], true, PAST_SESSION)
            }
            Self::CutZookeeperFollower => with_backlog(world, &everyone, || {
                let follower = (ensemble.leader()? + random.usize(1..3)) % 3;
                ensemble.cut_off(follower);
                world.sleep(PAST_SESSION)?;
                ensemble.join_again(follower);
                Ok(ensemble.start_missing()?)
            }),
            Self::KillCoordinator => kill_broker(world, COORDINATOR),
            Self::KillLeader => kill_broker(world, LEADER),
            Self::KillTransactionCoordinator => {
                transactions::at_coordinator(world, random, |id| kill_broker(world, id))
            }
            Self::PauseTransactionCoordinator => transactions::at_coordinator(world, random, |id| {
                cluster.broker(id).pause()?;
                world.sleep(PAST_SESSION)?;
                Ok(cluster.broker(id).resume()?)
            }),
            Self::DelayEndTxn => transactions::delay_ends(world, random),
            Self::KillMemberInCommit => transactions::kill_in_commit(world, restarted, random),
            // a member is replaced while the cluster can elect no leaders
            Self::KillController => {
                let mut process = lock(&world.members[restarted]);
                cluster.broker(CONTROLLER).kill()?;
                process.kill()?;
                process.start(world)?;
                world.sleep(PAST_SESSION)?;
                restart(world, cluster.broker(CONTROLLER))
            }
            Self::KillZookeeperLeader => {
                ensemble.servers()[ensemble.leader()?].kill()?;
                world.sleep(SESSION)?;
                Ok(ensemble.start_missing()?)
            }
            Self::FailLogDirectory => fail_log_directory(world, broker),
            Self::RemoveGroupAcl => {
                deny(world, &Vec::from_iter(servers.groups.iter().map(|it| Resource::Group(&it.name))))
            }
            Self::RemoveTopicAcl | Self::GrowTopic | Self::RecreateTopic | Self::TruncateLog => {
                Err(format!("{self} needs a change of owner").into())
            }
            Self::SlowWrites => behaving(world, &everyone, Behaviour::Padding, || throttle(world, restarted)),
            // the restart revokes partitions whose handlers are still running
            Self::SlowHandlers => behaving(world, &everyone, Behaviour::Stuck, || {
                let mut process = lock(&world.members[restarted]);
                process.stop(world)?;
                process.start(world)?;
                world.sleep(SESSION / 2)
            }),
            Self::PanickingHandlers => {
                let before: Vec<_> = lock(&world.audits).iter().map(|(_, audit)| audit.panics).collect();
                let panicked = || {
                    world.check(|group, audit| match audit.panics - before[group] {
                        count @ ..10 => Err(format!("only {count} occurred")),
                        _ => Ok(()),
                    })
                };
                behaving(world, &everyone, Behaviour::Panicking, || world.wait("panics", panicked))
            }
        }
    }
}

/// Changes the members' handlers from three seconds before `fault` until its end.
fn behaving(
    world: &World<'_>,
    members: &[usize],
    behaviour: Behaviour,
    fault: impl FnOnce() -> Result,
) -> Result {
    members.iter().try_for_each(|member| behaviour.set(world.folder, *member))?;
    world.sleep(Duration::from_secs(3))?;
    world.log(format_args!("  members {members:?}"));
    fault()?;
    members.iter().try_for_each(|member| Behaviour::Normal.set(world.folder, *member))
}

/// Gives the members queued records for the whole fault. A member without any could not become a second reader.
fn with_backlog(world: &World<'_>, members: &[usize], fault: impl FnOnce() -> Result) -> Result {
    behaving(world, members, Behaviour::Slow, fault)
}

pub fn wait_for_takeover(world: &World<'_>, victim: usize) -> Result {
    // the other members of a share group read on at once, while the victim still has its locks and its membership
    if world.args.coordination == Mode::Share {
        world.sleep(SESSION)?;
    }
    world.wait_for_flow("takeover", (0..MEMBERS).filter(|member| *member != victim))
}

/// The member resumes with a backlog and fast handlers, after the others have taken its partitions.
fn pause(world: &World<'_>, member: usize) -> Result {
    let mut process = lock(&world.members[member]);
    with_backlog(world, &[member], || {
        process.program()?.pause()?;
        wait_for_takeover(world, member)
    })?;
    Ok(process.program()?.resume()?)
}

/// Kills all members but the first, which is only paused because no fault restarts it.
pub fn while_all_are_down<T>(world: &World<'_>, downtime: impl FnOnce() -> Result<T>) -> Result<T> {
    let mut processes = Vec::from_iter(world.members.iter().map(lock));
    let [first, others @ ..] = &mut processes[..] else { return downtime() };

    first.program()?.pause()?;
    others.iter_mut().try_for_each(|process| process.kill())?;
    let result = downtime()?;

    others.iter_mut().try_for_each(|process| process.start(world))?;
    first.program()?.resume()?;
    Ok(result)
}

/// The member's requests, including its commits, arrive after its successors have committed.
fn isolate(world: &World<'_>, member: usize) -> Result {
    let _process = lock(&world.members[member]);
    let mut links = world.servers.broker_links(member);
    links.extend(&world.servers.zookeeper_links[member]);
    with_backlog(world, &[member], || {
        links.iter().copied().for_each(Proxy::freeze);
        wait_for_takeover(world, member)?;
        world.sleep(Duration::from_secs(2))?;
        links.iter().copied().for_each(Proxy::heal);
        Ok(())
    })
}

/// Builds up a backlog of output under a produce quota, and restarts a member. The quota lasts until that backlog is
/// committed.
fn throttle(world: &World<'_>, restarted: usize) -> Result {
    let client = world.servers.cluster.client();
    // a group's name is the client id of its members
    let set = |rate| world.servers.groups.iter().try_for_each(|it| client.set_produce_quota(&it.name, rate));
    set(Some(QUOTA))?;
    world.sleep(TRANSACTION_TIMEOUT * 3)?;
    let (ends, began) = (lock(&world.ends).clone(), Instant::now());
    let mut process = lock(&world.members[restarted]);
    process.stop(world)?;
    process.start(world)?;
    world.wait("commits under the quota", || world.servers.check_committed(&ends))?;
    world.log(format_args!("  the backlog took {:.1?}", began.elapsed()));
    Ok(set(None)?)
}

/// Drops all traffic, either silently or by closing the connections.
fn cut(world: &World<'_>, links: &[&Proxy], silently: bool, duration: Duration) -> Result {
    links.iter().copied().for_each(if silently { Proxy::freeze } else { Proxy::cut });
    let held = world.sleep(duration);
    links.iter().copied().for_each(Proxy::reset);
    links.iter().copied().for_each(Proxy::heal);
    held
}

/// The link through which the other brokers reach this one.
pub fn peer_link(broker: &Broker) -> Result<&Proxy> {
    Ok(broker.proxy().ok_or("the broker has no proxy")?)
}

pub fn restart(world: &World<'_>, broker: &Broker) -> Result {
    match broker.restart() {
        // log recovery on a loaded machine can outlast the cluster's timeout
        Err(_) if broker.pid().is_some() => {
            world.wait("the broker to start", || world.servers.check_replicas())
        }
        restarted => Ok(restarted?),
    }
}

fn kill_broker(world: &World<'_>, id: usize) -> Result {
    let broker = world.servers.cluster.broker(id);
    broker.kill()?;
    world.wait_for_flow("failover", 0..MEMBERS)?;
    restart(world, broker)
}

/// Replaces a log directory with a file. The broker notices at its next checkpoint, and keeps serving the other one.
fn fail_log_directory(world: &World<'_>, id: usize) -> Result {
    world.log(format_args!("  broker {id}"));
    let broker = world.servers.cluster.broker(id);
    let directory = broker.second_log_directory().ok_or("the broker has one log directory")?;
    let aside = directory.with_extension("failed");
    fs::rename(&directory, &aside)?;
    fs::write(&directory, "")?;
    world.wait("offline replicas", || {
        let partitions = world.servers.cluster.client().partitions(TOPIC)?;
        Ok(partitions.into_iter().find(|it| !it.isr.contains(&broker.id())).ok_or("all are in sync")?)
    })?;
    world.wait_for_flow("failover", 0..MEMBERS)?;
    broker.kill()?;
    fs::remove_file(&directory)?;
    fs::rename(aside, directory)?;
    restart(world, broker)
}

pub fn deny(world: &World<'_>, resources: &[Resource<'_>]) -> Result {
    let client = world.servers.cluster.client();
    let set = |allowed| resources.iter().try_for_each(|it| client.set_acl(*it, Operation::Read, allowed));
    set(false)?;
    world.sleep(PAST_SESSION)?;
    Ok(set(true)?)
}
