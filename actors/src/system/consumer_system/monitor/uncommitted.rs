//! Reports a member that acknowledges records and never commits, so that each start repeats them all.
//!
//! Settings for rdkafka often have `enable.auto.commit=false`, because its loops commit by hand. A handler
//! that takes over those settings commits nothing. The user has chosen this, so the member stays ready.

use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use tokio::time::Instant;

use super::Ctx;
use crate::data::registry::OwnedPartition;
use crate::system::consumer_system::claiming::Claiming;
use crate::system::consumer_system::life::Life;

const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// How long an application may take until its first commit.
const FIRST_COMMIT_WITHIN: Duration = Duration::from_secs(300);

const ADVICE: &str = "the member has acknowledged records and never committed, so its next start repeats \
                      them; remove enable.auto.commit=false, or call commit";

#[derive(Clone, Copy, Default)]
pub(super) enum Uncommitted {
    /// No record is acknowledged yet.
    #[default]
    Nothing,
    /// Records have been acknowledged since then.
    Since { first: Instant, is_logged: bool },
    /// The application takes care of its offsets.
    Attended,
}

impl Uncommitted {
    pub(super) fn watch(claiming: Arc<Claiming>, ctx: &mut Ctx) {
        if claiming.commits_automatically() {
            return;
        }

        ctx.run_interval(CHECK_INTERVAL, move |system, _| {
            let uncommitted = &mut system.monitor.uncommitted;
            uncommitted.update(&claiming, system.stop_guard.life());

            if let Self::Since { first, is_logged } = uncommitted
                && first.elapsed() >= FIRST_COMMIT_WITHIN
                && !*is_logged
            {
                tracing::warn!("{ADVICE}");
                *is_logged = true;
            }
        });
    }

    /// Brings the state up to date with the claims and the committer.
    pub(super) fn update(&mut self, claiming: &Claiming, life: &Life) {
        let claims = claiming.registry.all();
        let is_attended = claiming.commits_automatically()
            || claiming.inherited.has_requested_commit()
            || life.is_job()
            || claims.iter().any(|claim| stores_own_offset(claim));

        if is_attended {
            *self = Self::Attended;
        } else if matches!(self, Self::Nothing) && claims.iter().any(|claim| has_acknowledged(claim)) {
            *self = Self::Since { first: Instant::now(), is_logged: false };
        }
    }

    /// For how long records have been acknowledged without any commit, once that is too long.
    pub(super) fn overdue(&self) -> Option<Duration> {
        let Self::Since { first, .. } = self else { return None };
        Some(first.elapsed()).filter(|waited| *waited >= FIRST_COMMIT_WITHIN)
    }

    /// Logs the repeat that follows a shutdown, unless `on_revoked` or a listener has just committed.
    pub(super) fn log_at_end(&self, claiming: &Claiming) {
        if matches!(self, Self::Since { .. }) && !claiming.inherited.has_requested_commit() {
            tracing::warn!("{ADVICE}");
        }
    }
}

fn stores_own_offset(claim: &OwnedPartition) -> bool {
    claim.settings.declaration.stores_offsets() || claim.start.has_supplied_offset()
}

fn has_acknowledged(claim: &OwnedPartition) -> bool {
    let first = claim.read_epoch().from;
    first >= 0 && claim.positions.handled() > first
}
