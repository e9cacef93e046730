//! What large groups and members cost, counted in requests.

mod batches;
mod counting;
mod multis;
mod registrations;
mod watches;

use counting::Counting;

use crate::harness::*;

/// Long enough for a rebalance and for the members' checks of each other.
const AFTERMATH: Duration = secs(15);
const RARE_FETCHES: Property = ("fetch.wait.max.ms", "20000");
const MEMBERS: usize = 4;

/// How many of `requests` begin with `prefix`.
fn count(requests: &[String], prefix: &str) -> usize {
    requests.iter().filter(|request| request.starts_with(prefix)).count()
}

/// Four members read `orders` and `kept`, and a fifth joins them on `orders`. Returns the number of partitions that
/// move, and the ZooKeeper requests of all members.
fn join(orders: usize, kept: usize) -> (usize, Vec<String>) {
    let mut outcome = None;
    run(async |cluster| {
        cluster.create_topic("orders", orders);
        cluster.create_topic("kept", kept);
        let requests = Recorder::default();
        let member = |id: &str| {
            let connector = Counting::new(cluster, &requests);
            builder(cluster, id, &[RARE_FETCHES])
                .connector(Arc::new(connector))
                .subscription(Subscription::topic("orders").pull())
        };
        let owners = || (0..orders as i32).map(|it| owner(cluster, it).unwrap()).collect::<Vec<_>>();
        let mut members = Vec::new();
        for id in 0..MEMBERS {
            members.push(
                member(&id.to_string())
                    .subscription(Subscription::topic("kept").pull())
                    .start()
                    .await
                    .unwrap(),
            );
        }
        sleep(AFTERMATH).await;
        let (before, _) = (owners(), requests.unread());
        members.push(member("new").start().await.unwrap());
        sleep(AFTERMATH).await;
        let moved = before.into_iter().zip(owners()).filter(|(before, after)| before != after).count();
        outcome = Some((moved, requests.unread()));
    });
    outcome.unwrap()
}

#[test]
fn the_requests_of_a_join_grow_with_the_partitions_that_move() {
    let [(few, base), (same, with_more_kept), (many, with_more_moved)] =
        [join(20, 20), join(20, 400), join(200, 20)];
    assert_eq!((few, same, many), (10, 10, 100));
    assert_eq!(with_more_kept.len(), base.len());
    // A read before the release, the new owner's watch and its read of the offset. A claim that comes too early adds a
    // read of the owner. The writes and the topic's stat are shared.
    assert!(with_more_moved.len() <= base.len() + 4 * (many - few), "{with_more_moved:#?}");
    let reads = with_more_moved.iter().filter(|it| *it == "read /brokers/topics/orders").count();
    assert_eq!(
        reads,
        MEMBERS + 1,
        "the topic's node grows with its partitions, so each member reads it once"
    );
}

#[test]
fn members_without_a_topic_a_partition_or_a_readable_peer_do_not_poll_zookeeper() {
    run(async |cluster| {
        cluster.zookeeper().put("/consumers/g/ids/g_unreadable", b"not-json");
        let (requests, mut members) = (Recorder::default(), Vec::new());
        for (id, topic) in [("owner", "orders"), ("spare", "orders"), ("waiting", "missing")] {
            let connector = Arc::new(Counting::new(cluster, &requests));
            let member = builder(cluster, id, &[RARE_FETCHES])
                .connector(connector)
                .subscription(Subscription::topic(topic).pull());
            members.push(member.start().await.unwrap());
        }
        sleep(AFTERMATH).await;
        assert!(!requests.unread().is_empty() && owner(cluster, 0).is_some());
        sleep(secs(60)).await;
        let later = requests.unread();
        assert!(later.len() <= 30, "{later:#?}");
    });
}

/// Members `b` and `c` are only nodes, and every partition has an owner. The shares are 0-4, 5-9 and 10-14.
#[test]
fn a_wrong_owner_at_the_end_of_any_share_or_anywhere_in_our_own_is_reported() {
    for taken in [2, 5, 9] {
        run(async |cluster| {
            cluster.create_topic("orders", 15);
            let put = |path: String, data: &str| cluster.zookeeper().put(&path, data.as_bytes());
            for id in ["b", "c"] {
                let registration = r#"{"version":1,"subscription":{"orders":1},"pattern":"static"}"#;
                put(format!("/consumers/g/ids/g_{id}"), registration);
            }
            for partition in (5..15).chain([taken]) {
                let thread = if partition < 10 && partition != taken { "g_b-0" } else { "g_c-0" };
                put(format!("/consumers/g/owners/orders/{partition}"), thread);
            }
            let (handle, _stream) = pull(cluster, &[RARE_FETCHES]).await;
            sleep(AFTERMATH).await;
            let [fault] = status(&handle).await.peers.try_into().expect("one fault");
            let partitions: Vec<_> = fault.partitions.iter().map(|it| it.partition).collect();
            assert_eq!((&*fault.member, &*fault.problem, partitions), ("g_c", "holds", vec![taken]));
        });
    }
}

#[test]
fn one_member_reads_and_commits_the_offsets_of_10_000_partitions_in_kafka() {
    const COUNT: i32 = 10_000;
    run(async |cluster| {
        cluster.create_topic("orders", COUNT as usize);
        cluster.zookeeper().put("/consumers/g/owners/orders", b"");
        let stored = |partition| cluster.brokers().stored_offset("g", &orders(partition));
        (0..COUNT).for_each(|partition| cluster.brokers().store_offset("g", &orders(partition), 0));
        let properties = [("offsets.storage", "kafka"), ("dual.commit.enabled", "false"), RARE_FETCHES];
        let (reads, (handle, _stream)) =
            (requests(cluster, ApiKey::OffsetFetch), pull(cluster, &properties).await);
        sleep(secs(1)).await;
        assert!(reads.count() < 200, "{} reads", reads.count());
        (0..COUNT).for_each(|partition| cluster.brokers().store_offset("g", &orders(partition), -1));
        let commits = requests(cluster, ApiKey::OffsetCommit);
        // an offset with its stamp counts as 188 bytes, and a request holds 256 KiB
        assert_eq!((handle.commit().await.unwrap().all(), commits.count()), (Ok(COUNT as usize), 8));
        assert!((0..COUNT).all(|partition| stored(partition) == Some(0)));
    });
}
