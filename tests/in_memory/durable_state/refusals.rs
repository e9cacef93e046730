//! What the start refuses. `kinds` tries the kinds of group.

use super::*;

async fn refusal(builder: Builder, subscription: Subscription, changelog: Changelog) -> String {
    let subscribed = Style::Sync.subscribe(subscription, changelog, &Switch::default());
    builder.subscription(subscribed).start().await.expect_err("the member has started").to_string()
}

#[test]
fn without_exactly_once_the_start_names_the_alternatives() {
    in_each(owning_groups(), async |cluster| {
        let why = refusal(builder(cluster, "a", &[]), topic(), Changelog::topic(CHANGELOG)).await;
        assert_mentions(&why, &["troupe.exactly.once=true", "handle_partitions", "start_at", "bridge"]);
    });
}

#[test]
fn the_start_refuses_what_could_separate_the_state_from_its_offset() {
    run_once(async |cluster| {
        let member = || builder(cluster, "a", &[ON]);
        let usual = || Changelog::topic(CHANGELOG);

        let cases = [
            (
                member(),
                Subscription::matching(TopicFilter::white_list("orders").unwrap()),
                usual(),
                "one input topic",
            ),
            (member().on_assigned(async |_| anyhow::Ok(())), topic(), usual(), "remove the listener"),
            (member(), topic().flush_after(secs(1)), usual(), "remove flush_after"),
            (member(), topic().on_failure(retry(0).retry_topics([(OUT, secs(1))])), usual(), "retry"),
            (member(), topic(), Changelog::topic("orders"), "a topic of its own"),
            (member(), topic(), Changelog::topic("a b"), "changelog \"a b\""),
            (member(), topic(), usual().max_bytes(0), "set a positive limit"),
            (member(), topic(), usual().on_disk(""), "name a folder"),
        ];

        for (builder, subscription, changelog, advice) in cases {
            assert_mentions(&refusal(builder, subscription, changelog).await, &[advice]);
        }
    });
}
