//! Makes a job with a topic filter wait until its member has found the topics that match now.
//!
//! The member takes its list of topics from one broker at a time, and a stale one lacks the newest topics.

use std::time::Duration;

use actix::prelude::*;
use tokio::time::sleep;

use super::{CatchUpError, POLL_INTERVAL, Wait};
use crate::actors::coordinator::DescribeAssignment;
use crate::clients::brokers::Topics;
use crate::services::topic_metadata::PollNow;
use crate::system::consumer_system::claiming::Claiming;
use crate::system::consumer_system::{ConsumerHandle, ConsumerSystem};

/// The interval between two lists of all topics.
const LISTING_INTERVAL: Duration = Duration::from_secs(1);

/// Waits until `member` has found each topic that matches its filter at the call, and still exists.
pub(super) async fn until_discovered(
    member: &ConsumerHandle,
    mut report: impl FnMut(&Wait),
) -> Result<(), CatchUpError> {
    let mut awaited: Option<Topics> = None;

    loop {
        let Ok(discovery) = member.system.send(CheckDiscovery).await else {
            return Err(member.why_ended().await);
        };

        let (why, pause) = match discovery {
            Discovery::NotBegun => ("the member has not read its topics yet".to_owned(), POLL_INTERVAL),
            Discovery::Unknown(why) => (format!("the topics are unknown: {why}"), LISTING_INTERVAL),
            Discovery::Lacks(lacking) => {
                let awaited = awaited.get_or_insert_with(|| lacking.clone());
                awaited.retain(|topic| lacking.contains(topic));

                let Some(topic) = awaited.first() else { return Ok(()) };
                (format!("the member has not found topic {topic} yet"), LISTING_INTERVAL)
            }
        };

        report(&Wait::Other(why));
        sleep(pause).await;
    }
}

/// Compares the member's topics with those that the brokers list.
#[derive(Message)]
#[rtype(result = "Discovery")]
struct CheckDiscovery;

enum Discovery {
    NotBegun,
    /// No broker has responded, for this reason.
    Unknown(String),
    /// The topics that match the member's filter, and to which it has not subscribed.
    Lacks(Topics),
}

impl Handler<CheckDiscovery> for ConsumerSystem {
    type Result = ResponseFuture<Discovery>;

    fn handle(&mut self, _: CheckDiscovery, _: &mut Self::Context) -> Self::Result {
        let Some(claiming) = self.kind.claiming().cloned() else {
            return Box::pin(async { Discovery::Lacks(Topics::new()) });
        };
        Box::pin(async move { check(&claiming).await })
    }
}

async fn check(claiming: &Claiming) -> Discovery {
    let Some(Ok(filter)) = claiming.subscription.topic_filter() else {
        return Discovery::Lacks(Topics::new());
    };
    let Ok(Some(assignment)) = claiming.coordinator.send(DescribeAssignment).await else {
        return Discovery::NotBegun;
    };

    let mut topics = match claiming.log_ends.client().confirmed_topics().await {
        Ok(topics) => topics,
        Err(why) => return Discovery::Unknown(why),
    };
    topics.retain(|topic| {
        filter.allows(topic, claiming.config.kept_out_topics()) && !claiming.written_topics.contains(&**topic)
    });
    if topics.is_empty() {
        tracing::warn!(filter = filter.pattern(), "the job has found no topic that matches its filter");
    }

    topics.retain(|topic| !assignment.topics.contains(topic));
    if !topics.is_empty() {
        claiming.metadata.do_send(PollNow);
    }
    Discovery::Lacks(topics)
}
