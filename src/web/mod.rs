//! An actix-web scope with probes, metrics, status and a dashboard of the application's groups (feature `web`).
//!
//! ```no_run
//! use actix_web::{App, HttpServer};
//! use kafka_troupe::web::{self, Dashboard};
//!
//! # async fn serve(consumer: kafka_troupe::ConsumerHandle) -> std::io::Result<()> {
//! let dashboard = Dashboard::new([consumer]); // one per process, shared by all workers
//! HttpServer::new(move || App::new().service(web::scope("/troupe", &dashboard)))
//!     .bind("127.0.0.1:8080")?
//!     .run()
//!     .await
//! # }
//! ```
//!
//! The scope is open to everyone unless you use [`Dashboard::with_token`] or [`Dashboard::with_allowed_hosts`].
//! The operations guide describes its [routes](crate::observing#routes) and the
//! [dashboard](crate::observing#dashboard).

mod access;
mod events;
mod history;
mod patch;
mod picture;
mod routes;
mod source;

use std::fmt;
use std::sync::Arc;

use actix::prelude::*;
use actix_web::Scope;

use access::Access;
use history::{Close, History};
pub use source::{Observation, Source};

/// The state behind [`scope`]: the systems and 30 minutes of their history. Create one per process and clone it.
#[derive(Clone)]
pub struct Dashboard {
    history: Addr<History>,
    sources: Arc<[Source]>,
    access: Access,
}

impl Dashboard {
    /// Starts sampling `systems`, which are `ConsumerHandle`s or other [`Source`]s.
    ///
    /// # Panics
    /// Outside an actix System.
    pub fn new<S: Into<Source>>(systems: impl IntoIterator<Item = S>) -> Self {
        let sources: Arc<[Source]> = systems.into_iter().map(Into::into).collect();
        Self { history: History::new(sources.to_vec()).start(), sources, access: Access::default() }
    }

    /// Stops sampling and disconnects open pages. Call this before you stop the server, which would wait for them.
    pub fn close(&self) {
        self.history.do_send(Close);
    }
}

impl fmt::Debug for Dashboard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Dashboard").finish_non_exhaustive()
    }
}

/// Builds the routes under `path`, such as `/troupe`, or `""` for the server's root.
pub fn scope(path: &str, dashboard: &Dashboard) -> Scope {
    routes::scope(path, dashboard.clone())
}

/// Builds only `/livez`, `/readyz` and `/healthz` under `path`. They need no token and report no names or reasons.
pub fn probe_scope(path: &str, dashboard: &Dashboard) -> Scope {
    routes::probe_scope(path, Arc::clone(&dashboard.sources))
}

#[cfg(test)]
mod tests;
