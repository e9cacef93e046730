//! Runs the checks of a [`SourceWait`] in the `ConsumerSystem`, because a partition's actor can be busy for
//! long, and must not hold up the timers of the others.

use actix::prelude::*;
use kafka_troupe_proto::TopicPartition;
use tokio::time::{Instant, sleep};

use crate::services::joins::source_wait::{CHECK_SPACING, Check, SourceWait};
use crate::system::consumer_system::{ConsumerHandle, ConsumerSystem};

impl ConsumerHandle {
    /// Waits until the records that the sources hold now are forwarded, and meanwhile keeps the report of the
    /// claim `key` current. Returns `false` if the member or the claim ends before.
    pub(crate) async fn until_forwarded(&self, sources: &SourceWait, key: &TopicPartition) -> bool {
        let since = Instant::now();

        loop {
            let Ok(Some(check)) = self.system.send(CheckSources(sources.clone())).await else { return false };
            let Some(claim) = self.registry.get(key) else { return false };

            if check.forwarded_until >= Some(since) {
                claim.state_report().awaited_source = None;
                return true;
            }

            claim.state_report().awaited_source = check.awaited;
            sleep(CHECK_SPACING / 2).await;
        }
    }
}

/// Requests a check that begins now or later. The reply is `None` during a shutdown.
#[derive(Message)]
#[rtype(result = "Option<Check>")]
struct CheckSources(SourceWait);

impl Handler<CheckSources> for ConsumerSystem {
    type Result = ResponseFuture<Option<Check>>;

    fn handle(&mut self, CheckSources(sources): CheckSources, _: &mut Self::Context) -> Self::Result {
        let claiming = self.kind.claiming().cloned();
        let asked_at = Instant::now();

        Box::pin(async move {
            let claiming = claiming.filter(|claiming| !claiming.is_stopping())?;
            Some(sources.check(asked_at, &claiming.config, &claiming.log_ends).await)
        })
    }
}
