//! The series of a member of a share group.

use std::time::Duration;

use kafka_troupe::status::{SharePartitionStatus, Status};
use kafka_troupe::{
    ConsumerConfig, ConsumerSystem, FailurePolicy, HandlerError, Record, Subscription, TopicPartition,
};
use troupe_cluster::{Cluster, KafkaVersion, until_async};

use super::exposition::Exposition;

#[test]
fn each_figure_has_its_documented_series_and_only_an_assigned_partition_has_a_lag() {
    let mut partition = SharePartitionStatus::default();
    (partition.locked, partition.acquired, partition.redelivered) = (2, 3, 4);
    (partition.last_deliveries, partition.accepted, partition.rejected) = (5, 6, 7);
    (partition.released, partition.renewed, partition.lost, partition.lag) = (8, 9, 10, Some(11));
    partition.returned = 13;
    let mut status = Status::default();
    let share = status.share.insert(Default::default());
    (share.lock_duration, share.delivery_limit) = (Some(Duration::from_secs(30)), Some(12));
    (share.member_ids, share.dead_letter_topic) = (vec!["m".into()], Some("dlq.t".into()));
    share.partitions.insert(TopicPartition::new("t", 0), partition);
    let recorder = metrics_exporter_prometheus::PrometheusBuilder::new().build_recorder();
    metrics::with_local_recorder(&recorder, || kafka_troupe::metrics::emit_status(&status));
    let text = Exposition::of(&recorder.handle().render());
    for (name, value) in [
        ("assigned", 0),
        ("members", 1),
        ("locked_records", 2),
        ("acquired_records_total", 3),
        ("redelivered_records_total", 4),
        ("last_deliveries_total", 5),
        ("accepted_records_total", 6),
        ("rejected_records_total", 7),
        ("released_records_total", 8),
        ("returned_records_total", 13),
        ("renewed_locks_total", 9),
        ("lost_locks_total", 10),
        ("delivery_limit", 12),
        ("lock_duration_seconds", 30),
    ] {
        assert_eq!(text.value(&format!("troupe_share_{name}"), &[]), f64::from(value), "{name}");
    }
    assert_eq!(text.value("troupe_share_info", &[("dead_letter_topic", "dlq.t")]), 1.0);
    assert!(text.find("troupe_partition_lag_records", &[]).is_empty());
    assert!(text.types.keys().all(|name| text.help.contains_key(name)), "a series is not documented");
}

#[actix::test]
async fn a_member_reports_records_that_stop_hang_or_retry_and_no_series_of_owners() {
    let (cluster, group) = (Cluster::shared(KafkaVersion::V4_4_0), "metrics-share");
    cluster.set_group_config(group, &[("share.auto.offset.reset", "earliest")]).unwrap();
    let config = ConsumerConfig::builder()
        .bootstrap_servers(cluster.bootstrap().as_str())
        .group_id(group)
        .property("troupe.coordination", "share")
        .property("troupe.handler.stuck.ms", "1000");
    let mut builder = ConsumerSystem::builder(config.build().unwrap());
    let faults = [
        ("stops", "troupe_partition_halted"),
        ("hangs", "troupe_partition_stuck_seconds"),
        ("retries", "troupe_share_retrying"),
    ];
    for (fault, _) in faults {
        let topic = format!("{group}-{fault}");
        cluster.create_topic(&topic, 1, 1).unwrap();
        cluster.produce(&topic, ["good", fault].map(|value| value.to_owned().into())).unwrap();
        let jobs = Subscription::topic(&topic).on_failure(FailurePolicy::retry(0));
        builder = builder.subscription(jobs.handle_async(async |job: Record| match &*job.text() {
            "good" => Ok(()),
            "hangs" => std::future::pending().await,
            "retries" => Err(HandlerError::transient("the database is down")),
            _ => Err(HandlerError::permanent("the job is invalid")),
        }));
    }
    let member = builder.start().await.unwrap();
    let scrape = async || Exposition::of(&kafka_troupe::metrics::scrape([&member]).await);
    for (fault, series) in faults {
        let topic = format!("{group}-{fault}");
        for name in [series, "troupe_share_accepted_records_total", "troupe_partition_lag_records"] {
            let is_positive =
                async || scrape().await.find(name, &[("topic", &topic)]).iter().any(|it| it.value > 0.0);
            until_async(&format!("{name} of {topic}"), is_positive).await;
        }
    }
    let text = scrape().await;
    assert_eq!(text.value("troupe_share_members", &[]), 3.0);
    assert_eq!(text.value("troupe_group_member_info", &[("protocol", "share")]), 1.0);
    for word in ["_lease_", "commit", "rebalance", "owned", "leader", "lost_sessions", "timeout", "queued"] {
        assert_eq!(text.types.keys().find(|name| name.contains(word)), None);
    }
    member.shutdown_within(Duration::from_millis(200)).await;
}
