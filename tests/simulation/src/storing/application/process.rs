//! What the handlers of one process share: their connection to the store, and the member's handles.

use std::collections::BTreeMap;
use std::sync::Arc;

use kafka_troupe::testkit;
use kafka_troupe::testkit::internals::Chance;
use kafka_troupe_actors::consumer_system::Builder;
use kafka_troupe_actors::{HandlerError, HandlerResult, Offsets, Output, Record};
use kafka_troupe_proto::{Outgoing, TopicPartition};
use tokio::time::{sleep, sleep_until};

use crate::storing::input::{INPUT, Input, Kind, OUTPUT};
use crate::storing::plan::Feature;
use crate::storing::scene::Scene;
use crate::storing::store::Tables;

pub struct Process {
    pub scene: Arc<Scene>,
    /// Decides the process's settings, and the faults that it injects itself.
    pub chance: Chance,
    simulated: testkit::Process,
    pub offsets: Offsets,
    /// Only a member that emits has one, because asking for it starts a writer.
    output: Option<Output>,
}

impl Process {
    pub fn new(scene: &Arc<Scene>, simulated: testkit::Process, builder: &Builder) -> Self {
        Self {
            scene: Arc::clone(scene),
            chance: Chance::new(simulated.random(), 0),
            simulated,
            offsets: builder.offsets(),
            output: scene.plan.emits().then(|| builder.output()),
        }
    }

    pub fn name(&self) -> &str {
        self.simulated.name()
    }

    pub fn output(&self) -> &Output {
        self.output.as_ref().expect("only the plans with output emit")
    }

    /// Emits the output of a record, if the plan has one for each.
    pub fn emit(&self, record: &Record) -> HandlerResult {
        if self.scene.plan.has(Feature::Emits) {
            self.output().emit(record, Outgoing::to(OUTPUT).value(Input::of(record).to_string()))?;
        }
        Ok(())
    }

    /// Runs one transaction in the store, or fails with a transient error while that is down.
    ///
    /// The response takes time too, so a call that times out or is killed may have stored its result.
    pub async fn transact<T: 'static>(
        &self,
        name: &str,
        transaction: impl FnOnce(&mut Tables) -> T + 'static,
    ) -> Result<T, HandlerError> {
        self.delay_sometimes().await;

        if let Some(outage) = self.scene.store.outage() {
            self.scene.count("requests during an outage");
            if outage.hangs {
                sleep_until(outage.until).await;
            }
            return Err(HandlerError::transient("the store is down"));
        }

        let scene = Arc::clone(&self.scene);
        let response = self.simulated.effect(name, move || transaction(&mut scene.store.tables())).await;

        self.delay_sometimes().await;
        response.map_err(HandlerError::transient)
    }

    /// Delays a request to a slow store, or its response.
    async fn delay_sometimes(&self) {
        if self.scene.strikes(Feature::SlowStore, 10, &self.chance) {
            self.scene.count("slow requests");
            sleep(self.chance.millis(100, 1_200)).await;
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
        self.scene.trace.log(format_args!("{} handles {input} from {}", self.name(), record.topic()));

        match input.kind(&self.scene.plan) {
            Kind::Bad => Err(HandlerError::permanent("a bad record")),
            Kind::NeedsRetry if record.topic() == INPUT => Err("the record has come too early".into()),
            Kind::Good | Kind::NeedsRetry | Kind::Oversized => Ok(()),
        }
    }

    /// The step of a call that follows its receipt. It sometimes fails, but only once for each record.
    pub fn continue_after_receipt(&self, record: &Record) -> HandlerResult {
        let scene = &self.scene;
        if !scene.strikes(Feature::FailuresAfterReceipts, 3, &self.chance) {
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
