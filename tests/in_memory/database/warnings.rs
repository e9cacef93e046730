//! A member warns once of each combination that can lose records, and not of its safe counterpart.

use kafka_troupe::producer::Outgoing;
use kafka_troupe::{Flush, InFlight, Output, PartitionClaim};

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

async fn flush_twice(cluster: &TestCluster, properties: &[Property<'_>]) {
    let member = start(cluster, properties, topic().handle(recording().1)).await;
    for _ in 0..2 {
        drop(member.offsets().flush_and_commit(async || anyhow::Ok(())).await.unwrap());
    }
}

#[test]
fn flush_and_commit_with_transactions() {
    assert_warns("troupe.exactly.once, because transactions commit", async |cluster, is_risky| {
        let properties = if is_risky { &[NO_AUTO_COMMIT, EXACTLY_ONCE][..] } else { &[NO_AUTO_COMMIT] };
        flush_twice(cluster, properties).await;
    });
}

#[test]
fn flush_and_commit_with_automatic_commits() {
    assert_warns("protects no buffer", async |cluster, is_risky| {
        flush_twice(cluster, if is_risky { &[] } else { &[NO_AUTO_COMMIT] }).await;
    });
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
fn commit_record_past_a_running_call() {
    assert_warns("use commit or commit_after", async |cluster, is_risky| {
        let builder = builder(cluster, "a", &[NO_AUTO_COMMIT]);
        let offsets = builder.offsets();
        let calls = InFlight::window(if is_risky { 4 } else { 1 });

        let subscribed = topic().in_flight(calls).handle_async(async move |record| {
            if record.text() == "slow" {
                sleep(secs(5)).await;
            }
            offsets.commit_record(&record).await.map(drop)
        });
        produce_batch(cluster, &["slow", "x", "x"]);
        let _member = builder.subscription(subscribed).start().await.unwrap();
        sleep(secs(20)).await;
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

/// Emits a total a second after each record.
struct Ticking {
    claim: PartitionClaim,
    output: Output,
    defers: bool,
}

impl Actor for Ticking {
    type Context = Context<Self>;
}

impl Handler<Record> for Ticking {
    type Result = HandlerResult;

    fn handle(&mut self, record: Record, ctx: &mut Context<Self>) -> HandlerResult {
        if self.defers {
            self.claim.defer(&record);
        }
        ctx.run_later(secs(1), |this, _| {
            this.claim.emit(&this.output, Outgoing::to(OUT).value("total")).unwrap();
        });
        Ok(())
    }
}

impl Handler<Flush> for Ticking {
    type Result = HandlerResult;

    fn handle(&mut self, _: Flush, _: &mut Context<Self>) -> HandlerResult {
        Ok(())
    }
}

#[test]
fn output_that_no_input_repeats() {
    assert_warns("use close_window", async |cluster, is_risky| {
        let builder = builder(cluster, "a", &[]);
        let output = builder.output();
        let subscribed = topic().handle_partitions(async move |claim| {
            anyhow::Ok(Ticking { claim, output: output.clone(), defers: !is_risky })
        });

        produce_batch(cluster, &["x"; 2]);
        let _member = builder.subscription(subscribed).start().await.unwrap();
        sleep(secs(20)).await;
    });
}
