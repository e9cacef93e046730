//! Jobs that meet a fault which needs an operator. Each waits out health's grace period.

use kafka_troupe::config::ConsumerConfigBuilder;
use kafka_troupe::error::CatchUpError;
use kafka_troupe::{ConsumerConfig, ConsumerHandle, ConsumerSystem, FailurePolicy, Subscription, Then};

use crate::support::*;

/// Starts a member of the group `name` on the topic of that name. It sends each record `bad` to a topic that does not exist.
fn start(config: ConsumerConfigBuilder, name: &str) -> ConsumerHandle {
    let config = config.group_id(name).build().unwrap();
    let policy = FailurePolicy::retry(0).then(Then::DeadLetter("no-such-topic".into()));
    let records = Subscription::topic(name).on_failure(policy).handle_async(async |record| {
        anyhow::ensure!(record.text() != "bad", "on purpose");
        Ok(())
    });

    ConsumerSystem::builder(config).subscription(records).spawn().wait().unwrap()
}

#[track_caller]
fn assert_blocked(member: &ConsumerHandle, cause: &str) {
    let error = member.job().within(Duration::from_secs(50)).run().wait().unwrap_err();

    assert!(matches!(error, CatchUpError::Blocked { .. }), "{error}");
    assert_contains(&error.to_string(), &[cause]);
}

#[test]
fn a_missing_dead_letter_topic_ends_a_job() {
    let (cluster, name) = (Cluster::shared(V4_4_0), "job-without-letters");
    cluster.create_topic(name, 2, 1).unwrap();
    cluster.produce(name, ["bad".into(), "good".into()]).unwrap();

    let member = start(ConsumerConfig::builder().bootstrap_servers(cluster.bootstrap()), name);
    assert_blocked(&member, "no-such-topic");
}

#[test]
fn an_offset_node_that_an_acl_protects_ends_a_job() {
    let cluster = Cluster::shared(V3_9_1);
    let znodes = Znodes::of(cluster);

    for (name, is_read_allowed) in [("job-without-read", false), ("job-without-write", true)] {
        cluster.create_topic(name, 1, 1).unwrap();
        cluster.produce(name, ["good".into()]).unwrap();
        znodes.commit(name, name, 0, 0);

        let path = format!("/consumers/{name}/offsets/{name}/0");
        let protect = || {
            znodes.delete(&path);
            znodes.lock(&path);
        };
        if !is_read_allowed {
            protect();
        }

        let member = start(ConsumerConfig::builder().zookeeper_connect(cluster.zookeeper_connect()), name);
        if is_read_allowed {
            member.caught_up().wait().unwrap();
            protect();
        }
        assert_blocked(&member, "NoAuth");
    }
}
