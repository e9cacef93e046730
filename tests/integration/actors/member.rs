//! A whole member on real servers that lose its offsets and depose its leader.

use futures_util::StreamExt as _;
use kafka_troupe::Subscription;
use kafka_troupe_actors::KafkaStream;
use troupe_cluster::{Client, Proxy};
use zookeeper_async::{ZooKeeper, ZooKeeperExt as _};

use super::*;

/// Reads until both partitions have delivered these offsets, without a gap.
async fn read(stream: &mut KafkaStream, offsets: Range<i64>) -> Result {
    let mut next = [offsets.start; 2];
    while next != [offsets.end; 2] {
        let record = timeout(PATIENCE, stream.next()).await?.ok_or("the stream ended")??;
        let next = &mut next[usize::try_from(record.partition())?];
        assert!((offsets.start..=*next).contains(&record.offset()), "{} for {next}", record.offset());
        *next = record.offset() + 1;
    }
    stream.ack();
    Ok(())
}

#[actix::test]
async fn a_member_skips_nothing_when_its_group_is_wiped_and_leaves_a_deposed_leader() -> Result {
    let cluster = two_brokers(KafkaVersion::V1_1_1).start()?;
    cluster.create_topic("t", 2, 2)?;
    let zookeeper = ZooKeeper::connect(&cluster.zookeeper_connect(), PATIENCE, |_| {}).await?;
    let children = async |path: &str| zookeeper.get_children(path, false).await.map(|it| it.len());
    let proxy = Proxy::start(cluster.zookeeper_connect())?;
    let config = ConsumerConfig::builder().zookeeper_connect(proxy.address()).group_id("g");
    let config = config.property("zookeeper.session.timeout.ms", "4000").build()?;
    let member =
        ConsumerSystem::builder(config).subscription(Subscription::topic("t").pull()).start().await?;
    let mut stream = member.streams("t").remove(0);
    until_async("stored positions", async || children("/consumers/g/offsets/t").await == Ok(2)).await;
    cluster.produce("t", numbered(2, 0..50))?;
    read(&mut stream, 0..50).await?;
    until_async("a commit", async || member.commit().await.unwrap().all()).await;

    proxy.cut();
    until_async("the session expires", async || children("/consumers/g/ids").await == Ok(0)).await;
    zookeeper.delete_recursive("/consumers/g").await?;
    cluster.produce("t", numbered(2, 50..100))?;
    proxy.heal();
    read(&mut stream, 50..100).await?;
    until_async("a commit", async || member.commit().await.unwrap().all()).await;

    // the controller stops updating a broker whose registration is gone
    let (controller, _) = zookeeper.get_data("/controller", false).await?;
    let survivor = i32::from(String::from_utf8(controller)?.contains(r#""brokerid":1"#));
    let client = |id: i32| Client::new(cluster.broker(id as usize).address());
    let leads_all =
        |asked: i32| client(asked).partitions("t").unwrap().iter().all(|it| it.leader == survivor);
    zookeeper.delete(&format!("/brokers/ids/{}", 1 - survivor), None).await?;
    until_async("a new leader", async || leads_all(survivor)).await;
    client(survivor).produce("t", numbered(2, 100..150))?;
    read(&mut stream, 100..150).await?;
    assert!(!leads_all(1 - survivor), "the deposed broker still believes that it leads");
    member.shutdown().await;
    Ok(())
}
