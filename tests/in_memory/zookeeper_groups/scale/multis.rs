//! Claims, commits and releases that share a multi keep the outcomes that they would have on their own.

use std::collections::BTreeSet;

use kafka_troupe_actors::testkit::MemoryZooKeeper;
use kafka_troupe_actors::zk_session::port::{MultiOutcome, ZkFuture};
use kafka_troupe_actors::zk_session::{ZkCall, ZkError};

use super::*;

/// Enough for three multis.
const PARTITIONS: i32 = 300;
/// The partition that something happens to.
const ODD_ONE: i32 = 7;
const OTHER_SESSION: i64 = 999;

const CLAIMS: &str = "multi create /consumers/g/owners";
const COMMITS: &str = "multi set /consumers/g/offsets";
const RELEASES: &str = "multi delete /consumers/g/owners";

fn owner_node(partition: i32) -> String {
    format!("/consumers/g/owners/orders/{partition}")
}

fn offset_node(partition: i32) -> String {
    format!("/consumers/g/offsets/orders/{partition}")
}

/// Runs a test in a group that has committed offset 0 for each partition, and has one record to read in each.
fn with_backlog(test: impl AsyncFnOnce(&TestCluster, &Recorder)) {
    run(async |cluster| {
        cluster.create_topic("orders", PARTITIONS as usize);
        cluster.zookeeper().put("/consumers/g/owners/orders", b"");
        for partition in 0..PARTITIONS {
            cluster.zookeeper().put(&offset_node(partition), b"0");
            produce_to(cluster, partition, &["record"]);
        }

        test(cluster, &Recorder::default()).await;
    });
}

async fn member(
    cluster: &TestCluster,
    connector: Counting<MemoryZooKeeper>,
) -> (ConsumerHandle, KafkaStream) {
    let builder = builder(cluster, "a", &[RARE_FETCHES, DAILY_COMMIT]).connector(Arc::new(connector));
    pull_from(builder, "orders").await
}

/// Takes the record of each partition, and asks for one more, which acknowledges the last.
async fn read_all(stream: &mut KafkaStream) {
    take(stream, PARTITIONS as usize).await;
    assert!(timeout(secs(1), stream.next()).await.is_err(), "a record was delivered twice");
}

/// The sessions that hold the owner nodes of all partitions.
fn owning_sessions(cluster: &TestCluster) -> BTreeSet<Option<i64>> {
    let session = |partition| Some(cluster.zookeeper().node(&owner_node(partition))?.stat.ephemeral_owner);
    (0..PARTITIONS).map(session).collect()
}

fn partitions_at(cluster: &TestCluster, offset: i64) -> i32 {
    (0..PARTITIONS).map(|partition| i32::from(committed(cluster, partition) == Some(offset))).sum()
}

fn lost_reply() -> Result<MultiOutcome, ZkError> {
    Err(ZkError::ConnectionLoss(ZkCall::new("multi", "/")))
}

/// The server applies the multi, but its reply is lost.
fn lose_reply(multi: ZkFuture<MultiOutcome>) -> ZkFuture<MultiOutcome> {
    Box::pin(async move {
        assert!(matches!(multi.await, Ok(MultiOutcome::Applied(_))));
        lost_reply()
    })
}

/// The multi never reaches the server.
fn lose_request(_: ZkFuture<MultiOutcome>) -> ZkFuture<MultiOutcome> {
    Box::pin(async { lost_reply() })
}

#[test]
fn the_claims_commits_and_releases_of_300_partitions_take_a_few_requests() {
    with_backlog(async |cluster, requests| {
        let (handle, mut stream) = member(cluster, Counting::new(cluster, requests)).await;
        read_all(&mut stream).await;
        handle.shutdown().await;

        let requests = requests.unread();
        for multi in [CLAIMS, COMMITS, RELEASES] {
            let single = multi.strip_prefix("multi ").unwrap();
            let sent = count(&requests, multi) + count(&requests, single);
            assert!((3..=6).contains(&sent), "{single}: {sent} requests");
        }
        assert!(count(&requests, "stat /brokers/topics/orders") <= 10, "{requests:#?}");
        assert_eq!(partitions_at(cluster, 1), PARTITIONS);
    });
}

#[test]
fn a_partition_that_is_still_owned_holds_up_no_other_claim_of_its_multi() {
    with_backlog(async |cluster, requests| {
        cluster.zookeeper().put_ephemeral(&owner_node(ODD_ONE), b"g_other-0", OTHER_SESSION);
        let (_handle, mut stream) = member(cluster, Counting::new(cluster, requests)).await;

        let began = Instant::now();
        for _ in 1..PARTITIONS {
            assert_ne!(next_record(&mut stream).await.partition(), ODD_ONE);
        }
        assert!(began.elapsed() < secs(1), "the others waited for another rebalance");
        assert!(timeout(secs(1), stream.next()).await.is_err());
        assert_eq!(
            cluster.zookeeper().node(&owner_node(ODD_ONE)).unwrap().stat.ephemeral_owner,
            OTHER_SESSION
        );

        cluster.zookeeper().remove(&owner_node(ODD_ONE));
        assert_eq!(next_record(&mut stream).await.partition(), ODD_ONE);
    });
}

#[test]
fn a_lost_partition_is_fenced_while_the_other_commits_of_its_multi_succeed() {
    with_backlog(async |cluster, requests| {
        let zookeeper = cluster.zookeeper().clone();
        let connector = Counting::new(cluster, requests).disturbing(COMMITS, 0, move |multi| {
            // The new owner writes the same offset, so only the node's version has changed.
            zookeeper.remove(&owner_node(ODD_ONE));
            zookeeper.put_ephemeral(&owner_node(ODD_ONE), b"g_other-0", OTHER_SESSION);
            zookeeper.put(&offset_node(ODD_ONE), b"0");
            multi
        });
        let (handle, mut stream) = member(cluster, connector).await;
        read_all(&mut stream).await;

        assert!(handle.commit().await.unwrap().all().is_err());
        assert_eq!(committed(cluster, ODD_ONE), Some(0));
        assert_eq!(partitions_at(cluster, 1), PARTITIONS - 1);
    });
}

#[test]
fn a_multi_does_not_lower_an_offset_that_was_raised_meanwhile() {
    with_backlog(async |cluster, requests| {
        let (handle, mut stream) = member(cluster, Counting::new(cluster, requests)).await;
        read_all(&mut stream).await;
        cluster.zookeeper().put(&offset_node(ODD_ONE), b"5");

        assert_eq!(handle.commit().await.unwrap().all(), Ok(PARTITIONS as usize));
        assert!(count(&requests.unread(), COMMITS) > 0);
        assert_eq!(committed(cluster, ODD_ONE), Some(5));
        assert_eq!(partitions_at(cluster, 1), PARTITIONS - 1);
    });
}

#[test]
fn a_node_that_has_vanished_holds_up_no_other_release_of_its_multi() {
    with_backlog(async |cluster, requests| {
        let zookeeper = cluster.zookeeper().clone();
        let connector = Counting::new(cluster, requests).disturbing(RELEASES, 0, move |multi| {
            zookeeper.remove(&owner_node(ODD_ONE));
            multi
        });
        let (_handle, mut stream) = member(cluster, connector).await;
        read_all(&mut stream).await;

        // This member is first by name, so it takes over partitions 0 to 149.
        let _other = pull_from(builder(cluster, "0", &[RARE_FETCHES]), "orders").await;
        sleep(secs(1)).await;

        assert!(
            count(&requests.unread(), "delete /consumers/g/owners") > ODD_ONE as usize,
            "the multi has failed"
        );
        assert_eq!(owning_sessions(cluster), [Some(1), Some(2)].into());
        assert_eq!(owner(cluster, 0), owner(cluster, 149));
        assert_ne!(owner(cluster, 149), owner(cluster, 150));
    });
}

#[test]
fn claims_are_resolved_after_their_multi_or_its_reply_was_lost() {
    for lose in [lose_reply, lose_request] {
        with_backlog(async |cluster, requests| {
            let connector = Counting::new(cluster, requests).disturbing(CLAIMS, 1, lose);
            let (_handle, mut stream) = member(cluster, connector).await;

            read_all(&mut stream).await;
            assert!(count(&requests.unread(), CLAIMS) > 2);
            assert_eq!(owning_sessions(cluster), [Some(cluster.zookeeper().sessions()[0])].into());
        });
    }
}

#[test]
fn commits_fail_when_their_multi_or_its_reply_was_lost_and_then_succeed() {
    for lose in [lose_reply, lose_request] {
        with_backlog(async |cluster, requests| {
            let connector = Counting::new(cluster, requests).disturbing(COMMITS, 1, lose);
            let (handle, mut stream) = member(cluster, connector).await;
            read_all(&mut stream).await;

            assert!(handle.commit().await.unwrap().all().is_err());
            assert!(handle.commit().await.unwrap().all().is_ok());
            assert_eq!(partitions_at(cluster, 1), PARTITIONS);
        });
    }
}

#[test]
fn releases_whose_reply_was_lost_do_not_delete_the_nodes_of_the_next_owner() {
    with_backlog(async |cluster, requests| {
        let zookeeper = cluster.zookeeper().clone();
        let connector = Counting::new(cluster, requests).disturbing(RELEASES, 0, move |multi| {
            let zookeeper = zookeeper.clone();
            Box::pin(async move {
                let lost = lose_reply(multi).await;
                zookeeper.put_ephemeral(&owner_node(ODD_ONE), b"g_other-0", OTHER_SESSION);
                lost
            })
        });
        let (handle, mut stream) = member(cluster, connector).await;
        read_all(&mut stream).await;

        handle.shutdown().await;
        assert_eq!(cluster.zookeeper().children("/consumers/g/owners/orders"), [ODD_ONE.to_string()]);
    });
}

/// Makes the session expire just before the second multi that begins with `prefix`.
fn expiring(cluster: &TestCluster, requests: &Recorder, prefix: &'static str) -> Counting<MemoryZooKeeper> {
    let zookeeper = cluster.zookeeper().clone();
    Counting::new(cluster, requests).disturbing(prefix, 1, move |multi| {
        zookeeper.expire(zookeeper.sessions()[0]);
        multi
    })
}

#[test]
fn after_an_expiry_between_two_multis_the_next_session_claims_everything() {
    with_backlog(async |cluster, requests| {
        let _member = member(cluster, expiring(cluster, requests, CLAIMS)).await;
        sleep(secs(1)).await;

        assert_eq!(cluster.zookeeper().sessions(), [2]);
        assert_eq!(owning_sessions(cluster), [Some(2)].into());
    });
}

#[test]
fn commits_that_were_queued_at_an_expiry_are_not_sent_in_the_next_session() {
    with_backlog(async |cluster, requests| {
        let (handle, mut stream) = member(cluster, expiring(cluster, requests, COMMITS)).await;
        read_all(&mut stream).await;

        assert!(handle.commit().await.unwrap().all().is_err());
        sleep(secs(1)).await;
        let in_first_multi = partitions_at(cluster, 1);
        assert!((1..=128).contains(&in_first_multi), "{in_first_multi}");

        take(&mut stream, (PARTITIONS - in_first_multi) as usize).await;
        assert!(timeout(secs(1), stream.next()).await.is_err());
    });
}
