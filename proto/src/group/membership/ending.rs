//! The ways in which a session ends: it expires or is lost, a setting is refused, or the member leaves.

use std::mem;
use std::sync::Arc;

use super::{Classic, Effect, MembershipMachine, Mode, Proof, Protocol};

/// How long a member tries to leave. If it fails, the coordinator evicts it after the session timeout.
const LEAVE_TIMEOUT: u64 = 2000;

impl MembershipMachine {
    /// Ends the session once the coordinator may have evicted the member (rule 15): after the session timeout
    /// without a successful heartbeat, or after the rebalance timeout in a rebalance.
    pub(super) fn expire(&mut self) {
        let common = &mut self.common;
        let Some(session) = &common.session else { return };

        let timeouts = common.timeouts();
        let session_expiry = session.proofs.expiry(Proof::Heartbeat, timeouts);
        let rebalance_expiry = session.proofs.expiry(Proof::Quiet, timeouts);

        let awaits_next_generation =
            matches!(&self.protocol, Protocol::Classic(classic) if classic.awaits_next_generation(common));
        // The rebalance timeout ends no session that has nothing to lose, or that may yet keep its
        // partitions.
        let is_excused = !common.may_hold_partitions() || awaits_next_generation;

        if common.is_due(session_expiry) {
            common.out.push(Effect::FindCoordinator);
            self.lose(format!(
                "no heartbeat succeeded within the session timeout of {} ms",
                timeouts.session
            ));
        } else if !is_excused && common.is_due(rebalance_expiry) {
            self.lose(format!("a rebalance took over {} ms (max.poll.interval.ms)", timeouts.rebalance));
        }
    }

    /// Ends the session, and tells the driver to drop its partitions.
    pub(super) fn lose(&mut self, why: String) {
        if self.common.session.is_some() {
            self.common.out.push(Effect::Lost(why));
        }
        self.end_session();
    }

    fn end_session(&mut self) {
        let had_session = self.common.session.take().is_some();
        self.common.broker = None;
        self.common.cancel();

        // The main track sends the next request, and so inherits an outage.
        let [main, heartbeat] = &mut self.common.tracks;
        if let Some(streak) = heartbeat.failures.take() {
            main.failures = Some(streak);
        }

        match &mut self.protocol {
            Protocol::Classic(classic) => classic.reset(had_session),
            Protocol::Consumer(consumer) => consumer.reset(),
        }
    }

    /// Makes a classic member ask for a new member id. Under KIP-848 a member keeps its id.
    pub(super) fn forget_classic_id(&mut self) {
        if matches!(self.protocol, Protocol::Classic(_)) {
            self.common.member_id = Arc::default();
        }
    }

    /// Joins again with the fallback assignors, if there are any. A member that is refused during a session
    /// has been evicted, so it never takes partitions from a cooperative protocol into an eager one.
    pub(super) fn fall_back(&mut self, why: String) {
        if self.common.settings.fallback.is_empty() {
            return self.refuse(why);
        }

        self.lose(why);

        let settings = Arc::make_mut(&mut self.common.settings);
        settings.assignors = mem::take(&mut settings.fallback);
        self.common.out.push(Effect::FellBack);
    }

    /// Stops the machine because a setting cannot work. Only `Input::Leave` ends the refusal.
    pub(super) fn refuse(&mut self, why: String) {
        self.lose(why.clone());
        self.common.out.push(Effect::Refused(why.clone()));
        self.mode = Mode::Refused(why);
    }

    /// Ends the session, and begins to leave the group if the coordinator must be told.
    pub(super) fn leave(&mut self) {
        if let Mode::Leaving { then_join, .. } = &mut self.mode {
            *then_join = false;
            return;
        }

        self.end_session();
        let request = match &mut self.protocol {
            Protocol::Classic(_) => Classic::leave(&self.common),
            Protocol::Consumer(consumer) => consumer.leave(&self.common),
        };

        let deadline = self.common.now + LEAVE_TIMEOUT;
        match request {
            Some(request) => self.mode = Mode::Leaving { request, deadline, then_join: false },
            None => self.left(),
        }
    }

    /// Ends the attempt to leave, whether or not the coordinator has accepted it.
    pub(super) fn left(&mut self) {
        let joins = matches!(self.mode, Mode::Leaving { then_join: true, .. });
        self.mode = if joins { Mode::Active } else { Mode::Idle };

        self.forget_classic_id();
        self.common.tracks = Default::default();
        self.common.out.extend([Effect::Cancel, Effect::Left]);
    }
}
