//! Windows whose call fails after it has closed them, and totals that their topic rejects.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicUsize;

use kafka_troupe::producer::Outgoing;
use kafka_troupe::{Flush, Output, PartitionClaim, Receipt};
use kafka_troupe_actors::consumer_system::actions::Action as Click;

use crate::harness::*;

/// How an actor emits its totals and acknowledges their records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Recipe {
    /// `claim.emit` and the last receipt, in the call that opens the next window.
    Claim,
    /// The same from a timer.
    Timer,
    /// The same without a receipt, so that only a flush acknowledges.
    NoReceipt,
    /// `output.emit` for the window's last record, and each receipt.
    LastRecord,
    /// `output.emit` for the record that opens the next window.
    RunningRecord,
}

const RECIPES: [Recipe; 5] =
    [Recipe::Claim, Recipe::Timer, Recipe::NoReceipt, Recipe::LastRecord, Recipe::RunningRecord];

/// Counts the records of each value in windows of ten. The total of the value `large` is too large for its topic.
struct Window {
    claim: PartitionClaim,
    output: Output,
    setup: Setup,
    records: Vec<(Record, Receipt)>,
}

#[derive(Clone)]
struct Setup {
    recipe: Recipe,
    /// How many calls fail after they have closed a window.
    failures: Arc<AtomicUsize>,
    error: fn() -> HandlerError,
    flushes: Recorder<()>,
}

impl Setup {
    fn new(recipe: Recipe) -> Self {
        Self { recipe, failures: Arc::default(), error: || "down".into(), flushes: Recorder::default() }
    }

    fn failing(self, times: usize, error: fn() -> HandlerError) -> Self {
        Self { failures: Arc::new(times.into()), error, ..self }
    }

    async fn start(
        &self,
        cluster: &TestCluster,
        mode: Property<'_>,
        policy: FailurePolicy,
    ) -> ConsumerHandle {
        cluster.brokers().set_max_message_bytes(OUT, 2_000);
        let builder = builder(cluster, "a", &[mode]);
        let (output, setup) = (builder.output(), self.clone());

        let windows = topic().on_failure(policy).flush_after(secs(5)).handle_partitions(async move |claim| {
            anyhow::Ok(Window { claim, output: output.clone(), setup: setup.clone(), records: Vec::new() })
        });
        builder.subscription(windows).start().await.unwrap()
    }
}

impl Window {
    fn close(&mut self, running: Option<&Record>) -> HandlerResult {
        let records = std::mem::take(&mut self.records);
        let Some((last, last_receipt)) = records.last().cloned() else { return Ok(()) };

        let mut counts = BTreeMap::<String, usize>::new();
        for (record, _) in &records {
            *counts.entry(record.text().into_owned()).or_default() += 1;
        }

        for (value, count) in counts {
            let key = noise(if value == "large" { 3_000 } else { 1 });
            let total = Outgoing::to(OUT).key(key).value(count.to_string());
            match self.setup.recipe {
                Recipe::LastRecord => self.output.emit(&last, total)?,
                Recipe::RunningRecord => self.output.emit(running.unwrap_or(&last), total)?,
                _ => self.claim.emit(&self.output, total)?,
            }
        }

        match self.setup.recipe {
            Recipe::NoReceipt => {}
            Recipe::LastRecord => records.into_iter().for_each(|(_, receipt)| receipt.acknowledge()),
            _ => last_receipt.acknowledge(),
        }
        Ok(())
    }
}

impl Actor for Window {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        if self.setup.recipe == Recipe::Timer {
            ctx.run_interval(secs(2), |window, _| window.close(None).unwrap());
        }
    }
}

impl Handler<Record> for Window {
    type Result = ResponseFuture<HandlerResult>;

    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> Self::Result {
        if self.records.len() == 10 && self.setup.recipe != Recipe::Timer {
            self.close(Some(&record)).unwrap();

            if self.setup.failures.try_update(SeqCst, SeqCst, |left| left.checked_sub(1)).is_ok() {
                let error = (self.setup.error)();
                return Box::pin(async {
                    sleep(millis(500)).await;
                    Err(error)
                });
            }
        }

        let receipt = self.claim.defer(&record);
        self.records.push((record, receipt));
        Box::pin(async { Ok(()) })
    }
}

impl Handler<Flush> for Window {
    type Result = HandlerResult;

    fn handle(&mut self, _: Flush, _: &mut Context<Self>) -> HandlerResult {
        self.setup.flushes.push(());
        self.close(None)
    }
}

fn in_both_modes(test: impl AsyncFn(&TestCluster, Property<'_>)) {
    for mode in [QUICK_COMMIT, EXACTLY_ONCE] {
        println!("{mode:?}");
        on_brokers(async |cluster| test(cluster, mode).await);
    }
}

/// The number of records in the stored totals, once all inputs are committed.
async fn counted(cluster: &TestCluster) -> usize {
    group(cluster).until_committed("orders").await;
    cluster.records(OUT).iter().map(|total| total.text().parse::<usize>().unwrap()).sum()
}

/// Bytes that no codec compresses.
fn noise(length: usize) -> Vec<u8> {
    let mut noise = vec![0; length];
    fastrand::Rng::with_seed(1).fill(&mut noise);
    noise
}

#[test]
fn a_call_that_fails_after_it_has_closed_a_window_loses_no_record() {
    for recipe in RECIPES.into_iter().filter(|recipe| *recipe != Recipe::Timer) {
        in_both_modes(async |cluster, mode| {
            produce_batch(cluster, &["x"; 41]);
            let member = Setup::new(recipe).failing(1, || "once".into()).start(cluster, mode, retry(1)).await;

            assert_eq!(counted(cluster).await, 41, "{recipe:?}");
            let handler = member.status().await.unwrap().handlers.remove(0);
            assert_eq!((handler.errors, handler.retries), (1, 1), "{recipe:?}");
        });
    }
}

#[test]
fn the_policy_counts_the_attempts_of_such_a_call_and_keeps_its_error() {
    let unmarked: fn() -> HandlerError = || "down".into();
    let permanent: fn() -> HandlerError = || HandlerError::permanent("down");
    let transient: fn() -> HandlerError = || HandlerError::transient("down");

    for (error, failures, attempts) in [(unmarked, 3, Some(3)), (permanent, 1, Some(1)), (transient, 6, None)]
    {
        in_both_modes(async |cluster, mode| {
            produce_batch(cluster, &["x"; 12]);
            let policy = retry(2).then(Then::DeadLetter(DEAD.into()));
            let _member =
                Setup::new(Recipe::Claim).failing(failures, error).start(cluster, mode, policy).await;

            assert_eq!(counted(cluster).await, 12 - usize::from(attempts.is_some()));
            let letter = cluster.records(DEAD).pop().map(|letter| letter.dead_letter().unwrap());
            let expected = attempts.map(|attempts| (10, attempts, "down".to_owned()));
            assert_eq!(letter.map(|letter| (letter.offset, letter.attempts, letter.reason)), expected);
        });
    }
}

#[test]
fn such_a_call_is_not_followed_by_a_final_flush() {
    in_both_modes(async |cluster, mode| {
        let setup = Setup::new(Recipe::Claim).failing(1, || "once".into());
        let member = setup.start(cluster, mode, retry(1)).await;
        sleep(secs(5)).await;

        produce_batch(cluster, &["x"; 11]);
        until_promptly("the call is running", || setup.failures.load(SeqCst) == 0).await;
        assert_eq!((shut_down(cluster, &member).await, setup.flushes.count()), (Some(0), 0));
    });
}

/// Input 3 of 40 has a total of its own, which is rejected.
fn produce_large_values(cluster: &TestCluster) {
    let mut values = ["x"; 40];
    values[3] = "large";
    produce_batch(cluster, &values);
}

fn blaming() -> FailurePolicy {
    retry(0).rejected_output(Then::DeadLetter(DEAD.into()))
}

#[test]
fn a_rejected_total_costs_no_input_and_is_stored_when_its_topic_accepts_it() {
    for recipe in RECIPES {
        in_both_modes(async |cluster, mode| {
            produce_large_values(cluster);
            let member = Setup::new(recipe).start(cluster, mode, blaming()).await;

            sleep(secs(30)).await;
            assert_eq!((letters(cluster), committed(cluster, 0)), (vec![], Some(0)), "{recipe:?}");
            let reasons = fault_with(&member, "a total of its records").await;
            assert_eq!(member.status().await.unwrap().faults[0].kind, FaultKind::TotalRejected);
            assert_mentions(&reasons, &[OUT, "max.message.bytes", "output.emit(&record, ..)"]);
            assert!(!reasons.contains("skip("), "{reasons}");

            cluster.brokers().set_max_message_bytes(OUT, usize::MAX);
            assert_eq!((counted(cluster).await, letters(cluster)), (40, vec![]), "{recipe:?}");
            recovers(&member).await;
        });
    }
}

#[test]
fn an_operator_gives_up_a_rejected_total_and_nothing_else() {
    for (recipe, in_dashboard) in [(Recipe::Claim, false), (Recipe::Timer, true), (Recipe::LastRecord, true)]
    {
        in_both_modes(async |cluster, mode| {
            let (log, _guard) = Log::begin();
            produce_large_values(cluster);
            let member = Setup::new(recipe).start(cluster, mode, retry(0)).await;
            fault_with(&member, r#"discard_output("orders", 0, 0)"#).await;

            for offset in [0, 9, 39] {
                assert_mentions(
                    &member.skip("orders", 0, offset).await.unwrap_err().to_string(),
                    &["discard_output"],
                );
                member.act(orders(0), Click::DeadLetter(offset)).await.unwrap_err();
            }
            member.discard_output("orders", 0, 9).await.unwrap_err();

            if in_dashboard {
                assert!(member.blocking_record(orders(0), 0).await.unwrap().is_total);
                member.act(orders(0), Click::DiscardOutput(0)).await.unwrap();
            } else {
                member.discard_output("orders", 0, 0).await.unwrap();
            }

            assert_eq!(counted(cluster).await, 39, "{recipe:?}");
            member.discard_output("orders", 0, 0).await.unwrap_err();
            recovers(&member).await;

            let status = member.status().await.unwrap();
            let logged = log.lines().filter(|line| line.contains("a rejected total is discarded")).count();
            assert_eq!((status.streams[0].skipped, logged), (0, 1));
            assert_eq!(status.output.unwrap().discarded_records, 1);
        });
    }
}

#[test]
fn a_seek_does_not_pass_a_rejected_total() {
    on_brokers(async |cluster| {
        produce_large_values(cluster);
        let member = Setup::new(Recipe::Timer).start(cluster, QUICK_COMMIT, retry(0)).await;
        fault_with(&member, "its output is not stored").await;

        assert_mentions(&member.seek("orders", 0, 40).await.unwrap_err().to_string(), &["is not stored"]);
        assert_eq!(committed(cluster, 0), Some(0));
    });
}

#[test]
fn a_policy_can_discard_rejected_totals() {
    for recipe in RECIPES {
        in_both_modes(async |cluster, mode| {
            produce_large_values(cluster);
            produce_large_values(cluster);
            let member = Setup::new(recipe).start(cluster, mode, blaming().discard_rejected_totals()).await;

            assert_eq!((counted(cluster).await, letters(cluster)), (78, vec![]), "{recipe:?}");
            let output = member.status().await.unwrap().output.unwrap();
            assert_eq!(output.discarded_records, if recipe == Recipe::Timer { 1 } else { 2 });
            assert_eq!(output.transactions.map_or(0, |transactions| transactions.aborted), 0);
        });
    }
}

#[test]
fn the_total_of_a_batch_costs_no_input_and_an_operator_can_discard_one_without_a_partition() {
    for (length, partition) in [(3_000, 0), (1, 9)] {
        in_both_modes(async |cluster, mode| {
            cluster.brokers().set_max_message_bytes(OUT, 2_000);
            produce_batch(cluster, &["x"; 5]);
            let builder = builder(cluster, "a", &[mode]);
            let output = builder.output();
            let summing = topic().on_failure(blaming()).handle_batches_async(5, async move |batch| {
                let first = batch.records().next().unwrap();
                output.emit(&first, Outgoing::to(OUT).value("1"))?;
                output.emit_total(&first, Outgoing::to(OUT).partition(partition).value(noise(length)))
            });
            let member = builder.subscription(summing).start().await.unwrap();

            sleep(secs(20)).await;
            fault_with(&member, r#"discard_output("orders", 0, 0)"#).await;
            member.discard_output("orders", 0, 0).await.unwrap();
            assert_eq!((counted(cluster).await, letters(cluster)), (1, vec![]));
        });
    }
}

/// Each successor gets the whole window again, with the records that have panicked before.
#[test]
fn each_panic_with_an_open_window_counts_as_one_error() {
    in_both_modes(async |cluster, mode| {
        produce_batch(cluster, &["x", "a", "b", "c", "d", "x"]);
        let panics = Recorder::default();
        let panicked = panics.clone();

        let subscribed = crate::producing::progress::actors(
            topic().on_failure(retry(3)),
            |_| None,
            move |claim, record| {
                if record.text() != "x" && !panicked.all().contains(&record.offset()) {
                    panicked.push(record.offset());
                    panic!("the first attempt");
                }
                claim.defer(record);
                Ok(())
            },
        );
        let member = start(cluster, &[mode], subscribed).await;
        group(cluster).until_committed("orders").await;

        let handler = member.status().await.unwrap().handlers.remove(0);
        assert_eq!((panics.count(), handler.errors, handler.retries), (4, 4, 4));
    });
}
