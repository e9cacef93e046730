//! The state that both protocols share: the session with its grant and lease, and the timing of requests.
//! All times are in milliseconds.

use std::sync::Arc;

use super::lease::{Proof, Proofs, Timeouts};
use super::{Capabilities, Effect, Partitions, Request, Settings, Topics, Track};
use crate::group::Grant;

/// The default `session.timeout.ms`.
const DEFAULT_SESSION_TIMEOUT: u64 = 45_000;
/// The default with JoinGroup 0, because Kafka 0.9 accepts no more unless it is configured to.
const OLD_DEFAULT_SESSION_TIMEOUT: u64 = 30_000;
/// The shortest backoff after a failed request.
const MIN_BACKOFF: u64 = 20;
/// The longest backoff after a failed request.
const MAX_BACKOFF: u64 = 1000;
/// The first interval between the extra heartbeats that follow a change.
const QUICK_HEARTBEAT: u64 = 100;
/// The longest time for which transient failures go unreported.
const REPORT_AFTER: u64 = 10_000;
/// The planned time of a request that is due at once.
pub(super) const AT_ONCE: u64 = 0;

/// A delay that grows with the time already waited, so that polling adds at most a quarter to any wait.
pub(super) fn growing_delay(waited: u64, least: u64, most: u64) -> u64 {
    (waited / 4).max(least).min(most)
}

/// One unbroken membership.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Session {
    /// The responses from which the lease is computed.
    pub proofs: Proofs,
    /// The end of the lease that was last reported. It only grows.
    pub lease: u64,
    pub grant: Option<Grant>,
    /// Whether the member holds nothing outside the grant.
    pub is_revoked: bool,
}

/// Consecutive failures on one track.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct FailureStreak {
    /// When the first of them happened.
    since: u64,
    retry_at: u64,
    /// The last failure that was urgent, or that happened after the streak had lasted long enough to be
    /// reported.
    pub reported: Option<String>,
}

/// The requests of one [`Track`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct TrackState {
    pub in_flight: bool,
    /// When the last request was sent.
    pub sent: u64,
    pub failures: Option<FailureStreak>,
}

/// The state that both protocols share.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Common {
    pub settings: Arc<Settings>,
    /// Empty while a classic member has none.
    pub member_id: Arc<str>,
    /// The subscription.
    pub topics: Topics,
    /// The topics that a classic leader divides evenly, whatever else the members have.
    pub spread_topics: Topics,
    /// What the group coordinator supports. It is read before each session, because brokers get upgraded.
    pub broker: Option<Capabilities>,
    pub session: Option<Session>,
    /// Indexed by [`Track`].
    pub tracks: [TrackState; 2],
    /// The kinds of response that the lease does without.
    pub waived: Vec<Proof>,
    /// The number of the last grant. It keeps growing across sessions.
    grants: u64,
    /// The time of the current step.
    pub now: u64,
    /// The effects of the current step.
    pub out: Vec<Effect>,
    /// The earliest time that the current step has found not to be due yet.
    pub wake_at: Option<u64>,
}

impl Common {
    pub fn new(settings: Settings, member_id: Arc<str>) -> Self {
        Self {
            waived: if settings.needs_commits { Vec::new() } else { vec![Proof::Write] },
            settings: Arc::new(settings),
            member_id,
            topics: Topics::new(),
            spread_topics: Topics::new(),
            broker: None,
            session: None,
            tracks: Default::default(),
            grants: 0,
            now: 0,
            out: Vec::new(),
            wake_at: None,
        }
    }

    pub fn timeouts(&self) -> Timeouts {
        let broker = self.broker.unwrap_or_default();
        let session = broker.session_timeout.or(self.settings.session_timeout);

        if broker.join_version == Some(0) {
            // This version has no rebalance timeout, and the broker uses the session timeout for it.
            let session = session.unwrap_or(OLD_DEFAULT_SESSION_TIMEOUT);
            return Timeouts { session, rebalance: session };
        }

        let session = session.unwrap_or(DEFAULT_SESSION_TIMEOUT);
        Timeouts { session, rebalance: session.max(self.settings.max_poll_interval) }
    }

    pub fn track(&mut self, track: Track) -> &mut TrackState {
        &mut self.tracks[track as usize]
    }

    /// Whether `time` has come. If it has not, the machine asks for a tick at that time.
    pub fn is_due(&mut self, time: u64) -> bool {
        if time > self.now {
            self.wake_at = Some(self.wake_at.map_or(time, |at| at.min(time)));
        }
        time <= self.now
    }

    /// Whether a request that is planned for `time` can be sent now. After a failure the backoff replaces
    /// `time`. If only the time is missing, the machine asks for a tick.
    pub fn may_send(&mut self, track: Track, time: u64) -> bool {
        let track = self.track(track);
        let time = track.failures.as_ref().map_or(time, |streak| streak.retry_at);
        !track.in_flight && self.is_due(time)
    }

    /// Sends a request that the coordinator answers without waiting for other members.
    pub fn send(&mut self, track: Track, request: Request) {
        self.send_within(self.timeouts().session / 3, track, request);
    }

    pub fn send_within(&mut self, timeout: u64, track: Track, request: Request) {
        let state = &mut self.tracks[track as usize];
        state.in_flight = true;
        state.sent = self.now;

        self.out.push(Effect::Send { track, request, timeout });
    }

    /// Abandons the requests in flight.
    pub fn cancel(&mut self) {
        for track in &mut self.tracks {
            track.in_flight = false;
        }
        self.out.push(Effect::Cancel);
    }

    /// Ends the track's streak of failures.
    pub fn succeeded(&mut self, track: Track) {
        self.track(track).failures = None;
    }

    /// Records a failure on a track, and delays its next request. A failure that `is_urgent` is reported at
    /// once, and any other once the streak has lasted long enough.
    pub fn back_off(&mut self, track: Track, why: String, is_urgent: bool) {
        let now = self.now;
        let session_timeout = self.timeouts().session;

        let first = FailureStreak { since: now, retry_at: now, reported: None };
        let streak = self.track(track).failures.get_or_insert(first);
        let waited = now - streak.since;
        streak.retry_at = now + growing_delay(waited, MIN_BACKOFF, MAX_BACKOFF).min(session_timeout / 6);

        if is_urgent || waited >= REPORT_AFTER.min(session_timeout / 3) {
            streak.reported = Some(why);
        }
    }

    /// The time of the heartbeat after one sent at `last`. A change at `changed` is usually followed by
    /// another, of which only a heartbeat can notify the member, so the intervals after it start short.
    pub fn next_heartbeat(&self, last: u64, interval: u64, changed: Option<u64>) -> u64 {
        let interval = interval.min(self.timeouts().session / 3).max(1);
        match changed {
            Some(at) => last + growing_delay(last.saturating_sub(at), QUICK_HEARTBEAT, interval),
            None => last + interval,
        }
    }

    /// Records that `coordinator` accepted the last request of `track` from this member, which renews the
    /// lease. The first such response begins a session. `is_quiet` means that it showed no pending rebalance
    /// or revocation.
    pub fn renew_lease(&mut self, track: Track, coordinator: &Arc<str>, is_quiet: bool) {
        let sent = self.track(track).sent;
        self.succeeded(track);

        if self.session.is_none() {
            self.out.push(Effect::Joined);
        }
        let session = self.session.get_or_insert_with(|| {
            let proofs = Proofs::new(Arc::clone(coordinator), sent, self.waived.clone());
            Session { proofs, lease: 0, grant: None, is_revoked: true }
        });

        session.proofs.heartbeat(coordinator, sent, is_quiet);
    }

    /// Tells the driver the member identity that its commits must carry.
    pub fn identify(&mut self, generation: i32) {
        let member_id = Arc::clone(&self.member_id);
        let session_timeout = self.timeouts().session;
        self.out.push(Effect::Identified { member_id, generation, session_timeout });
    }

    /// Issues the next grant. The session counts as revoking until the driver answers it.
    pub fn grant(&mut self, partitions: Partitions) {
        let Some(session) = &mut self.session else { return };

        self.grants += 1;
        let grant = Grant { number: self.grants, partitions };
        session.grant = Some(grant.clone());
        session.is_revoked = false;

        self.out.push(Effect::Granted(grant));
    }

    pub fn granted(&self) -> Option<&Partitions> {
        Some(&self.session.as_ref()?.grant.as_ref()?.partitions)
    }

    /// Whether the member holds nothing outside its grant, which is also true without a session.
    pub fn is_revoked(&self) -> bool {
        self.session.as_ref().is_none_or(|session| session.is_revoked)
    }

    pub fn may_hold_partitions(&self) -> bool {
        !self.is_revoked() || self.granted().is_some_and(|granted| !granted.is_empty())
    }
}
