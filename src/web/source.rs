//! The dashboard's data sources.

use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use kafka_troupe_proto::schemas::group::v1::GroupView;
use tokio::time::timeout;

use super::redaction::{Texts, redact};
use crate::ConsumerHandle;
use crate::status::Status;

/// How long to wait for a fresh group view before using the previous one.
const FRESH_VIEW_TIMEOUT: Duration = Duration::from_secs(1);

type Answer = Pin<Box<dyn Future<Output = Option<Observation>> + Send>>;

/// What a system is asked for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Wanted {
    Status,
    /// The status and the group view, which costs requests to the servers.
    Group,
}

/// One sample of a system's state. Create it from a [`Status`].
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Observation {
    /// The status of the system's member, with those of its added members.
    pub status: Status,
    /// The whole group; `None` if it was not requested or is unavailable.
    pub group: Option<GroupView>,
}

impl From<Status> for Observation {
    fn from(status: Status) -> Self {
        Self { status, group: None }
    }
}

/// A system for the dashboard: a [`ConsumerHandle`], or any other provider of a [`Status`].
#[derive(Clone)]
pub struct Source {
    pub(super) cluster: Arc<str>,
    /// Receives operators' actions.
    pub(super) member: Option<ConsumerHandle>,
    observe: Arc<dyn Fn(bool) -> Answer + Send + Sync>,
    has_ended: Arc<AtomicBool>,
}

impl Source {
    /// Creates a source that samples by calling `observe`, whose argument says whether the group view is
    /// wanted. `None` means that the system has shut down, and ends the calls. `cluster` is a label, usually
    /// the servers' address.
    pub fn from_fn<F, Fut>(cluster: &str, observe: F) -> Self
    where
        F: Fn(bool) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Option<Observation>> + Send + 'static,
    {
        Self {
            cluster: cluster.into(),
            member: None,
            observe: Arc::new(move |group| Box::pin(observe(group))),
            has_ended: Arc::default(),
        }
    }

    /// Asks the system, unless it is known to have shut down.
    pub(super) fn observe(&self, wanted: Wanted, texts: Texts) -> Answer {
        if self.has_ended.load(Ordering::Acquire) {
            return Box::pin(std::future::ready(None));
        }

        let answer = (self.observe)(wanted == Wanted::Group);
        let has_ended = Arc::clone(&self.has_ended);

        Box::pin(async move {
            let mut observation = answer.await;
            has_ended.fetch_or(observation.is_none(), Ordering::AcqRel);

            if let Some(observation) = &mut observation
                && texts == Texts::Redacted
            {
                redact(&mut observation.status);
            }
            observation
        })
    }
}

impl fmt::Debug for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Source").field("cluster", &self.cluster).finish_non_exhaustive()
    }
}

impl From<ConsumerHandle> for Source {
    fn from(system: ConsumerHandle) -> Self {
        let config = system.config();
        let cluster = if config.zookeeper().is_some() || config.finds_brokers_in_zookeeper() {
            config.zookeeper_connect.to_string()
        } else {
            config.bootstrap_servers.to_string()
        };

        let member = Some(system.clone());
        let view = Arc::new(LastView::default());

        let source = Self::from_fn(&cluster, move |wants_group| {
            let system = system.clone();
            let view = Arc::clone(&view);

            async move {
                let read = async { if wants_group { view.read(&system).await } else { None } };
                let (status, group) = tokio::join!(system.status(), read);
                Some(Observation { status: status.ok()?, group })
            }
        });
        Self { member, ..source }
    }
}

/// Reads the group in the background, so that a slow read (for example, of a lost broker) does not delay the
/// status.
#[derive(Default)]
struct LastView {
    view: Mutex<Option<GroupView>>,
    is_reading: AtomicBool,
}

impl LastView {
    /// Returns the latest view. Unless a read is under way, it starts one and waits briefly for it.
    async fn read(self: &Arc<Self>, system: &ConsumerHandle) -> Option<GroupView> {
        if !self.is_reading.swap(true, Ordering::AcqRel) {
            let last = Arc::clone(self);
            let system = system.clone();
            let read = tokio::spawn(async move {
                let view = system.group().await.ok();
                *last.view.lock().unwrap_or_else(PoisonError::into_inner) = view;
                last.is_reading.store(false, Ordering::Release);
            });

            // After a timeout the read continues, and a later sample uses its result.
            let _ = timeout(FRESH_VIEW_TIMEOUT, read).await;
        }

        self.view.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}
