//! A member watches only the nodes that still matter to it.

use std::collections::BTreeSet;

use super::*;

const OWNERS: &str = "/consumers/g/owners/";

/// Starts member `a` on all topics that begin with `orders`.
async fn start_counting(cluster: &TestCluster, requests: &Recorder) -> ConsumerHandle {
    let connector = Arc::new(Counting::new(cluster, requests));
    let filter = TopicFilter::white_list("orders.*").unwrap();
    let builder = builder(cluster, "a", &[RARE_FETCHES]).connector(connector);

    builder
        .subscription(Subscription::matching(filter).handle(Script::default().factory()))
        .start()
        .await
        .unwrap()
}

/// The nodes below `parent` that the member reads after a reconnect, which restores all its watches.
async fn watched_below(parent: &str, cluster: &TestCluster, requests: &Recorder) -> BTreeSet<String> {
    sleep(AFTERMATH).await;
    requests.unread();

    let session = *cluster.zookeeper().sessions().last().unwrap();
    cluster.zookeeper().suspend(session);
    cluster.zookeeper().reconnect(session);
    sleep(secs(1)).await;

    let prefix = format!("read {parent}");
    requests.unread().iter().filter_map(|request| request.strip_prefix(&prefix)).map(str::to_owned).collect()
}

fn names<const COUNT: usize>(names: [&str; COUNT]) -> BTreeSet<String> {
    names.into_iter().map(str::to_owned).collect()
}

/// The sessions expire at ever later moments of the rebalance that a new topic causes.
#[test]
fn sessions_that_expire_while_topics_come_and_go_leave_no_watch() {
    run(async |cluster| {
        cluster.zookeeper().set_pace(Arc::new(|| millis(5)));
        let requests = Recorder::default();
        let member = start_counting(cluster, &requests).await;

        for round in 0..30 {
            sleep(secs(1)).await;
            let topic = format!("orders-{round}");
            cluster.create_topic(&topic, 2);

            sleep(millis(5 * round)).await;
            cluster.expire_session(&member).await;
            cluster.delete_topic(&topic);
        }

        assert_eq!(watched_below("/brokers/topics/", cluster, &requests).await, names(["orders"]));
        assert_eq!(watched_below(OWNERS, cluster, &requests).await, names(["orders/0"]));
    });
}

/// The member loses its node to another client, waits for that node, and then no longer needs it.
#[test]
fn a_partition_that_another_client_has_taken_leaves_no_watch() {
    run(async |cluster| {
        cluster.create_topic("orders-taken", 1);
        let requests = Recorder::default();
        let _member = start_counting(cluster, &requests).await;
        sleep(secs(1)).await;

        let node = format!("{OWNERS}orders-taken/0");
        cluster.zookeeper().remove(&node);
        cluster.zookeeper().put(&node, b"g_other-0");
        sleep(secs(1)).await;
        cluster.delete_topic("orders-taken");
        sleep(secs(1)).await;
        cluster.zookeeper().remove(&node);

        assert_eq!(watched_below(OWNERS, cluster, &requests).await, names(["orders/0"]));
    });
}
