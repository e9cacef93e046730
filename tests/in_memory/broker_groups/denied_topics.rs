//! A topic that an ACL hides stops no other topic.

use kafka_troupe_actors::testkit::TopicAccess;

use super::*;

fn matching() -> Subscription {
    Subscription::matching(TopicFilter::white_list("orders|audit-.*").unwrap())
}

/// Checks that a record of `orders` arrives, and then that `audit-eu` continues where it stopped once it is allowed.
async fn check_others_flow(cluster: &TestCluster, seen: &Recorder) {
    cluster.produce("audit-eu", "while denied");
    sleep(secs(60)).await;
    produce(cluster, &["order"]);
    assert_eq!(seen.settled().await, ["order"]);
    cluster.brokers().set_topic_access("audit-eu", TopicAccess::Read);
    assert_eq!(seen.settled().await, ["while denied"]);
}

/// Starts a member, and denies `audit-eu` after its first record is committed.
async fn start_and_deny(cluster: &TestCluster, properties: &[Property<'_>]) -> (ConsumerHandle, Recorder) {
    let (seen, make) = recording();
    cluster.create_topic("audit-eu", 1);
    let member = start(cluster, properties, matching().handle(make)).await;
    cluster.produce("audit-eu", "allowed");
    assert_eq!(seen.settled().await, ["allowed"]);
    cluster.brokers().set_topic_access("audit-eu", TopicAccess::Nothing);
    (member, seen)
}

#[test]
fn a_filter_takes_a_new_topic_while_another_is_denied() {
    in_each(protocols(), async |cluster| {
        let (member, seen) = start_and_deny(cluster, &[]).await;
        cluster.create_topic("audit-us", 1);
        cluster.produce("audit-us", "new");
        assert_eq!(seen.settled().await, ["new"]);
        assert_eq!(member.health().await, Health::Healthy);
        check_others_flow(cluster, &seen).await;
    });
}

/// The member learns of the denial only after it has lost its session.
#[test]
fn a_member_rejoins_without_a_denied_topic() {
    for is_crash in [false, true] {
        in_each(protocols(), async |cluster| {
            let (member, seen) = start_and_deny(cluster, &[("metadata.max.age.ms", "10000")]).await;
            cluster.brokers().set_script(|it| match it.api == ApiKey::ListOffsets.code() {
                true => Fate::RespondLate(secs(2)),
                false => Fate::Respond,
            });
            match is_crash {
                true => crash(&member, "group-session"),
                false => cluster.expire_session(&member).await,
            }
            check_others_flow(cluster, &seen).await;
        });
    }
}

#[test]
fn a_member_that_names_a_denied_topic_reports_it_and_reads_the_others() {
    in_each(protocols(), async |cluster| {
        let script = Script::always(Action::Succeed);
        cluster.create_topic("audit-eu", 1);
        cluster.brokers().set_topic_access("audit-eu", TopicAccess::Nothing);
        let member =
            builder(cluster, "a", &[]).subscription(Subscription::topic("audit-eu").handle(script.factory()));
        let member = member
            .subscription(Subscription::topic("orders").handle(script.factory()))
            .start()
            .await
            .unwrap();
        sleep(secs(15)).await;
        assert_mentions(&status(&member).await.failing, &["grant Describe on topic audit-eu"]);
        check_others_flow(cluster, &script.seen).await;
        assert_eq!(member.health().await, Health::Healthy);
    });
}
