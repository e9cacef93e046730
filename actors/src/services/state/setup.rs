//! What the streams of one subscription with durable state share.

use std::fmt;
use std::sync::{Arc, Once, OnceLock, Weak};
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::config::ConsumerConfig;
use tokio::sync::{Mutex, Semaphore};
use tokio::time::{Instant, sleep};

use super::Changelog;
use super::checking::TopicFacts;
use super::stores::Stores;
use crate::base::tasks;
use crate::clients::brokers::ClusterClient;
use crate::services::writer::Output;

/// How many long restores read at once. Each has a fetch in memory, and may briefly hold more than its final state.
const CONCURRENT_RESTORES: usize = 4;
/// How often the stores of partitions that have moved are checked for their age.
const SWEEP_INTERVAL: Duration = Duration::from_secs(30);

/// Waits until a partition has handled the input that exists now. Yields `false` if it is stopped or revoked before.
type CatchUp = dyn Fn(TopicPartition) -> LocalBoxFuture<'static, bool> + Send + Sync;

/// What durable state needs of its member.
pub(crate) struct Member {
    pub(crate) config: Arc<ConsumerConfig>,
    pub(crate) client: ClusterClient,
    pub(crate) output: Output,
    pub(crate) catch_up: Box<CatchUp>,
}

/// The durable state of one subscription.
pub(crate) struct StateSetup {
    pub(crate) changelog: Changelog,
    member: OnceLock<Arc<Member>>,
    pub(super) stores: Arc<Stores>,
    /// One permit for each long restore that may read.
    pub(super) turns: Semaphore,
    last_check: Mutex<Option<Check>>,
    sweeping: Once,
}

/// One read of the changelog's settings.
struct Check {
    began: Instant,
    facts: Result<TopicFacts, String>,
}

impl StateSetup {
    pub(crate) fn new(changelog: Changelog) -> Self {
        Self {
            stores: Stores::new(changelog.max_bytes),
            changelog,
            member: OnceLock::new(),
            turns: Semaphore::new(CONCURRENT_RESTORES),
            last_check: Mutex::default(),
            sweeping: Once::new(),
        }
    }

    /// Names the member that has the subscription.
    pub(crate) fn connect(&self, member: Member) {
        self.member.get_or_init(|| Arc::new(member));
    }

    /// Returns the member, and begins to sweep the stores on this thread unless that has begun.
    pub(super) fn start(&self) -> Arc<Member> {
        self.sweeping.call_once(|| {
            tasks::spawn_local(sweep(Arc::downgrade(&self.stores)));
        });

        Arc::clone(self.member.get().expect("a subscription with durable state runs only in a member"))
    }

    /// Describes the changelog's topic as it is now. The partitions of one rebalance share the requests.
    pub(super) async fn topic_facts(&self, member: &Member) -> Result<TopicFacts, String> {
        let asked_at = Instant::now();
        let mut last_check = self.last_check.lock().await;

        if let Some(check) = last_check.as_ref().filter(|check| check.began >= asked_at) {
            return check.facts.clone();
        }

        let began = Instant::now();
        let facts = TopicFacts::read(&member.client, &self.changelog.topic).await;
        *last_check = Some(Check { began, facts: facts.clone() });
        facts
    }
}

async fn sweep(stores: Weak<Stores>) {
    loop {
        sleep(SWEEP_INTERVAL).await;

        let Some(stores) = stores.upgrade() else { return };
        stores.drop_expired();
    }
}

impl fmt::Debug for StateSetup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.changelog.fmt(f)
    }
}
