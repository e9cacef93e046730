//! A partition's actor that emits without a record, and keeps its window open.

use kafka_troupe::error::SeekError;
use kafka_troupe::producer::Outgoing;
use kafka_troupe::{Flush, Output, PartitionClaim, Receipt};

use crate::exactly_once::transactions::{ON, run_exactly_once};
use crate::harness::*;
use crate::producing::{output, start_with};

/// Emits the values of its records every 20 s, and before the value `next`. The first attempt at a `next` then fails.
struct Window {
    claim: PartitionClaim,
    out: Output,
    values: String,
    last: Option<Receipt>,
    /// Shared with the successor that the failure brings about.
    has_failed: Arc<AtomicBool>,
    obeys: bool,
}

impl Window {
    fn emit(&self) {
        self.claim.emit(&self.out, Outgoing::to(OUT).value(format!("[{}]", self.values))).unwrap();
        self.last.clone().into_iter().for_each(Receipt::acknowledge);
    }

    fn close(&mut self) {
        self.emit();
        self.values.clear();
    }
}

impl Actor for Window {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        ctx.run_interval(secs(20), |this, _| this.close());
    }
}

impl Handler<Record> for Window {
    type Result = AtomicResponse<Self, HandlerResult>;

    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> Self::Result {
        AtomicResponse::new(Box::pin(sleep(millis(10)).into_actor(self).map(move |(), this, _| {
            if record.text() == "next" && !this.has_failed.swap(true, SeqCst) {
                this.emit();
                return Err("once".into());
            } else if record.text() == "next" {
                this.close();
            }
            this.values += &record.text();
            this.last = Some(this.claim.defer(&record));
            Ok(())
        })))
    }
}

impl Handler<Flush> for Window {
    type Result = HandlerResult;

    fn handle(&mut self, flush: Flush, _: &mut Context<Self>) -> HandlerResult {
        match flush.is_forced && self.obeys {
            true => self.close(),
            false => flush.keep_open(),
        }
        Ok(())
    }
}

/// Starts a member, and lets it handle its records and several flushes.
async fn windows(cluster: &TestCluster, mode: Property<'_>, obeys: bool) -> ConsumerHandle {
    let subscribe = |out: Output| {
        let has_failed = Arc::new(AtomicBool::new(false));
        topic().flush_after(secs(1)).handle_partitions(async move |claim| {
            assert_mentions(&claim.emit(&out, Outgoing::to(OUT)).unwrap_err().to_string(), &["not started"]);
            anyhow::Ok(Window {
                claim,
                out: out.clone(),
                values: String::new(),
                last: None,
                has_failed: Arc::clone(&has_failed),
                obeys,
            })
        })
    };
    let (member, _) = start_with(cluster, &[mode], subscribe).await;
    sleep(secs(10)).await;
    member
}

fn in_both_modes(test: impl AsyncFn(&TestCluster, Property<'_>)) {
    for mode in [ON, QUICK_COMMIT] {
        run_exactly_once(async |cluster| test(cluster, mode).await);
    }
}

#[track_caller]
fn assert_progress(cluster: &TestCluster, windows: &str, offset: i64) {
    assert_eq!((&*output(cluster).concat(), committed(cluster, 0)), (windows, Some(offset)));
}

#[test]
fn a_window_stays_open_across_flushes_and_owners_until_a_record_or_a_timer_closes_it() {
    in_both_modes(async |cluster, mode| {
        produce(cluster, &["a", "b", "next", "c"]);
        let first = windows(cluster, mode, true).await;
        assert_progress(cluster, "[ab]", 2);
        sleep(secs(15)).await;
        produce(cluster, &["d"]);
        sleep(secs(5)).await;
        assert!(first.shutdown().await.is_complete());
        assert_progress(cluster, "[ab][nextc]", 4);
        let _second = windows(cluster, mode, true).await;
        produce(cluster, &["e"]);
        sleep(secs(35)).await;
        assert_progress(cluster, "[ab][nextc][de][]", 6);
    });
}

#[test]
fn an_abort_of_output_without_any_input_does_not_stall_the_partition() {
    run_exactly_once(async |cluster| {
        let member = windows(cluster, ON, true).await;
        once(cluster, ApiKey::AddPartitionsToTxn, Fate::Refuse(90));
        // by then, output that had stayed behind would be reported as unstored
        sleep(secs(27)).await;
        assert_eq!(member.health().await, Health::Healthy);
        produce(cluster, &["a"]);
        sleep(secs(10)).await;
        assert_progress(cluster, "[a]", 1);
    });
}

#[test]
fn a_seek_and_an_offset_reset_force_a_flush() {
    in_both_modes(async |cluster, mode| {
        produce(cluster, &["a"]);
        let member = windows(cluster, mode, true).await;
        member.seek("orders", 0, 1).await.unwrap();
        assert_progress(cluster, "[a]", 1);
        produce(cluster, &["b"]);
        sleep(secs(3)).await;
        produce(cluster, &["lost", "c"]);
        cluster.brokers().delete_before(&orders(0), 3);
        sleep(secs(5)).await;
        assert_progress(cluster, "[a][b]", 3);
    });
}

#[test]
fn a_forced_flush_that_is_kept_open_fails_and_loses_nothing() {
    in_both_modes(async |cluster, mode| {
        produce(cluster, &["a"]);
        let member = windows(cluster, mode, false).await;
        assert!(matches!(member.seek("orders", 0, 1).await, Err(SeekError::NotFlushed { .. })));
        assert_mentions(&status(&member).await.retried[0].why, &["a seek", "Flush::is_forced"]);
        group(cluster).until_committed("orders").await;
        assert_progress(cluster, "[a]", 1);
    });
}

#[test]
fn a_total_without_a_deferred_record_is_written_and_stops_the_partition_until_a_resume() {
    in_both_modes(async |cluster, mode| {
        let member = windows(cluster, mode, true).await;
        assert_mentions(&fault_with(&member, "orders-0 is stopped").await, &["defer", "Output::send"]);

        produce(cluster, &["a"]);
        sleep(secs(5)).await;
        assert_progress(cluster, "[]", 0);

        member.resume([orders(0)]).await.unwrap();
        group(cluster).until_committed("orders").await;
        assert_progress(cluster, "[][a]", 1);
        assert_eq!(member.health().await, Health::Healthy);
    });
}
