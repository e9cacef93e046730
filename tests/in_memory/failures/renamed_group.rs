//! A group that gets another name while records wait in its retry topic.

use kafka_troupe::ConsumerConfig;

use crate::harness::*;

const RETRIES: &str = "retries";

/// Starts a member of `group`, which reads only new orders, and whose handler follows `script`.
async fn join(cluster: &TestCluster, group: &str, more: &[Property<'_>], script: &Script) -> ConsumerHandle {
    let properties = [&[("group.id", group), ("auto.offset.reset", "latest")], more].concat();
    let policy = retry(0).retry_topics([(RETRIES, secs(60))]);
    let member = start(cluster, &properties, topic().on_failure(policy).handle(script.factory())).await;

    cluster.group(group).until_owned("orders").await;
    sleep(secs(1)).await;
    member
}

/// Lets an order fail in `group`, which ends before the retry is due. The order's value is the group's name.
async fn leave_a_retry(cluster: &TestCluster, group: &str) {
    let member = join(cluster, group, &[], &Script::always(Action::Fail)).await;
    produce(cluster, &[group]);
    cluster.group(group).until_handled("orders").await;
    member.shutdown().await;
}

#[test]
fn the_advice_about_a_skipped_retry_lets_a_renamed_group_handle_it() {
    let cluster = || TestCluster::new().topic(RETRIES, 1);
    run_on(cluster, async |cluster| {
        leave_a_retry(cluster, "shipping").await;
        leave_a_retry(cluster, "billing").await;

        let script = Script::default();
        let unaware = join(cluster, "trial", &[], &script).await;
        cluster.group("trial").until_handled(RETRIES).await;
        assert_eq!(script.seen.all(), [""; 0]);

        let streams = status(&unaware).await.streams;
        let why = streams.into_iter().find_map(|stream| stream.last_skipped).unwrap().why;
        let advice = why.split(' ').find_map(|word| word.split_once('='));
        let advice = advice.unwrap_or_else(|| panic!("no property is advised: {why}"));
        assert_eq!(advice, ("troupe.former.group.ids", "billing"));

        let renamed = join(cluster, "invoicing", &[advice], &script).await;
        cluster.group("invoicing").until_handled(RETRIES).await;
        assert_eq!(script.seen.all(), ["billing"]);

        let skipped: u64 = status(&renamed).await.streams.iter().map(|stream| stream.skipped).sum();
        assert_eq!(skipped, 1, "the retry of shipping");
    });
}

#[test]
fn former_groups_are_given_as_text_or_typed_and_are_checked() {
    let builder = || ConsumerConfig::builder().bootstrap_servers("broker:9092").group_id("invoicing");

    let from_text = builder().property("troupe.former.group.ids", "billing, billing-v2").build().unwrap();
    assert_eq!(from_text, builder().former_group_ids(["billing", "billing-v2"]).build().unwrap());

    let quoted = builder().property("troupe.former.group.ids", "\"billing\"").build().unwrap_err();
    assert_mentions(&quoted.to_string(), &["troupe.former.group.ids", "remove the quotes"]);
}
