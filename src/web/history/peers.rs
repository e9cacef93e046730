//! Keeps the latest report of each peer while a page is open.
//!
//! A round asks all peers at once, and nothing waits for it. A peer has at most one request in flight, so a
//! slow one is simply asked less often.

use std::collections::BTreeMap;
use std::sync::Arc;

use actix::prelude::*;
use kafka_troupe_actors::RemoteDashboard;
use tokio::time::Instant;

use super::{EVERY, History};
use crate::web::peers::{PeerClient, Reached, Unresolved};
use crate::web::picture::{PeerAnswer, PeerState};

#[derive(Default)]
pub(super) struct PeerWatch {
    /// `None` while no page with peers is open.
    client: Option<PeerClient>,
    /// By name.
    peers: BTreeMap<String, Peer>,
    /// Set while the lookup of the peers' addresses fails. The former addresses are still asked.
    unresolved: Option<Unresolved>,
    is_resolving: bool,
    last_round: Option<Instant>,
}

struct Peer {
    dashboard: RemoteDashboard,
    is_asked: bool,
    /// `None` until the first response.
    answer: Option<Result<Reached, String>>,
}

impl PeerWatch {
    /// Notes that a page has been opened. Only the first page causes requests.
    pub(super) fn watch(&mut self, client: PeerClient, ctx: &mut Context<History>) {
        if self.client.replace(client).is_none() {
            self.ask_all(ctx);
        }
    }

    /// Notes that no page is open. The reports would be outdated when the next one opens.
    pub(super) fn stop_watching(&mut self) {
        self.client = None;
        self.unresolved = None;
        self.peers.values_mut().for_each(|peer| peer.answer = None);
    }

    /// Begins a round, unless one has just begun.
    pub(super) fn ask_all(&mut self, ctx: &mut Context<History>) {
        let Some(client) = self.client.clone() else { return };
        if self.last_round.is_some_and(|began| began.elapsed() < EVERY / 2) {
            return;
        }
        self.last_round = Some(Instant::now());

        // The known peers are asked before the lookup, so that a name server that hangs does not freeze the
        // reports.
        self.ask_known(ctx);
        if self.is_resolving {
            return;
        }

        self.is_resolving = true;
        let lookup = fut::wrap_future(async move { client.dashboards().await });
        ctx.spawn(lookup.map(|found, history: &mut History, ctx| {
            history.peers.note_addresses(found, ctx);
            history.publish_soon(ctx);
        }));
    }

    fn note_addresses(
        &mut self,
        found: Result<Vec<RemoteDashboard>, Unresolved>,
        ctx: &mut Context<History>,
    ) {
        self.is_resolving = false;
        let dashboards = match found {
            Ok(dashboards) => dashboards,
            Err(unresolved) => {
                self.unresolved = Some(unresolved);
                return;
            }
        };
        self.unresolved = None;

        let found =
            BTreeMap::from_iter(dashboards.into_iter().map(|dashboard| (dashboard.name(), dashboard)));
        self.peers.retain(|name, _| found.contains_key(name));

        for (name, dashboard) in found {
            if !self.peers.contains_key(&name) {
                self.peers.insert(name.clone(), Peer { dashboard, is_asked: false, answer: None });
                self.ask(name, ctx);
            }
        }
    }

    fn ask_known(&mut self, ctx: &mut Context<History>) {
        for name in Vec::from_iter(self.peers.keys().cloned()) {
            self.ask(name, ctx);
        }
    }

    fn ask(&mut self, name: String, ctx: &mut Context<History>) {
        let (Some(client), Some(peer)) = (self.client.clone(), self.peers.get_mut(&name)) else { return };
        if peer.is_asked {
            return;
        }
        peer.is_asked = true;

        let dashboard = peer.dashboard.clone();
        let answer = fut::wrap_future(async move { client.ask(dashboard).await });
        ctx.spawn(answer.map(move |answer, history: &mut History, ctx| {
            history.peers.note_answer(&name, answer);
            history.publish_soon(ctx);
        }));
    }

    fn note_answer(&mut self, name: &str, answer: Result<Reached, String>) {
        let Some(peer) = self.peers.get_mut(name) else { return };
        peer.is_asked = false;

        if self.client.is_some() {
            peer.answer = Some(answer);
        }
    }

    /// The peers that have reported, without this `process`.
    pub(super) fn reached(&self, process: &str) -> Vec<Reached> {
        let reached = self.peers.values().filter_map(|peer| peer.answer.as_ref()?.as_ref().ok());
        reached.filter(|peer| peer.report.process != process).cloned().collect()
    }

    /// What each peer has answered. `None` without peers.
    pub(super) fn answers(&self) -> Option<Vec<PeerAnswer>> {
        self.client.as_ref()?;

        let answer = |(name, peer): (&String, &Peer)| {
            let state = match &peer.answer {
                None => PeerState::Pending,
                Some(Ok(reached)) => PeerState::Reported(Arc::clone(&reached.report)),
                Some(Err(why)) => PeerState::Unknown(why.clone()),
            };
            PeerAnswer { name: name.clone(), state }
        };

        let mut answers = Vec::from_iter(self.peers.iter().map(answer));
        if let Some(Unresolved { name, why }) = &self.unresolved {
            answers.push(PeerAnswer { name: name.clone(), state: PeerState::Unknown(why.clone()) });
        }
        Some(answers)
    }
}
