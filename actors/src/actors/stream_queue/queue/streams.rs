//! All streams of one member, by topic and thread index.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::actors::stream_queue::telemetry::meter::Meter;
use crate::actors::stream_queue::{Credit, HandlerStatus, StreamQueue, StreamReport, StreamStatus};
use crate::base::actor_meter::ActorMetrics;
use crate::base::supervise::Slot;
use crate::data::registry::StreamSettings;
use crate::data::registry::TopicRegistry;

/// The handle through which other actors reach a stream.
pub(crate) struct StreamHandle {
    /// `topic-index`, or the index alone for the streams of a topic filter.
    pub(crate) name: String,
    /// The stream's queue limits and usage.
    pub(crate) credit: Arc<Credit>,
    pub(crate) settings: Arc<StreamSettings>,
    /// The address of the stream's actor.
    pub(crate) queue: Slot<StreamQueue>,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct StreamKey {
    /// `None` for a topic filter, whose streams carry every matching topic.
    topic: Option<Arc<str>>,
    /// The index of the thread.
    index: u32,
}

impl StreamKey {
    fn new(topic: Option<&str>, index: u32) -> Self {
        Self { topic: topic.map(Into::into), index }
    }
}

struct StreamEntry {
    handle: StreamHandle,
    report: StreamReport,
}

/// The streams of a topic that is subscribed to by name.
struct NamedStreams {
    /// The subscription's first topic, after which the streams are named.
    first_topic: Arc<str>,
    count: u32,
}

/// The streams of one member; fixed once it has started.
#[derive(Default)]
pub(crate) struct Streams {
    by_key: BTreeMap<StreamKey, StreamEntry>,
    /// The topics that are subscribed to by name, and not by a topic filter.
    named: BTreeMap<Arc<str>, NamedStreams>,
}

impl Streams {
    /// Adds a stream and returns its name.
    pub(crate) fn add(
        &mut self,
        topic: Option<&str>,
        index: u32,
        credit: Credit,
        settings: Arc<StreamSettings>,
    ) -> String {
        let name = Self::name(topic, index);
        let report = StreamReport::with(Meter::of(credit.handler_meter.clone()));
        let handle =
            StreamHandle { name: name.clone(), credit: Arc::new(credit), settings, queue: Slot::default() };

        self.by_key.insert(StreamKey::new(topic, index), StreamEntry { handle, report });
        name
    }

    /// The name of a stream: `topic-index`, or the index alone for a topic filter's stream.
    pub(crate) fn name(topic: Option<&str>, index: u32) -> String {
        topic.map_or_else(|| index.to_string(), |topic| format!("{topic}-{index}"))
    }

    /// Makes the topics of one subscription share the `count` streams of the first.
    pub(crate) fn share(&mut self, topics: &[String], count: u32) {
        for topic in topics {
            let streams = NamedStreams { first_topic: topics[0].as_str().into(), count };
            self.named.insert(topic.as_str().into(), streams);
        }
    }

    /// The topics that are subscribed to by name, each with its number of streams.
    pub(crate) fn named(&self) -> impl Iterator<Item = (Arc<str>, u32)> {
        self.named.iter().map(|(topic, streams)| (Arc::clone(topic), streams.count))
    }

    /// The stream that receives this topic's partitions for the consumer thread `index`.
    pub(crate) fn of(&self, topic: &str, index: u32) -> Option<&StreamHandle> {
        let topic = self.named.get(topic).map_or(topic, |streams| &*streams.first_topic);
        self.get(Some(topic), index).or_else(|| self.get(None, index))
    }

    /// The stream that was added with this topic and index.
    pub(crate) fn get(&self, topic: Option<&str>, index: u32) -> Option<&StreamHandle> {
        self.by_key.get(&StreamKey::new(topic, index)).map(|stream| &stream.handle)
    }

    /// All streams, by topic and index.
    pub(crate) fn all(&self) -> impl Iterator<Item = &StreamHandle> {
        self.by_key.values().map(|stream| &stream.handle)
    }

    /// Where the stream of this name publishes its status.
    pub(crate) fn report_of(&self, name: &str) -> StreamReport {
        let found = self.by_key.values().find(|stream| stream.handle.name == name);
        found.map(|stream| stream.report.clone()).unwrap_or_default()
    }

    /// The handler calls of each stream. A pulled stream has none.
    pub(crate) fn describe_handlers(&self) -> Vec<HandlerStatus> {
        self.by_key.values().map(|stream| stream.report.meter.describe(&stream.handle.name)).collect()
    }

    /// The figures of the handlers of each stream that has any.
    pub(crate) fn describe_handler_actors(&self) -> impl Iterator<Item = ActorMetrics> {
        let handled = self.by_key.values().filter(|stream| stream.handle.settings.has_handler);
        handled.map(|stream| stream.report.describe_handler_actor(&stream.handle.name))
    }

    /// The status of each stream whose actor is alive, without waiting for its thread.
    pub(crate) fn describe(&self, registry: &TopicRegistry) -> Vec<StreamStatus> {
        let claims = registry.all();
        let is_alive = |handle: &StreamHandle| handle.queue.get().is_some_and(|queue| queue.connected());

        self.by_key
            .values()
            .filter(|stream| is_alive(&stream.handle))
            .map(|StreamEntry { handle, report }| {
                report.describe(&handle.name, &handle.credit, registry, &claims)
            })
            .collect()
    }
}
