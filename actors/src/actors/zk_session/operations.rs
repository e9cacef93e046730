//! Composes the session actor's requests from single client operations. Each request runs within one session.
use std::time::Duration;

use kafka_troupe_proto::zk::paths::parents;
use tokio::time::{Instant, sleep, timeout_at};

use super::holder::Live;
use super::watches::{WatchKey, WatchKind, Watches};
use super::{Claim, Registered};
use crate::clients::zookeeper::port::{NodeMode, Stat, ZkFuture};
use crate::clients::zookeeper::{ZkCall, ZkError};

/// The delay before a retry after a lost reply.
const RETRY: Duration = Duration::from_millis(100);
/// Longest pause before a refused step is retried; the next refusal fails the operation.
const LAST_BACKOFF: Duration = Duration::from_millis(400);
/// The number of attempts when a node is created or deleted between two operations.
const ATTEMPTS: usize = 8;

/// Lists a node's children. With `watch`, a missing node is watched for creation.
pub(super) async fn read_children(live: &Live, path: &str, watch: bool) -> Result<Vec<String>, ZkError> {
    for _ in 0..ATTEMPTS {
        match live.client.children(path, watch).await {
            Err(ZkError::NoNode(_)) if watch && live.client.exists(path, true).await?.is_some() => {}
            read => return read,
        }
    }
    Err(ZkError::NoNode(ZkCall::new("get children of", path)))
}

/// Reads a node's data and stat. With `watch`, a missing node is watched for creation.
pub(super) async fn read_data(live: &Live, path: &str, watch: bool) -> Result<(Vec<u8>, Stat), ZkError> {
    for _ in 0..ATTEMPTS {
        match live.client.data(path, watch).await {
            Err(ZkError::NoNode(_)) if watch && live.client.exists(path, true).await?.is_some() => {}
            read => return read,
        }
    }
    Err(ZkError::NoNode(ZkCall::new("get data of", path)))
}

/// Creates an ephemeral node and its parents, or returns the conflicting node, which is watched if `watches` is set.
///
/// After a lost reply the create is repeated. The leader orders the retry after the first attempt, so either it finds
/// the node or the first attempt can no longer run. An existing node with our data and session counts as created.
pub(super) async fn create_ephemeral(
    live: &Live,
    path: &str,
    data: &[u8],
    watches: Option<&Watches>,
) -> Result<Claim, ZkError> {
    let claim = claim(live, path, data, watches).await;
    // a refusal may have hit the read after a successful create
    if !claim.as_ref().is_err_and(|error| error.is_in_doubt() || matches!(error, ZkError::Refused(_))) {
        live.settle(path);
    }
    claim
}

async fn claim(live: &Live, path: &str, data: &[u8], watches: Option<&Watches>) -> Result<Claim, ZkError> {
    for _ in 0..ATTEMPTS {
        match create_again(live, path, data).await {
            Ok(()) => {
                // if the read fails, the next attempt must still recognise the node as ours
                live.doubt(path);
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

/// Returns our session id, reading it from the newly created node if necessary. `None` if that node has disappeared.
async fn own_id(live: &Live, path: &str, data: &[u8]) -> Result<Option<i64>, ZkError> {
    if let Some(id) = live.id() {
        return Ok(Some(id));
    }
    match settled(|| live.client.data(path, false)).await {
        Ok((held, stat)) if held == data => {
            live.learn_id(stat.ephemeral_owner);
            Ok(Some(stat.ephemeral_owner))
        }
        Ok(_) | Err(ZkError::NoNode(_)) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Reads who owns the node at `path`. Returns `None` if it has disappeared.
async fn read_holder(
    live: &Live,
    path: &str,
    data: &[u8],
    watches: Option<&Watches>,
) -> Result<Option<Claim>, ZkError> {
    if let Some(watches) = watches {
        // register first, because the watch can fire before the reply is handled
        watches.want(WatchKey::new(path, WatchKind::Data));
    }
    let (held, stat) = match settled(|| live.client.data(path, watches.is_some())).await {
        Ok(read) => read,
        Err(ZkError::NoNode(_)) => return Ok(None),
        Err(error) => return Err(error),
    };
    let owner = stat.ephemeral_owner;
    let ours = match live.id() {
        Some(id) => id == owner,
        None => held == data && live.may_be_ours(path, owner),
    };
    if ours && held == data {
        live.learn_id(owner);
        return Ok(Some(Claim::Created { owner }));
    }
    Ok(Some(Claim::Exists { data: held, stat }))
}

/// Retries an idempotent operation until it gets a reply. Refusals are retried a few times.
async fn settled<T>(ask: impl Fn() -> ZkFuture<T>) -> Result<T, ZkError> {
    let mut backoff = RETRY;
    loop {
        match ask().await {
            Err(ZkError::Refused(_)) if backoff <= LAST_BACKOFF => {
                sleep(backoff).await;
                backoff *= 2;
            }
            Err(error) if error.is_in_doubt() => sleep(RETRY).await,
            answer => return answer,
        }
    }
}

/// Creates an ephemeral node and its parents. Retries after a lost reply, so `NodeExists` may refer to our own node.
async fn create_again(live: &Live, path: &str, data: &[u8]) -> Result<(), ZkError> {
    let mut orphaned = 0;
    loop {
        let mut doubt = Doubt { live, path, answered: false };
        let answer = live.client.create(path, data.to_vec(), NodeMode::Ephemeral).await;
        doubt.answered = !answer.as_ref().is_err_and(ZkError::is_in_doubt);
        match answer {
            Err(error) if error.is_in_doubt() => sleep(RETRY).await,
            Err(ZkError::NoNode(_)) if orphaned < ATTEMPTS => {
                orphaned += 1;
                make_parents(live, path).await?;
            }
            answer => return answer,
        }
    }
}

/// On drop, records the outcome of a create as unknown if its reply was lost or the wait was cancelled.
struct Doubt<'a> {
    live: &'a Live,
    path: &'a str,
    answered: bool,
}

impl Drop for Doubt<'_> {
    fn drop(&mut self) {
        if !self.answered {
            self.live.doubt(self.path);
        }
    }
}

/// Creates the missing parents of `path` as empty persistent nodes. Never creates the chroot.
async fn make_parents(live: &Live, path: &str) -> Result<(), ZkError> {
    let mut missing = Vec::new();
    for parent in parents(path).into_iter().rev() {
        match settled(|| live.client.exists(parent, false)).await {
            // recent servers apply the ACL of an existing node to `exists`
            Ok(Some(_)) | Err(ZkError::NoAuth(_)) => break,
            Ok(None) => missing.push(parent),
            Err(error) => return Err(error),
        }
    }
    for parent in missing.into_iter().rev() {
        match settled(|| live.client.create(parent, Vec::new(), NodeMode::Persistent)).await {
            Ok(()) | Err(ZkError::NodeExists(_)) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Creates a persistent node and its parents. A caller that retries after a lost reply may get `NodeExists`.
pub(super) async fn create_persistent(live: &Live, path: &str, data: &[u8]) -> Result<(), ZkError> {
    for _ in 0..ATTEMPTS {
        match live.client.create(path, data.to_vec(), NodeMode::Persistent).await {
            Err(ZkError::NoNode(_)) => make_parents(live, path).await?,
            answer => return answer,
        }
    }
    Err(ZkError::NoNode(ZkCall::new("create", path)))
}

/// Deletes a node, succeeding if it is missing. After a lost reply, retries only if the node still belongs to this
/// session, because another session may have recreated it.
pub(super) async fn delete(live: &Live, path: &str, version: Option<i32>) -> Result<(), ZkError> {
    // forget it first, or the heartbeat would report our own deletion as a missing registration
    let registered = live.forget_registered(path);
    let deleted = delete_settled(live, path, version).await;
    if registered && deleted.is_err() {
        live.set_registered(path);
    }
    deleted
}

async fn delete_settled(live: &Live, path: &str, version: Option<i32>) -> Result<(), ZkError> {
    loop {
        let error = match live.client.delete(path, version).await {
            Ok(()) | Err(ZkError::NoNode(_)) => return Ok(()),
            Err(error) if error.is_in_doubt() => error,
            Err(error) => return Err(error),
        };
        match (stat_at_leader(live, path).await?, live.id()) {
            (None, _) => return Ok(()),
            (Some(stat), Some(id)) if stat.ephemeral_owner == id => {}
            (Some(stat), Some(_)) if stat.ephemeral_owner != 0 => return Ok(()),
            _ => return Err(error),
        }
    }
}

/// Reads a node's stat after synchronizing with the leader. A plain read on a lagging follower could miss a write that
/// we sent over an earlier connection.
async fn stat_at_leader(live: &Live, path: &str) -> Result<Option<Stat>, ZkError> {
    match settled(|| live.client.beat(path)).await {
        Err(ZkError::NoNode(_)) => return Ok(None),
        Err(ZkError::BadVersion(_) | ZkError::NoAuth(_)) | Ok(_) => {}
        Err(error) => return Err(error),
    }
    settled(|| live.client.exists(path, false)).await
}

/// Creates this member's node under `ids`. After a crash with a fixed `consumer.id`, the old session may still hold it
/// (KAFKA-1387), so this waits up to 3/2 of the session timeout: a server rounds an expiry up to its next tick, which
/// is at most half of the shortest timeout that it grants.
pub(super) async fn register(live: &Live, path: &str, data: &[u8]) -> Result<Registered, ZkError> {
    let deadline = Instant::now() + register_wait(live.client.session_timeout());
    loop {
        let holder = match create_ephemeral(live, path, data, None).await? {
            Claim::Created { owner } => return registered(live, path, owner).await,
            Claim::Exists { stat, .. } if live.id() == Some(stat.ephemeral_owner) => {
                live.client.set_data(path, data.to_vec(), Some(stat.version)).await?;
                return registered(live, path, stat.ephemeral_owner).await;
            }
            Claim::Exists { stat, .. } => stat.ephemeral_owner,
        };
        let gone = settled(|| live.client.exists(path, true)).await?.is_none();
        if !gone && timeout_at(deadline, live.retry_registration.notified()).await.is_err() {
            return Err(ZkError::Held { call: ZkCall::new("register", path), holder });
        }
    }
}

/// How long a registration waits for another session's node to be deleted.
pub(super) fn register_wait(session_timeout: Duration) -> Duration {
    session_timeout * 3 / 2
}

async fn registered(live: &Live, path: &str, id: i64) -> Result<Registered, ZkError> {
    live.set_registered(path);
    live.wake.notify_one();
    if !still_registered(live).await? {
        return Err(ZkError::NoNode(ZkCall::new("register", path)));
    }
    Ok(Registered { session: live.session, id })
}

/// Watches our registration, if any, and returns `false` if it was deleted or replaced. The heartbeat alone cannot
/// detect that another session's node has replaced it.
pub(super) async fn still_registered(live: &Live) -> Result<bool, ZkError> {
    let Some(path) = live.registered() else { return Ok(true) };
    let stat = settled(|| live.client.exists(&path, true)).await?;
    let ours = stat.is_some_and(|stat| Some(stat.ephemeral_owner) == live.id());
    Ok(ours || !live.forget_registered(&path))
}
