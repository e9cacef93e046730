//! Tells a recreated topic from a broker that has missed a recreation. Either shows as another topic id.
//!
//! A member reads the topic with id B at offset 50. The only broker that responds for a while still reports
//! the deleted topic's id A. If that counted as a recreation, and the return of B as another, the member
//! would read B from 0 again.
//!
//! | The reported id | Counts |
//! |---|---|
//! | Is the first, or the current one | At once |
//! | Is new | Once a leader serves it |
//! | Has been superseded before | Once a leader serves it, no broker that responds reports another, and a minute has passed |
//!
//! Until then the id is *disputed*.

use std::time::Duration;

use super::Verdict;
use crate::kafka::error_code::ErrorCode;
use crate::kafka::metadata::TopicId;
use crate::zk::topic_ids::{Standing, TopicIds};

/// How long a superseded id must last before it can count again. The broker that knows better may only be
/// restarting.
const RETURN_DELAY: Duration = Duration::from_secs(60);

/// What one broker says of a topic id. The default is that of a broker that does not respond.
#[derive(Clone, Copy, Debug, Default)]
pub struct Opinion {
    /// It leads a partition of that topic.
    pub serves: bool,
    /// Its metadata has another id, or lacks the topic.
    pub differs: bool,
}

/// One check of a topic id that a broker has reported.
#[derive(Clone, Copy, Debug)]
pub struct IdCheck {
    standing: Standing,
    lasted: Duration,
    is_served: bool,
    is_contradicted: bool,
}

impl IdCheck {
    /// Begins to check `id`, which the brokers have reported for the time `lasted`. The `known` ids are those
    /// that have counted so far.
    pub fn new(known: &TopicIds, id: TopicId, lasted: Duration) -> Self {
        let is_first = *known == TopicIds::default();
        let standing = if is_first { Standing::Present } else { known.standing(id.0) };

        Self { standing, lasted, is_served: false, is_contradicted: false }
    }

    /// Whether the id has been superseded before.
    pub fn has_returned(&self) -> bool {
        self.standing == Standing::Earlier
    }

    /// Whether a broker that has not been heard could change the verdict.
    pub fn needs_opinions(&self) -> bool {
        match self.standing {
            Standing::Present => false,
            Standing::New => !self.is_served,
            Standing::Earlier => self.lasted >= RETURN_DELAY,
        }
    }

    /// Notes the opinion of one broker.
    pub fn hear(&mut self, opinion: Opinion) {
        self.is_served |= opinion.serves;
        self.is_contradicted |= opinion.differs;
    }

    /// What the id means for the positions in the current topic, once all needed opinions are heard.
    pub fn verdict(&self) -> Verdict {
        let may_return = self.lasted >= RETURN_DELAY && !self.is_contradicted;

        match self.standing {
            Standing::Present => Verdict::Same,
            Standing::New if self.is_served => Verdict::Recreated,
            Standing::Earlier if self.is_served && may_return => Verdict::Recreated,
            Standing::New | Standing::Earlier => Verdict::Unknown(ErrorCode::InconsistentTopicId),
        }
    }
}
