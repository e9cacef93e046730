//! Broker groups, over TLS and SASL and with the least ACLs.

use kafka_troupe::status::Health;
use kafka_troupe::{ConsumerConfig, ConsumerSystem, Subscription, TopicFilter};
use troupe_cluster::secure::Resource::{Group, Topic};
use troupe_cluster::secure::{Listener, PASSWORD, SecureCluster, login};
use troupe_cluster::{KafkaVersion, ProduceRecord, until_async};

use crate::security::observe::{fails_with, offsets};
use crate::security::support::{RECORDS, topic};

const END: i64 = RECORDS as i64;

/// The listener's SASL sessions last two seconds, so the connections to the coordinator authenticate repeatedly.
async fn check_member(cluster: &SecureCluster, settings: &str) {
    let name = topic(cluster, "broker-group");
    let file = cluster.client_file(Listener::Reauth)
        + &login("SCRAM-SHA-512", "bob", PASSWORD)
        + &format!("group.id={name}\nauto.offset.reset=earliest\nauto.commit.interval.ms=200\n{settings}");
    cluster.grant("bob", "Read", Topic(name));
    let config = ConsumerConfig::from_properties(&file).unwrap().config;
    let member =
        ConsumerSystem::builder(config).subscription(Subscription::topic(name).pull()).start().await.unwrap();
    let mut stream = member.streams(name).remove(0);
    let advice = format!("grant Read on group {name} ");
    fails_with(&member, &advice).await;
    cluster.grant("bob", "Read", Group(name));
    assert!(offsets(&mut stream, RECORDS).await.into_iter().eq(0..END));

    let (next, ()) = tokio::join!(offsets(&mut stream, 1), async {
        let committed = || cluster.client().committed_offsets(name, name).unwrap();
        until_async("the commit", async || committed().get(&0) == Some(&END)).await;
        cluster.revoke("bob", "Read", Group(name));
        fails_with(&member, &advice).await;
        cluster.grant("bob", "Read", Group(name));
        until_async("the member is healthy", async || member.health().await == Health::Healthy).await;
        cluster.produce(name, [ProduceRecord::value("later")]).unwrap();
    });
    assert_eq!(next, [END]);
    member.shutdown().await;
}

#[actix::test]
async fn a_member_names_the_missing_group_acl_and_reads_when_it_is_granted() {
    check_member(SecureCluster::shared(), "heartbeat.interval.ms=500").await;
}

/// The member may not read the group's session timeout, which needs DescribeConfigs.
#[actix::test]
async fn a_kip_848_member_needs_the_same_acls() {
    let cluster = SecureCluster::shared_of(KafkaVersion::V4_4_0);
    check_member(cluster, "group.protocol=consumer").await;
}

/// The broker refuses a whole heartbeat that lists a denied topic.
#[actix::test]
async fn a_kip_848_member_with_a_filter_reads_on_without_a_denied_topic() {
    let cluster = SecureCluster::shared_of(KafkaVersion::V4_4_0);
    let (first, second) = (topic(cluster, "matching-first"), topic(cluster, "matching-second"));
    let file = cluster.client_file(Listener::SaslSsl)
        + &login("SCRAM-SHA-512", "bob", PASSWORD)
        + "group.id=matching\nauto.offset.reset=earliest\ngroup.protocol=consumer";
    cluster.grant("bob", "Read", Group("matching"));
    cluster.grant("bob", "Read", Topic(first));
    let config = ConsumerConfig::from_properties(&file).unwrap().config;
    let filter = TopicFilter::white_list("matching-.*").unwrap();
    let member = ConsumerSystem::builder(config)
        .subscription(Subscription::matching(filter).pull())
        .start()
        .await
        .unwrap();
    let mut stream = member.matching_streams().remove(0);
    assert!(offsets(&mut stream, RECORDS).await.into_iter().eq(0..END));
    stream.ack();
    cluster.revoke("bob", "Read", Topic(first));
    cluster.grant("bob", "Read", Topic(second));
    assert!(offsets(&mut stream, RECORDS).await.into_iter().eq(0..END));
    stream.ack();
    member.shutdown().await;
}
