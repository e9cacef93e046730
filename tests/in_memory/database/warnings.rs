//! A member warns once of each combination that can lose records, and not of its safe counterpart.

use crate::harness::*;

/// Runs a program in its risky and in its safe form. Only the former may log `advice`, and only once.
fn assert_warns(advice: &str, program: impl AsyncFn(&TestCluster, bool)) {
    for is_risky in [true, false] {
        on_brokers(async |cluster| {
            let (log, _guard) = Log::begin();
            program(cluster, is_risky).await;
            assert_eq!(log.count(advice), usize::from(is_risky), "{:#?}", log.warnings());
        });
    }
}

#[test]
fn a_failed_release_with_automatic_commits() {
    assert_warns("automatic commits do not wait for on_revoked", async |cluster, is_risky| {
        let builder = builder(cluster, "a", if is_risky { &[] } else { &[NO_AUTO_COMMIT] });
        let failing = builder.on_revoked(async |_| Err::<(), _>(anyhow::anyhow!("the database is down")));
        let member = failing.subscription(topic().handle(recording().1)).start().await.unwrap();
        settled(cluster, 1).await;
        sleep(secs(1)).await;

        assert!(!member.shutdown().await.is_complete());
    });
}

#[test]
fn a_seek_that_acknowledges_for_a_loop() {
    assert_warns("has acknowledged pulled records", async |cluster, is_risky| {
        produce_batch(cluster, &["x"; 5]);
        let (member, mut stream) = pull(cluster, &[("enable.auto.offset.store", "false")]).await;
        take(&mut stream, 2).await;
        if !is_risky {
            stream.ack();
        }

        let pulling = actix::spawn(async move { while stream.next().await.is_some() {} });
        member.seek("orders", 0, 4).await.unwrap();
        pulling.abort();
    });
}
