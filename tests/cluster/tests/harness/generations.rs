//! Each Kafka release starts, manages topics and keeps records.

use troupe_cluster::{Cluster, ClusterError, KafkaVersion, ProduceRecord};

use crate::Result;

fn takes_topics_and_records(version: KafkaVersion) -> Result {
    let cluster = Cluster::start(version, 1)?;
    cluster.create_topic_with("orders", 3, 1, &[("retention.ms", "3600000")])?;
    let again = cluster.create_topic("orders", 3, 1);
    assert!(matches!(again, Err(ClusterError::Kafka { code: 36, .. })), "{again:?}");
    let records = (0..1_000).map(|number: u32| {
        let key = Some(number.to_string().into_bytes());
        ProduceRecord { key, ..ProduceRecord::value(format!("order {number}")) }
    });
    assert_eq!(cluster.produce("orders", records)?, 1_000);
    cluster.add_partitions("orders", 5)?;
    let again = cluster.add_partitions("orders", 5);
    assert!(matches!(again, Err(ClusterError::Kafka { code: 37, .. })), "{again:?}");
    let ends = cluster.log_end_offsets("orders")?;
    assert_eq!((ends.len(), ends.iter().sum::<i64>()), (5, 1_000), "{ends:?}");
    assert!(ends[..3].iter().all(|end| *end > 250), "{ends:?}");
    keeps_the_settings_and_offsets_of_clients(&cluster, version)?;

    let broker = cluster.broker(0);
    let (pid, port) = (broker.pid(), broker.port());
    broker.kill()?;
    assert_eq!(broker.pid(), None);
    // a restart that has to be told to clients too
    broker.restart_on_new_port()?;
    assert!(broker.pid() != pid && broker.port() != port);
    cluster.wait_for_leaders("orders")?;
    assert_eq!(cluster.log_end_offsets("orders")?, ends);

    cluster.delete_topic("orders")?;
    assert!(!cluster.client().topics()?.contains(&"orders".to_owned()));
    let again = cluster.delete_topic("orders");
    assert!(matches!(again, Err(ClusterError::Kafka { code: 3, .. })), "{again:?}");
    cluster.create_topic("orders", 1, 1)?;
    assert_eq!(cluster.log_end_offsets("orders")?, [0]);
    Ok(())
}

/// Sends each further request that the release knows, except those for ACLs, which need an authorizer.
fn keeps_the_settings_and_offsets_of_clients(cluster: &Cluster, version: KafkaVersion) -> Result {
    let client = cluster.client();

    let commit_version = if version == KafkaVersion::V0_8_2_2 { 1 } else { 2 };
    client.commit_in((commit_version, -1), "billing", ("orders", 1), 7, "seen")?;
    assert_eq!(client.committed_offsets("billing", "orders")?, [(1, 7)].into());
    assert_eq!(client.coordinator("billing")?, 0);

    if version >= KafkaVersion::V1_1_1 {
        client.delete_group("billing")?;
        assert!(client.committed_offsets("billing", "orders")?.is_empty());

        client.delete_before("orders", 0, 5)?;
        let beyond = client.delete_before("orders", 0, 5_000);
        assert!(matches!(beyond, Err(ClusterError::Kafka { code: 1, .. })), "{beyond:?}");
    }
    if version >= KafkaVersion::V2_8_2 {
        client.set_produce_quota("billing", Some(1_000))?;
        client.set_produce_quota("billing", None)?;
    }
    if version >= KafkaVersion::V4_1_1 {
        client.set_group_config("billing", &[("share.auto.offset.reset", "earliest")])?;
    }
    Ok(())
}

/// Topics that are made in ZooKeeper have the replicas that Kafka's tools would give them.
#[test]
#[ignore = "long run: more versions"]
fn brokers_of_0_8_2_2_replicate_and_fail_over() -> Result {
    let cluster = Cluster::builder().kafka(KafkaVersion::V0_8_2_2).brokers(2).chroot("/kafka").start()?;
    let few = cluster.create_topic("orders", 1, 3);
    assert!(matches!(few, Err(ClusterError::Kafka { code: 38, .. })), "{few:?}");
    cluster.create_topic("orders", 2, 2)?;
    cluster.add_partitions("orders", 4)?;
    let seen = cluster.client().partitions("orders")?;
    assert_eq!(seen.iter().map(|it| &it.replicas[..]).collect::<Vec<_>>(), [[0, 1], [1, 0], [0, 1], [1, 0]]);
    assert_eq!(cluster.client().brokers()?.len(), 2);

    cluster.broker(0).kill()?;
    cluster.wait_for_leaders("orders")?;
    cluster.produce("orders", (0..100).map(|_| ProduceRecord::value("x")))?;
    // the same batch may have been sent again while its leader waited for the replica that is gone
    let ends = cluster.log_end_offsets("orders")?;
    assert!(ends.iter().all(|end| *end > 0 && end % 25 == 0), "{ends:?}");
    cluster.broker(0).restart()?;
    cluster.wait_for_leaders("orders")?;
    Ok(())
}

macro_rules! each_release {
    ($($(#[$long:meta])? $name:ident: $version:ident,)*) => {
        $(#[test] $(#[$long])?
        fn $name() -> Result {
            takes_topics_and_records(KafkaVersion::$version)
        })*

        #[test]
        fn no_release_is_left_out() {
            assert_eq!(KafkaVersion::ALL, [$(KafkaVersion::$version),*]);
        }
    };
}

each_release! {
    #[ignore = "long run: more versions"] kafka_0_8_2_2: V0_8_2_2,
    #[ignore = "long run: more versions"] kafka_0_9_0_1: V0_9_0_1,
    #[ignore = "long run: more versions"] kafka_0_10_2_2: V0_10_2_2,
    #[ignore = "long run: more versions"] kafka_0_11_0_3: V0_11_0_3,
    kafka_1_1_1: V1_1_1,
    #[ignore = "long run: more versions"] kafka_2_8_2: V2_8_2,
    #[ignore = "long run: more versions"] kafka_3_9_1: V3_9_1,
    #[ignore = "long run: more versions"] kafka_4_1_1: V4_1_1,
    #[ignore = "long run: more versions"] kafka_4_2_0: V4_2_0,
    #[ignore = "long run: more versions"] kafka_4_4_0: V4_4_0,
}
