//! Deleting groups, also while members join.

use super::*;

const NODES: [&str; 6] = ["ids", "owners/t", "owners/u", "offsets/t/0", "offsets/u/0", "topics/t"];

fn group() -> MemoryZooKeeper {
    let zookeeper = MemoryZooKeeper::default();
    for node in NODES {
        zookeeper.put(&format!("/consumers/g/{node}"), b"1");
    }
    zookeeper.put("/consumers/other/offsets/t/0", b"1");
    zookeeper
}

fn joins(zookeeper: &MemoryZooKeeper) {
    zookeeper.put("/consumers/g/ids", b"");
    zookeeper.put_ephemeral("/consumers/g/ids/g_m", b"{}", 77);
}

#[actix_macros::test(system = "Paused")]
async fn deleting_an_idle_group_removes_only_that_group() {
    let zookeeper = group();
    let admin = admin(&zookeeper).await;
    admin.delete_group("g").await.unwrap();
    assert_eq!(zookeeper.children("/consumers"), ["other"]);
    assert!(zookeeper.node("/consumers/other/offsets/t/0").is_some());
    let gone = admin.delete_group("g").await.unwrap_err();
    assert!(matches!(gone, AdminError::NoSuchGroup { .. }), "{gone}");
}

#[actix_macros::test(system = "Paused")]
async fn an_active_group_is_not_deleted_and_its_members_are_named() {
    let zookeeper = group();
    joins(&zookeeper);
    let admin = admin(&zookeeper).await;
    for refused in [admin.delete_group("g").await, admin.delete_group_topic("g", "t").await] {
        let refused = refused.unwrap_err();
        assert!(matches!(refused, AdminError::Active { .. }), "{refused}");
        assert!(refused.to_string().contains("g_m"), "{refused}");
    }
    assert!(NODES.iter().all(|node| zookeeper.node(&format!("/consumers/g/{node}")).is_some()));
}

/// Runs `then` once `path` is deleted.
fn once_gone(
    zookeeper: &MemoryZooKeeper,
    path: &'static str,
    then: impl Fn() + Send + Sync + 'static,
) -> Arc<AtomicBool> {
    let seen = Arc::new(AtomicBool::new(false));
    let reported = seen.clone();
    let (told_by, mut heard) = tokio::sync::mpsc::unbounded_channel();
    zookeeper.observe(move |at, node| {
        if at == path && node.is_none() && !reported.swap(true, Ordering::AcqRel) {
            let _ = told_by.send(());
        }
    });
    actix::spawn(async move {
        if heard.recv().await.is_some() {
            then();
        }
    });
    seen
}

#[actix_macros::test(system = "Paused")]
async fn writes_of_a_member_that_joins_during_deletion_survive() {
    let zookeeper = group();
    let comes = zookeeper.clone();
    let seen = once_gone(&zookeeper, "/consumers/g/ids", move || {
        joins(&comes);
        comes.put("/consumers/g/offsets/t/0", b"5");
    });
    let admin = admin(&zookeeper).await;
    let refused = admin.delete_group("g").await.unwrap_err();
    assert!(seen.load(Ordering::Acquire) && matches!(refused, AdminError::Used { .. }), "{refused}");
    assert_eq!(zookeeper.node("/consumers/g/offsets/t/0").map(|node| node.data), Some(b"5".to_vec()));
    assert!(zookeeper.node("/consumers/g/ids/g_m").is_some());
}

#[actix_macros::test(system = "Paused")]
async fn deleting_the_last_topic_deletes_the_group() {
    let zookeeper = group();
    let admin = admin(&zookeeper).await;
    admin.delete_group_topic("g", "t").await.unwrap();
    assert_eq!(zookeeper.children("/consumers/g/offsets"), ["u"]);
    assert_eq!(zookeeper.children("/consumers/g/owners"), ["u"]);
    assert!(zookeeper.children("/consumers/g/topics").is_empty());
    admin.delete_group_topic("g", "u").await.unwrap();
    assert_eq!(zookeeper.children("/consumers"), ["other"]);
}

#[actix_macros::test(system = "Paused")]
async fn deleting_a_topic_that_the_group_lacks_deletes_nothing() {
    let zookeeper = group();
    zookeeper.put("/consumers/bare/ids", b"");
    zookeeper.put("/consumers/bare/settings", b"kept");
    let admin = admin(&zookeeper).await;
    for group in ["g", "bare"] {
        let refused = admin.delete_group_topic(group, "tpyo").await.unwrap_err();
        assert!(matches!(refused, AdminError::NothingOfTopic { .. }), "{refused}");
        assert_eq!(refused.to_string(), format!("the group {group:?} has no offsets for topic tpyo"));
    }
    assert!(NODES.iter().all(|node| zookeeper.node(&format!("/consumers/g/{node}")).is_some()));
    assert!(zookeeper.node("/consumers/bare/settings").is_some(), "a group without topics stays");
}
