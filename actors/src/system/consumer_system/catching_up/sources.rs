//! Runs the checks of a [`SourceWait`] in the `ConsumerSystem`, because a partition's actor can be busy for
//! long, and must not hold up the timers of the others.

use actix::prelude::*;
use kafka_troupe_proto::TopicPartition;
use tokio::time::{Instant, sleep};

use super::listing::{Listing, Scope, list};
use crate::services::joins::source_wait::{CHECK_SPACING, Check, Offsets, SourceWait};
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
        let client = self.monitor.offsets_client();
        let asked_at = Instant::now();

        Box::pin(async move {
            let claiming = claiming.filter(|claiming| !claiming.is_stopping())?;

            let list_logs =
                async |topics| all_bounds(list(&claiming, &client, &Scope::Topics(topics), None).await?);
            Some(sources.check(asked_at, &claiming.config, &client, list_logs).await)
        })
    }
}

/// Fails unless the start and the end of every log are known.
fn all_bounds(listing: Listing) -> Result<Offsets, String> {
    // A hidden source may have records, so `troupe.allow.missing.topics` does not apply.
    if let Some(missing) = listing.missing {
        return Err(format!("{missing} does not exist, or an ACL hides it"));
    }

    let mut logs = Offsets::new();
    for (key, bounds) in listing.logs {
        let bounds = bounds.map_err(|why| format!("the end of {key} is unknown: {why}"))?;
        logs.insert(key, bounds);
    }
    Ok(logs)
}
