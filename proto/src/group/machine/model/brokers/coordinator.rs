//! The brokers: the group coordinator with its offsets, and a former coordinator that still answers from memory.

use std::collections::BTreeMap;
use std::mem;
use std::sync::Arc;

use super::classic::ClassicGroup;
use super::consumer::{ConsumerGroup, TOPIC_ID};
use super::member::Progress;
use super::{FORWARDS, Mutation, Scenario, TICK, TOPIC, World};
use crate::config::GroupProtocol;
use crate::group::membership::{Capabilities, Input, Request, Response, TopicInfo, Track};
use crate::kafka::error_code::ErrorCode;

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Coordinator {
    /// The id of the broker. Each replacement has the next one.
    pub broker: u8,
    pub loading_until: u64,
    pub partitions: i32,
    pub offsets: BTreeMap<i32, u32>,
    pub classic: ClassicGroup,
    pub consumer: ConsumerGroup,
}

impl Coordinator {
    pub fn is_due(&self, now: u64) -> bool {
        self.classic.is_due(now) || self.consumer.is_due(now)
    }

    pub fn is_stable(&self, members: usize) -> bool {
        self.classic.is_stable(members) || self.consumer.is_stable(members)
    }
}

impl World {
    /// The broker that the member's group session (0) or committer (1) regards as the coordinator.
    fn address(&self, name: usize, actor: usize) -> Arc<str> {
        let member = &self.members[name];
        let broker =
            if self.now < member.misled_until[actor] { member.misled_by } else { self.coordinator.broker };
        broker.to_string().into()
    }

    pub fn execute(&mut self, scenario: &Scenario, name: usize, track: Track, request: Request) {
        let (now, member) = (self.now, &self.members[name]);
        let is_misled = now < member.misled_until[0];
        let is_unavailable = is_misled || now < self.coordinator.loading_until;
        let response = match request {
            _ if now < member.cut_until[track as usize] => return self.disconnect(name, track),
            Request::Capabilities => Response::Capabilities(Capabilities {
                join_version: Some(9),
                has_consumer_protocol: true,
                session_timeout: None,
            }),
            Request::Metadata(_) => {
                let topic = TopicInfo { id: Some(TOPIC_ID), partitions: self.coordinator.partitions };
                Response::Metadata { existing: [(TOPIC.into(), topic)].into(), denied: [].into() }
            }
            Request::Heartbeat { .. } if is_unavailable => Response::Accepted,
            Request::ConsumerHeartbeat { epoch: epoch @ 1.., owned: None, .. } if is_misled => {
                Response::ConsumerHeartbeat { epoch, interval: TICK, assignment: None }
            }
            _ if is_misled => ErrorCode::CoordinatorNotAvailable.into(),
            _ if is_unavailable => ErrorCode::CoordinatorLoadInProgress.into(),
            Request::ConsumerHeartbeat { .. } => {
                let partitions = self.coordinator.partitions;
                self.coordinator.consumer.heartbeat(
                    now,
                    scenario.is_static.then_some(name),
                    partitions,
                    request,
                )
            }
            _ => {
                let response = self.coordinator.classic.handle(now, name, scenario.assignor, request);
                self.release_responses();
                let Some(response) = response else { return };
                response
            }
        };
        self.respond(name, track, response);
    }

    fn respond(&mut self, name: usize, track: Track, response: Response) {
        let coordinator = self.address(name, 0);
        if let Some(call) =
            self.members[name].calls[track as usize].as_mut().filter(|it| it.progress == Progress::Waiting)
        {
            call.progress = Progress::Answered(Input::Answered { track, coordinator, response });
            call.arrives = self.now + call.response_delay;
        }
    }

    /// Fails a request that waits for its response.
    pub fn disconnect(&mut self, name: usize, track: Track) {
        if let Some(call) =
            self.members[name].calls[track as usize].as_mut().filter(|it| it.progress == Progress::Waiting)
        {
            call.progress = Progress::Answered(Input::Failed { track, why: String::new(), is_urgent: false });
        }
    }

    fn release_responses(&mut self) {
        for (name, response) in mem::take(&mut self.coordinator.classic.responses) {
            self.respond(name, Track::Main, response);
        }
    }

    pub fn evict(&mut self) {
        let coordinator = &mut *self.coordinator;
        coordinator.classic.evict(self.now);
        coordinator.consumer.evict(self.now, coordinator.partitions);
        self.release_responses();
    }

    /// Executes a commit. The coordinator checks the member and its generation, but not the partitions.
    pub fn store(
        &mut self,
        scenario: &Scenario,
        name: usize,
        id: &str,
        generation: i32,
        offsets: &BTreeMap<i32, u32>,
    ) -> Option<Input> {
        let (now, member) = (self.now, &self.members[name]);
        let error = match scenario.protocol {
            _ if now < member.cut_until[2] => return None,
            _ if now < member.misled_until[1] => ErrorCode::RequestTimedOut,
            _ if now < self.coordinator.loading_until => ErrorCode::CoordinatorLoadInProgress,
            GroupProtocol::Classic => self.coordinator.classic.commit(now, id, generation),
            GroupProtocol::Consumer => self.coordinator.consumer.commit(id, generation),
        };
        for (partition, offset) in offsets.iter().filter(|_| error.is_ok()) {
            if self.coordinator.offsets.insert(*partition, *offset) > Some(*offset) {
                self.broken = Some(FORWARDS);
            }
        }
        let coordinator = self.address(name, usize::from(!scenario.breaks(Mutation::AnyWrite)));
        Some(Input::Committed { coordinator, generation, sent: now, error })
    }
}
