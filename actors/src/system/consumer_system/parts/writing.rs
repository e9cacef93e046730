//! Assembles a member's writers.

use std::sync::Arc;
use std::time::Duration;

use kafka_troupe_proto::collections::{CollectTree, OrderedMap};
use kafka_troupe_proto::config::ConsumerConfig;

use super::names::{LETTERS, WRITER};
use crate::actors::offset_committer::{Acceptance, Transacting};
use crate::base::random;
use crate::base::supervise::Slot;
use crate::base::sync::lock;
use crate::clients::brokers::ClusterClient;
use crate::services::writer::{Buffer, Collector, Limits, Output, Settings, WriterSetup};
use crate::system::subscription::subscribed::{Subscribed, dead_letter_topics};

/// What a member writes.
pub(crate) struct Writing {
    pub(crate) output: Output,
    /// The writer of the claims' outboxes.
    pub(crate) setup: WriterSetup,
    /// Set if that writer uses transactions.
    pub(crate) transactions: Option<Arc<Transacting>>,
    /// The second writer of a member with transactions, which writes the records of `Output::send` outside
    /// them.
    pub(crate) direct: Option<WriterSetup>,
    /// The writer's name in the status.
    pub(crate) name: &'static str,
    /// Whether the writer starts with the member, and not when the application asks for its output.
    pub(crate) is_needed: bool,
    /// The member has a dead-letter or retry topic.
    pub(crate) has_letters: bool,
    /// The retry topics and their delays.
    pub(crate) delays: OrderedMap<Arc<str>, Duration>,
}

impl Writing {
    /// Prepares the writers without starting them. `output` is set if the application has asked for one.
    pub(crate) fn new(
        config: &ConsumerConfig,
        output: Option<&Output>,
        subscribed: &[Subscribed],
        client: ClusterClient,
    ) -> Result<Self, String> {
        if let Some((property, why)) = config.refuses_transactions() {
            return Err(format!("{property}: {why}"));
        }
        let settings = if output.is_some() { Settings::of(config)? } else { Settings::for_letters(config) };

        let handlers = subscribed.iter().filter_map(|subscribed| subscribed.handler.as_ref());
        let delays: OrderedMap<_, _> =
            handlers.flat_map(|handler| handler.handling().on_failure.stages()).cloned().collect_tree();

        let mut letter_topics = dead_letter_topics(subscribed);
        if let Some(topic) = &config.actions_dead_letter_topic
            && !letter_topics.contains(topic)
        {
            if delays.contains_key(topic.as_str()) {
                return Err(format!(
                    "troupe.actions.dead.letter.topic: {topic} is a retry topic; name a topic of its own"
                ));
            }
            letter_topics.push(topic.clone());
        }

        let has_letters = !letter_topics.is_empty() || !delays.is_empty();
        // the manual shows both names as labels of metrics
        let name = if letter_topics.is_empty() { WRITER } else { LETTERS };
        let is_needed = has_letters || output.is_some() || config.exactly_once;

        let output = output.cloned().unwrap_or_else(|| Self::output(config));
        let mut of_buffer = WriterSetup::of(output.buffer(), client.clone(), settings);
        let without_delay = letter_topics.iter().map(|topic| (Arc::from(topic.as_str()), None));
        let with_delay = delays.iter().map(|(topic, delay)| (Arc::clone(topic), Some(*delay)));
        of_buffer.letter_topics = Arc::new(without_delay.chain(with_delay).collect_tree());
        let collector = output.collector();

        // With exactly once, the open transaction is its writer's only source, so the buffer needs a second
        // writer.
        let mut setup;
        let mut transactions = None;
        let mut direct = None;
        if config.exactly_once {
            setup = WriterSetup::new(collector.writer().clone(), client, settings);
            setup.letter_topics = Arc::clone(&of_buffer.letter_topics);
            let id = transactional_id(config);
            transactions = Some(Transacting::install(&mut setup, collector, id, config.transaction_timeout));
            direct = Some(of_buffer);
        } else {
            setup = of_buffer.with(Arc::clone(collector) as _);
        }
        lock(&setup.state).letters.topics = letter_topics;

        Ok(Self { output, setup, transactions, direct, name, is_needed, has_letters, delays })
    }

    /// The handle that the application may ask for before the writers exist.
    pub(crate) fn output(config: &ConsumerConfig) -> Output {
        let writer = Slot::default();
        let direct = if config.exactly_once { Slot::default() } else { writer.clone() };

        let collector = Collector::new(writer, config.output_linger, config.output_max_bytes as usize);
        let buffer = Buffer::new(direct, Limits::AWAITED);
        Output::new(collector, buffer, config.output_record_max_bytes as usize, config.exactly_once)
    }

    /// Waits until the transaction coordinator has made a decision for which `ends_wait` holds. Fails if it
    /// has refused the member. Returns `Ok` at once if the member has no transactions.
    pub(crate) fn transaction_acceptance(
        &self,
        ends_wait: fn(&Acceptance) -> bool,
    ) -> impl Future<Output = Result<(), String>> + use<> {
        let transactions = self.transactions.as_ref();
        let acceptance = transactions.map(|transactions| transactions.acceptance.subscribe());

        async move {
            let Some(mut acceptance) = acceptance else { return Ok(()) };

            let awaited = acceptance.wait_for(ends_wait).await;
            match awaited.as_deref() {
                Ok(Acceptance::Refused(why)) => Err(why.clone()),
                Ok(Acceptance::Pending | Acceptance::Accepted) | Err(_) => Ok(()),
            }
        }
    }

    pub(crate) fn stop(&self) {
        self.output.set_running(false);

        for writer in self.direct.iter().chain([&self.setup]) {
            writer.stop("the member has shut down");
        }
    }
}

/// A member that ends without a shutdown must not leave the callers of `Output::send` waiting.
impl Drop for Writing {
    fn drop(&mut self) {
        self.stop();
    }
}

/// The member's `transactional.id`. That of a static member outlives the process, so that its successor
/// aborts the open transaction at once.
fn transactional_id(config: &ConsumerConfig) -> Arc<str> {
    let prefix = config.transactional_id_prefix.as_deref().unwrap_or_default();
    let instance = match &config.group_instance_id {
        Some(id) => id.clone(),
        None => format!("{:016x}", random::unique()),
    };

    format!("{prefix}{}-{instance}", config.group_id).into()
}
