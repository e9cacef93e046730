//! What a join needs to know of the topics that feed it, which `Subscription::fed_by` declares.
//!
//! | Module | Job |
//! |---|---|
//! | `fed_topics` | Orders the topics by the way that records take through them. |
//! | `forwarding` | Compares the group's offsets with the ends of the sources. |
//! | `source_wait` | Makes the requests for that comparison, while timers wait for it. |
//! | `source_offsets` | Refuses a start that would forward the sources a second time. |

mod fed_topics;
#[cfg(feature = "state")]
mod forwarding;
#[cfg(feature = "state")]
pub(crate) mod source_offsets;
#[cfg(feature = "state")]
pub(crate) mod source_wait;

pub(crate) use fed_topics::FedTopics;
