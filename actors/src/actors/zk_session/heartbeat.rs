//! The heartbeat: a write that goes through the leader, changes nothing and fires no watch.
//!
//! It sets data with an impossible version. `BadVersion` proves that the leader still honours the session, whereas an
//! isolated follower can answer a read. The heartbeat runs on the client's runtime and extends the lease directly, so
//! no mailbox delays it.
//!
//! A reply does not prove that the leader restarted the session's timer. The leader learns of a follower's live clients
//! only from ping replies, every half tick, and not from their writes. After a pause it may thus answer a heartbeat and
//! still count from before the pause. So a reply only confirms earlier heartbeats: those answered at least a quarter of
//! the timeout (half of the longest tick) before this one was sent. See [`Proof`].
use std::collections::VecDeque;
use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::time::{Instant, timeout, timeout_at};

use super::News;
use super::holder::{ClientHolder, Live};
use crate::clients::zookeeper::ZkError;
use crate::clients::zookeeper::negotiation::check_granted;
use crate::clients::zookeeper::port::{Stat, ZkEvent};
use crate::data::lease::BootInstant;

/// Heartbeats in one session timeout.
const PER_TIMEOUT: u32 = 6;
/// The heartbeat's path until the member is registered.
const ROOT: &str = "/";

#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    /// The leader honours the session.
    Alive,
    /// The leader honours the session, but the node is missing.
    Missing,
    Unanswered,
    /// Counts as unanswered, because a server can refuse without asking the leader.
    Refused(ZkError),
    Expired,
    /// The client pairs replies with the wrong requests.
    Wrong(String),
}

/// Derives from heartbeat replies how long the session is certain to live.
struct Proof {
    session_timeout: Duration,
    /// Send and reply times of the last heartbeat that the leader is known to have counted, and of all later ones.
    beats: VecDeque<(BootInstant, BootInstant)>,
}

impl Proof {
    /// Starts tracking a session that the leader created or revalidated after `opened`.
    fn new(session_timeout: Duration, opened: BootInstant) -> Self {
        Self { session_timeout, beats: [(opened, opened)].into() }
    }

    /// Records a reply and returns the lease deadline: 2/3 of the timeout after `sent`, but at most one timeout after
    /// the last confirmed heartbeat was sent. Assumes a timeout of at least two ticks, the server's default minimum.
    fn lease(&mut self, sent: BootInstant, answered: BootInstant) -> BootInstant {
        self.beats.push_back((sent, answered));
        let quarter = self.session_timeout / 4;
        while self.beats.get(1).is_some_and(|(_, answered)| *answered + quarter <= sent) {
            self.beats.pop_front();
        }
        let known = self.beats[0].0;
        (sent + self.session_timeout * 2 / 3).min(known + self.session_timeout)
    }
}

/// Sends heartbeats until the session ends, and extends the lease with each reply.
pub(super) async fn beat(live: Arc<Live>, opened: BootInstant, holder: Weak<ClientHolder>) {
    let mut session_timeout = live.client.session_timeout();
    let mut unanswered_since = None;
    let mut proof = Proof::new(session_timeout, opened);
    loop {
        let sent = BootInstant::now();
        let since = *unanswered_since.get_or_insert(sent);
        let patience = session_timeout.saturating_sub(sent.since(since));
        let verdict = ask(&live, patience).await;
        let Some(holder) = holder.upgrade() else { return };
        // connections are opened on this thread, so no handshake begins between here and the extension of the lease
        let (granted, negotiated) = (live.client.session_timeout(), holder.lease.shortened_at(live.session));
        if granted < session_timeout {
            if let Err(why) = check_granted(granted) {
                return holder.notify(live.session, News::Lost { why });
            }
            let what = format!(
                "a zookeeper server shortened the session timeout from {session_timeout:?} to {granted:?}; \
                 check its maxSessionTimeout"
            );
            holder.notify(live.session, News::Warning(what));
            (session_timeout, proof) = (granted, Proof::new(granted, negotiated.unwrap_or(opened)));
        }
        if let Verdict::Refused(error) = &verdict
            && since == sent
        {
            holder.notify(live.session, News::Warning(error.to_string()));
        }
        match verdict {
            Verdict::Alive | Verdict::Missing => {
                unanswered_since = None;
                // a reply from the previous connection proves nothing about the new timeout
                let is_outdated = negotiated >= Some(sent);
                let lease = (!is_outdated).then(|| proof.lease(sent, BootInstant::now()));
                if !answered(&live, &holder, lease, verdict == Verdict::Missing) {
                    return;
                }
            }
            Verdict::Unanswered | Verdict::Refused(_)
                if BootInstant::now().since(since) < session_timeout => {}
            Verdict::Unanswered | Verdict::Refused(_) => {
                let why = format!("no heartbeat answered for {session_timeout:?}");
                return holder.notify(live.session, News::Lost { why });
            }
            Verdict::Expired => return holder.notify(live.session, News::Client(ZkEvent::Expired)),
            Verdict::Wrong(why) => return holder.notify(live.session, News::Lost { why }),
        }
        drop(holder);
        let next = (session_timeout / PER_TIMEOUT).saturating_sub(BootInstant::now().since(sent));
        // sleep until the next heartbeat is due or requested
        let _ = timeout(next, live.wake.notified()).await;
    }
}

/// Sends one heartbeat and waits up to `patience`. After a third of the timeout it switches servers, with at least a
/// sixth left on the lease. With a single address, which may stand for several servers, it reconnects after two thirds,
/// when the lease has expired anyway.
async fn ask(live: &Live, patience: Duration) -> Verdict {
    let path = live.registered().unwrap_or_else(|| ROOT.to_owned());
    let _request = live.meter.begin_request();
    let mut answer = live.client.beat(&path);
    let third = live.client.session_timeout() / 3;
    let (asked, mut verdict) = (Instant::now(), Verdict::Unanswered);
    for (limit, or_connect_again) in [(third, false), (third * 2, true), (patience, true)] {
        if let Ok(answer) = timeout_at(asked + patience.min(limit), &mut answer).await {
            verdict = judge(answer);
            break;
        }
        if limit < patience {
            live.client.leave_server(or_connect_again);
        }
    }
    if verdict == Verdict::Missing && live.forget_registered(&path) {
        return Verdict::Missing;
    }
    // a missing node that is not our registration still proves that the leader replied
    if verdict == Verdict::Missing { Verdict::Alive } else { verdict }
}

fn judge(answer: Result<Stat, ZkError>) -> Verdict {
    match answer {
        // the leader checks the ACL before the version
        Err(ZkError::BadVersion(_) | ZkError::NoAuth(_)) => Verdict::Alive,
        Err(ZkError::NoNode(_)) => Verdict::Missing,
        Err(ZkError::ConnectionLoss(_) | ZkError::Timeout { .. }) => Verdict::Unanswered,
        Err(ZkError::SessionExpired(_)) => Verdict::Expired,
        Err(error @ ZkError::Refused(_)) => Verdict::Refused(error),
        Err(other) => Verdict::Wrong(other.to_string()),
        Ok(stat) => {
            Verdict::Wrong(format!("a heartbeat write unexpectedly succeeded with version {}", stat.version))
        }
    }
}

/// Extends the lease, or without one requests another heartbeat, and reports changes. False when the session is over.
fn answered(live: &Live, holder: &ClientHolder, lease: Option<BootInstant>, missing: bool) -> bool {
    match lease {
        None => live.wake.notify_one(),
        Some(until) if !holder.lease.extend_to(live.session, until) => return false,
        Some(_) if live.verify() => holder.notify(live.session, News::Verified),
        Some(_) => {}
    }
    if missing {
        holder.notify(live.session, News::RegistrationMissing);
    }
    true
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clients::zookeeper::ZkCall;

    #[test]
    fn only_an_answer_of_the_leader_is_alive() {
        let call = || ZkCall::new("set data of", "/x");
        assert_eq!(judge(Err(ZkError::BadVersion(call()))), Verdict::Alive);
        assert_eq!(judge(Err(ZkError::NoAuth(call()))), Verdict::Alive);
        assert_eq!(judge(Err(ZkError::NoNode(call()))), Verdict::Missing);
        assert_eq!(judge(Err(ZkError::ConnectionLoss(call()))), Verdict::Unanswered);
        assert_eq!(judge(Err(ZkError::SessionExpired(call()))), Verdict::Expired);
        assert!(matches!(judge(Err(ZkError::NodeExists(call()))), Verdict::Wrong(_)));
        assert!(matches!(judge(Ok(Stat::new(1, 1, 7, 0))), Verdict::Wrong(_)));
    }

    /// The lease deadlines of a 12 s session, given its start and each heartbeat's send and reply time, in seconds.
    fn leases<const N: usize>(opened: u64, beats: [(u64, u64); N]) -> [u64; N] {
        let second = |seconds| BootInstant::default() + Duration::from_secs(seconds);
        let mut proof = Proof::new(Duration::from_secs(12), second(opened));
        beats.map(|(sent, answered)| {
            proof.lease(second(sent), second(answered)).since(BootInstant::default()).as_secs()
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
