//! Passes a preview or an action on to the peer whose member owns the partition.
//!
//! The peers' reports name the owner. The owner checks the operator's token again, and passes nothing on
//! itself.

use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use http::header::AUTHORIZATION;
use http::{Method, StatusCode};
use kafka_troupe_actors::RemoteDashboard;
use serde_json::Value;
use tokio::time::timeout;

use super::{Operation, Query};
use crate::web::Dashboard;
use crate::web::history::GetPeers;
use crate::web::peers::{PASSED_ON, PassedRequest, PeerClient, Reached};
use crate::web::picture::GroupReport;
use crate::web::response::{Response, error, json};
use crate::web::routes::Request;

/// How long to wait for the history actor to return the peers' reports that it has fetched for an open page.
/// A source may keep that actor's thread busy.
const KNOWN_REPORTS_TIMEOUT: Duration = Duration::from_millis(500);

/// A peer that has the partition of a query.
struct Owner {
    dashboard: RemoteDashboard,
    group: String,
    cluster: String,
    /// When it claimed the partition, in epoch milliseconds.
    since: Option<i64>,
}

/// Returns the owner's response. `None` if the request is not passed on, or no peer reports the partition.
pub(super) async fn pass_on(
    operation: Operation,
    query: &Query,
    dashboard: &Dashboard,
    request: &Request,
) -> Option<Response> {
    if request.headers().contains_key(PASSED_ON) {
        return None;
    }

    let owners = find_owners(query, dashboard, &dashboard.peer_client()?).await;
    // The latest claim wins, because a member that has lost its session may still report the partition.
    let owner = owners.iter().max_by_key(|owner| owner.since)?;
    if owners.iter().any(|other| other.group != owner.group || other.cluster != owner.cluster) {
        let why =
            format!("several groups of the peers read {}; add `group` and `cluster`", query.partition());
        return Some(error(StatusCode::BAD_REQUEST, &why));
    }

    let passed = PassedRequest {
        method: if operation.is_action() { Method::POST } else { Method::GET },
        route: format!("actions/{}?{}", operation.name(), serde_urlencoded::to_string(query).ok()?),
        authorization: request.headers().get(AUTHORIZATION)?.clone(),
    };

    match passed.send_to(&owner.dashboard).await {
        // This process has admitted the request, so the error names the peer whose settings differ.
        Ok(mut response) if response.status == StatusCode::FORBIDDEN => {
            let owner = owner.dashboard.name();
            let why = response.body.get("error").and_then(Value::as_str).unwrap_or("HTTP 403");
            let why = format!("the owner's dashboard at {owner} has refused the request: {why}");

            response.body.insert("error".to_owned(), why.into());
            Some(json(response.status, &response.body))
        }
        Ok(response) => Some(json(response.status, &response.body)),
        Err(why) => {
            let owner = owner.dashboard.name();
            let why = format!(
                "the owner's dashboard at {owner} has not confirmed the request: {why}; look at the \
                 partition before you repeat it"
            );
            Some(error(StatusCode::SERVICE_UNAVAILABLE, &why))
        }
    }
}

/// The peers that report the query's partition. The reports of an open page are used if they settle the
/// question; otherwise the peers are asked.
async fn find_owners(query: &Query, dashboard: &Dashboard, peers: &PeerClient) -> Vec<Owner> {
    // With both `group` and `cluster`, no second group can match, so the first owner is enough.
    let names_one_group = query.group.is_some() && query.cluster.is_some();

    if names_one_group
        && let Ok(Ok(known)) = timeout(KNOWN_REPORTS_TIMEOUT, dashboard.history().send(GetPeers)).await
    {
        let owners = Vec::from_iter(known.iter().flat_map(|peer| owners_in(peer, query)));
        if !owners.is_empty() {
            return owners;
        }
    }

    let dashboards = peers.dashboards().await.unwrap_or_default();
    let mut answers = FuturesUnordered::from_iter(dashboards.into_iter().map(|peer| peers.ask(peer)));
    let mut owners = Vec::new();

    while let Some(answer) = answers.next().await {
        let other = answer.iter().filter(|peer| peer.report.process != *dashboard.process);
        owners.extend(other.flat_map(|peer| owners_in(peer, query)));
        if names_one_group && !owners.is_empty() {
            break;
        }
    }
    owners
}

fn owners_in(peer: &Reached, query: &Query) -> Vec<Owner> {
    let owner = |group: &GroupReport| {
        let is_named =
            |wanted: &Option<String>, name: &str| wanted.as_ref().is_none_or(|wanted| wanted == name);
        if !is_named(&query.group, &group.group) || !is_named(&query.cluster, &group.cluster) {
            return None;
        }

        let partition = group.topics.get(&query.topic)?.get(&query.partition)?;
        let has_record = match (&partition.share, &query.member) {
            (None, _) => true,
            (Some(_), Some(member)) => group.members.contains_key(member),
            (Some(_), None) => query.offset.is_none() || partition.stands_at == query.offset,
        };

        has_record.then(|| Owner {
            dashboard: peer.dashboard.clone(),
            group: group.group.clone(),
            cluster: group.cluster.clone(),
            since: partition.since,
        })
    };

    peer.report.groups.iter().filter_map(owner).collect()
}
