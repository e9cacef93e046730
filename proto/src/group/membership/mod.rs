//! Membership of a broker group: [`MembershipMachine::step`] takes an [`Input`] and returns
//! [`Effect`]s.
//!
//! The machine decides which partitions the member may hold (a grant) and until when (the lease). The
//! rebalance [`Machine`](super::Machine) stops and starts them. `classic` and `consumer` implement the two
//! protocols; this file dispatches to them, and applies the table in `errors`.
//!
//! Each step first checks whether the session has expired, so a response that waited while the process was
//! stopped cannot revive it. It then applies the input and sends whatever is due.
#![allow(missing_docs, reason = "internal to Troupe's crates; most fields are those of Kafka's messages")]

mod classic;
mod common;
mod consumer;
mod ending;
mod errors;
mod lease;
mod messages;

use std::collections::BTreeSet;
use std::mem;
use std::sync::Arc;

use classic::Classic;
use common::{AT_ONCE, Common};
use consumer::Consumer;
use errors::{Reaction, reaction};
pub(crate) use lease::Proof;
pub use messages::*;

use super::Grant;
use crate::config::GroupProtocol;
use crate::kafka::error_code::ErrorCode;
use crate::kafka::metadata::TopicId;

/// The value of `is_urgent` for a failure that is reported at once.
const URGENT: bool = true;
/// The value of `is_urgent` for a failure that is reported only if it lasts.
const TRANSIENT: bool = false;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Protocol {
    Classic(Classic),
    Consumer(Consumer),
}

/// Whether the member wants to be in the group.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Mode {
    /// It has not subscribed, or has left.
    Idle,
    /// It is in the group, or is trying to join it.
    Active,
    /// It sends `request` until that is answered or the `deadline` passes. `then_join` means that it has
    /// subscribed again meanwhile.
    Leaving { request: Request, deadline: u64, then_join: bool },
    /// It was refused for this reason, and ignores subscriptions until it has left.
    Refused(String),
}

/// One member's side of the classic or the KIP-848 group protocol.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct MembershipMachine {
    common: Common,
    protocol: Protocol,
    mode: Mode,
    /// The last reported failure.
    failing: Option<String>,
    /// Whether the member has retried a `FencedInstanceId` since its last session. The next one is a refusal.
    has_dropped_fenced_id: bool,
}

impl MembershipMachine {
    /// Creates an idle machine. Under KIP-848, `member_id` must be unique; a classic member passes an empty
    /// one. After a restart, both pass their previous id, so that the group does not wait for it to expire.
    pub fn new(settings: Settings, member_id: Arc<str>) -> Self {
        let protocol = match settings.protocol {
            GroupProtocol::Classic => Protocol::Classic(Classic::default()),
            GroupProtocol::Consumer => Protocol::Consumer(Consumer::default()),
        };
        Self {
            common: Common::new(settings, member_id),
            protocol,
            mode: Mode::Idle,
            failing: None,
            has_dropped_fenced_id: false,
        }
    }

    /// Makes the machine divide each of these topics evenly among the members whenever it leads a classic
    /// group.
    pub fn spreading(mut self, topics: Topics) -> Self {
        self.common.spread_topics = topics;
        self
    }

    /// When the machine needs its next [`Input::Tick`].
    pub fn wake_at(&self) -> Option<u64> {
        self.common.wake_at
    }

    pub fn member_id(&self) -> &Arc<str> {
        &self.common.member_id
    }

    /// The address of the broker that last accepted a heartbeat of the current session.
    pub fn coordinator(&self) -> Option<&str> {
        Some(&self.common.session.as_ref()?.proofs.coordinator)
    }

    /// The latest grant of the current session.
    pub fn grant(&self) -> Option<&Grant> {
        self.common.session.as_ref()?.grant.as_ref()
    }

    /// Whether the member is in the group or trying to join it.
    pub fn is_active(&self) -> bool {
        self.mode == Mode::Active
    }

    /// Whether the member has its whole assignment, holds nothing else, and knows of no rebalance.
    pub fn is_stable(&self) -> bool {
        let is_stable = match &self.protocol {
            Protocol::Classic(classic) => classic.is_stable(),
            Protocol::Consumer(consumer) => consumer.is_stable(),
        };
        is_stable && self.common.session.as_ref().is_some_and(|session| session.is_revoked)
    }

    /// The ids of the topics in the latest grant, or `None` in the classic protocol, which grants topics by
    /// name.
    pub fn granted_topics(&self) -> Option<BTreeSet<TopicId>> {
        match &self.protocol {
            Protocol::Classic(_) => None,
            Protocol::Consumer(consumer) => Some(consumer.granted_topics()),
        }
    }

    /// The subscription.
    pub fn topics(&self) -> &Topics {
        &self.common.topics
    }

    /// Whether a KIP-848 member has had its subscription for two heartbeat intervals.
    pub fn has_old_subscription(&self) -> bool {
        matches!(&self.protocol, Protocol::Consumer(consumer) if consumer.has_old_subscription)
    }

    pub fn is_leader(&self) -> bool {
        matches!(&self.protocol, Protocol::Classic(classic) if classic.is_leader)
    }

    /// The assignor that a classic group selected, or `group.remote.assignor`.
    pub fn assignor(&self) -> Option<&str> {
        match &self.protocol {
            Protocol::Classic(classic) => Some(classic.assignor?.protocol_name()),
            Protocol::Consumer(_) => self.common.settings.remote_assignor.as_deref(),
        }
    }

    /// Why requests fail, as [`Effect::Failing`] last reported it.
    pub fn failing(&self) -> Option<&str> {
        self.failing.as_deref()
    }

    /// Why the machine has stopped, as [`Effect::Refused`] reported it.
    pub fn refusal(&self) -> Option<&str> {
        if let Mode::Refused(why) = &self.mode { Some(why) } else { None }
    }

    /// Applies an input and returns the effects to perform. `now` must count the time of a suspended process
    /// too.
    pub fn step(&mut self, now: u64, input: Input) -> Vec<Effect> {
        self.common.now = self.common.now.max(now);
        self.expire();
        self.apply(input);

        // The next tick is found anew: `expire` and `advance` note each of their deadlines that is not due
        // yet.
        self.common.wake_at = None;
        self.expire();
        self.advance();
        self.report();

        mem::take(&mut self.common.out)
    }

    fn apply(&mut self, input: Input) {
        if let Input::Answered { track, .. } | Input::Failed { track, .. } = input {
            let track = self.common.track(track);
            if !track.in_flight {
                // The expiry in this step may have cancelled the request.
                return;
            }
            track.in_flight = false;
        }

        match input {
            Input::Subscribe(topics) => {
                self.common.topics = topics;
                match &mut self.mode {
                    Mode::Idle => self.mode = Mode::Active,
                    Mode::Leaving { then_join, .. } => *then_join = true,
                    Mode::Active | Mode::Refused(_) => {}
                }
            }
            Input::Revoked(number) => {
                if let Some(session) = &mut self.common.session {
                    session.is_revoked |= session.grant.as_ref().is_some_and(|grant| grant.number == number);
                }
            }
            Input::Holding(partitions) => {
                if let Protocol::Classic(classic) = &mut self.protocol {
                    classic.holding = Some(partitions);
                }
            }
            Input::Answered { track, coordinator, response } => {
                self.answered(track, &coordinator, response);
            }
            Input::Failed { track, why, is_urgent } => {
                self.common.out.push(Effect::FindCoordinator);
                self.retry(track, why, is_urgent);
            }
            Input::Committed { coordinator, generation, sent, error } => {
                self.committed(coordinator, generation, sent, error);
            }
            Input::Tick => {}
            Input::Leave => self.leave(),
        }
    }

    fn answered(&mut self, track: Track, coordinator: &Arc<str>, response: Response) {
        match (response, &mut self.protocol) {
            (Response::Error { code, message }, protocol) => {
                let is_handled = match protocol {
                    Protocol::Classic(classic) if self.mode == Mode::Active => {
                        classic.handle_rebalance_error(&mut self.common, track, coordinator, code)
                    }
                    _ => false,
                };
                if !is_handled {
                    self.react(track, code, message.as_deref());
                }
            }
            _ if self.mode != Mode::Active => self.left(),
            (Response::Capabilities(broker), _) => self.capabilities_read(coordinator, broker),
            (response, Protocol::Classic(classic)) => {
                classic.answered(&mut self.common, coordinator, response);
            }
            (response, Protocol::Consumer(consumer)) => {
                consumer.answered(&mut self.common, coordinator, response);
            }
        }
    }

    fn capabilities_read(&mut self, coordinator: &str, mut broker: Capabilities) {
        if let Some(why) = self.common.settings.unsupported(broker) {
            return self.refuse(format!("the group coordinator {coordinator} is too old: {why}"));
        }

        // Earlier heartbeats have started the old timeout, so a session never adopts a longer one.
        let known = self.common.broker.and_then(|broker| broker.session_timeout);
        broker.session_timeout = match (known, broker.session_timeout) {
            (Some(known), Some(read)) => Some(known.min(read)),
            (known, read) => known.or(read),
        };
        self.common.broker = Some(broker);
        self.common.succeeded(Track::Main);

        if let Protocol::Consumer(consumer) = &self.protocol
            && self.common.session.is_some()
            && broker.session_timeout != known
        {
            self.common.identify(consumer.epoch);
        }
    }

    /// Applies the [`Reaction`] to an error of the coordinator.
    fn react(&mut self, track: Track, code: ErrorCode, message: Option<&str>) {
        let why = self.common.settings.explain(code, message, self.common.timeouts());
        let in_session = self.common.session.is_some();

        if let Protocol::Consumer(consumer) = &mut self.protocol
            && self.mode == Mode::Active
            && !in_session
        {
            match (code, consumer.unreleased.take()) {
                (ErrorCode::UnreleasedInstanceId, _) => {
                    consumer.unreleased = Some(why.clone());
                    return self.retry(track, why, TRANSIENT);
                }
                // The leave shows that another member holds the instance id.
                (ErrorCode::FencedInstanceId, Some(refusal)) => return self.retry(track, refusal, URGENT),
                // The holder has expired, and its group is deleted.
                (ErrorCode::GroupIdNotFound, Some(_)) => return self.retry(track, why, TRANSIENT),
                _ => {}
            }
        }

        match reaction(code, in_session) {
            Reaction::Retry => self.retry(track, why, TRANSIENT),
            Reaction::FindCoordinator => {
                self.common.out.push(Effect::FindCoordinator);
                self.retry(track, why, TRANSIENT);
            }
            _ if self.mode != Mode::Active => self.left(),
            Reaction::Report => self.retry(track, why, URGENT),
            Reaction::Refuse if code == ErrorCode::InconsistentGroupProtocol => self.fall_back(why),
            // A coordinator stores a static member's new id only when the rebalance completes, so its
            // successor may know the previous one. A true duplicate is refused the second time.
            Reaction::Refuse
                if code == ErrorCode::FencedInstanceId
                    && !in_session
                    && !self.has_dropped_fenced_id
                    && !self.common.member_id.is_empty() =>
            {
                self.has_dropped_fenced_id = true;
                self.forget_classic_id();
                self.retry(track, why, TRANSIENT);
            }
            Reaction::Refuse => self.refuse(why),
            Reaction::Lose => {
                if code != ErrorCode::IllegalGeneration {
                    self.forget_classic_id();
                }
                if in_session {
                    self.lose(why);
                } else {
                    self.retry(track, why, TRANSIENT);
                }
            }
        }
    }

    fn retry(&mut self, track: Track, why: String, is_urgent: bool) {
        self.common.back_off(track, why, is_urgent);

        match &mut self.protocol {
            Protocol::Classic(classic) => classic.failed(&mut self.common, track),
            Protocol::Consumer(consumer) => consumer.failed(track),
        }
    }

    /// Handles the response to a commit, which renews the lease or may show that the session has ended.
    fn committed(&mut self, coordinator: Arc<str>, generation: i32, sent: u64, code: ErrorCode) {
        use ErrorCode as E;
        let Some(session) = &mut self.common.session else { return };

        // Heartbeats cannot detect a former coordinator that keeps answering them, but a commit can.
        let in_session = true;
        if coordinator != session.proofs.coordinator
            || reaction(code, in_session) == Reaction::FindCoordinator
        {
            self.common.out.push(Effect::FindCoordinator);
        }

        let ends_session = match (code, &mut self.protocol) {
            (E::None, _) => return session.proofs.write(coordinator, sent),
            // TxnOffsetCommit reports a stale epoch as an illegal generation.
            (E::StaleMemberEpoch | E::IllegalGeneration, Protocol::Consumer(consumer)) => {
                return consumer.commit_was_stale(generation);
            }
            (E::UnknownMemberId | E::FencedMemberEpoch | E::FencedInstanceId | E::GroupIdNotFound, _) => true,
            (_, Protocol::Classic(classic)) => classic.commit_refused(generation, sent, code),
            (_, Protocol::Consumer(_)) => false,
        };

        if ends_session {
            self.react(Track::Heartbeat, code, None);
        }
    }

    /// Sends the requests that are due.
    fn advance(&mut self) {
        if self.common.session.is_some() {
            self.has_dropped_fenced_id = false;
        }
        if let Mode::Leaving { deadline, .. } = self.mode
            && self.common.is_due(deadline)
        {
            self.left();
        }

        let common = &mut self.common;
        match (&self.mode, &mut self.protocol) {
            (Mode::Idle | Mode::Refused(_), _) => {}
            (Mode::Leaving { request, .. }, _) => {
                if common.may_send(Track::Heartbeat, AT_ONCE) {
                    common.send(Track::Heartbeat, request.clone());
                }
            }
            (Mode::Active, _) if common.broker.is_none() => {
                if common.may_send(Track::Main, AT_ONCE) {
                    common.send(Track::Main, Request::Capabilities);
                }
            }
            (Mode::Active, Protocol::Classic(classic)) => classic.advance(common),
            (Mode::Active, Protocol::Consumer(consumer)) => consumer.advance(common),
        }
    }

    /// Emits the changes of the lease and of the reported failure.
    fn report(&mut self) {
        let timeouts = self.common.timeouts();
        let common = &mut self.common;

        if let Some(session) = &mut common.session {
            let until = session.proofs.lease(timeouts);
            if until > session.lease {
                session.lease = until;
                common.out.push(Effect::Renewed { until });
            }
        }

        let failing = common.tracks.iter().find_map(|track| track.failures.as_ref()?.reported.as_ref());
        if failing != self.failing.as_ref() {
            self.failing = failing.cloned();
            common.out.push(Effect::Failing(self.failing.clone()));
        }
    }
}

#[cfg(test)]
mod tests;
