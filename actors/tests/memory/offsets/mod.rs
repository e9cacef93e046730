//! The offset committer, with scripts that fix the order of its requests, other clients' writes and faults.

mod deadlines;
mod dual;
mod fenced;
mod in_kafka;
mod interrupted;
mod kafka_flush;
mod kafka_positions;
mod positions;
mod resets;
mod scripts;
mod seeks;

use kafka_troupe_actors::offset_committer::ChannelSettings;

use super::*;
use scripts::{Log, ScriptedBrokers};

/// Stores offsets in Kafka only.
const ALONE: &str = "dual.commit.enabled=false";

/// A member that stores offsets in ZooKeeper, with or without automatic commits.
async fn joined(automatic: bool) -> (Member, Other) {
    let other = Other::new("t");
    (Member::join(&other, "a", automatic, None).await, other)
}

/// A member that has claimed partition 0 at the offset `stored` in ZooKeeper.
async fn in_zookeeper(stored: Option<i64>) -> (Member, Arc<OwnedPartition>, Other) {
    let (member, other) = joined(true).await;
    stored.into_iter().for_each(|offset| other.commit(offset));
    let claimed = member.claim().await;
    assert_eq!(claimed.commits.committed(), stored.unwrap_or(-1));
    (member, claimed, other)
}

fn channel(brokers: &ScriptedBrokers, more: &str) -> Option<ChannelSettings> {
    let text = format!(
        "zookeeper.connect=memory\ngroup.id=g\noffsets.storage=kafka\noffsets.commit.max.retries=3\n\
         offsets.channel.backoff.ms=20\noffsets.channel.socket.timeout.ms=300\n{more}"
    );
    let mut settings = ChannelSettings::of(&ConsumerConfig::from_properties(&text).unwrap().config).unwrap();
    settings.connect.transport = brokers.cluster.options().transport;
    Some(settings)
}

/// A member with `offsets.storage=kafka` and `more` properties. Dual commit is on by default.
async fn storing(more: &str) -> (Member, ScriptedBrokers, Other) {
    let (other, brokers) = (Other::new("t"), ScriptedBrokers::new());
    let member = Member::join(&other, "a", true, channel(&brokers, more)).await;
    member.committer.do_send(SetBrokers(brokers.addresses()));
    (member, brokers, other)
}

async fn alone(more: &str) -> (Member, ScriptedBrokers, Other) {
    storing(&format!("{ALONE}\n{more}")).await
}

/// A member that has claimed partition 0 at offset 20 in Kafka. Requests are counted from then on.
async fn at_20(more: &str) -> (Member, ScriptedBrokers, Arc<OwnedPartition>) {
    let (member, brokers, other) = alone(more).await;
    brokers.store(0, 20);
    let claimed = member.claim_number(0).await;
    assert_eq!((claimed.positions.acked(), claimed.commits.committed(), other.stored()), (20, 20, None));
    brokers.begin();
    (member, brokers, claimed)
}

fn why(outcome: Result<usize, CommitError>) -> String {
    outcome.expect_err("it fails").to_string()
}

/// A member with dual commit that has claimed partition 0. Requests are counted from then on.
async fn in_both(
    in_zookeeper: Option<i64>,
    in_kafka: Option<i64>,
) -> (Member, ScriptedBrokers, Other, Arc<OwnedPartition>) {
    let (member, brokers, other) = storing("").await;
    in_zookeeper.into_iter().for_each(|offset| other.commit(offset));
    in_kafka.into_iter().for_each(|offset| brokers.store(0, offset));
    let claimed = member.claim_number(0).await;
    assert_eq!(claimed.positions.acked(), in_zookeeper.max(in_kafka).unwrap_or(-1), "the larger");
    brokers.begin();
    member.zk.begin();
    (member, brokers, other, claimed)
}
