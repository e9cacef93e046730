//! How long the group coordinator's responses prove that no other member has this member's partitions (rule 14).

use std::sync::Arc;

/// One kind of evidence. Each counts from the time at which its request was sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Proof {
    /// H: the coordinator restarted the member's session timer.
    Heartbeat,
    /// Q: no rebalance timer was running for the member.
    Quiet,
    /// W: the coordinator could write to its log, so it had loaded the group and had not been replaced.
    Write,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Timeouts {
    pub session: u64,
    pub rebalance: u64,
}

/// The latest proofs of one session.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Proofs {
    /// The broker that answered the last heartbeat.
    pub coordinator: Arc<str>,
    heartbeat: u64,
    quiet: u64,
    /// The latest quiet time that a write at the same broker has confirmed.
    confirmed_quiet: u64,
    /// The last accepted commit and its broker.
    write: Option<(u64, Arc<str>)>,
    /// Proofs that the lease does without: the write if automatic commits are off, and others in a mutation test.
    waived: Vec<Proof>,
}

impl Proofs {
    pub fn new(coordinator: Arc<str>, sent: u64, waived: Vec<Proof>) -> Self {
        Self { coordinator, heartbeat: sent, quiet: sent, confirmed_quiet: sent, write: None, waived }
    }

    pub fn heartbeat(&mut self, coordinator: &Arc<str>, sent: u64, is_quiet: bool) {
        if *coordinator != self.coordinator {
            self.coordinator = Arc::clone(coordinator);
            if self.needs(Proof::Write) {
                // the previous broker may have kept answering after it was replaced
                (self.heartbeat, self.quiet) = (sent, self.confirmed_quiet);
            }
        }
        self.heartbeat = self.heartbeat.max(sent);
        if is_quiet {
            self.quiet = self.quiet.max(sent);
        }
        self.confirm();
    }

    pub fn write(&mut self, coordinator: Arc<str>, sent: u64) {
        if self.write.as_ref().is_none_or(|(last, _)| *last <= sent) {
            self.write = Some((sent, coordinator));
        }
        self.confirm();
    }

    fn confirm(&mut self) {
        self.confirmed_quiet = self.confirmed_quiet.max(self.quiet.min(self.written().unwrap_or(0)));
    }

    /// A commit at another broker proves nothing about the one that answers the heartbeats.
    fn written(&self) -> Option<u64> {
        self.write.as_ref().filter(|(_, broker)| *broker == self.coordinator).map(|(sent, _)| *sent)
    }

    fn needs(&self, proof: Proof) -> bool {
        !self.waived.contains(&proof)
    }

    /// The time at which `thirds` thirds of the proof's timeout have passed, or 0 if the proof is missing.
    fn after(&self, proof: Proof, timeouts: Timeouts, thirds: u64) -> u64 {
        let (sent, timeout) = match proof {
            _ if !self.needs(proof) => return u64::MAX,
            Proof::Heartbeat => (Some(self.heartbeat), timeouts.session),
            Proof::Quiet => (Some(self.quiet), timeouts.rebalance),
            Proof::Write => (self.written(), timeouts.session),
        };
        sent.map_or(0, |sent| sent + timeout * thirds / 3)
    }

    pub fn lease(&self, timeouts: Timeouts) -> u64 {
        let end = |proof| self.after(proof, timeouts, 2);
        end(Proof::Heartbeat).min(end(Proof::Quiet)).min(end(Proof::Write))
    }

    /// The time from which the coordinator may have evicted the member, unless `proof` is renewed.
    pub fn expiry(&self, proof: Proof, timeouts: Timeouts) -> u64 {
        self.after(proof, timeouts, 3)
    }
}
