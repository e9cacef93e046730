//! All streams of one member, by topic and thread index.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::actors::stream_queue::telemetry::meter::Meter;
use crate::actors::stream_queue::{Credit, HandlerStatus, StreamQueue, StreamReport, StreamStatus};
use crate::base::actor_meter::ActorMetrics;
use crate::base::supervise::Slot;
use crate::data::registry::TopicRegistry;

/// The handle through which other actors reach a stream.
pub struct StreamHandle {
    /// `topic-index`, or the index alone for the streams of a topic filter.
    pub name: String,
    /// The stream's queue limits and usage.
    pub credit: Arc<Credit>,
    /// The address of the stream's actor.
    pub queue: Slot<StreamQueue>,
}

/// Topic (none for a topic filter: its streams carry every matching topic) and thread index.
type Key = (Option<Arc<str>>, u32);

/// The streams of one member; fixed once it has started.
#[derive(Default)]
pub struct Streams {
    by_key: BTreeMap<Key, (StreamHandle, StreamReport)>,
    /// Each topic that is subscribed to by name, with the topic after which its streams are named, and their number.
    named: BTreeMap<Arc<str>, (Arc<str>, u32)>,
}

impl Streams {
    /// Adds a stream and returns its name.
    pub fn add(&mut self, topic: Option<&str>, index: u32, credit: Credit) -> String {
        let name = Self::name(topic, index);
        let report = StreamReport::with(Meter::of(credit.handler_meter.clone()));
        let handle = StreamHandle { name: name.clone(), credit: Arc::new(credit), queue: Slot::default() };
        self.by_key.insert((topic.map(Into::into), index), (handle, report));
        name
    }

    /// The name of a stream: `topic-index`, or the index alone for a topic filter's stream.
    pub(crate) fn name(topic: Option<&str>, index: u32) -> String {
        topic.map_or_else(|| index.to_string(), |topic| format!("{topic}-{index}"))
    }

    /// Makes the topics of one subscription share the `count` streams of the first.
    pub(crate) fn share(&mut self, topics: &[String], count: u32) {
        for topic in topics {
            self.named.insert(topic.as_str().into(), (topics[0].as_str().into(), count));
        }
    }

    /// The topics that are subscribed to by name, each with its number of streams.
    pub(crate) fn named(&self) -> impl Iterator<Item = (Arc<str>, u32)> {
        self.named.iter().map(|(topic, (_, count))| (Arc::clone(topic), *count))
    }

    /// The stream that receives this topic's partitions for the consumer thread `index`.
    pub fn of(&self, topic: &str, index: u32) -> Option<&StreamHandle> {
        let topic = self.named.get(topic).map_or(topic, |(first, _)| first);
        self.get(Some(topic), index).or_else(|| self.get(None, index))
    }

    /// The stream that was added with this topic and index.
    pub fn get(&self, topic: Option<&str>, index: u32) -> Option<&StreamHandle> {
        self.by_key.get(&(topic.map(Into::into), index)).map(|(stream, _)| stream)
    }

    /// All streams, by topic and index.
    pub fn all(&self) -> impl Iterator<Item = &StreamHandle> {
        self.by_key.values().map(|(stream, _)| stream)
    }

    /// Where the stream of this name publishes its status.
    pub(crate) fn report_of(&self, name: &str) -> StreamReport {
        let found = self.by_key.values().find(|(stream, _)| stream.name == name);
        found.map(|(_, report)| report.clone()).unwrap_or_default()
    }

    /// The handler calls of each stream. A pulled stream has none.
    pub(crate) fn describe_handlers(&self) -> Vec<HandlerStatus> {
        self.by_key.values().map(|(stream, report)| report.meter.describe(&stream.name)).collect()
    }

    /// The figures of the handlers of each stream that has any.
    pub(crate) fn describe_handler_actors(&self) -> impl Iterator<Item = ActorMetrics> {
        let handled = self.by_key.values().filter(|(stream, _)| stream.credit.has_handler);
        handled.map(|(stream, report)| report.describe_handler_actor(&stream.name))
    }

    /// The status of each stream whose actor is alive, without waiting for its thread.
    pub(crate) fn describe(&self, registry: &TopicRegistry) -> Vec<StreamStatus> {
        let owned = registry.all();
        let alive =
            self.by_key.values().filter(|(it, _)| it.queue.get().is_some_and(|queue| queue.connected()));
        alive.map(|(it, report)| report.describe(&it.name, &it.credit, registry, &owned)).collect()
    }
}
