//! What the metrics and the testkit's waits show of output and retry topics.

use std::time::Duration;

use kafka_troupe::producer::Outgoing;
use kafka_troupe::testkit::{self, ErrorCode, TestCluster};
use kafka_troupe::{FailurePolicy, LetterFormat, Subscription, Then, metrics};

use super::exposition::Exposition;

#[test]
fn series_and_waits_follow_unstored_output_and_a_retry() {
    testkit::run(async {
        let cluster = TestCluster::new().topic("in", 1).topic("out", 1).topic("retry", 1).topic("dead", 1);
        let builder =
            cluster.builder(cluster.config("g").property("fetch.wait.max.ms", "5000").build().unwrap());
        let (out, group) = (builder.output(), cluster.group("g"));
        // longer than the five minutes after which a wait panics
        let policy = FailurePolicy::retry(0).retry_topics([("retry", Duration::from_secs(400))]);
        let policy = policy.then(Then::DeadLetter("dead".into())).letters(LetterFormat::Spring);
        let copy = Subscription::topic("in").on_failure(policy).handle_async(async move |record| {
            anyhow::ensure!(record.text() == "good", "refused");
            Ok(out.emit(&record, Outgoing::to("out").value(vec![0; 1000]))?)
        });
        let member = builder.subscription(copy).start().await.unwrap();
        let scrape = async || Exposition::of(&metrics::scrape([&member]).await);
        let output = async |name: &str| scrape().await.value(&format!("troupe_output_{name}"), &[]) as u64;
        assert!(scrape().await.find("troupe_output_idempotent", &[]).is_empty());

        cluster.brokers().refuse_produce("out", Some(ErrorCode::NotEnoughReplicas));
        cluster.produce("in", "good");
        tokio::time::timeout(Duration::from_secs(20), group.until_handled("in")).await.unwrap_err();
        assert_eq!([output("records_total").await, output("unstored_records").await], [0, 1]);
        assert!(output("unstored_bytes").await >= 1000 && output("failures_total").await > 1);

        cluster.brokers().refuse_produce("out", None);
        cluster.produce("in", "bad");
        group.until_handled("in").await;
        for (name, value) in
            [("records_total", 2), ("retry_records_total", 1), ("unstored_bytes", 0), ("idempotent", 1)]
        {
            assert_eq!(output(name).await, value, "{name}");
        }
        assert!(output("bytes_total").await >= 1000);
        tokio::time::sleep(Duration::from_secs(10)).await;
        let (text, due) = (scrape().await, "troupe_partition_retry_due_seconds");
        assert!((360.0..=390.0).contains(&text.value(due, &[("topic", "retry"), ("partition", "0")])));
        assert!(text.types.keys().all(|name| text.help.contains_key(name)), "a series is not documented");

        group.until_handled("retry").await;
        assert!(scrape().await.find(due, &[]).is_empty());
        assert_eq!(cluster.records("dead")[0].dead_letter().unwrap().topic, "in");
        member.shutdown().await;
    });
}
