//! Reading and writing offsets of a group.

use futures_util::future::try_join_all;

use super::*;

fn stored(zookeeper: &MemoryZooKeeper, partition: &str) -> Option<String> {
    let node = zookeeper.node(&format!("/consumers/g/offsets/{partition}"))?;
    Some(String::from_utf8_lossy(&node.data).into_owned())
}

#[actix_macros::test(system = "Paused")]
async fn offsets_are_listed_in_order_including_unreadable_ones() {
    let zookeeper = MemoryZooKeeper::default();
    for (node, data) in [("t/10", "7"), ("t/2", "-1"), ("s/0", "1.5"), ("t/leader", "1")] {
        zookeeper.put(&format!("/consumers/g/offsets/{node}"), data.as_bytes());
    }
    zookeeper.put("/consumers/g/offsets/t/10", b"8");
    let admin = admin(&zookeeper).await;
    let reported = admin.offsets("g").await.unwrap();
    let keys: Vec<_> = reported.iter().map(|it| (it.key.to_string(), it.version)).collect();
    assert_eq!(keys, [("s-0".to_owned(), 0), ("t-2".to_owned(), 0), ("t-10".to_owned(), 1)]);
    assert!(reported[0].offset.as_ref().is_err_and(|why| why.contains("/consumers/g/offsets/s/0")));
    assert_eq!((reported[1].offset.clone(), reported[2].offset.clone()), (Ok(-1), Ok(8)));
    assert_eq!(admin.offsets("nobody").await.unwrap(), []);
}

#[actix_macros::test(system = "Paused")]
async fn an_offset_is_set_only_over_the_version_that_was_read() {
    let zookeeper = MemoryZooKeeper::default();
    let admin = admin(&zookeeper).await;
    let t0 = key("t", 0);
    admin.set_offset("g", &t0, 5, None).await.unwrap();
    assert_eq!(stored(&zookeeper, "t/0").as_deref(), Some("5"));
    let again = admin.set_offset("g", &t0, 6, None).await.unwrap_err();
    assert!(matches!(again, AdminError::Changed { .. }), "{again}");
    admin.set_offset("g", &t0, 3, Some(0)).await.unwrap();
    let late = admin.set_offset("g", &t0, 9, Some(0)).await.unwrap_err();
    assert!(late.to_string().contains("t-0 in group \"g\" has changed"), "{late}");
    let gone = admin.set_offset("g", &key("t", 1), 9, Some(0)).await.unwrap_err();
    assert!(matches!(gone, AdminError::Changed { .. }), "{gone}");
    assert_eq!((stored(&zookeeper, "t/0").as_deref(), stored(&zookeeper, "t/1")), (Some("3"), None));
}

#[actix_macros::test(system = "Paused")]
async fn an_import_overwrites_any_value() {
    let zookeeper = MemoryZooKeeper::default();
    zookeeper.put("/consumers/g/offsets/t/0", b"nonsense");
    let admin = admin(&zookeeper).await;
    admin.put_offset("g", &key("t", 0), 4).await.unwrap();
    admin.put_offset("g", &key("t", 1), 0).await.unwrap();
    assert_eq!(stored(&zookeeper, "t/0").as_deref(), Some("4"));
    assert_eq!(stored(&zookeeper, "t/1").as_deref(), Some("0"));
}

#[actix_macros::test(system = "Paused")]
async fn a_write_waits_for_reconnection() {
    let zookeeper = MemoryZooKeeper::default();
    let admin = admin(&zookeeper).await;
    let [session] = zookeeper.sessions()[..] else { panic!("one session") };
    zookeeper.suspend(session);
    let t0 = key("t", 0);
    let (wrote, ()) = futures_util::join!(admin.put_offset("g", &t0, 4), async {
        sleep(Duration::from_millis(1500)).await;
        assert_eq!(stored(&zookeeper, "t/0"), None);
        zookeeper.reconnect(session);
    });
    wrote.expect("it is written when the connection is back");
    assert_eq!(stored(&zookeeper, "t/0").as_deref(), Some("4"));
}

const ROUND_TRIP: Duration = Duration::from_millis(50);

/// A distant ZooKeeper in which group `g` has 300 offsets.
fn distant() -> MemoryZooKeeper {
    let zookeeper = MemoryZooKeeper::default();
    (0..300).for_each(|number| zookeeper.put(&format!("/consumers/g/offsets/t/{number}"), b"1"));
    zookeeper.set_pace(Arc::new(|| ROUND_TRIP / 2));
    zookeeper
}

async fn round_trips<T>(work: impl Future<Output = Result<T, AdminError>>) -> u128 {
    let began = Instant::now();
    work.await.unwrap();
    began.elapsed().as_millis() / ROUND_TRIP.as_millis()
}

#[actix_macros::test(system = "Paused")]
async fn reading_viewing_and_deleting_a_group_are_pipelined() {
    let zookeeper = distant();
    let admin = admin(&zookeeper).await;
    let read = round_trips(admin.offsets("g")).await;
    let view = round_trips(Box::pin(admin.view("g", None))).await;
    let delete = round_trips(admin.delete_group("g")).await;
    assert!(read <= 15 && view <= 20 && delete <= 50, "{read}, {view} and {delete} round trips");
    assert!(zookeeper.children("/consumers").is_empty());
}

#[actix_macros::test(system = "Paused")]
async fn pipelined_writes_survive_a_lost_connection_and_each_is_applied_once() {
    let zookeeper = distant();
    let admin = admin(&zookeeper).await;
    let [session] = zookeeper.sessions()[..] else { panic!("one session") };
    let writes = (0..300).map(async |number| {
        sleep(Duration::from_millis(number as u64)).await;
        admin.set_offset("g", &key("t", number), 2, Some(0)).await
    });
    let (written, ()) = futures_util::join!(try_join_all(writes), async {
        sleep(ROUND_TRIP * 2).await;
        zookeeper.suspend(session);
        sleep(Duration::from_secs(1)).await;
        zookeeper.reconnect(session);
    });
    written.unwrap();
    let nodes = admin.offsets("g").await.unwrap();
    assert_eq!(nodes.iter().filter(|node| node.offset == Ok(2) && node.version == 1).count(), 300);
}

#[actix_macros::test(system = "Paused")]
async fn a_node_whose_name_only_resembles_a_partition_number_is_ignored() {
    let zookeeper = MemoryZooKeeper::default();
    for name in ["7", "07", "+7", "-1", "14578-0"] {
        zookeeper.put(&format!("/consumers/g/offsets/t/{name}"), b"1");
    }
    let offsets = admin(&zookeeper).await.offsets("g").await.unwrap();
    assert_eq!(offsets.into_iter().map(|node| node.key).collect::<Vec<_>>(), [key("t", 7)]);
}
