//! How long the group coordinator's responses prove that no other member has this member's partitions (rule
//! 14).
//!
//! The lease ends at min(H + 2S/3, Q + 2R/3, W + 2S/3). S is the session timeout and R the rebalance timeout.
//! H, Q and W are the times at which the latest request of each kind of [`Proof`] was sent.

use std::sync::Arc;

/// The lease ends after this many thirds of a timeout, so that delivery stops well before an eviction.
const LEASE_THIRDS: u64 = 2;
/// The whole of a timeout.
const EXPIRY_THIRDS: u64 = 3;

/// One kind of evidence. Each counts from the time at which its request was sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Proof {
    /// H: the coordinator restarted the member's session timer.
    Heartbeat,
    /// Q: no rebalance timer was running for the member.
    Quiet,
    /// W: the coordinator could write to its log, so it had loaded the group and had not been replaced.
    Write,
}

/// The coordinator's timeouts for this member, in milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Timeouts {
    pub session: u64,
    pub rebalance: u64,
}

/// A commit that a broker has accepted.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct AcceptedCommit {
    sent: u64,
    broker: Arc<str>,
}

/// The latest responses of one session that renew its lease. All times are those at which the requests were
/// sent.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Proofs {
    /// The broker that answered the last heartbeat.
    pub coordinator: Arc<str>,
    /// H: see [`Proof::Heartbeat`].
    heartbeat: u64,
    /// Q: see [`Proof::Quiet`].
    quiet: u64,
    /// The part of `quiet` that still counts after a change of the coordinator: the time up to which an
    /// accepted commit shows that the answering broker had not been replaced.
    confirmed_quiet: u64,
    /// The last accepted commit.
    write: Option<AcceptedCommit>,
    /// Proofs that the lease does without: the write if automatic commits are off, and others in a mutation
    /// test.
    waived: Vec<Proof>,
}

impl Proofs {
    pub fn new(coordinator: Arc<str>, sent: u64, waived: Vec<Proof>) -> Self {
        Self { coordinator, heartbeat: sent, quiet: sent, confirmed_quiet: sent, write: None, waived }
    }

    /// Records a response that restarted the member's session timer at `coordinator`.
    pub fn heartbeat(&mut self, coordinator: &Arc<str>, sent: u64, is_quiet: bool) {
        if *coordinator != self.coordinator {
            self.coordinator = Arc::clone(coordinator);
            if self.needs(Proof::Write) {
                // The previous broker may have kept answering from memory after it was replaced, while a
                // rebalance was already running at its successor. Only what a commit at that broker has
                // confirmed still counts.
                self.heartbeat = sent;
                self.quiet = self.confirmed_quiet;
            }
        }

        self.heartbeat = self.heartbeat.max(sent);
        if is_quiet {
            self.quiet = self.quiet.max(sent);
        }
        self.confirm_quiet();
    }

    /// Records that `coordinator` accepted a commit.
    pub fn write(&mut self, coordinator: Arc<str>, sent: u64) {
        if self.write.as_ref().is_none_or(|last| last.sent <= sent) {
            self.write = Some(AcceptedCommit { sent, broker: coordinator });
        }
        self.confirm_quiet();
    }

    fn confirm_quiet(&mut self) {
        let confirmed = self.quiet.min(self.written().unwrap_or(0));
        self.confirmed_quiet = self.confirmed_quiet.max(confirmed);
    }

    /// When the last commit was sent, if the broker that answers the heartbeats accepted it. A commit at
    /// another broker proves nothing about that one.
    fn written(&self) -> Option<u64> {
        let write = self.write.as_ref()?;
        (write.broker == self.coordinator).then_some(write.sent)
    }

    fn needs(&self, proof: Proof) -> bool {
        !self.waived.contains(&proof)
    }

    /// The time at which `thirds` thirds of the proof's timeout have passed: 0 if the proof is missing, and
    /// `u64::MAX` if it is waived.
    fn after(&self, proof: Proof, timeouts: Timeouts, thirds: u64) -> u64 {
        if !self.needs(proof) {
            return u64::MAX;
        }

        let (sent, timeout) = match proof {
            Proof::Heartbeat => (Some(self.heartbeat), timeouts.session),
            Proof::Quiet => (Some(self.quiet), timeouts.rebalance),
            Proof::Write => (self.written(), timeouts.session),
        };
        sent.map_or(0, |sent| sent + timeout * thirds / 3)
    }

    /// The time until which the member may deliver and commit.
    pub fn lease(&self, timeouts: Timeouts) -> u64 {
        let end = |proof| self.after(proof, timeouts, LEASE_THIRDS);
        end(Proof::Heartbeat).min(end(Proof::Quiet)).min(end(Proof::Write))
    }

    /// The time from which the coordinator may have evicted the member, unless `proof` is renewed.
    pub fn expiry(&self, proof: Proof, timeouts: Timeouts) -> u64 {
        self.after(proof, timeouts, EXPIRY_THIRDS)
    }
}
