//! The session actor against a real ZooKeeper: what it reads, writes and watches.
mod end;
mod ensemble;
mod faults;
mod limits;
mod loss;
mod names;
mod security;
#[cfg(feature = "zookeeper-secure")]
mod tls;

use kafka_troupe_actors::zk_session::{Claim, SetData, Unwatch};

use super::*;

fn set(session: SessionEpoch, path: &str, data: &[u8], version: i32) -> SetData {
    SetData { session, path: path.to_owned(), data: data.to_vec(), version }
}

fn data_changed(path: &str) -> SessionEvent {
    SessionEvent::DataChanged { path: path.to_owned() }
}

impl Session {
    /// Drops the connection, and waits until the session has a new one.
    async fn reconnect(&mut self, epoch: SessionEpoch) {
        self.stash.last().leave_server(true);
        self.until(&SessionEvent::Suspended).await;
        self.until(&SessionEvent::Connected { session: epoch }).await;
    }
}

/// Waits for the end of the lease, and asserts that it is never live after `limit`. A late poll cannot fail.
async fn lease_ends_within(session: &Session, limit: Duration) {
    let begun = Instant::now();
    until_async("the lease ends", async || {
        let (elapsed, is_live) = (begun.elapsed(), session.lease.is_live());
        assert!(!is_live || elapsed <= limit, "the lease is live after {elapsed:?}");
        !is_live
    })
    .await;
}

#[actix::test]
async fn a_claim_creates_the_node_or_reports_its_holder() {
    let connect = chroot().await;
    let (first, epoch) = Session::connected(&connect).await;
    let (mut second, other) = Session::connected(&connect).await;
    let registered = first.ask(register(IDS)).await.unwrap();
    assert_eq!(registered.session, epoch);
    let claim = |session, text: &str| CreateEphemeral {
        session,
        path: OWNER.to_owned(),
        data: text.as_bytes().to_vec(),
    };
    let created = Claim::Created { owner: registered.id };
    assert_eq!(first.ask(claim(epoch, "a-0")).await, Ok(created.clone()));
    assert_eq!(first.ask(claim(epoch, "a-0")).await, Ok(created), "it still is ours");
    match first.ask(claim(epoch, "a-1")).await.unwrap() {
        Claim::Exists { data, stat } => {
            assert_eq!((data, stat.ephemeral_owner), (b"a-0".to_vec(), registered.id));
        }
        Claim::Created { .. } => panic!("another thread's node is not this thread's"),
    }
    match second.ask(claim(other, "a-0")).await.unwrap() {
        Claim::Exists { stat, .. } => assert_eq!(stat.ephemeral_owner, registered.id),
        Claim::Created { .. } => panic!("another session's node, with our data, is not ours"),
    }
    // the failed claim has set a watch
    let path = claim(epoch, "").path;
    assert_eq!(first.ask(Delete { session: epoch, path: path.clone(), version: None }).await, Ok(()));
    assert_eq!(second.event().await, SessionEvent::Deleted { path });
    let mut later = epoch;
    later.0 += 1;
    assert!(matches!(first.ask(claim(later, "a-0")).await, Err(ZkError::SessionMoved { .. })));
}

#[actix::test]
async fn watches_report_every_change_until_removed() {
    let connect = chroot().await;
    let (mut watcher, _) = Session::connected(&connect).await;
    let (writer, epoch) = Session::connected(&connect).await;
    // a missing node is watched too
    assert!(matches!(watcher.ask(children("/t")).await, Err(ZkError::NoNode(_))));
    assert!(matches!(watcher.ask(data("/t")).await, Err(ZkError::NoNode(_))));
    writer.ask(create(epoch, "/t", b"1")).await.unwrap();
    assert_eq!(watcher.event().await, children_changed("/t"));
    assert_eq!(watcher.event().await, data_changed("/t"));
    assert_eq!(watcher.ask(children("/t")).await, Ok(vec![]));
    assert_eq!(watcher.ask(data("/t")).await.unwrap().0, b"1");
    writer.ask(create(epoch, "/t/b", b"")).await.unwrap();
    assert_eq!(watcher.event().await, children_changed("/t"));
    writer.ask(create(epoch, "/t/a", b"")).await.unwrap();
    assert_eq!(watcher.ask(children("/t")).await, Ok(vec!["a".to_owned(), "b".to_owned()]));
    writer.ask(set(epoch, "/t", b"2", 0)).await.unwrap();
    assert_eq!(watcher.event().await, data_changed("/t"));
    watcher.actor.send(Unwatch { path: "/t".to_owned() }).await.unwrap();
    assert_eq!(
        watcher.ask(data("/u")).await.unwrap_err().to_string(),
        "zookeeper get data of /u: no such node"
    );
    writer.ask(create(epoch, "/t/c", b"")).await.unwrap();
    writer.ask(create(epoch, "/u", b"")).await.unwrap();
    assert_eq!(watcher.event().await, data_changed("/u"), "nothing more of /t");
}

#[actix::test]
async fn the_heartbeat_changes_no_version_and_fires_no_watch() {
    let connect = chroot().await;
    let (mut session, _) = Session::connected(&connect).await;
    let (mut other, epoch) = Session::connected(&connect).await;
    let path = IDS;
    let registered = session.ask(register(path)).await.unwrap();
    other.ask(data(path)).await.unwrap();
    session.ask(data(path)).await.unwrap();
    // no event for several heartbeats
    assert!(timeout(session_timeout(), session.events.recv()).await.is_err());
    assert!(other.events.try_recv().is_err());
    until_async("an answered heartbeat", async || session.lease.remaining() > session_timeout() / 3).await;
    let (record, stat) = other.ask(data(path)).await.unwrap();
    assert_eq!((record.as_slice(), stat.version, stat.ephemeral_owner), (b"{}".as_slice(), 0, registered.id));
    assert_eq!(stat.czxid, stat.mzxid);
    // the heartbeat detects a deleted registration
    other.ask(Delete { session: epoch, path: path.to_owned(), version: None }).await.unwrap();
    session.until(&SessionEvent::RegistrationMissing).await;
    session.ask(register(path)).await.unwrap();
}

#[actix::test]
async fn sessions_claims_and_watches_work_on_zookeeper_3_4() {
    let version = ZooKeeperVersion::V3_4_10;
    let server = zookeepers(version).start().unwrap();
    // the session outlasts the server's restart
    let (mut session, epoch) = Session::with_timeout(&server.zookeeper_connect(), PATIENCE / 2).await;
    let registered = session.ask(register(IDS)).await.unwrap();
    let claim = CreateEphemeral { session: epoch, path: OWNER.to_owned(), data: vec![] };
    assert_eq!(session.ask(claim).await, Ok(Claim::Created { owner: registered.id }));
    session.ask(children("/consumers/g/ids")).await.unwrap();
    server.zookeeper().restart().unwrap();
    session.until(&SessionEvent::Connected { session: epoch }).await;
    let (other, _) = Session::connected(&server.zookeeper_connect()).await;
    other.ask(register("/consumers/g/ids/b")).await.unwrap();
    assert_eq!(session.event().await, children_changed("/consumers/g/ids"));
    until_async("the lease lives", async || session.lease.is_live()).await;
    other.actor.send(Shutdown).await.unwrap();
    until_async("the other's node goes", async || {
        session.ask(children("/consumers/g/ids")).await == Ok(vec!["a".to_owned()])
    })
    .await;
}

also_secured! {
    watches_report_every_change_until_removed;
    the_heartbeat_changes_no_version_and_fires_no_watch
    sessions_claims_and_watches_work_on_zookeeper_3_4
}
