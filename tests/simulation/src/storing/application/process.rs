//! What the handlers of one process share: their connection to the store, and the member's handles.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use kafka_troupe_actors::consumer_system::Builder;
use kafka_troupe_actors::{HandlerError, HandlerResult, Offsets, Output, Record};
use kafka_troupe_proto::TopicPartition;
use tokio::time::{sleep, sleep_until};

use crate::storing::input::{INPUT, Input, Kind};
use crate::storing::plan::{Feature, Recipe};
use crate::storing::scene::Scene;
use crate::storing::store::Tables;

pub struct Process {
    pub scene: Arc<Scene>,
    pub name: String,
    offsets: Offsets,
    /// Only a member that emits has one, because asking for it starts a writer.
    output: Option<Output>,
    is_killed: AtomicBool,
}

impl Process {
    pub fn new(scene: &Arc<Scene>, name: String, builder: &Builder) -> Self {
        let emits = scene.plan.recipe == Recipe::Windows || scene.plan.has(Feature::Emits);

        Self {
            scene: Arc::clone(scene),
            name,
            offsets: builder.offsets(),
            output: emits.then(|| builder.output()),
            is_killed: AtomicBool::new(false),
        }
    }

    pub fn output(&self) -> &Output {
        self.output.as_ref().expect("only the plans with output emit")
    }

    /// Keeps the tasks of the process from reaching the store again.
    pub fn kill(&self) {
        self.is_killed.store(true, SeqCst);
    }

    pub fn is_killed(&self) -> bool {
        self.is_killed.load(SeqCst)
    }

    /// Runs one transaction in the store, or fails with a transient error while that is down.
    ///
    /// The response takes time too, so a call that times out or is killed may have stored its result.
    pub async fn transact<T>(&self, transaction: impl FnOnce(&mut Tables) -> T) -> Result<T, HandlerError> {
        self.cross_network().await;

        if let Some(outage) = self.scene.store.outage() {
            self.scene.count("requests during an outage");
            if outage.hangs {
                sleep_until(outage.until).await;
            }
            return Err(HandlerError::transient("the store is down"));
        }

        let response = transaction(&mut self.scene.store.tables());
        self.cross_network().await;
        Ok(response)
    }

    /// Waits for a request or a response to arrive, which never happens in a killed process.
    async fn cross_network(&self) {
        let scene = &self.scene;
        if scene.strikes(Feature::SlowStore, 10) {
            scene.count("slow requests");
            sleep(scene.chance.millis(100, 1_200)).await;
        } else {
            sleep(scene.chance.millis(0, 3)).await;
        }

        if self.is_killed() {
            std::future::pending::<()>().await;
        }
    }

    /// Commits a record. After a failed commit it may be delivered again, which the store tolerates.
    pub async fn commit_record(&self, record: &Record) {
        let outcome = self.offsets.commit_record(record).await;
        self.scene.count(if outcome.is_ok() { "commits of a record" } else { "failed commits" });
    }

    /// Commits the next offset of each partition, and likewise tolerates a failure.
    pub async fn commit_offsets(&self, next_offsets: BTreeMap<TopicPartition, i64>) {
        let outcome = self.offsets.commit_offsets(next_offsets).await;
        let is_committed = outcome.is_ok_and(|partitions| partitions.all().is_ok());
        self.scene.count(if is_committed { "commits of offsets" } else { "failed commits" });
    }

    /// Fails if the application cannot use the record.
    pub fn validate(&self, record: &Record) -> HandlerResult {
        let input = Input::of(record);
        self.scene.trace.log(format_args!("{} handles {input} from {}", self.name, record.topic()));

        match input.kind(&self.scene.plan) {
            Kind::Bad => Err(HandlerError::permanent("a bad record")),
            Kind::NeedsRetry if record.topic() == INPUT => Err("the record has come too early".into()),
            Kind::Good | Kind::NeedsRetry | Kind::Oversized => Ok(()),
        }
    }

    /// The step of a call that follows its receipt. It sometimes fails, but only once for each record.
    pub fn continue_after_receipt(&self, record: &Record) -> HandlerResult {
        let scene = &self.scene;
        if !scene.strikes(Feature::FailuresAfterReceipts, 3) {
            return Ok(());
        }

        let input = Input::of(record);
        let is_first_failure = scene.journal().failed_after_receipt.insert(input);
        if !is_first_failure {
            return Ok(());
        }

        scene.count("failures after a receipt");
        scene.trace.log(format_args!("the call with {input} fails after its receipt"));
        Err("a failure after the receipt".into())
    }
}
