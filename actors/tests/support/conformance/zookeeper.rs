//! The behaviour that the real ZooKeeper client and the in-memory one must share.

use kafka_troupe_actors::zk_session::port::{MultiAction, MultiOp, MultiOutcome, NodeChange};

use super::*;

pub async fn conform(connector: &dyn ZkConnector, connect: &str) {
    let maker = Client::open(connector, connect).await;
    maker.client.create("/chroot", vec![], NodeMode::Persistent).await.unwrap();
    let rooted = format!("{connect}/chroot");
    let (mut us, mut them) = (Client::open(connector, &rooted).await, Client::open(connector, &rooted).await);
    nodes_are_created_set_and_deleted(&*us.client).await;
    a_multi_applies_all_or_nothing(&mut us).await;
    an_ephemeral_node_has_no_children(&*us.client).await;
    version_minus_one_matches_any(&*us.client).await;
    watches_fire_once(&mut us, &mut them).await;
    heartbeats_leave_no_trace(&mut us, &mut them).await;
    ephemeral_nodes_end_with_their_session(&mut us, them).await;
    an_unclosed_session_expires(&mut us, Client::open(connector, &rooted).await).await;
    us.client.end();
    assert!(matches!(us.client.exists("/", false).await, Err(ZkError::SessionExpired(_))));
    let missing = ConnectSpec::new(SessionEpoch(1), &config(&format!("{connect}/nowhere")));
    let refused = connector.connect(missing, Arc::new(|_| {})).await.map(drop).unwrap_err();
    assert!(matches!(refused.clone().into(), ZkError::NoChroot { .. }), "{refused}");
    assert_eq!(maker.client.children("/chroot", false).await, Ok(vec!["parent".to_owned()]));
}

async fn nodes_are_created_set_and_deleted(client: &dyn ZkClient) {
    let make = |path| client.create(path, b"1".to_vec(), NodeMode::Persistent);
    assert!(matches!(make("/parent/child").await, Err(ZkError::NoNode(_))));
    make("/parent").await.unwrap();
    make("/parent/b").await.unwrap();
    make("/parent/a").await.unwrap();
    assert!(matches!(make("/parent").await, Err(ZkError::NodeExists(_))));
    assert_eq!(client.children("/parent", false).await, Ok(vec!["a".to_owned(), "b".to_owned()]));
    assert!(matches!(client.children("/none", true).await, Err(ZkError::NoNode(_))));
    let set = |path, version| client.set_data(path, b"2".to_vec(), version);
    assert!(matches!(set("/parent", Some(1)).await, Err(ZkError::BadVersion(_))));
    assert!(matches!(set("/none", None).await, Err(ZkError::NoNode(_))));
    assert_eq!(set("/parent", Some(0)).await.unwrap().version, 1);
    assert_eq!(set("/parent", None).await.unwrap().version, 2);
    let (data, stat) = client.data("/parent", false).await.unwrap();
    assert_eq!((data.as_slice(), stat.version, stat.ephemeral_owner), (b"2".as_slice(), 2, 0));
    assert!(stat.mzxid > stat.czxid);
    assert_eq!(client.exists("/parent", false).await.unwrap().map(|stat| stat.czxid), Some(stat.czxid));
    assert_eq!(client.exists("/none", false).await, Ok(None));
    assert!(matches!(client.delete("/parent", None).await, Err(ZkError::NotEmpty(_))));
    assert!(matches!(client.delete("/parent/a", Some(1)).await, Err(ZkError::BadVersion(_))));
    client.delete("/parent/a", Some(0)).await.unwrap();
    assert!(matches!(client.delete("/parent/a", None).await, Err(ZkError::NoNode(_))));
    client.delete("/parent/b", None).await.unwrap();
}

async fn a_multi_applies_all_or_nothing(us: &mut Client) {
    use MultiAction::{Check, Create, Delete, SetData};

    let client = us.client.clone();
    let on_both = |on_a: MultiAction, on_b: MultiAction| {
        let a = MultiOp { path: "/parent/a".to_owned(), action: on_a };
        let b = MultiOp { path: "/parent/b".to_owned(), action: on_b };
        client.multi(vec![a, b])
    };
    let create = || Create { data: b"1".to_vec(), mode: NodeMode::Ephemeral };
    let set = |version| SetData { data: b"2".to_vec(), version };
    let delete = |version| Delete { version: Some(version) };
    let nothing_set = Ok(MultiOutcome::Applied(Vec::new()));

    client.create("/parent/b", Vec::new(), NodeMode::Ephemeral).await.unwrap();
    let (_, made_alone) = client.data("/parent/b", false).await.unwrap();
    let conflict = on_both(create(), create()).await.unwrap();
    assert_eq!(client.exists("/parent/a", false).await, Ok(None));
    client.delete("/parent/b", None).await.unwrap();

    if conflict == MultiOutcome::NotApplied {
        // The client for TLS and SASL sends no multi that creates a node.
        for path in ["/parent/a", "/parent/b"] {
            client.create(path, b"1".to_vec(), NodeMode::Ephemeral).await.unwrap();
        }
    } else {
        assert_eq!(conflict, MultiOutcome::NodeExists);
        assert_eq!(on_both(create(), create()).await, nothing_set);
    }
    let (data, stat) = client.data("/parent/a", true).await.unwrap();
    assert_eq!((data.as_slice(), stat.ephemeral_owner), (b"1".as_slice(), made_alone.ephemeral_owner));

    assert_eq!(on_both(Check { version: 0 }, Check { version: 0 }).await, nothing_set);
    assert_eq!(on_both(Check { version: 0 }, Check { version: 1 }).await, Ok(MultiOutcome::NotApplied));
    assert_eq!(on_both(set(0), set(1)).await, Ok(MultiOutcome::NotApplied));
    assert_eq!(on_both(delete(0), delete(1)).await, Ok(MultiOutcome::NotApplied));
    assert_eq!(client.data("/parent/a", false).await, Ok((data, stat)));

    let written = on_both(set(0), set(0)).await;
    us.fired("/parent/a", NodeChange::Data).await;
    let (data, a) = client.data("/parent/a", false).await.unwrap();
    let (_, b) = client.data("/parent/b", false).await.unwrap();
    assert_eq!(written, Ok(MultiOutcome::Applied(vec![a, b])));
    assert_eq!((data.as_slice(), a.version, a.mzxid), (b"2".as_slice(), 1, b.mzxid));

    assert_eq!(on_both(delete(1), delete(1)).await, nothing_set);
    assert_eq!(client.children("/parent", false).await, Ok(Vec::new()));
}

async fn an_ephemeral_node_has_no_children(client: &dyn ZkClient) {
    client.create("/ephemeral", Vec::new(), NodeMode::Ephemeral).await.unwrap();

    let created = client.create("/ephemeral/child", Vec::new(), NodeMode::Persistent).await;
    assert!(matches!(created, Err(ZkError::Protocol { .. })), "{created:?}");

    client.delete("/ephemeral", None).await.unwrap();
}

async fn version_minus_one_matches_any(client: &dyn ZkClient) {
    client.create("/any", Vec::new(), NodeMode::Persistent).await.unwrap();

    let stat = client.set_data("/any", Vec::new(), Some(-1)).await.unwrap();
    assert_eq!(stat.version, 1);

    let check = MultiOp { path: "/any".to_owned(), action: MultiAction::Check { version: -1 } };
    assert_eq!(client.multi(vec![check]).await, Ok(MultiOutcome::Applied(Vec::new())));

    client.delete("/any", Some(-1)).await.unwrap();
}

async fn watches_fire_once(us: &mut Client, them: &mut Client) {
    let make = |path| them.client.create(path, vec![], NodeMode::Persistent);
    us.client.exists("/parent/x", true).await.unwrap();
    us.client.children("/parent", true).await.unwrap();
    make("/parent/x").await.unwrap();
    us.fired("/parent/x", NodeChange::Created).await;
    us.fired("/parent", NodeChange::Children).await;
    // the watch has fired; a data change does not fire a child watch
    make("/parent/y").await.unwrap();
    us.client.data("/parent", true).await.unwrap();
    us.client.children("/parent", true).await.unwrap();
    us.client.children("/parent/x", true).await.unwrap();
    them.client.set_data("/parent", vec![], None).await.unwrap();
    us.fired("/parent", NodeChange::Data).await;
    them.client.delete("/parent/x", None).await.unwrap();
    us.fired("/parent/x", NodeChange::Deleted).await;
    us.fired("/parent", NodeChange::Children).await;
    them.client.delete("/parent/y", None).await.unwrap();
}

async fn heartbeats_leave_no_trace(us: &mut Client, them: &mut Client) {
    us.client.data("/parent", true).await.unwrap();
    let before = us.client.exists("/parent", true).await.unwrap();
    assert!(matches!(them.client.beat("/parent").await, Err(ZkError::BadVersion(_))));
    assert!(matches!(them.client.beat("/").await, Err(ZkError::BadVersion(_))));
    assert!(matches!(them.client.beat("/none").await, Err(ZkError::NoNode(_))));
    assert_eq!(us.client.exists("/parent", true).await.unwrap(), before);
    // the next event is that of a real change
    them.client.set_data("/parent", vec![], None).await.unwrap();
    us.fired("/parent", NodeChange::Data).await;
}

async fn ephemeral_nodes_end_with_their_session(us: &mut Client, them: Client) {
    them.client.create("/parent/theirs", vec![], NodeMode::Ephemeral).await.unwrap();
    us.client.create("/parent/ours", vec![], NodeMode::Ephemeral).await.unwrap();
    let owner = async |path| us.client.data(path, false).await.unwrap().1.ephemeral_owner;
    assert_ne!(owner("/parent/theirs").await, 0);
    assert_ne!(owner("/parent/theirs").await, owner("/parent/ours").await);
    us.client.children("/parent", true).await.unwrap();
    them.client.close().await.unwrap();
    us.fired("/parent", NodeChange::Children).await;
    assert_eq!(us.client.children("/parent", false).await, Ok(vec!["ours".to_owned()]));
    them.client.end();
}

async fn an_unclosed_session_expires(us: &mut Client, silent: Client) {
    silent.client.create("/parent/silent", vec![], NodeMode::Ephemeral).await.unwrap();
    us.client.data("/parent/silent", true).await.unwrap();
    let begun = Instant::now();
    silent.client.end();
    us.fired("/parent/silent", NodeChange::Deleted).await;
    // the timeout runs from the last contact, which was before `end`
    assert!(begun.elapsed() > SESSION_TIMEOUT / 3, "it was gone after {:?}", begun.elapsed());
}
