//! The servers themselves: how they come back after faults.

use troupe_cluster::{Cluster, ZooKeeperVersion};

use crate::{Result, numbered};

#[test]
#[ignore = "long run: more versions"]
fn zookeeper_of_either_version_runs_alone() -> Result {
    for (version, name) in [(ZooKeeperVersion::V3_4_10, "3.4.10"), (ZooKeeperVersion::V3_8_4, "3.8.4")] {
        let cluster = Cluster::builder().zookeeper(version).brokers(0).start()?;
        let answer = cluster.zookeeper().command("srvr")?;
        assert!(answer.contains(&format!("Zookeeper version: {name}")), "{answer}");
    }
    Ok(())
}

#[test]
fn clients_of_a_proxied_broker_suffer_its_network() -> Result {
    let cluster = Cluster::builder().proxied_brokers().start()?;
    cluster.create_topic("orders", 1, 1)?;
    let broker = cluster.broker(0);
    let proxy = broker.proxy().ok_or("no proxy")?;
    assert_eq!(cluster.client().brokers()?, [(0, proxy.address())]);

    proxy.cut();
    assert!(cluster.client().brokers().is_err());
    proxy.heal();
    // a producer's replies: partitions, its id, the leader, and that the batch is in the log
    for (lost, end) in [(1, 10), (2, 20), (3, 30), (4, 40)] {
        proxy.lose_reply(lost);
        assert_eq!(cluster.produce("orders", numbered(10))?, 10);
        assert_eq!(cluster.log_end_offsets("orders")?, [end], "after reply {lost} was lost");
    }
    assert!(broker.restart_on_new_port().is_err());
    Ok(())
}

#[test]
fn a_server_that_ends_while_starting_is_an_error_with_its_log() {
    let failed = Cluster::builder().broker_property("log.retention.ms", "soon").start();
    let error = failed.map(drop).expect_err("a broker refuses a bad property").to_string();
    assert!(error.contains("broker-0 exited during startup"), "{error}");
    assert!(error.contains("log.retention.ms"), "{error}");
}
