//! The heartbeat: a write that goes through the leader, changes nothing and fires no watch.
//!
//! It sets data with an impossible version. `BadVersion` proves that the leader still honours the session,
//! whereas an isolated follower can answer a read. The heartbeat runs on the client's runtime and extends the
//! lease directly, so no mailbox delays it.
//!
//! Here the *leader* is that of the ZooKeeper ensemble, and a *tick* is its `tickTime`.
//!
//! A reply does not prove that the leader restarted the session's timer. The leader learns of a follower's
//! live clients only from ping replies, every half tick, and not from their writes. After a pause it may thus
//! answer a heartbeat and still count from before the pause. So a reply only confirms earlier heartbeats:
//! those answered at least a quarter of the timeout (half of the longest tick) before this one was sent. See
//! [`HeartbeatHistory`].
use std::collections::VecDeque;
use std::ops::ControlFlow;
use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::time::{Instant, timeout, timeout_at};

use super::News;
use super::holder::{ClientHolder, LiveSession};
use crate::clients::zookeeper::ZkError;
use crate::clients::zookeeper::negotiation::check_granted;
use crate::clients::zookeeper::port::{Stat, ZkEvent};
use crate::data::lease::BootInstant;

/// Heartbeats in one session timeout.
const BEATS_PER_TIMEOUT: u32 = 6;
/// The heartbeat's path until the member is registered.
const ROOT: &str = "/";

#[derive(Debug, PartialEq, Eq)]
enum HeartbeatOutcome {
    /// The leader honours the session.
    Alive,
    /// The leader honours the session, but the node is missing.
    Missing,
    Unanswered,
    /// Counts as unanswered, because a server can refuse without asking the leader.
    Refused(ZkError),
    Expired,
    /// The client pairs replies with the wrong requests.
    Mismatched(String),
}

/// When a heartbeat was sent, and when its reply arrived.
struct AnsweredBeat {
    sent: BootInstant,
    answered: BootInstant,
}

/// Derives from heartbeat replies how long the session is certain to live.
struct HeartbeatHistory {
    session_timeout: Duration,
    /// The last heartbeat that the leader is known to have counted, followed by all later ones. Never empty.
    beats: VecDeque<AnsweredBeat>,
}

impl HeartbeatHistory {
    /// Starts tracking a session that the leader created or revalidated after `opened`.
    fn new(session_timeout: Duration, opened: BootInstant) -> Self {
        Self { session_timeout, beats: [AnsweredBeat { sent: opened, answered: opened }].into() }
    }

    /// Records a reply and returns the lease deadline: 2/3 of the timeout after `sent`, but at most one
    /// timeout after the last confirmed heartbeat was sent. Assumes a timeout of at least two ticks, the
    /// server's default minimum.
    ///
    /// Take a timeout of 12 s, a heartbeat at 2 s, and then a pause until 11 s. The reply at 11 s confirms
    /// only the heartbeat at 2 s, so the lease ends at 14 s and not at 19 s.
    fn lease_deadline(&mut self, sent: BootInstant, answered: BootInstant) -> BootInstant {
        self.beats.push_back(AnsweredBeat { sent, answered });

        let confirmation_delay = self.session_timeout / 4;
        let is_confirmed = |beat: &AnsweredBeat| beat.answered + confirmation_delay <= sent;
        while self.beats.get(1).is_some_and(is_confirmed) {
            self.beats.pop_front();
        }

        let regular_deadline = sent + self.session_timeout * 2 / 3;
        let earliest_expiry = self.beats[0].sent + self.session_timeout;
        regular_deadline.min(earliest_expiry)
    }
}

/// Sends heartbeats until the session ends, and extends the lease with each reply.
pub(super) async fn beat(live: Arc<LiveSession>, opened: BootInstant, holder: Weak<ClientHolder>) {
    let mut session_timeout = live.client.session_timeout();
    let mut unanswered_since = None;
    let mut history = HeartbeatHistory::new(session_timeout, opened);

    loop {
        let sent = BootInstant::now();
        let waiting_since = *unanswered_since.get_or_insert(sent);
        let time_left = session_timeout.saturating_sub(sent.since(waiting_since));
        let outcome = send_heartbeat(&live, time_left).await;
        let Some(holder) = holder.upgrade() else { return };

        // A reconnect may have shortened the timeout. Connections are opened on this thread, so no handshake
        // begins between here and the extension of the lease.
        let granted = live.client.session_timeout();
        // When a reconnect last shortened the lease of this session, if one has.
        let negotiated_at = holder.lease.shortened_at(live.session);
        if granted < session_timeout {
            if let Err(why) = check_granted(granted) {
                return holder.notify(live.session, News::Lost { why });
            }

            let what = format!(
                "a zookeeper server shortened the session timeout from {session_timeout:?} to {granted:?}; \
                 check its maxSessionTimeout"
            );
            holder.notify(live.session, News::Warning(what));
            session_timeout = granted;
            history = HeartbeatHistory::new(granted, negotiated_at.unwrap_or(opened));
        }

        // A refusal is logged only if no earlier heartbeat is unanswered, so that a series of them is logged
        // once.
        if let HeartbeatOutcome::Refused(error) = &outcome
            && waiting_since == sent
        {
            holder.notify(live.session, News::Warning(error.to_string()));
        }

        match outcome {
            HeartbeatOutcome::Alive | HeartbeatOutcome::Missing => {
                unanswered_since = None;

                if negotiated_at >= Some(sent) {
                    // A reply from the previous connection proves nothing about the new timeout. So it does
                    // not extend the lease, and another heartbeat follows at once.
                    live.beat_now.notify_one();
                } else {
                    let deadline = history.lease_deadline(sent, BootInstant::now());
                    if extend_lease(&live, &holder, deadline).is_break() {
                        return;
                    }
                }

                if outcome == HeartbeatOutcome::Missing {
                    holder.notify(live.session, News::RegistrationMissing);
                }
            }
            HeartbeatOutcome::Unanswered | HeartbeatOutcome::Refused(_) => {
                if BootInstant::now().since(waiting_since) >= session_timeout {
                    let why = format!("no heartbeat answered for {session_timeout:?}");
                    return holder.notify(live.session, News::Lost { why });
                }
            }
            HeartbeatOutcome::Expired => return holder.notify(live.session, News::Client(ZkEvent::Expired)),
            HeartbeatOutcome::Mismatched(why) => return holder.notify(live.session, News::Lost { why }),
        }

        // Dropping the last handle of the holder ends the client, so this task must not keep one while it
        // sleeps.
        drop(holder);

        // Sleep until the next heartbeat is due or requested.
        let interval = session_timeout / BEATS_PER_TIMEOUT;
        let pause = interval.saturating_sub(BootInstant::now().since(sent));
        let _ = timeout(pause, live.beat_now.notified()).await;
    }
}

/// One stage of the wait for a heartbeat's reply. Unless the wait is over at its end, the session then leaves
/// its server.
struct WaitStage {
    /// The end of the stage, counted from when the heartbeat was sent.
    limit: Duration,
    /// Whether the session reconnects to the same address if it has no other.
    or_connect_again: bool,
}

/// Sends one heartbeat and waits up to `time_left` for its reply.
///
/// After a third of the session timeout it switches servers, with at least a sixth left on the lease. With a
/// single address, which may stand for several servers, it reconnects after two thirds, when the lease has
/// expired anyway.
async fn send_heartbeat(live: &LiveSession, time_left: Duration) -> HeartbeatOutcome {
    let path = live.registration_path().unwrap_or_else(|| ROOT.to_owned());
    let _request = live.meter.begin_request();
    let mut answer = live.client.beat(&path);

    let third = live.client.session_timeout() / 3;
    let stages = [
        WaitStage { limit: third, or_connect_again: false },
        WaitStage { limit: third * 2, or_connect_again: true },
        WaitStage { limit: time_left, or_connect_again: true },
    ];

    let sent = Instant::now();
    let mut outcome = HeartbeatOutcome::Unanswered;
    for stage in stages {
        if let Ok(answer) = timeout_at(sent + time_left.min(stage.limit), &mut answer).await {
            outcome = classify(answer);
            break;
        }
        if stage.limit < time_left {
            live.client.leave_server(stage.or_connect_again);
        }
    }

    if outcome == HeartbeatOutcome::Missing {
        let was_registration = live.forget_registered(&path);
        if !was_registration {
            // A missing node that is not our registration still proves that the leader replied.
            return HeartbeatOutcome::Alive;
        }
    }
    outcome
}

fn classify(answer: Result<Stat, ZkError>) -> HeartbeatOutcome {
    match answer {
        // The leader checks the ACL before the version.
        Err(ZkError::BadVersion(_) | ZkError::NoAuth(_)) => HeartbeatOutcome::Alive,
        Err(ZkError::NoNode(_)) => HeartbeatOutcome::Missing,
        Err(ZkError::ConnectionLoss(_) | ZkError::Timeout { .. }) => HeartbeatOutcome::Unanswered,
        Err(ZkError::SessionExpired(_)) => HeartbeatOutcome::Expired,
        Err(error @ ZkError::Refused(_)) => HeartbeatOutcome::Refused(error),
        Err(other) => HeartbeatOutcome::Mismatched(other.to_string()),
        Ok(stat) => HeartbeatOutcome::Mismatched(format!(
            "a heartbeat write unexpectedly succeeded with version {}",
            stat.version
        )),
    }
}

/// Extends the lease, and reports the first reply on a connection. Breaks if the lease is closed, which ends
/// the session.
fn extend_lease(live: &LiveSession, holder: &ClientHolder, deadline: BootInstant) -> ControlFlow<()> {
    let is_open = holder.lease.extend_to(live.session, deadline);
    if !is_open {
        return ControlFlow::Break(());
    }

    let is_first_reply = live.mark_verified();
    if is_first_reply {
        holder.notify(live.session, News::Verified);
    }
    ControlFlow::Continue(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clients::zookeeper::ZkCall;

    #[test]
    fn only_an_answer_of_the_leader_is_alive() {
        let call = || ZkCall::new("set data of", "/x");
        assert_eq!(classify(Err(ZkError::BadVersion(call()))), HeartbeatOutcome::Alive);
        assert_eq!(classify(Err(ZkError::NoAuth(call()))), HeartbeatOutcome::Alive);
        assert_eq!(classify(Err(ZkError::NoNode(call()))), HeartbeatOutcome::Missing);
        assert_eq!(classify(Err(ZkError::ConnectionLoss(call()))), HeartbeatOutcome::Unanswered);
        assert_eq!(classify(Err(ZkError::SessionExpired(call()))), HeartbeatOutcome::Expired);
        assert!(matches!(classify(Err(ZkError::NodeExists(call()))), HeartbeatOutcome::Mismatched(_)));
        assert!(matches!(classify(Ok(Stat::new(1, 1, 7, 0))), HeartbeatOutcome::Mismatched(_)));
    }

    /// The lease deadlines of a 12 s session, given its start and each heartbeat's send and reply time, in seconds.
    fn leases<const N: usize>(opened: u64, beats: [(u64, u64); N]) -> [u64; N] {
        let second = |seconds| BootInstant::default() + Duration::from_secs(seconds);
        let mut history = HeartbeatHistory::new(Duration::from_secs(12), second(opened));
        beats.map(|(sent, answered)| {
            history.lease_deadline(second(sent), second(answered)).since(BootInstant::default()).as_secs()
        })
    }

    #[test]
    fn a_lease_is_two_thirds_of_the_timeout_while_heartbeats_are_regular() {
        assert_eq!(leases(0, [(0, 0), (2, 2), (4, 4), (6, 6), (8, 9)]), [8, 10, 12, 14, 16]);
    }

    #[test]
    fn a_lease_ends_with_the_timeout_that_the_leader_counts() {
        // a pause of 9 s, then regular heartbeats
        assert_eq!(leases(0, [(0, 0), (2, 2), (11, 11), (13, 13), (15, 15)]), [8, 10, 14, 14, 23]);
        // a reply that took 7 s: the leader may not have counted that heartbeat yet
        assert_eq!(leases(0, [(0, 0), (2, 9), (9, 9), (11, 11), (13, 13)]), [8, 10, 12, 12, 21]);
        // a pause between the session's creation and its first heartbeat
        assert_eq!(leases(0, [(7, 7), (9, 9), (11, 11)]), [12, 12, 19]);
    }
}
