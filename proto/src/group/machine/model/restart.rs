//! The rebalance coordinator panics and restarts, while the ZooKeeper session survives.
//!
//! Delivery stops. Pending requests are executed, but their responses are discarded. The new coordinator reads and
//! watches all owner nodes, retrying until it has them all, and adopts those of its session.

use super::super::{Machine, Phase};
use super::state::{Process, State, TOPIC, settings};
use super::{Group, Mutation};
use crate::TopicPartition;
use crate::group::{Effect, Generation, Input, Owner, Reason};

/// Nodes found after the coordinator was restarted.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Listing {
    left: usize,
    complete: bool,
    nodes: Vec<(TopicPartition, Owner)>,
}

/// An unregistered member has nothing to adopt, and a leaving one is not restarted, so neither is modelled.
pub fn may_panic(process: &Process) -> bool {
    let machine = &process.machine;
    machine.session() == Some(process.session)
        && machine.phase() != Phase::Leaving
        && process.listing.is_none()
}

impl State {
    pub fn panic(&mut self, group: &Group, name: usize) {
        let generation = Generation(self.processes[name].machine.generation().0 + 1);
        let process = &mut *self.processes[name];
        process.machine = Machine::adopt(settings(name), process.session, generation, []).into();
        process.deliveries.clear();
        process.timer = None;
        process.inbox.clear();
        process.late.clear();
        process.orphans = process.calls.len();
        if !group.breaks(Mutation::AdoptsWhatIsSeenAtOnce) {
            return self.list(name);
        }
        let session = process.session;
        let mine = self.server.tree.owners.iter().filter(|(_, owner)| owner.session == session);
        let nodes = mine.map(|(tp, owner)| (tp.clone(), owner.clone())).collect();
        self.adopt(group, name, nodes);
    }

    pub fn list(&mut self, name: usize) {
        let partitions: Vec<_> = (0..self.server.tree.partitions + self.removed)
            .map(|number| TopicPartition::new(TOPIC, number))
            .collect();
        let process = &mut *self.processes[name];
        process.listing = Some(Listing { left: partitions.len(), complete: true, nodes: Vec::new() });
        let session = process.session;
        for partition in partitions {
            process.watched.insert(partition.clone());
            process.calls.push_back(Effect::ReadOwner { session, partition });
        }
    }

    /// Handles an input during the listing. Triggers can be ignored, because a read of the group follows.
    pub fn input_while_listing(&mut self, group: &Group, name: usize, input: Input) {
        let process = &mut *self.processes[name];
        let Some(listing) = &mut process.listing else { return };
        match input {
            Input::SessionExpired => {
                process.listing = None;
                process.machine = Machine::new(settings(name)).into();
                return;
            }
            Input::OwnerRead { partition, outcome, .. } => {
                listing.left -= 1;
                match outcome {
                    Ok(Some(owner)) if owner.session == process.session => {
                        listing.nodes.push((partition, owner));
                    }
                    Ok(_) => {}
                    Err(_) => listing.complete = false,
                }
            }
            _ => return,
        }
        match listing.left {
            0 if !listing.complete => self.list(name),
            0 => {
                let nodes = process.listing.take().expect("listing").nodes;
                self.adopt(group, name, nodes);
            }
            _ => {}
        }
    }

    fn adopt(&mut self, group: &Group, name: usize, nodes: Vec<(TopicPartition, Owner)>) {
        let process = &mut *self.processes[name];
        let nodes = if group.breaks(Mutation::RestartForgets) { Vec::new() } else { nodes };
        let generation = process.machine.generation();
        process.machine = Machine::adopt(settings(name), process.session, generation, nodes).into();
        self.input(group, name, Input::Trigger(Reason::Restarted));
    }
}
