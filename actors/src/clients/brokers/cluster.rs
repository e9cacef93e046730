//! What one member or tool knows about its Kafka cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::panic::AssertUnwindSafe;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use kafka_troupe_proto::collections::OrderedMap;
use kafka_troupe_proto::kafka::find_coordinator::CoordinatorKey;
use tokio::sync::watch;
use tokio::time::Instant;

use super::leaders::SeenEpochs;
use super::pool::Pool;
use super::{BrokerAddress, Leaders, SeedFinder, Topics};
use crate::base::sync::lock;

/// How long a leader lookup is cached at most.
pub(crate) const LEADER_LIFETIME: Duration = Duration::from_secs(60);
/// The quiet period (see [`Cluster::is_new_cause`]) for a failure that recurs at every attempt. It covers the
/// longest time between two attempts, so that one outage is logged once.
pub(crate) const RETRY_QUIET_PERIOD: Duration = Duration::from_secs(60);
/// The quiet period for a failure that each partition reports only once. It covers the time in which one
/// outage reaches all its partitions.
pub(crate) const OUTAGE_QUIET_PERIOD: Duration = Duration::from_secs(10);

/// The brokers, leaders, coordinators and idle connections that the actors of one member share. They survive
/// restarts of the actors.
#[derive(Debug, Default)]
pub(crate) struct Cluster {
    /// The brokers that the rebalance coordinator read last. `AssertUnwindSafe` keeps the channel from
    /// changing the auto traits of this public type.
    registered: AssertUnwindSafe<watch::Sender<Vec<BrokerAddress>>>,
    /// The brokers of the last Metadata response.
    pub(super) reported: Mutex<Vec<BrokerAddress>>,
    /// The addresses to begin with, such as `bootstrap.servers`.
    seeds: Mutex<Vec<BrokerAddress>>,
    /// Replaces the seeds whenever no broker responds.
    finder: Option<SeedFinder>,
    /// The last leader lookup of each topic.
    leaders: Mutex<OrderedMap<Arc<str>, Lookup>>,
    epochs: Mutex<SeenEpochs>,
    pub(super) coordinators: Mutex<BTreeMap<CoordinatorKey, Coordinator>>,
    pub(super) pool: Pool,
    /// Until when each cause of a failure counts as reported.
    causes: Mutex<OrderedMap<String, Instant>>,
    /// Whether it has been logged that the brokers' metadata lacks topic ids or leader epochs.
    pub(super) has_logged_lack: AtomicBool,
    pub(crate) offset_refusals: super::OffsetRefusals,
}

/// When a leader lookup ended, and its result.
type Lookup = (Instant, Arc<Leaders>);

/// The result of the last lookup of a coordinator.
#[derive(Clone, Debug)]
pub(super) enum Coordinator {
    Current(BrokerAddress),
    /// A request to this broker id has failed since.
    Former(i32),
}

impl Cluster {
    pub(crate) fn with_seeds(seeds: Vec<BrokerAddress>) -> Arc<Self> {
        Arc::new(Self { seeds: Mutex::new(seeds), ..Self::default() })
    }

    pub(crate) fn with_finder(finder: SeedFinder) -> Arc<Self> {
        Arc::new(Self { finder: Some(finder), ..Self::default() })
    }

    pub(crate) fn seeds(&self) -> Vec<BrokerAddress> {
        lock(&self.seeds).clone()
    }

    /// Searches for new seeds, if the cluster has a finder. After a failure, it keeps the previous ones.
    pub(super) async fn find_seeds(&self) -> Result<(), String> {
        if let Some(finder) = &self.finder {
            let found = finder.find().await?;
            *lock(&self.seeds) = found;
        }
        Ok(())
    }

    /// Whether the cluster has a finder, which has not found any broker yet.
    pub(super) fn awaits_seeds(&self) -> bool {
        self.finder.is_some() && lock(&self.seeds).is_empty()
    }

    /// Replaces the list of registered brokers.
    pub(crate) fn set(&self, brokers: &[BrokerAddress]) {
        if *self.registered.borrow() != brokers {
            lock(&self.leaders).clear();
            self.registered.send_replace(brokers.to_vec());
        }
    }

    /// Returns the registered brokers. The list is empty until the rebalance coordinator has read them.
    pub(crate) fn get(&self) -> Vec<BrokerAddress> {
        self.registered.borrow().clone()
    }

    /// Subscribes to changes of the registered brokers.
    pub(crate) fn watch(&self) -> watch::Receiver<Vec<BrokerAddress>> {
        self.registered.subscribe()
    }

    /// The registered brokers, those of the last Metadata response, and the seeds. Each address occurs only
    /// once.
    pub(crate) fn brokers(&self) -> [Vec<BrokerAddress>; 3] {
        let mut lists = [self.get(), lock(&self.reported).clone(), self.seeds()];

        let mut seen = BTreeSet::new();
        for list in &mut lists {
            list.retain(|broker| seen.insert(broker.address()));
        }
        lists
    }

    /// The last leader lookup for `topic`, if it is younger than `max_age`.
    pub(crate) fn leaders(&self, topic: &str, max_age: Duration) -> Option<Arc<Leaders>> {
        let lookups = lock(&self.leaders);
        let (ended, leaders) = lookups.get(topic)?;
        (ended.elapsed() < max_age).then(|| Arc::clone(leaders))
    }

    /// Compares the result of a lookup with the earlier ones, caches it for each of its topics, and removes
    /// the expired lookups.
    pub(super) fn keep_leaders(&self, topics: Topics, mut leaders: Leaders) -> Arc<Leaders> {
        lock(&self.epochs).compare(&mut leaders);
        let leaders = Arc::new(leaders);

        let mut kept = lock(&self.leaders);
        kept.retain(|_, (ended, _)| ended.elapsed() < LEADER_LIFETIME);
        kept.extend(topics.into_iter().map(|topic| (topic, (Instant::now(), Arc::clone(&leaders)))));
        leaders
    }

    pub(crate) fn forget_leaders(&self, topic: &str) {
        lock(&self.leaders).remove(topic);
    }

    /// Makes the next request for `key` look up its coordinator, unless another one than `broker` is known by
    /// now.
    pub(crate) fn forget_coordinator(&self, key: &CoordinatorKey, broker: &BrokerAddress) {
        self.pool.close(broker);

        if let Some(known) = lock(&self.coordinators).get_mut(key)
            && matches!(known, Coordinator::Current(current) if current == broker)
        {
            *known = Coordinator::Former(broker.id);
        }
    }

    /// Notes a failure, and returns whether `subject` has had none with the same cause for `quiet_period`.
    /// Only such a failure deserves a warning. The cause is the part of `why` after its last colon, so
    /// partitions and offsets before it make no difference.
    pub(crate) fn is_new_cause(&self, subject: impl Display, why: &str, quiet_period: Duration) -> bool {
        let cause = why.rsplit(": ").next().unwrap_or(why);

        let mut causes = lock(&self.causes);
        causes.retain(|_, until| *until > Instant::now());
        let previous = causes.insert(format!("{subject}: {cause}"), Instant::now() + quiet_period);
        previous.is_none()
    }
}
