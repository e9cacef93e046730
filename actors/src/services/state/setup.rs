//! What the streams of one subscription with durable state share.

use std::fmt;
use std::sync::{Arc, Mutex, Once, OnceLock, Weak};
use std::time::Duration;

use actix::ArbiterHandle;
use futures_util::future::{BoxFuture, LocalBoxFuture};
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::config::ConsumerConfig;
use kafka_troupe_proto::state::Mark;
use tokio::time::{Instant, sleep};

use super::Changelog;
use super::advice::Problem;
use super::checking::{TopicFacts, Unanswered};
use super::disk::{Copies, Disk};
use super::former_groups::FormerGroups;
use super::last_mark::last_mark;
use super::restore_limits::RestoreLimits;
use super::stores::{KEPT_FOR, Stores};
use crate::base::failure_log::FailureLog;
use crate::base::shared_request::SharedRequest;
use crate::base::sync::lock;
use crate::base::tasks;
use crate::clients::brokers::ClusterClient;
use crate::services::writer::Output;

/// How often the stores are checked for their age and their size.
const SWEEP_INTERVAL: Duration = Duration::from_secs(30);
/// The share of `Changelog::max_bytes` from which the log warns.
const NEARLY_FULL_PERCENT: usize = 80;

/// Waits until a partition has handled the input that exists now. Yields `false` if it is stopped or revoked
/// before.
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
    /// The input, if it has `Subscription::fed_by`.
    pub(crate) fed_topic: Option<Arc<str>>,
    member: OnceLock<Arc<Member>>,
    restore_thread: OnceLock<ArbiterHandle>,
    pub(super) stores: Arc<Stores>,
    /// Set from the member's start if the changelog has a disk.
    pub(super) copies: OnceLock<Copies>,
    pub(super) restore_limits: RestoreLimits,
    pub(super) former_groups: FormerGroups,
    pub(super) log: FailureLog,
    topic_request: SharedRequest<Result<Arc<TopicFacts>, Unanswered>>,
    mark_request: SharedRequest<Result<Option<Mark>, String>>,
    /// The last successful response to `topic_request`.
    known_facts: Mutex<Option<Arc<TopicFacts>>>,
    watching: Once,
}

impl StateSetup {
    pub(crate) fn new(changelog: Changelog, fed_topic: Option<Arc<str>>) -> Self {
        Self {
            stores: Stores::new(changelog.max_bytes - changelog.block_cache_bytes()),
            copies: OnceLock::new(),
            restore_limits: RestoreLimits::new(changelog.max_bytes),
            changelog,
            fed_topic,
            member: OnceLock::new(),
            restore_thread: OnceLock::new(),
            former_groups: FormerGroups::new(),
            log: FailureLog::default(),
            topic_request: SharedRequest::new(Duration::ZERO),
            mark_request: SharedRequest::new(Duration::ZERO),
            known_facts: Mutex::default(),
            watching: Once::new(),
        }
    }

    /// Names the member that has the subscription.
    pub(crate) fn connect(&self, member: Member) {
        self.member.get_or_init(|| Arc::new(member));
    }

    /// Moves all restores from the threads of their streams to this one.
    ///
    /// An allocator keeps freed memory for the thread that has allocated it. So if twelve streams each read a
    /// state and discarded it, the process would keep all twelve, although the restores never held more than
    /// two at once.
    pub(crate) fn set_restore_thread(&self, thread: ArbiterHandle) {
        self.restore_thread.get_or_init(|| thread);
    }

    /// Lets `thread` do all work on the changelog's `disk` but the reads, until it stops or the member has
    /// `ended`.
    #[cfg_attr(not(feature = "state-disk"), expect(dead_code, reason = "only that feature has a disk"))]
    pub(crate) fn start_disk(
        &self,
        disk: Arc<dyn Disk>,
        thread: &ArbiterHandle,
        ended: BoxFuture<'static, ()>,
    ) {
        let (copies, mut jobs) = Copies::new(disk, self.changelog.folder().unwrap_or_default());
        self.copies.get_or_init(|| copies);
        let closing = ClosingStores(Arc::clone(&self.stores));

        let work = async move {
            let _closing = closing;
            tokio::select! {
                biased;
                () = ended => {}
                () = jobs.run() => {}
            }
        };
        tasks::spawn_in(thread, || Box::pin(work));
    }

    pub(super) fn restore_thread(&self) -> Option<&ArbiterHandle> {
        self.restore_thread.get()
    }

    fn member(&self) -> &Arc<Member> {
        self.member.get().expect("a subscription with durable state runs only in a member")
    }

    /// Returns the member, and begins to watch the stores and the changelog on this thread unless that has
    /// begun.
    pub(super) fn start(self: &Arc<Self>) -> Arc<Member> {
        let member = self.member();

        self.watching.call_once(|| {
            tasks::spawn_local(watch_stores(Arc::downgrade(self)));
            tasks::spawn_local(watch_changelog(Arc::downgrade(self), member.config.metadata_max_age));
        });
        Arc::clone(member)
    }

    /// Describes the changelog's topic as it is now. The partitions of one rebalance share the requests.
    pub(super) async fn topic_facts(&self) -> Result<Arc<TopicFacts>, Unanswered> {
        let read = async {
            let facts =
                TopicFacts::read(&self.member().client, &self.changelog.topic, self.fed_topic.as_deref());
            let facts = Arc::new(facts.await?);

            *lock(&self.known_facts) = Some(Arc::clone(&facts));
            Ok(facts)
        };
        self.topic_request.response(Instant::now(), read).await
    }

    /// The last mark of the changelog's partition 0. The partitions of one rebalance share the requests.
    pub(super) async fn mark_of_first_partition(&self) -> Result<Option<Mark>, String> {
        let Member { client, config, .. } = &**self.member();
        let first = TopicPartition::new(Arc::clone(&self.changelog.topic), 0);

        self.mark_request.response(Instant::now(), last_mark(client, config, &first)).await
    }

    /// Describes the changelog's topic as of the last refresh of the metadata.
    pub(super) fn known_facts(&self) -> Option<Arc<TopicFacts>> {
        lock(&self.known_facts).clone()
    }

    /// Whether the input is a fed topic that was compacted at the last refresh of the metadata.
    pub(super) fn is_input_compacted(&self) -> bool {
        self.known_facts().is_some_and(|facts| facts.problem_of_input == Some(Problem::CompactedInput))
    }
}

/// Closes the stores when it is dropped.
struct ClosingStores(Arc<Stores>);

impl Drop for ClosingStores {
    fn drop(&mut self) {
        self.0.close();
    }
}

/// Drops the stores and the copies of partitions that have moved long ago, and warns when the others come
/// near the limit. This begins with the first assignment.
async fn watch_stores(setup: Weak<StateSetup>) {
    let began = Instant::now();
    let mut was_nearly_full = false;

    loop {
        sleep(SWEEP_INTERVAL).await;
        let Some(setup) = setup.upgrade() else { return };
        setup.stores.drop_moved(KEPT_FOR);

        if let Some(copies) = setup.copies.get() {
            // After a long downtime all copies are old, and their partitions may arrive one by one.
            if began.elapsed() >= KEPT_FOR {
                copies.delete_unused(KEPT_FOR, setup.stores.lent_partitions());
            }
            continue;
        }

        let Changelog { topic: changelog, max_bytes, .. } = &setup.changelog;
        let bytes = setup.stores.needed_bytes();
        let is_nearly_full = bytes > max_bytes / 100 * NEARLY_FULL_PERCENT;

        if is_nearly_full && !was_nearly_full {
            tracing::warn!(
                %changelog,
                bytes,
                max_bytes,
                "the member's durable state is near its limit; raise Changelog::max_bytes, or add members"
            );
        }
        was_nearly_full = is_nearly_full;
    }
}

/// Keeps the [known facts](StateSetup::known_facts) current while the member has partitions.
async fn watch_changelog(setup: Weak<StateSetup>, interval: Duration) {
    loop {
        sleep(interval).await;
        let Some(setup) = setup.upgrade() else { return };

        if setup.stores.is_any_lent()
            && let Err(Unanswered { why, .. }) = setup.topic_facts().await
        {
            tracing::debug!(
                changelog = %setup.changelog.topic,
                why,
                "the changelog's settings were not refreshed"
            );
        }
    }
}

impl fmt::Debug for StateSetup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.changelog.fmt(f)
    }
}
