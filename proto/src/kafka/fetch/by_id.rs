//! Fetch 13, which identifies topics by their ids. A position in a deleted topic then cannot be used to read
//! a new topic of the same name.

use std::sync::Arc;

use super::{FetchRequest, FetchResponse};
use crate::collections::OrderedMap;
use crate::kafka::frame::{ApiKey, Request, VersionRange};
use crate::kafka::metadata::{NO_TOPIC_ID, TopicId};
use crate::kafka::wire::Writer;

/// The first version of Fetch with topic ids (Kafka 3.1).
pub(super) const BY_ID_VERSION: i16 = 13;

/// Translates between the names and the ids of the topics in a fetch or a fetch session.
#[derive(Debug, Clone, Default)]
pub struct TopicIds {
    by_name: OrderedMap<Arc<str>, TopicId>,
    by_id: OrderedMap<TopicId, Arc<str>>,
}

impl TopicIds {
    /// Collects the ids of some topics, which may repeat. Returns `None` if they must be fetched by name
    /// instead, because one of them has no id, or two different ones.
    pub fn of<'a>(topics: impl IntoIterator<Item = (&'a Arc<str>, Option<TopicId>)>) -> Option<Self> {
        let mut ids = Self::default();
        for (name, id) in topics {
            let id = id?;
            match ids.id_of(name) {
                Some(known) if known == id => {}
                Some(_) => return None,
                None => {
                    ids.by_name.insert(Arc::clone(name), id);
                    ids.by_id.insert(id, Arc::clone(name));
                }
            }
        }
        Some(ids)
    }

    /// The id of the topic with this name.
    pub fn id_of(&self, name: &str) -> Option<TopicId> {
        self.by_name.get(name).copied()
    }

    /// Lists the topics, in the order of their names.
    pub fn iter(&self) -> impl Iterator<Item = (&Arc<str>, TopicId)> {
        self.by_name.iter().map(|(name, id)| (name, *id))
    }

    pub(super) fn name_of(&self, id: TopicId) -> Option<&Arc<str>> {
        self.by_id.get(&id)
    }
}

/// A fetch that sends the ids of its topics. Only `FetchDecoder::by_id` can read the response, which has no
/// names.
#[derive(Debug, Clone, Copy)]
pub struct FetchByIdRequest<'a> {
    fetch: &'a FetchRequest,
    ids: &'a TopicIds,
}

impl<'a> FetchByIdRequest<'a> {
    /// Returns `None` unless `ids` has every topic that `fetch` requests or forgets.
    pub fn new(fetch: &'a FetchRequest, ids: &'a TopicIds) -> Option<Self> {
        let requested = fetch.topics.iter().map(|requested| &requested.topic);
        let forgotten = fetch.forgotten.iter().map(|forgotten| &forgotten.topic);
        let has_all_ids = requested.chain(forgotten).all(|name| ids.id_of(name).is_some());

        has_all_ids.then_some(Self { fetch, ids })
    }
}

impl Request for FetchByIdRequest<'_> {
    const API: ApiKey = ApiKey::Fetch;
    const NAME: &'static str = FetchRequest::NAME;
    const VERSIONS: VersionRange = VersionRange::new(BY_ID_VERSION, BY_ID_VERSION);
    const FLEXIBLE_FROM: i16 = 12;
    type Response = FetchResponse;

    fn encode(&self, version: i16, out: &mut Writer) {
        self.fetch.encode_with(version, out, &|out, _, name| {
            // `new` has checked that the topic has an id.
            out.uuid(self.ids.id_of(name).map_or(NO_TOPIC_ID, |id| id.0));
        });
    }
}
