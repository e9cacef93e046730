//! Withdrawn ACLs of topics.
//!
//! There are no principals, and no separate permission to write: a client that may describe a topic may
//! produce to it.

use super::{MemoryBrokers, State};

const TOPIC_AUTHORIZATION_FAILED: i16 = 29;

/// What clients may do with a topic. Each level includes the previous one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TopicAccess {
    /// The topic is missing from the list of all topics, and requests that name it are refused.
    Nothing,
    /// Only fetches and commits are refused.
    Describe,
    /// The default.
    Read,
}

impl MemoryBrokers {
    /// Sets what all clients may do with the topic of this name.
    pub fn set_topic_access(&self, topic: &str, access: TopicAccess) {
        self.state().access.insert(topic.into(), access);
        self.shared().changed.notify_waiters();
    }
}

impl State {
    /// Checks that clients have at least the `needed` access to a topic, whether or not it exists.
    pub(super) fn authorize(&self, topic: &str, needed: TopicAccess) -> Result<(), i16> {
        match self.access.get(topic) {
            Some(access) if *access < needed => Err(TOPIC_AUTHORIZATION_FAILED),
            _ => Ok(()),
        }
    }
}
