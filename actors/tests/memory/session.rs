//! The session actor and lagging servers, on the in-memory ZooKeeper.

use std::task::Poll;

use kafka_troupe_actors::lease::Lease;
use kafka_troupe_actors::zk_session::port::{NodeChange, ZkEvent};
use kafka_troupe_actors::zk_session::{Claim, ClientHolder, Register, SetData};

use super::*;

#[actix_macros::test(system = "Paused")]
async fn a_lagging_server_serves_stale_reads_and_delays_writes() {
    let ensemble = MemoryZooKeeper::default();
    let (us, them) = (Client::open(&ensemble, "memory").await, Client::open(&ensemble, "memory").await);
    let (client, mut events) = (us.client, us.events);
    client.create("/a", b"1".to_vec(), NodeMode::Persistent).await.unwrap();
    ensemble.lag(ensemble.sessions()[0]);
    them.client.set_data("/a", b"2".to_vec(), None).await.unwrap();
    them.client.create("/a/b", vec![], NodeMode::Persistent).await.unwrap();
    assert_eq!(client.data("/a", true).await.unwrap().0, b"1");
    assert_eq!(client.children("/a", true).await.unwrap(), Vec::<String>::new());
    assert_eq!(client.exists("/a/b", true).await, Ok(None));
    assert!(events.try_recv().is_err());
    let (beat, read) = (client.beat("/a"), client.data("/a", false));
    let ((), (beat, read)) = tokio::join!(
        async {
            tokio::task::yield_now().await;
            ensemble.catch_up(ensemble.sessions()[0]);
        },
        async {
            let beat = beat.await;
            // missed events arrive before the reply
            assert_eq!(
                std::iter::from_fn(|| events.try_recv().ok()).collect::<Vec<_>>(),
                [("/a", NodeChange::Data), ("/a/b", NodeChange::Created), ("/a", NodeChange::Children)]
                    .map(|(path, change)| ZkEvent::Fired { path: path.to_owned(), change })
            );
            (beat, read.await)
        }
    );
    assert!(matches!(beat, Err(ZkError::BadVersion(_))));
    assert_eq!(read.unwrap().0, b"2");
}

#[actix_macros::test(system = "Paused")]
async fn a_server_that_is_cut_off_does_not_keep_the_session_alive() {
    let ensemble = MemoryZooKeeper::default();
    let (mut us, mut them) =
        (Client::open(&ensemble, "memory").await, Client::open(&ensemble, "memory").await);
    us.client.create("/ours", vec![], NodeMode::Ephemeral).await.unwrap();
    let id = ensemble.sessions()[0];
    ensemble.cut_off(id);
    them.client.exists("/ours", true).await.unwrap();
    them.fired("/ours", NodeChange::Deleted).await;
    assert!(us.client.exists("/ours", false).await.unwrap().is_some(), "it knows nothing of that");
    ensemble.catch_up(id);
    assert_eq!(us.event().await, ZkEvent::Expired);
    assert!(matches!(us.client.exists("/ours", false).await, Err(ZkError::SessionExpired(_))));
}

async fn over(ensemble: &MemoryZooKeeper) -> Session<MemoryZooKeeper> {
    let lease = Arc::new(Lease::new());
    let holder = ClientHolder::new(lease.clone());
    let mut session = Session::over(None, config("memory"), holder, lease, ensemble.clone()).await;
    session.ask(WaitConnected).await.unwrap();
    assert!(matches!(session.event().await, SessionEvent::Connected { .. }));
    session
}

#[actix_macros::test(system = "Paused")]
async fn register_claim_and_delete_survive_a_lost_reply() {
    let ensemble = MemoryZooKeeper::default();
    let mut session = over(&ensemble).await;
    let id = ensemble.sessions()[0];
    ensemble.lose_reply(id);
    let registered = session.ask(register(IDS)).await.unwrap();
    assert_eq!(registered.id, id);
    let claim =
        || CreateEphemeral { session: registered.session, path: OWNER.to_owned(), data: b"a-0".to_vec() };
    ensemble.lose_reply(id);
    assert_eq!(session.ask(claim()).await, Ok(Claim::Created { owner: id }));
    ensemble.lose_reply(id);
    assert_eq!(session.ask(claim()).await, Ok(Claim::Created { owner: id }));
    ensemble.lose_reply(id);
    let delete = Delete { session: registered.session, path: OWNER.to_owned(), version: None };
    assert_eq!(session.ask(delete).await, Ok(()));
    // the second claim found the node and set a watch on it
    assert_eq!(session.event().await, SessionEvent::Deleted { path: OWNER.to_owned() });
    assert!(session.events.try_recv().is_err());
}

#[actix_macros::test(system = "Paused")]
async fn writes_planned_in_an_expired_session_are_rejected() {
    let ensemble = MemoryZooKeeper::default();
    let mut session = over(&ensemble).await;
    let old = session.ask(register(IDS)).await.unwrap();
    session.ask(children("/consumers/g/ids")).await.unwrap();
    ensemble.expire(old.id);
    assert!(!session.lease.is_live(), "at once, before any mailbox");
    // the old session's watch may report the deletion of our own node first
    session.until(&SessionEvent::Expired { session: old.session }).await;
    let next = SessionEpoch(old.session.0 + 1);
    assert_eq!(session.event().await, SessionEvent::Connected { session: next });
    // an old write could hit another member's node that has the same version
    let (session_of_then, path) = (old.session, OWNER.to_owned());
    let planned = CreateEphemeral { session: session_of_then, path: path.clone(), data: vec![] };
    assert!(matches!(session.ask(planned).await, Err(ZkError::SessionMoved { .. })));
    let planned = CreatePersistent { session: session_of_then, path: path.clone(), data: vec![] };
    assert!(matches!(session.ask(planned).await, Err(ZkError::SessionMoved { .. })));
    ensemble.put(OWNER, b"another's");
    let planned = SetData { session: session_of_then, path: path.clone(), data: vec![], version: 0 };
    assert!(matches!(session.ask(planned).await, Err(ZkError::SessionMoved { .. })));
    let planned = Delete { session: session_of_then, path, version: Some(0) };
    assert!(matches!(session.ask(planned).await, Err(ZkError::SessionMoved { .. })));
    assert_eq!(ensemble.node(OWNER).unwrap().data, b"another's");
    let new = session.ask(register(IDS)).await.unwrap();
    assert_eq!((new.session, ensemble.sessions()), (next, vec![new.id]));
}

#[actix_macros::test(system = "Paused")]
async fn a_change_while_suspended_is_reported_after_reconnecting() {
    let ensemble = MemoryZooKeeper::default();
    let mut session = over(&ensemble).await;
    let registered = session.ask(register(IDS)).await.unwrap();
    session.ask(children("/consumers/g/ids")).await.unwrap();
    ensemble.suspend(registered.id);
    assert_eq!(session.event().await, SessionEvent::Suspended);
    let other = over(&ensemble).await;
    other.ask(Register { path: "/consumers/g/ids/b".to_owned(), data: vec![] }).await.unwrap();
    ensemble.reconnect(registered.id);
    assert_eq!(session.event().await, SessionEvent::Connected { session: registered.session });
    assert_eq!(session.event().await, children_changed("/consumers/g/ids"));
    other.actor.send(Shutdown).await.unwrap();
    assert_eq!(ensemble.sessions(), [registered.id]);
    assert_eq!(session.event().await, children_changed("/consumers/g/ids"));
}

/// The connection is lost after each step that carries a heartbeat's reply from the server to the lease.
#[actix_macros::test(system = "Paused")]
async fn a_reply_on_a_lost_connection_does_not_report_the_session_as_connected() {
    for steps in 0..6 {
        let ensemble = MemoryZooKeeper::default();
        let mut session = over(&ensemble).await;
        let (server, id) = (ensemble.clone(), ensemble.sessions()[0]);
        server.lag(id);
        sleep(SESSION_TIMEOUT / 5).await;
        tokio::spawn(async move {
            server.catch_up(id);
            let mut left = 0..steps;
            // unlike `yield_now`, this lets each other task run only once
            std::future::poll_fn(|cx| {
                cx.waker().wake_by_ref();
                if left.next().is_some() { Poll::Pending } else { Poll::Ready(()) }
            })
            .await;
            server.suspend(id);
        });
        assert_eq!(session.event().await, SessionEvent::Suspended);
        sleep(SESSION_TIMEOUT / 5).await;
        assert_eq!(session.events.try_recv().ok(), None, "after {steps} steps");
        assert!(!session.is_connected().await);
        ensemble.reconnect(id);
        assert!(matches!(session.event().await, SessionEvent::Connected { .. }));
    }
}

#[actix_macros::test(system = "Paused")]
async fn a_restarted_actor_reports_every_watch_as_fired() {
    let ensemble = MemoryZooKeeper::default();
    let first = over(&ensemble).await;
    let epoch = first.ask(WaitConnected).await.unwrap();
    let read = children("/t");
    assert!(matches!(first.ask(read).await, Err(ZkError::NoNode(_))));
    // events may have been lost with the first actor
    let (config, holder, lease) = (config("memory"), first.holder.clone(), first.lease.clone());
    let mut second = Session::over(None, config, holder, lease, first.stash.clone()).await;
    assert_eq!(second.event().await, SessionEvent::Connected { session: epoch });
    assert_eq!(second.event().await, children_changed("/t"));
}

#[actix_macros::test(system = "Paused")]
async fn a_replaced_registration_is_reported_as_missing() {
    let ensemble = MemoryZooKeeper::default();
    let mut session = over(&ensemble).await;
    let registered = session.ask(register(IDS)).await.unwrap();
    let other = Client::open(&ensemble, "memory").await;
    ensemble.suspend(registered.id);
    assert_eq!(session.event().await, SessionEvent::Suspended);
    other.client.delete(IDS, None).await.unwrap();
    other.client.create(IDS, vec![], NodeMode::Ephemeral).await.unwrap();
    ensemble.reconnect(registered.id);
    assert_eq!(session.event().await, SessionEvent::Connected { session: registered.session });
    assert_eq!(session.event().await, SessionEvent::RegistrationMissing);
    assert!(Addr::<ZkSession>::connected(&session.actor));
}
