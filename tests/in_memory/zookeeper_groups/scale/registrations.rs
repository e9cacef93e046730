//! A member of a large group reads only the registrations that are new or have changed.

use super::*;

const PARTITIONS: i32 = 60;
/// The other members, which are only nodes. With `a`, each has 6 partitions.
const OTHERS: [&str; 9] = ["b", "c", "d", "e", "f", "g", "h", "i", "j"];
const READS: &str = "read /consumers/g/ids/";

fn id_node(id: &str) -> String {
    format!("/consumers/g/ids/g_{id}")
}

fn register(cluster: &TestCluster, id: &str, streams: u32) {
    let registration = format!(r#"{{"version":1,"subscription":{{"orders":{streams}}},"pattern":"static"}}"#);
    cluster.zookeeper().put(&id_node(id), registration.as_bytes());
}

/// The number of partitions that `a` owns after the next rebalance.
async fn share(cluster: &TestCluster) -> usize {
    sleep(millis(100)).await;
    (0..PARTITIONS).filter_map(|partition| owner(cluster, partition)).count()
}

fn in_large_group(test: impl AsyncFnOnce(&TestCluster, &Recorder)) {
    run(async |cluster| {
        cluster.create_topic("orders", PARTITIONS as usize);
        for id in OTHERS {
            register(cluster, id, 1);
        }

        let requests = Recorder::default();
        let connector = Arc::new(Counting::new(cluster, &requests));
        let _member = pull_from(builder(cluster, "a", &[RARE_FETCHES]).connector(connector), "orders").await;
        assert_eq!(share(cluster).await, 6);

        requests.unread();
        test(cluster, &requests).await;
    });
}

#[test]
fn a_join_costs_one_read_of_a_registration_and_a_departure_none() {
    in_large_group(async |cluster, requests| {
        register(cluster, "k", 10);
        assert_eq!(share(cluster).await, 3);
        assert_eq!(count(&requests.unread(), READS), 1);

        cluster.zookeeper().remove(&id_node("k"));
        assert_eq!(share(cluster).await, 6);
        assert_eq!(count(&requests.unread(), READS), 0);
    });
}

#[test]
fn a_member_that_returns_under_its_name_with_another_subscription_is_read_again() {
    in_large_group(async |cluster, requests| {
        cluster.zookeeper().remove(&id_node("b"));
        register(cluster, "b", 11);
        assert_eq!(share(cluster).await, 3);

        requests.unread();
        register(cluster, "k", 10);
        assert_eq!(share(cluster).await, 2);
        assert_eq!(count(&requests.unread(), READS), 1);
    });
}

#[test]
fn a_registration_that_was_edited_is_read_again_at_the_next_rebalance() {
    in_large_group(async |cluster, _| {
        register(cluster, "b", 10);
        register(cluster, "k", 1);
        assert_eq!(share(cluster).await, 3);
    });
}
