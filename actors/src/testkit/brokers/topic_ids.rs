//! Fetches by topic id (KIP-516).

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::fetch_request::FetchTopic;
use kafka_protocol::messages::{FetchRequest, TopicName};
use kafka_protocol::protocol::StrBytes;

use super::sessions::FetchContext;
use super::{MemoryBrokers, State};

/// The first version of Fetch that has topic ids instead of names.
const BY_ID: i16 = 13;

impl MemoryBrokers {
    /// Sets whether the brokers neither report topic ids nor accept them in a fetch, although they support
    /// Fetch 13. A cluster does that while its `inter.broker.protocol.version` is below 2.8.
    #[doc(hidden)]
    pub fn hide_topic_ids(&self, is_hidden: bool) {
        self.state().hides_topic_ids = is_hidden;
    }
}

impl State {
    /// Expands a request to all partitions of its session, and names the topics whose ids are known.
    pub(super) fn begin_fetch(
        &mut self,
        broker: i32,
        request: &mut FetchRequest,
        version: i16,
    ) -> Result<FetchContext, i16> {
        let uses_topic_ids = version >= BY_ID;
        if uses_topic_ids {
            for topic in &mut request.topics {
                topic.topic = self.name_of(topic.topic_id.as_u128()).unwrap_or_default();
            }
        }

        self.sessions.begin_fetch(broker, request, uses_topic_ids)
    }

    fn name_of(&self, id: u128) -> Option<TopicName> {
        let (name, _) = self.topic_ids.iter().find(|(_, known)| u128::from(**known) == id)?;
        (!self.hides_topic_ids).then(|| TopicName(StrBytes::from_string(name.to_string())))
    }

    /// Refuses an id that is unknown, or whose name has passed to another topic since the fetch or its
    /// session began. A fetch by name has a nil id, and [`Self::begin_fetch`] gives an unknown id no name.
    pub(super) fn check_topic_id(&self, topic: &FetchTopic) -> Result<(), i16> {
        if topic.topic_id.is_nil() {
            return Ok(());
        }
        if topic.topic.is_empty() {
            return Err(ResponseError::UnknownTopicId.code());
        }

        match self.topic_ids.get(topic.topic.as_str()) {
            Some(id) if u128::from(*id) != topic.topic_id.as_u128() => {
                Err(ResponseError::InconsistentTopicId.code())
            }
            _ => Ok(()),
        }
    }
}
