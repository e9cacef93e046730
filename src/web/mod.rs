//! Probes, metrics, status and a dashboard of the application's groups, for actix-web (feature `web`) and
//! axum (feature `axum`).
//!
//! ```no_run
//! use kafka_troupe::web::{self, Dashboard};
//!
//! # async fn actix(consumer: kafka_troupe::ConsumerHandle) -> std::io::Result<()> {
//! use actix_web::{App, HttpServer};
//!
//! let dashboard = Dashboard::new([consumer]); // one per process, shared by all workers
//! HttpServer::new(move || App::new().service(web::scope("/troupe", &dashboard)))
//!     .bind("127.0.0.1:8080")?
//!     .run()
//!     .await
//! # }
//! ```
//!
//! ```no_run
//! use kafka_troupe::web::{self, Dashboard};
//!
//! # async fn serve(consumer: kafka_troupe::ConsumerHandle) -> std::io::Result<()> {
//! let app = axum::Router::new().merge(web::router("/troupe", &Dashboard::new([consumer])));
//! axum::serve(tokio::net::TcpListener::bind("127.0.0.1:8080").await?, app).await
//! # }
//! ```
//!
//! The routes are open to everyone unless you use [`Dashboard::with_token`] or
//! [`Dashboard::with_allowed_hosts`], and only with a token do they show the errors of handlers and decoders.
//! They change nothing unless you use [`Dashboard::with_actions`]. Behind a load balancer, use
//! [`Dashboard::with_peers`]. The operations guide describes the
//! [routes](crate::guide::operations#routes) and the [dashboard](crate::guide::operations#dashboard).

mod access;
mod actions;
mod events;
#[cfg(feature = "web")]
mod for_actix_web;
#[cfg(feature = "axum")]
mod for_axum;
mod history;
mod patch;
mod peers;
mod picture;
mod redaction;
mod response;
mod routes;
mod source;

use std::fmt;
use std::hash::{BuildHasher, RandomState};
use std::sync::{Arc, OnceLock};

use actix::prelude::*;

use crate::producer::Producer;
use access::Access;
#[cfg(feature = "web")]
pub use for_actix_web::{probe_scope, scope};
#[cfg(feature = "axum")]
pub use for_axum::{probe_router, router};
use history::{Close, History};
use peers::Directory;
pub use peers::Peers;
use redaction::Texts;
pub use source::{Observation, Source};

/// The state behind the routes: the systems and 30 minutes of their history. Create one per process and clone
/// it.
///
/// It reads the group every 2 s while a page is open, and otherwise every 30 s and after a rebalance. The
/// history takes at most 6 MB per group: 30 minutes of totals, 10 minutes of lag for 2,000 partitions, 300
/// rebalances, 300 membership changes and 200 errors.
///
/// The page loads no external resources, and works under any path. It calls itself stale after 8 s without an
/// event or 3 s without its connection, and recovers by itself. After a shutdown, it looks for a new process
/// every 10 s.
///
/// # What the page shows
///
/// For a member in this process or of a [peer](Self::with_peers), the lag counts from the acknowledged
/// position, and is at most 10 s old. Throughput comes from a sample every 2 s, and the trend from those of
/// the last 16 s. Only for such a member does the page have the actors, and the age of the first
/// unacknowledged record.
///
/// A lag *lasts* if the partition has not reached the end that its log had 10 s ago. The page names the first
/// cause that applies: the partition's state; a saturated handler or shared actor, or a restarting one;
/// records that are delivered and not acknowledged; slow pulling; a quota that has throttled a fetch in the
/// last 10 s; a saturated fetcher or a slow broker.
///
/// Another member's partition is at a *standstill* if it has lag while its commit, or in a share group its
/// start offset, does not move. The page waits for twice the usual interval between its commits, at least
/// 10 s and at most 90 s, and for 90 s if the interval is unknown. A member that never commits to Kafka or
/// ZooKeeper is always flagged. The times of a lasting lag and of a standstill both grow by the delay of a
/// retry topic or a delayed topic.
///
/// The members' labels A, B and C follow the order of their ids. They are the same on all replicas, but can
/// change when a member joins or leaves.
#[derive(Clone)]
pub struct Dashboard {
    histories: Arc<Histories>,
    /// A random id, by which this dashboard recognises itself among its peers.
    process: Arc<str>,
    sources: Arc<[Source]>,
    producers: Arc<[Producer]>,
    access: Access,
    peers: Option<Arc<Directory>>,
}

/// The histories of a dashboard and its clones. Clones with and without a token show different texts, so
/// each kind has its own, which starts when it is first needed.
#[derive(Default)]
struct Histories {
    with_all_texts: OnceLock<Addr<History>>,
    redacted: OnceLock<Addr<History>>,
}

impl Dashboard {
    /// Shows `systems`, which are `ConsumerHandle`s or other [`Source`]s. Sampling starts when the routes are
    /// mounted.
    ///
    /// Sampling runs on a thread of its own, so a handler that blocks cannot delay it. In a test whose clock
    /// is paused, it runs on the mounting thread and follows that clock.
    pub fn new<S: Into<Source>>(systems: impl IntoIterator<Item = S>) -> Self {
        Self {
            histories: Arc::default(),
            process: format!("{:016x}", RandomState::new().hash_one(())).into(),
            sources: systems.into_iter().map(Into::into).collect(),
            producers: Arc::default(),
            access: Access::default(),
            peers: None,
        }
    }

    /// Serves the probes and metrics of a process that has no member. There is no group to show, so the page
    /// redirects to `/healthz`.
    pub fn of_producers(producers: impl IntoIterator<Item = Producer>) -> Self {
        Self::new::<Source>([]).with_producers(producers)
    }

    /// Adds `producers` to the probes and the metrics, but not to the page. The dashboard keeps their
    /// handles, so end them with [`Producer::close`].
    #[must_use]
    pub fn with_producers(self, producers: impl IntoIterator<Item = Producer>) -> Self {
        Self { producers: self.producers.iter().cloned().chain(producers).collect(), ..self }
    }

    /// Stops sampling and disconnects open pages. Call this before you stop the server, which would wait for
    /// them.
    ///
    /// Pages are also disconnected when all members have shut down or, on Linux, at SIGINT or SIGTERM.
    pub fn close(&self) {
        // A server may mount the routes later, in a worker that is still starting.
        self.history();

        let Histories { with_all_texts, redacted } = &*self.histories;
        for history in [with_all_texts, redacted].into_iter().filter_map(OnceLock::get) {
            history.do_send(Close);
        }
    }

    /// The history with the texts that this dashboard's readers get. The first call starts it.
    fn history(&self) -> &Addr<History> {
        let texts = self.access.texts();
        let history = match texts {
            Texts::All => &self.histories.with_all_texts,
            Texts::Redacted => &self.histories.redacted,
        };

        history.get_or_init(|| History::new(self.sources.to_vec(), Arc::clone(&self.process), texts).spawn())
    }

    /// A copy that admits no request, so that its probes report no details.
    fn without_details(&self) -> Self {
        Self { access: Access::nobody(), ..self.clone() }
    }
}

impl fmt::Debug for Dashboard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Dashboard").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
