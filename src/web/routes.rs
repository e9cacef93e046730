//! The HTTP handlers.

use std::sync::Arc;
use std::time::Duration;

use actix::Addr;
use actix_web::body::BoxBody;
use actix_web::dev::{ServiceRequest, ServiceResponse};
use actix_web::http::header::{self, Accept, Header, Quality};
use actix_web::middleware::{DefaultHeaders, Next, from_fn};
use actix_web::web::{self, Data, Query};
use actix_web::{HttpRequest, HttpResponse, Route, Scope, guard};
use futures_util::future::join_all;
use kafka_troupe_proto::health::Health;
use prost::Message;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::Dashboard;
use super::access::Access;
use super::events::events;
use super::history::{History, Samples};
use super::source::{Observation, Source};
use crate::metrics::{CONTENT_TYPE, render_with};

/// Forbids external resources, inline code, form submission and framing by other origins.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
                      base-uri 'none'; form-action 'none'; frame-ancestors 'self'";

/// A system that does not respond within this time counts as ended.
const TIMEOUT: Duration = Duration::from_secs(5);

const PROTOBUF: &str = "application/x-protobuf";

/// The files of the page, by name and type.
pub(super) const FILES: [(&str, &str, &str); 10] = [
    ("", "text/html; charset=utf-8", include_str!("page/index.html")),
    ("style.css", "text/css; charset=utf-8", include_str!("page/style.css")),
    ("lists.css", "text/css; charset=utf-8", include_str!("page/lists.css")),
    ("icon.svg", "image/svg+xml", include_str!("page/icon.svg")),
    ("page.js", "text/javascript; charset=utf-8", include_str!("page/page.js")),
    ("dom.js", "text/javascript; charset=utf-8", include_str!("page/dom.js")),
    ("live.js", "text/javascript; charset=utf-8", include_str!("page/live.js")),
    ("partitions.js", "text/javascript; charset=utf-8", include_str!("page/partitions.js")),
    ("plots.js", "text/javascript; charset=utf-8", include_str!("page/plots.js")),
    ("lists.js", "text/javascript; charset=utf-8", include_str!("page/lists.js")),
];

pub(super) fn scope(path: &str, Dashboard { history, sources, access }: Dashboard) -> Scope {
    let path = path.trim_end_matches('/');
    // a relative redirect also works behind a proxy that strips a prefix
    let below = format!("{}/", path.rsplit('/').next().unwrap_or_default());
    let mut routes = web::scope("").wrap(from_fn(admit));
    for (name, kind, text) in FILES {
        let file = move || async move { HttpResponse::Ok().content_type(kind).body(text) };
        routes = routes.route(&format!("/{name}"), get().to(file));
    }
    let routes = routes
        .route("/metrics", get().to(metrics))
        .route("/status", get().to(status))
        .route("/group", get().to(group))
        .route("/history", get().to(samples))
        .route("/events", get().to(events));
    let routes = probes(access).service(routes).wrap(headers());
    let scope = web::scope(path).app_data(Data::new(history)).app_data(Data::from(sources));
    if path.is_empty() {
        return scope.service(routes);
    }
    let moved = move || {
        let there = (header::LOCATION, below.clone());
        async move { HttpResponse::TemporaryRedirect().insert_header(there).finish() }
    };
    scope.route("", get().to(moved)).service(routes)
}

pub(super) fn probe_scope(path: &str, sources: Arc<[Source]>) -> Scope {
    let probes = probes(Access::nobody()).wrap(headers());
    web::scope(path.trim_end_matches('/')).app_data(Data::from(sources)).service(probes)
}

/// The probes respond to everyone, because an orchestrator sends no token and uses an IP address as the host.
fn probes(access: Access) -> Scope {
    web::scope("")
        .app_data(Data::new(access))
        .route("/healthz", get().to(readiness))
        .route("/readyz", get().to(readiness))
        .route("/livez", get().to(liveness))
}

async fn admit(
    access: Data<Access>,
    request: ServiceRequest,
    next: Next<BoxBody>,
) -> actix_web::Result<ServiceResponse> {
    match access.refusal(request.request()) {
        Some(refusal) => Ok(request.into_response(refusal)),
        None => next.call(request).await,
    }
}

/// Accepts GET, and HEAD because some probes use it.
fn get() -> Route {
    web::route().guard(guard::Any(guard::Get()).or(guard::Head()))
}

fn headers() -> DefaultHeaders {
    DefaultHeaders::new()
        .add((header::CONTENT_SECURITY_POLICY, POLICY))
        .add((header::X_CONTENT_TYPE_OPTIONS, "nosniff"))
        .add((header::REFERRER_POLICY, "no-referrer"))
        .add((header::CACHE_CONTROL, "no-store"))
}

async fn readiness(sources: Data<[Source]>, access: Data<Access>, request: HttpRequest) -> HttpResponse {
    health(&sources, Health::is_ready, access.refusal(&request).is_none()).await
}

async fn liveness(sources: Data<[Source]>, access: Data<Access>, request: HttpRequest) -> HttpResponse {
    health(&sources, Health::is_live, access.refusal(&request).is_none()).await
}

/// 200 when all systems are `well`. The details include handlers' errors, which may quote records.
async fn health(sources: &[Source], well: impl Fn(&Health) -> bool, with_details: bool) -> HttpResponse {
    let systems = observe_all(sources).await;
    let all: Vec<_> = systems
        .iter()
        .map(|system| match system {
            Some(system) => {
                (Health::of(&system.status), system.status.group.as_str(), system.status.consumer_id.as_str())
            }
            None => (Health::Ended, "", ""),
        })
        .collect();
    let is_well = !all.is_empty() && all.iter().all(|(health, ..)| well(health));
    let systems = all.iter().map(|(health, group, consumer_id)| {
        let why = if let Health::Failing { why } = health { why.as_slice() } else { &[] };
        json!({ "group": group, "consumer_id": consumer_id, "health": health.as_str(), "why": why })
    });
    let mut body = json!({ "well": is_well });
    if with_details {
        body["systems"] = systems.collect();
    }
    let mut answer = if is_well { HttpResponse::Ok() } else { HttpResponse::ServiceUnavailable() };
    answer.json(body)
}

/// A system that has shut down has no series.
async fn metrics(sources: Data<[Source]>) -> HttpResponse {
    let systems = observe_all(&sources).await.into_iter().flatten();
    let (snapshots, details): (Vec<_>, Vec<_>) = systems.map(|it| (it.status, it.details)).unzip();
    HttpResponse::Ok().content_type(CONTENT_TYPE).body(render_with(&snapshots, &details.concat()))
}

/// The query of `/status` and `/group`.
#[derive(Deserialize)]
struct SystemQuery {
    /// An index into the dashboard's systems.
    #[serde(default)]
    system: usize,
}

/// The query of `/history`.
#[derive(Deserialize)]
struct HistoryQuery {
    /// The group's key in the `picture` event.
    #[serde(default)]
    group: usize,
    topic: Option<String>,
    partition: Option<i32>,
}

/// Asks from the server's worker: the application may keep the thread of [`History`] busy.
async fn observe(source: &Source, group: bool) -> Option<Observation> {
    tokio::time::timeout(TIMEOUT, source.observe(group)).await.ok().flatten()
}

async fn observe_all(sources: &[Source]) -> Vec<Option<Observation>> {
    join_all(sources.iter().map(|source| observe(source, false))).await
}

async fn status(sources: Data<[Source]>, which: Query<SystemQuery>, request: HttpRequest) -> HttpResponse {
    let Some(source) = sources.get(which.system) else { return unknown(&which) };
    let status = observe(source, false).await.map(|system| system.status);
    message(&request, status, "the system has shut down or is not responding")
}

async fn group(sources: Data<[Source]>, which: Query<SystemQuery>, request: HttpRequest) -> HttpResponse {
    let Some(source) = sources.get(which.system) else { return unknown(&which) };
    message(&request, observe(source, true).await.and_then(|system| system.group), "the group cannot be read")
}

/// Responds with Protobuf if the client prefers it, and otherwise with JSON.
fn message(request: &HttpRequest, message: Option<impl Message + Serialize>, missing: &str) -> HttpResponse {
    let Some(message) = message else {
        return HttpResponse::ServiceUnavailable().json(json!({ "error": missing }));
    };
    let mut accept = Accept::parse(request).unwrap_or_else(|_| Accept::star());
    accept.0.retain(|range| range.quality > Quality::ZERO);
    let ranked = accept.ranked();
    let wanted = |kind: &str| ranked.iter().position(|range| range.essence_str() == kind);
    match (wanted(PROTOBUF), wanted("application/json")) {
        (Some(protobuf), json) if json.is_none_or(|json| protobuf < json) => {
            HttpResponse::Ok().content_type(PROTOBUF).body(message.encode_to_vec())
        }
        _ => HttpResponse::Ok().json(message),
    }
}

fn unknown(which: &SystemQuery) -> HttpResponse {
    HttpResponse::NotFound().json(json!({ "error": format!("there is no system {}", which.system) }))
}

async fn samples(history: Data<Addr<History>>, Query(of): Query<HistoryQuery>) -> HttpResponse {
    let asked = Samples { key: of.group.to_string(), partition: of.topic.zip(of.partition) };
    match history.send(asked).await {
        Ok(Some(samples)) => HttpResponse::Ok().json(samples),
        Ok(None) => {
            HttpResponse::NotFound().json(json!({ "error": format!("there is no group {}", of.group) }))
        }
        Err(_) => HttpResponse::ServiceUnavailable().json(json!({ "error": "the dashboard has ended" })),
    }
}
