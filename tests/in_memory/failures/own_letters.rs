//! No subscription reads the dead letters that its own failures write.

use kafka_troupe::LetterFormat;

use crate::harness::*;

const LETTERS: &str = "orders.dead";

fn failing(subscription: Subscription, letters: &str) -> Subscribed {
    let policy = retry(0).then(Then::DeadLetter(letters.into()));
    subscription.on_failure(policy).handle(Script::always(Action::Fail).factory())
}

fn all_orders() -> Subscription {
    Subscription::matching(TopicFilter::white_list("orders.*").unwrap())
}

async fn refusal(cluster: &TestCluster, subscriptions: impl IntoIterator<Item = Subscribed>) -> String {
    let builder = subscriptions.into_iter().fold(builder(cluster, "a", &[]), Builder::subscription);
    builder.start().await.expect_err("the member has started").to_string()
}

#[test]
fn a_filter_leaves_out_the_members_dead_letter_topic() {
    in_each([Group::Cooperative, Group::Consumer, Group::None], async |cluster| {
        cluster.create_topic(LETTERS, 1);
        let member = start(cluster, &[], failing(all_orders(), LETTERS)).await;

        sleep(secs(10)).await;
        produce(cluster, &["bad"]);
        sleep(secs(5)).await;
        assert_eq!((cluster.records(LETTERS).len(), status(&member).await.partitions.len()), (1, 1));
    });
}

#[test]
fn two_groups_with_one_filter_do_not_exchange_their_dead_letters() {
    for format in [LetterFormat::Envelope, LetterFormat::Spring] {
        on_brokers(async |cluster| {
            let topics = ["orders.dead-a", "orders.dead-b"];
            topics.into_iter().for_each(|topic| cluster.create_topic(topic, 1));

            let mut members = Vec::new();
            for letters in topics {
                let policy = retry(0).then(Then::DeadLetter(letters.into())).letters(format);
                let failing = all_orders().on_failure(policy).handle(Script::always(Action::Fail).factory());
                members.push(start(cluster, &[("group.id", letters)], failing).await);
            }

            produce(cluster, &["bad"]);
            sleep(secs(20)).await;
            assert_eq!(topics.map(|topic| cluster.records(topic).len()), [1, 1]);
            assert_mentions(&faults(&members[0]).await, &["change the filter", "leaves out orders.dead-b"]);
        });
    }
}

#[test]
fn a_letter_that_returns_through_another_group_stops_its_partition() {
    in_each([Group::ZooKeeper, Group::Cooperative, Group::Share], async |cluster| {
        cluster.create_topic(LETTERS, 1);

        // the retries bound the letters if they do loop
        let slow = Subscription::topic(LETTERS).on_failure(retry(3).then(Then::DeadLetter("orders".into())));
        let _other =
            start(cluster, &[("group.id", "other")], slow.handle(Script::always(Action::Fail).factory()))
                .await;
        let member = start(cluster, &[], failing(topic(), LETTERS)).await;

        produce(cluster, &["bad"]);
        sleep(secs(60)).await;
        assert_eq!((cluster.records("orders").len(), cluster.records(LETTERS).len()), (2, 1));
        assert_mentions(&faults(&member).await, &["about orders", "without end"]);
    });
}

#[test]
fn in_zookeeper_a_filter_that_matches_the_dead_letter_topic_is_refused() {
    in_each([Group::ZooKeeper, Group::Bridge], async |cluster| {
        let why = refusal(cluster, [failing(all_orders(), LETTERS)]).await;
        assert_mentions(&why, &["orders.*", "matches the dead-letter topic orders.dead"]);
    });
}

#[test]
fn named_topics_whose_dead_letters_would_return_are_refused() {
    in_each(groups(), async |cluster| {
        let why = refusal(cluster, [failing(topic(), "orders")]).await;
        assert_mentions(&why, &["would return to it through topic orders"]);

        let pair = [failing(topic(), LETTERS), failing(Subscription::topic(LETTERS), "orders")];
        assert_mentions(&refusal(cluster, pair).await, &["would return to it through topic orders"]);
    });
}

#[test]
fn a_subscription_of_its_own_reads_the_dead_letters() {
    on_brokers(async |cluster| {
        cluster.create_topic(LETTERS, 1);
        let builder = builder(cluster, "a", &[]).subscription(failing(all_orders(), LETTERS));
        let _member =
            builder.subscription(failing(Subscription::topic(LETTERS), DEAD)).start().await.unwrap();

        produce(cluster, &["bad"]);
        until("the letter has failed too", || cluster.records(DEAD).len() == 1).await;
    });
}
