//! The rows about what a setting or a subscription of rdkafka means in Troupe.

use kafka_troupe::ConsumerConfig;

use super::*;

async fn refusal(cluster: &TestCluster, subscription: Subscription) -> String {
    let started = builder(cluster, "a", &[]).subscription(subscription.pull()).start().await;
    started.unwrap_err().to_string()
}

#[test]
fn a_name_that_no_topic_can_have_fails_the_start() {
    in_each(groups(), async |cluster| {
        for name in ["^feed-.*", "a,b", "orders ", "", "..", &"x".repeat(256)] {
            let why = refusal(cluster, Subscription::topics(["orders", name])).await;
            assert_mentions(&why, &[&format!("{name:?}"), "Subscription::matching"]);
        }
    });
}

#[test]
fn only_a_group_outside_zookeeper_reads_a_filter_with_a_range_of_repetitions() {
    in_each(owning_groups(), async |cluster| {
        let matching = Subscription::matching(TopicFilter::white_list(r"t-\d{1,2}").unwrap());
        if cluster.config("g").build().unwrap().zookeeper().is_some() {
            return assert_mentions(&refusal(cluster, matching).await, &["ZooKeeper", "comma"]);
        }

        for topic in ["t-1", "t-12", "t-123"] {
            cluster.create_topic(topic, 1);
            cluster.produce(topic, topic);
        }
        let store = Recorder::default();
        let _member = start(cluster, &[EARLIEST], storing(matching, &store)).await;

        store.reaches(2).await;
        assert_eq!(BTreeSet::from_iter(store.settled().await), ["t-1".to_owned(), "t-12".to_owned()].into());
    });
}

/// `socket.timeout.ms`, `request.timeout.ms`
#[test]
fn a_fetch_that_the_broker_holds_for_the_whole_timeout_still_delivers() {
    follow(&[("fetch.min.bytes", "1000000")], async |cluster| {
        produce(cluster, &["alone"]);
        cluster.brokers().set_pace(Arc::new(|| millis(10)));

        let slow = [("fetch.wait.max.ms", "5000"), ("socket.timeout.ms", "5000")];
        let (_member, mut stream) = pull(cluster, &slow).await;
        assert_eq!(next(&mut stream).await, "alone");
    });
}

/// `metadata.max.age.ms`
#[test]
fn a_new_partition_is_found_within_the_shorter_interval() {
    let intervals = [("metadata.max.age.ms", "86400000"), ("topic.metadata.refresh.interval.ms", "10000")];
    follow(&intervals, async |cluster| {
        let (_member, mut stream) = pull(cluster, &[]).await;
        assert_delivered(cluster, &mut stream, "first").await;

        cluster.create_topic("orders", 2);
        produce_to(cluster, 1, &["in a new partition"]);
        assert_eq!(next(&mut stream).await, "in a new partition");
    });
}

/// `auto.commit.enable`
#[test]
fn the_old_name_turns_commits_off() {
    follow(&[NO_AUTO_COMMIT], async |cluster| {
        let store = backlog(cluster);
        let member = start(cluster, &[], storing(topic(), &store)).await;
        midway(&store).await;

        assert_eq!(shut_down(cluster, &member).await, None);
    });
}

/// `isolation.level`
#[test]
fn a_member_reads_only_committed_records_by_default() {
    let config = ConsumerConfig::builder().bootstrap_servers("b:9092").group_id("g").build().unwrap();
    assert_eq!(config.isolation_level.to_string(), "read_committed");
}

/// `ClientContext::stats`, `statistics.interval.ms`
#[test]
fn each_equivalent_of_a_statistic_is_a_series() {
    let page = include_str!("../../../docs/metrics.md");
    let section = page.split("\n## ").find(|it| it.starts_with("Equivalents of librdkafka")).unwrap();

    let names = Vec::from_iter(section.split('`').filter(|word| word.starts_with("troupe_")));
    assert!(!names.is_empty());
    for name in names {
        assert!(page.contains(&format!("\n| `{name}` | ")), "{name}");
    }
}

#[test]
fn an_empty_list_of_providers_keeps_the_references_of_users_from_being_expanded() {
    let of_user = [("config.providers", "env"), ("client.id", "${env:PATH}")];
    let builder = ConsumerConfig::builder().bootstrap_servers("b:9092").group_id("g").properties(of_user);

    assert_eq!(builder.clone().build().unwrap().client_id, std::env::var("PATH").unwrap());
    assert_eq!(builder.property("config.providers", "").build().unwrap().client_id, "${env:PATH}");
}

/// `fetch.wait.max.ms`, `retry.backoff.ms`, `transaction.timeout.ms`, `client.id`
#[test]
fn the_defaults_are_those_of_the_page() {
    let config = ConsumerConfig::builder().bootstrap_servers("b:9092").group_id("g").build().unwrap();

    let times = [config.fetch_wait_max, config.refresh_leader_backoff, config.transaction_timeout];
    assert_eq!((times, &*config.client_id), ([100, 200, 10_000].map(millis), "g"));
}
