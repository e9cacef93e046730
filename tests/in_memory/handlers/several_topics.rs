//! Subscriptions to lists of topics, and filters beside named topics.

use crate::harness::*;

fn matching(pattern: &str) -> Subscription {
    Subscription::matching(TopicFilter::white_list(pattern).unwrap())
}

/// Creates topics with one record each, whose value is the topic's name.
fn create(cluster: &TestCluster, topics: &[&'static str]) {
    for topic in topics {
        cluster.create_topic(topic, 1);
        cluster.produce(topic, *topic);
    }
}

#[test]
fn listed_topics_share_a_stream() {
    in_each(owning_groups(), async |cluster| {
        create(cluster, &["b", "a"]);
        let member = start(cluster, &[], Subscription::topics(["b", "a"]).pull()).await;
        let mut values = take(&mut member.streams("b").remove(0), 2).await;
        values.sort();
        assert_eq!(values, ["a", "b"]);
        assert_eq!(status(&member).await.streams.len(), 1);
    });
}

#[test]
fn a_filter_leaves_named_topics_to_their_subscriptions() {
    in_each(protocols().chain([Group::None]), async |cluster| {
        create(cluster, &["orders", "feed-a", "feed-named"]);
        let ((matched, by_filter), (named, by_name)) = (recording(), recording());
        let member = builder(cluster, "a", &[])
            .subscription(matching("feed-.*").streams(3).handle(by_filter))
            .subscription(Subscription::topics(["orders", "feed-named", "missing"]).handle(by_name));
        let member = member.start().await.unwrap();
        assert_eq!(matched.settled().await, ["feed-a"]);
        create(cluster, &["feed-b"]);
        assert_eq!(matched.settled().await, ["feed-b"]);
        assert_eq!(named.count(), 2);
        assert_eq!(member.status().await.unwrap().missing_topics, ["missing"]);
    });
}

#[test]
fn a_filter_has_retry_topics_in_a_brokers_group() {
    in_each(protocols(), async |cluster| {
        create(cluster, &["feed-a"]);
        cluster.create_topic("feed-retries", 1);
        let (seen, sink) = Recorder::pair();
        let policy = retry(0).retry_topics([("feed-retries", secs(20))]).then(Then::Skip);
        let failing = matching("feed-.*").on_failure(policy).handle_async(async move |record| {
            sink.push(record.topic().to_owned());
            Err("refused")
        });
        start(cluster, &[], failing).await;
        assert_eq!(seen.settled().await, ["feed-a"]);
        assert_eq!(seen.settled().await, ["feed-retries"]);
    });
}

#[test]
fn the_start_refuses_an_empty_list_a_repeated_topic_and_a_second_filter() {
    in_each(protocols().chain([Group::None]), async |cluster| {
        for (subscription, why) in [
            (Subscription::topics([""; 0]), "name at least one topic"),
            (Subscription::topics(["a", "b", "a"]), "topic a is subscribed to twice"),
            (matching("b.*"), "at most one filter"),
        ] {
            let member = builder(cluster, "a", &[]).subscription(matching("a.*").pull());
            assert_mentions(
                &member.subscription(subscription.pull()).start().await.unwrap_err().to_string(),
                &[why],
            );
        }
    });
}

#[test]
fn a_filter_lists_a_large_cluster_rarely_and_still_follows_its_matches() {
    for (properties, expected) in [
        (&[][..], 1..3),
        (&[("troupe.filter.max.age.ms", "20000")], 3..6),
        (&[("metadata.max.age.ms", "5000")], 11..14),
    ] {
        run_in(Group::Cooperative, async |cluster| {
            cluster.create_topic("unrelated", 4_000);
            let ((seen, make), (listings, sink)) = (recording(), Recorder::pair());
            start(cluster, properties, matching("ord.*").handle(make)).await;
            sleep(secs(5)).await;
            cluster.create_topic("orders", 2);
            produce_to(cluster, 1, &["grown"]);
            assert_eq!(seen.settled().await, ["grown"]);
            cluster.brokers().set_script(move |it| {
                // a null list of topics, in the compact or the older encoding
                let is_null = it.body.first() == Some(if it.version >= 9 { &0 } else { &0xff });
                if it.api == ApiKey::Metadata.code() && is_null {
                    sink.push(());
                }
                Fate::Respond
            });
            sleep(secs(60)).await;
            assert!(expected.contains(&listings.count()), "{properties:?}: {}", listings.count());
            create(cluster, &["ordinals"]);
            assert_eq!(seen.next().await, "ordinals");
        });
    }
}
