//! Composes the session actor's requests from single client operations. Each request runs within one session.
use std::time::Duration;

use kafka_troupe_proto::zk::paths::parents;
use tokio::time::{Instant, sleep, timeout_at};

use super::holder::{LiveSession, NO_OWNER};
use super::watches::{WatchKey, WatchKind, Watches};
use super::{Claim, NO_WATCH, NodeVersion, Registered, WATCH, write_queue};
use crate::clients::zookeeper::port::{MultiAction, MultiOp, MultiOutcome, NodeMode, Stat, ZkFuture};
use crate::clients::zookeeper::{ZkCall, ZkError};

/// The delay before a retry after a lost reply.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// Longest pause before a refused step is retried; the next refusal fails the operation.
const MAX_REFUSAL_BACKOFF: Duration = Duration::from_millis(400);
/// The number of attempts when a node is created or deleted between two operations.
const ATTEMPTS: usize = 8;
/// How many of those attempts to create an ephemeral node share a multi, in which another node's conflict
/// fails them too.
const SHARED_ATTEMPTS: usize = 2;

/// Lists a node's children. With `watch`, a missing node is watched for creation.
pub(super) async fn read_children(
    live: &LiveSession,
    path: &str,
    watch: bool,
) -> Result<Vec<String>, ZkError> {
    for _ in 0..ATTEMPTS {
        let read = live.client.children(path, watch).await;
        if !watch || !matches!(read, Err(ZkError::NoNode(_))) {
            return read;
        }

        // Only `exists` can watch a missing node. If it finds one, the node was created meanwhile, and is
        // read again.
        let stat = live.client.exists(path, WATCH).await?;
        if stat.is_none() {
            return read;
        }
    }
    Err(ZkError::NoNode(ZkCall::new("get children of", path)))
}

/// Reads a node's data and stat. With `watch`, a missing node is watched for creation.
pub(super) async fn read_data(
    live: &LiveSession,
    path: &str,
    watch: bool,
) -> Result<(Vec<u8>, Stat), ZkError> {
    for _ in 0..ATTEMPTS {
        let read = live.client.data(path, watch).await;
        if !watch || !matches!(read, Err(ZkError::NoNode(_))) {
            return read;
        }

        // Only `exists` can watch a missing node. If it finds one, the node was created meanwhile, and is
        // read again.
        let stat = live.client.exists(path, WATCH).await?;
        if stat.is_none() {
            return read;
        }
    }
    Err(ZkError::NoNode(ZkCall::new("get data of", path)))
}

/// Whether all `nodes` are known to exist with their versions.
pub(super) async fn check_versions(live: &LiveSession, nodes: Vec<NodeVersion>) -> Result<bool, ZkError> {
    let check = |NodeVersion { path, version }| MultiOp { path, action: MultiAction::Check { version } };
    let mut checks: Vec<_> = nodes.into_iter().map(check).collect();

    while !checks.is_empty() {
        let count = write_queue::fitting(&checks);
        match live.client.multi(checks.drain(..count).collect()).await {
            Ok(MultiOutcome::Applied(_)) => {}
            Err(error) if error.is_in_doubt() => return Err(error),
            Ok(_) | Err(_) => return Ok(false),
        }
    }
    Ok(true)
}

/// Creates an ephemeral node and its parents, or returns the conflicting node, which is watched if `watches`
/// is set.
///
/// After a lost reply the create is repeated. The leader orders the retry after the first attempt, so either
/// it finds the node or the first attempt can no longer run. An existing node with our data and session
/// counts as created.
pub(super) async fn create_ephemeral(
    live: &LiveSession,
    path: &str,
    data: &[u8],
    watches: Option<&Watches>,
) -> Result<Claim, ZkError> {
    let claim = create_or_read_holder(live, path, data, watches).await;

    // A refusal leaves the outcome open too, because it may have hit the read after a successful create.
    let is_in_doubt =
        claim.as_ref().is_err_and(|error| error.is_in_doubt() || matches!(error, ZkError::Refused(_)));
    if !is_in_doubt {
        live.clear_doubt(path);
    }

    claim
}

/// Creates the node or reads who holds it, and starts over if that read finds no node.
async fn create_or_read_holder(
    live: &LiveSession,
    path: &str,
    data: &[u8],
    watches: Option<&Watches>,
) -> Result<Claim, ZkError> {
    for attempt in 0..ATTEMPTS {
        let may_share_multi = attempt < SHARED_ATTEMPTS;
        match create_until_answered(live, path, data, may_share_multi).await {
            Ok(()) => {
                // If the read fails, the next attempt must still recognise the node as ours.
                live.mark_in_doubt(path);
                if let Some(owner) = own_id(live, path, data).await? {
                    return Ok(Claim::Created { owner });
                }
            }
            Err(ZkError::NodeExists(_)) => {
                if let Some(claim) = read_holder(live, path, data, watches).await? {
                    return Ok(claim);
                }
            }
            Err(error) => return Err(error),
        }
    }
    Err(ZkError::NoNode(ZkCall::new("create", path)))
}

/// Returns our session id, reading it from the newly created node if necessary. `None` if that node has
/// disappeared.
async fn own_id(live: &LiveSession, path: &str, data: &[u8]) -> Result<Option<i64>, ZkError> {
    if let Some(id) = live.id() {
        return Ok(Some(id));
    }

    match retry_until_answered(|| live.client.data(path, NO_WATCH)).await {
        Ok((stored, stat)) if stored == data => {
            live.learn_id(stat.ephemeral_owner);
            Ok(Some(stat.ephemeral_owner))
        }
        Ok(_) | Err(ZkError::NoNode(_)) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Reads who owns the node at `path`. Returns `None` if it has disappeared.
async fn read_holder(
    live: &LiveSession,
    path: &str,
    data: &[u8],
    watches: Option<&Watches>,
) -> Result<Option<Claim>, ZkError> {
    if let Some(watches) = watches {
        // The watch is recorded first, because it can fire before the reply is handled.
        watches.add(WatchKey::new(path, WatchKind::Data));
    }
    let (stored, stat) = match retry_until_answered(|| live.client.data(path, watches.is_some())).await {
        Ok(read) => read,
        Err(ZkError::NoNode(_)) => return Ok(None),
        Err(error) => return Err(error),
    };

    let owner = stat.ephemeral_owner;
    let is_ours = match live.id() {
        Some(id) => id == owner,
        None => stored == data && live.may_be_ours(path, owner),
    };
    if is_ours && stored == data {
        live.learn_id(owner);
        return Ok(Some(Claim::Created { owner }));
    }

    Ok(Some(Claim::Exists { data: stored, stat }))
}

/// Retries an idempotent operation until it gets a reply. Refusals are retried a few times.
async fn retry_until_answered<T>(operation: impl Fn() -> ZkFuture<T>) -> Result<T, ZkError> {
    let mut backoff = RETRY_DELAY;
    loop {
        match operation().await {
            Err(ZkError::Refused(_)) if backoff <= MAX_REFUSAL_BACKOFF => {
                sleep(backoff).await;
                backoff *= 2;
            }
            Err(error) if error.is_in_doubt() => sleep(RETRY_DELAY).await,
            answer => return answer,
        }
    }
}

/// Creates an ephemeral node and its parents. Retries after a lost reply, so `NodeExists` may refer to our
/// own node. With `may_share_multi` it may also refer to another path.
async fn create_until_answered(
    live: &LiveSession,
    path: &str,
    data: &[u8],
    may_share_multi: bool,
) -> Result<(), ZkError> {
    let mut parent_attempts = 0;
    loop {
        let mut create = CreateGuard { live, path, answered: false };
        let answer = if may_share_multi {
            live.writes.create(path, data, NodeMode::Ephemeral).await
        } else {
            live.client.create(path, data.to_vec(), NodeMode::Ephemeral).await
        };
        create.answered = !answer.as_ref().is_err_and(ZkError::is_in_doubt);

        match answer {
            Err(error) if error.is_in_doubt() => sleep(RETRY_DELAY).await,
            Err(ZkError::NoNode(_)) if parent_attempts < ATTEMPTS => {
                parent_attempts += 1;
                // Boxed, because it is rare and would enlarge each of thousands of concurrent creates.
                Box::pin(make_parents(live, path)).await?;
            }
            answer => return answer,
        }
    }
}

/// On drop, records the outcome of a create as unknown if its reply was lost or the wait was cancelled.
struct CreateGuard<'a> {
    live: &'a LiveSession,
    path: &'a str,
    answered: bool,
}

impl Drop for CreateGuard<'_> {
    fn drop(&mut self) {
        if !self.answered {
            self.live.mark_in_doubt(self.path);
        }
    }
}

/// Creates the missing parents of `path` as empty persistent nodes. Never creates the chroot.
async fn make_parents(live: &LiveSession, path: &str) -> Result<(), ZkError> {
    let mut missing = Vec::new();
    for parent in parents(path).into_iter().rev() {
        match retry_until_answered(|| live.client.exists(parent, NO_WATCH)).await {
            // Recent servers apply the ACL of an existing node to `exists`.
            Ok(Some(_)) | Err(ZkError::NoAuth(_)) => break,
            Ok(None) => missing.push(parent),
            Err(error) => return Err(error),
        }
    }

    for parent in missing.into_iter().rev() {
        match retry_until_answered(|| live.client.create(parent, Vec::new(), NodeMode::Persistent)).await {
            Ok(()) | Err(ZkError::NodeExists(_)) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Creates a persistent node and its parents. A caller that retries after a lost reply may get `NodeExists`.
pub(super) async fn create_persistent(live: &LiveSession, path: &str, data: &[u8]) -> Result<(), ZkError> {
    for _ in 0..ATTEMPTS {
        match live.writes.create(path, data, NodeMode::Persistent).await {
            Err(ZkError::NoNode(_)) => Box::pin(make_parents(live, path)).await?,
            answer => return answer,
        }
    }
    Err(ZkError::NoNode(ZkCall::new("create", path)))
}

/// Deletes a node, succeeding if it is missing. After a lost reply, retries only if the node still belongs to
/// this session, because another session may have recreated it.
pub(super) async fn delete(live: &LiveSession, path: &str, version: Option<i32>) -> Result<(), ZkError> {
    // The registration is forgotten first, or the heartbeat would report our own deletion as a missing
    // registration.
    let was_registration = live.forget_registered(path);

    let deleted = delete_until_answered(live, path, version).await;
    if was_registration && deleted.is_err() {
        live.set_registered(path);
    }
    deleted
}

async fn delete_until_answered(live: &LiveSession, path: &str, version: Option<i32>) -> Result<(), ZkError> {
    loop {
        let error = match live.writes.delete(path, version).await {
            Ok(()) | Err(ZkError::NoNode(_)) => return Ok(()),
            Err(error) if error.is_in_doubt() => error,
            Err(error) => return Err(error),
        };

        // The reply was lost, so the node shows whether the delete has run.
        let Some(stat) = stat_at_leader(live, path).await? else { return Ok(()) };
        match live.id() {
            // The node is still ours, so the delete is repeated.
            Some(id) if stat.ephemeral_owner == id => {}
            // Another session has created the node anew.
            Some(_) if stat.ephemeral_owner != NO_OWNER => return Ok(()),
            // A persistent node, or one whose session may be ours, does not show whether the delete has run.
            _ => return Err(error),
        }
    }
}

/// Reads a node's stat after synchronizing with the leader. A plain read on a lagging follower could miss a
/// write that we sent over an earlier connection.
async fn stat_at_leader(live: &LiveSession, path: &str) -> Result<Option<Stat>, ZkError> {
    // A heartbeat is a write, so it passes through the leader.
    match retry_until_answered(|| live.client.beat(path)).await {
        Err(ZkError::NoNode(_)) => return Ok(None),
        Err(ZkError::BadVersion(_) | ZkError::NoAuth(_)) | Ok(_) => {}
        Err(error) => return Err(error),
    }

    retry_until_answered(|| live.client.exists(path, NO_WATCH)).await
}

/// Creates this member's node under `ids`.
///
/// After a crash with a fixed `consumer.id`, the old session may still hold the node (KAFKA-1387), so this
/// waits up to 3/2 of the session timeout: a server rounds an expiry up to its next tick, which is at most
/// half of the shortest timeout that it grants.
pub(super) async fn register(live: &LiveSession, path: &str, data: &[u8]) -> Result<Registered, ZkError> {
    let deadline = Instant::now() + register_wait(live.client.session_timeout());
    loop {
        // A conflicting node is watched below, for this wait alone, and is not reported to the subscribers.
        let no_watches = None;
        let holder = match create_ephemeral(live, path, data, no_watches).await? {
            Claim::Created { owner } => return confirm_registration(live, path, owner).await,
            Claim::Exists { stat, .. } if live.id() == Some(stat.ephemeral_owner) => {
                live.client.set_data(path, data.to_vec(), Some(stat.version)).await?;
                return confirm_registration(live, path, stat.ephemeral_owner).await;
            }
            Claim::Exists { stat, .. } => stat.ephemeral_owner,
        };

        let stat = retry_until_answered(|| live.client.exists(path, WATCH)).await?;
        if stat.is_none() {
            continue;
        }

        let woken = timeout_at(deadline, live.retry_registration.notified()).await;
        if woken.is_err() {
            return Err(ZkError::Held { call: ZkCall::new("register", path), holder });
        }
    }
}

/// How long a registration waits for another session's node to be deleted.
pub(super) fn register_wait(session_timeout: Duration) -> Duration {
    session_timeout * 3 / 2
}

/// Makes the heartbeat monitor a new registration, and watches the node.
async fn confirm_registration(live: &LiveSession, path: &str, id: i64) -> Result<Registered, ZkError> {
    live.set_registered(path);
    live.beat_now.notify_one();

    match check_registration(live).await? {
        RegistrationCheck::Unchanged => Ok(Registered { session: live.session, id }),
        RegistrationCheck::Lost => Err(ZkError::NoNode(ZkCall::new("register", path))),
    }
}

/// The result of [`check_registration`].
pub(super) enum RegistrationCheck {
    /// The node is still ours, the member is not registered, or the loss of the node has already been noticed
    /// elsewhere.
    Unchanged,
    /// This check is the first to find that the node was deleted or replaced.
    Lost,
}

/// Watches our registration, if any, and checks that it is still ours. The heartbeat alone cannot detect that
/// another session's node has replaced it.
pub(super) async fn check_registration(live: &LiveSession) -> Result<RegistrationCheck, ZkError> {
    let Some(path) = live.registration_path() else { return Ok(RegistrationCheck::Unchanged) };

    let stat = retry_until_answered(|| live.client.exists(&path, WATCH)).await?;
    let is_ours = stat.is_some_and(|stat| Some(stat.ephemeral_owner) == live.id());
    if is_ours {
        return Ok(RegistrationCheck::Unchanged);
    }

    let was_registered = live.forget_registered(&path);
    Ok(if was_registered { RegistrationCheck::Lost } else { RegistrationCheck::Unchanged })
}
