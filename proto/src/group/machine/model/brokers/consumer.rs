//! The group coordinator's side of KIP-848.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{REBALANCE, SESSION, TICK};
use crate::group::membership::{PartitionIds, Request, Response};
use crate::kafka::error_code::ErrorCode;
use crate::kafka::metadata::TopicId;

pub const TOPIC_ID: TopicId = TopicId([1; 16]);

/// A set of partitions, one bit each.
type Bits = u8;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Entry {
    instance: Option<usize>,
    epoch: i32,
    previous_epoch: i32,
    target: Bits,
    assigned: Bits,
    revoking: Bits,
    expires: u64,
    revoke_by: u64,
}

impl Entry {
    fn is_due(&self, now: u64) -> bool {
        self.expires <= now || (self.revoking != 0 && self.revoke_by <= now)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct ConsumerGroup {
    epoch: i32,
    pub members: BTreeMap<Arc<str>, Entry>,
}

impl ConsumerGroup {
    pub fn is_stable(&self, members: usize) -> bool {
        self.members.len() == members && self.members.values().all(|it| it.epoch == self.epoch)
    }

    pub fn is_due(&self, now: u64) -> bool {
        self.members.values().any(|it| it.is_due(now))
    }

    /// Restarts the timers at `now`. Everything else is in the log.
    pub fn load(&mut self, now: u64) {
        self.members
            .values_mut()
            .for_each(|it| (it.expires, it.revoke_by) = (now + SESSION, now + REBALANCE));
    }

    pub fn evict(&mut self, now: u64, partitions: i32) {
        self.members.retain(|_, it| !it.is_due(now));
        self.retarget(partitions);
    }

    /// Assigns in turn. This is not sticky, so members revoke and gain partitions in one epoch.
    pub fn retarget(&mut self, partitions: i32) {
        self.epoch += 1;
        let count = self.members.len();
        for (rank, entry) in self.members.values_mut().enumerate() {
            entry.target = (0..partitions).skip(rank).step_by(count).map(|it| 1 << it).sum();
        }
    }

    pub fn commit(&self, id: &str, epoch: i32) -> ErrorCode {
        match self.members.get(id) {
            None => ErrorCode::UnknownMemberId,
            Some(entry) if entry.epoch != epoch => ErrorCode::StaleMemberEpoch,
            Some(_) => ErrorCode::None,
        }
    }

    pub fn heartbeat(
        &mut self,
        now: u64,
        instance: Option<usize>,
        partitions: i32,
        request: Request,
    ) -> Response {
        let Request::ConsumerHeartbeat { member_id: id, epoch, rebalance_timeout, topics, owned } = request
        else {
            unreachable!("not a request of this protocol")
        };
        let owned = owned.map(|owned| owned.iter().map(|(_, it)| 1 << it).sum::<Bits>());
        let is_full = rebalance_timeout.is_some() && topics.is_some() && owned.is_some();
        if epoch == 0 {
            assert!(is_full && owned == Some(0), "an invalid join");
            match self.members.iter().find(|(_, it)| instance.is_some() && it.instance == instance) {
                Some((_, old)) if old.epoch != -2 => return ErrorCode::UnreleasedInstanceId.into(),
                Some((_, &old)) => {
                    self.members.retain(|_, it| it.instance != instance);
                    self.members.insert(Arc::clone(&id), old);
                }
                None if self.members.contains_key(&id) => {}
                None => {
                    self.members.insert(Arc::clone(&id), Entry { instance, ..Entry::default() });
                    self.retarget(partitions);
                }
            }
        }
        let others = self.members.iter().filter(|(other, _)| **other != id);
        if others.clone().any(|(_, it)| instance.is_some() && it.instance == instance) {
            return ErrorCode::FencedInstanceId.into();
        }
        let taken = others.fold(0, |taken, (_, it)| taken | it.assigned | it.revoking);
        let Some(entry) = self.members.get_mut(&id) else { return ErrorCode::UnknownMemberId.into() };
        let missed_response =
            epoch == entry.previous_epoch && owned.is_some_and(|it| it & !entry.assigned == 0);
        let before = entry.assigned;
        match epoch {
            -2 => (entry.epoch, entry.revoking) = (epoch, 0),
            -1 => {
                self.members.remove(&id);
                self.retarget(partitions);
                return Response::ConsumerHeartbeat { epoch, interval: 0, assignment: None };
            }
            1.. if epoch != entry.epoch && !missed_response => return ErrorCode::FencedMemberEpoch.into(),
            _ => {
                entry.expires = now + SESSION;
                // a heartbeat without the field changes nothing, so the member may still own anything
                let owned = owned.unwrap_or(Bits::MAX);
                if owned & entry.revoking == 0
                    && (entry.epoch != self.epoch || entry.assigned != entry.target)
                {
                    let surplus = entry.assigned & !entry.target;
                    entry.previous_epoch = entry.epoch;
                    if owned & surplus == 0 {
                        (entry.epoch, entry.assigned, entry.revoking) =
                            (self.epoch, entry.target & !taken, 0);
                    } else {
                        (entry.assigned, entry.revoking, entry.revoke_by) =
                            (before & !surplus, surplus, now + REBALANCE);
                    }
                }
            }
        }
        let assigned = (0..partitions).filter(|it| entry.assigned & (1 << it) != 0).map(|it| (TOPIC_ID, it));
        let assignment = (is_full || entry.assigned != before).then(|| assigned.collect::<PartitionIds>());
        Response::ConsumerHeartbeat { epoch: entry.epoch, interval: TICK, assignment }
    }
}
