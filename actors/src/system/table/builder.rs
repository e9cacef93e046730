//! Configures and starts a table.

use std::fmt;
use std::hash::Hash;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use kafka_troupe_proto::config::{ConsumerConfig, IsolationLevel, OffsetReset};
use tokio::sync::watch;

use super::following::{Follower, Shared};
use super::loading::{ChangeDecoder, Loader};
use super::served::{Served, Settings};
use super::{Running, Table, TableError, TableProblem};
use crate::data::record::decoder::Decoder;
use crate::system::consumer_system::{Builder, ConsumerSystem};
use crate::system::subscription::{Subscribed, Subscription};

const DEFAULT_MAX_BYTES: usize = 256 << 20;
/// The most records in a batch of the [`Follower`]. Its checks share the thread, and cannot run during a
/// batch.
const BATCH_RECORDS: usize = 4_096;
/// The lowest `max_staleness`. A table learns that it has caught up from periodic *checks* of its topic's
/// end. So even one that keeps up is as stale as the pause between those, plus their requests.
const LEAST_STALENESS: Duration = Duration::from_secs(5);
/// The longest that a broker may hold a fetch. Each check waits for a fetch, so this time adds to the
/// staleness.
const LONGEST_FETCH_WAIT: Duration = Duration::from_secs(1);

/// Completes the subscription, once the state that its handler needs exists. It hides the types of the
/// decoders.
type Subscribe<K, V> = Box<dyn FnOnce(Arc<Shared<K, V>>) -> Subscribed + Send>;

/// What the start of a table's member waits for.
enum Waits {
    ForBroker,
    ForNothing,
}

/// Configures and starts a [`Table`]. Created by [`Table::builder`].
#[must_use = "call `start` or `spawn`"]
pub struct TableBuilder<K, V> {
    config: ConsumerConfig,
    settings: Settings,
    subscribe: Subscribe<K, V>,
    member_builder: Box<dyn FnOnce(ConsumerConfig) -> Builder + Send>,
}

impl<K: Eq + Hash + Send + Sync + 'static, V: Send + Sync + 'static> TableBuilder<K, V> {
    pub(super) fn new(
        config: ConsumerConfig,
        topic: &str,
        (keys, values): (impl Decoder<Output = K>, impl Decoder<Output = V>),
    ) -> Self {
        let mut config = config.without_group();
        config.auto_offset_reset = OffsetReset::Smallest;
        config.new_partitions_reset = OffsetReset::Smallest;
        config.isolation_level = IsolationLevel::ReadCommitted;
        config.fetch_wait_max = config.fetch_wait_max.min(LONGEST_FETCH_WAIT);
        // the id tells the members of one process apart in metrics
        config.consumer_id = config.consumer_id.map(|id| format!("{id}.{topic}"));

        let settings = Settings {
            topic: topic.into(),
            max_bytes: DEFAULT_MAX_BYTES,
            max_load_bytes: None,
            max_staleness: None,
            delete_retention: None,
        };

        let subscription = Subscription::topic(topic).decoder(ChangeDecoder { keys, values });
        let subscribe: Subscribe<K, V> = Box::new(|shared| {
            subscription.handle_batches(BATCH_RECORDS, move || Follower::new(Arc::clone(&shared)))
        });

        Self { config, settings, subscribe, member_builder: Box::new(ConsumerSystem::builder) }
    }

    /// Limits the size of the table's live keys (default 256 MiB). A key counts with its record's key and
    /// value bytes, plus its entry in the map. A table that has caught up and exceeds the limit stops, and
    /// lookups fail with [`TableProblem::Full`]. While it catches up,
    /// [`max_load_bytes`](Self::max_load_bytes) applies instead.
    ///
    /// The count omits the map's spare capacity and what decoding adds, and a table that loads again has two
    /// maps.
    pub fn max_bytes(mut self, bytes: usize) -> Self {
        self.settings.max_bytes = bytes;
        self
    }

    /// Limits the table's size while it loads or catches up. It then also holds keys whose tombstones it has
    /// yet to read, and remembers each deleted key, so that an older value in another partition cannot bring
    /// that key back. At the limit the table stops, and lookups fail with [`TableProblem::Full`].
    ///
    /// The default is twice [`max_bytes`](Self::max_bytes), and at least 64 MiB more. The limit is never
    /// below `max_bytes`.
    pub fn max_load_bytes(mut self, bytes: usize) -> Self {
        self.settings.max_load_bytes = Some(bytes);
        self
    }

    /// Treats a topic that has never existed as an error, even if the configuration has
    /// `troupe.allow.missing.topics=true`. Otherwise that property makes such a table empty, so that a
    /// mistyped name answers every lookup with `None`. The table then only warns. A table that has seen its
    /// topic is always [blocked](TableProblem::Blocked) while that is missing.
    pub fn require_topic(mut self) -> Self {
        self.config.allow_missing_topics = false;
        self
    }

    /// Makes lookups and readiness fail while the table's [staleness](Table::staleness) exceeds `limit`,
    /// which must be at least 5 s. By default, a table answers throughout an outage.
    pub fn max_staleness(mut self, limit: Duration) -> Self {
        self.settings.max_staleness = Some(limit);
        self
    }

    /// States the topic's `delete.retention.ms`, for brokers that do not report it: that needs Kafka 1.1 and
    /// the ACL DescribeConfigs. Otherwise the table assumes Kafka's default of one day, with a warning.
    pub fn delete_retention(mut self, retention: Duration) -> Self {
        self.settings.delete_retention = Some(retention);
        self
    }

    /// Replaces [`ConsumerSystem::builder`], for the testkit.
    #[doc(hidden)]
    pub fn with_member(self, member: impl FnOnce(ConsumerConfig) -> Builder + Send + 'static) -> Self {
        Self { member_builder: Box::new(member), ..self }
    }

    /// Starts the table, and waits until it has every record that the topic holds now. A failure or a dropped
    /// future leaves nothing running.
    ///
    /// # Errors
    /// The errors of [`Table::caught_up`], and [`TableProblem::Ended`] for those of [`Builder::start`].
    pub async fn start(self) -> Result<Table<K, V>, TableError> {
        let table = Box::pin(self.begin(Waits::ForBroker)).await?;
        table.until(|served| served.loaded.is_some()).await?;
        Ok(table)
    }

    /// Starts the table without waiting for any broker, so that the application can serve its probes
    /// meanwhile. Until the table has loaded, its [member](Table::member) is not ready, and lookups fail with
    /// [`TableProblem::Loading`].
    ///
    /// # Errors
    /// [`TableProblem::Ended`] for the errors of [`Builder::spawn`], and if `bootstrap.servers` is not set.
    pub async fn spawn(self) -> Result<Table<K, V>, TableError> {
        Box::pin(self.begin(Waits::ForNothing)).await
    }

    /// Starts the table's member, without waiting for the load.
    async fn begin(self, waits: Waits) -> Result<Table<K, V>, TableError> {
        let Self { config, settings, subscribe, member_builder } = self;
        if let Some(limit) = settings.max_staleness
            && limit < LEAST_STALENESS
        {
            let why = format!(
                "a max_staleness of {limit:?} would expire between two checks; set at least \
                 {LEAST_STALENESS:?}"
            );
            return Err(settings.error(TableProblem::Ended, why));
        }

        // The follower needs the handle of its own member, which exists only after the start.
        let (member_sender, member_receiver) = watch::channel(None);
        let (publisher, served) = watch::channel(Served::new(settings.clone()));
        let loader = Loader::new(&publisher);
        let check_now = Arc::default();
        let shared = Shared {
            settings: settings.clone(),
            loader: Mutex::new(loader),
            served: publisher,
            member: member_receiver,
            check_now: Arc::clone(&check_now),
        };

        let builder = member_builder(config).subscription(subscribe(Arc::new(shared)));
        let started = match waits {
            Waits::ForBroker => builder.start().await,
            Waits::ForNothing => builder.spawn().await,
        };
        let member = started.map_err(|error| settings.error(TableProblem::Ended, error))?;
        member_sender.send_replace(Some(member.clone()));

        // The member must not keep the table alive, because it is the table's drop that shuts the member
        // down.
        let running = Arc::new(Running { member, served, check_now });
        let weak = Arc::downgrade(&running);
        running.member.add_to_status(move |status| {
            if let Some(running) = weak.upgrade() {
                running.served.borrow().add_to(status);
            }
        });

        Ok(Table(running))
    }
}

impl<K, V> fmt::Debug for TableBuilder<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TableBuilder").field("settings", &self.settings).finish_non_exhaustive()
    }
}
