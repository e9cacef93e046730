//! The HTTP handlers, which both servers share.

use std::time::Duration;

use futures_util::future::join_all;
use http::header::{ACCEPT, LOCATION};
use http::{HeaderValue, StatusCode};
use kafka_troupe_proto::health::Health;
use prost::Message;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::Dashboard;
use super::access::{REQUESTED_WITH, without_login_dialog};
use super::actions::{OPERATIONS, Operation};
use super::events::events;
use super::history::{GetReport, Samples};
use super::peers::REPORT_ROUTE;
use super::redaction::Texts;
use super::response::{Body, JSON, Response, error, json, ok, response};
use super::source::{Observation, Source, Wanted};
use crate::metrics::{CONTENT_TYPE, render};
use crate::status::{Status, StatusSnapshot};

const PAGE: &str = "index.html";
/// The place of the page in [`FILES`].
const PAGE_INDEX: usize = 0;

/// A system that does not respond within this time counts as ended.
const TIMEOUT: Duration = Duration::from_secs(5);

const PROTOBUF: &str = "application/x-protobuf";

/// The name, the content type and the text of each file of the page.
pub(super) const FILES: [(&str, &str, &str); 25] = [
    (PAGE, "text/html; charset=utf-8", include_str!("page/index.html")),
    ("style.css", "text/css; charset=utf-8", include_str!("page/style.css")),
    ("lists.css", "text/css; charset=utf-8", include_str!("page/lists.css")),
    ("diagram.css", "text/css; charset=utf-8", include_str!("page/diagram.css")),
    ("icon.svg", "image/svg+xml", include_str!("page/icon.svg")),
    ("page.js", "text/javascript; charset=utf-8", include_str!("page/page.js")),
    ("attention.js", "text/javascript; charset=utf-8", include_str!("page/attention.js")),
    ("bottlenecks.js", "text/javascript; charset=utf-8", include_str!("page/bottlenecks.js")),
    ("dom.js", "text/javascript; charset=utf-8", include_str!("page/dom.js")),
    ("live.js", "text/javascript; charset=utf-8", include_str!("page/live.js")),
    ("partitions.js", "text/javascript; charset=utf-8", include_str!("page/partitions.js")),
    ("plots.js", "text/javascript; charset=utf-8", include_str!("page/plots.js")),
    ("lists.js", "text/javascript; charset=utf-8", include_str!("page/lists.js")),
    ("diagram.js", "text/javascript; charset=utf-8", include_str!("page/diagram.js")),
    ("durable.js", "text/javascript; charset=utf-8", include_str!("page/durable.js")),
    ("share.js", "text/javascript; charset=utf-8", include_str!("page/share.js")),
    ("actions.js", "text/javascript; charset=utf-8", include_str!("page/actions.js")),
    ("card.js", "text/javascript; charset=utf-8", include_str!("page/card.js")),
    ("cards.js", "text/javascript; charset=utf-8", include_str!("page/cards.js")),
    ("choices.js", "text/javascript; charset=utf-8", include_str!("page/choices.js")),
    ("pauses.js", "text/javascript; charset=utf-8", include_str!("page/pauses.js")),
    ("preview.js", "text/javascript; charset=utf-8", include_str!("page/preview.js")),
    ("requests.js", "text/javascript; charset=utf-8", include_str!("page/requests.js")),
    ("steady.js", "text/javascript; charset=utf-8", include_str!("page/steady.js")),
    ("unlocking.js", "text/javascript; charset=utf-8", include_str!("page/unlocking.js")),
];

pub(super) type Request = http::Request<()>;

/// What a request asks for.
#[derive(Clone)]
pub(super) enum Route {
    /// A redirect to the page. It is relative, so that it also works behind a proxy that strips a prefix.
    Redirect(String),
    /// The page, at the path that ends with a slash.
    Root,
    /// An index into [`FILES`].
    File(usize),
    /// A probe, with the test that every system and producer must pass.
    Probe(fn(&Health) -> bool),
    Metrics,
    Status,
    Group,
    History,
    Events,
    /// What this process tells its peers.
    Report,
    Operation(Operation),
}

/// A route at its place.
pub(super) struct Mounted {
    /// What follows the dashboard's path, such as `/metrics`.
    pub(super) subpath: String,
    pub(super) route: Route,
}

impl Mounted {
    fn at(name: &str, route: Route) -> Self {
        Self { subpath: format!("/{name}"), route }
    }
}

/// All routes of a dashboard that is mounted at `path`. This starts its sampling.
pub(super) fn all(path: &str, dashboard: &Dashboard) -> Vec<Mounted> {
    dashboard.history();

    let mut routes = vec![
        Mounted::at("", Route::Root),
        Mounted::at("metrics", Route::Metrics),
        Mounted::at("status", Route::Status),
        Mounted::at("group", Route::Group),
        Mounted::at("history", Route::History),
        Mounted::at("events", Route::Events),
        Mounted::at(REPORT_ROUTE, Route::Report),
    ];
    for (index, (name, ..)) in FILES.iter().enumerate() {
        routes.push(Mounted::at(name, Route::File(index)));
    }
    routes.extend(probes());

    // `/ops/troupe` redirects to `troupe/`.
    if let Some(last_segment) = path.rsplit('/').find(|segment| !segment.is_empty()) {
        routes.push(Mounted { subpath: String::new(), route: Route::Redirect(format!("{last_segment}/")) });
    }

    if dashboard.access.has_actions() {
        for (name, operation) in OPERATIONS {
            routes.push(Mounted::at(&format!("actions/{name}"), Route::Operation(operation)));
        }
    }

    routes
}

pub(super) fn probes() -> Vec<Mounted> {
    vec![
        Mounted::at("healthz", Route::Probe(Health::is_ready)),
        Mounted::at("readyz", Route::Probe(Health::is_ready)),
        Mounted::at("livez", Route::Probe(Health::is_live)),
    ]
}

impl Route {
    /// Whether the route answers POST. All others answer GET and HEAD.
    pub(super) fn is_post(&self) -> bool {
        matches!(self, Self::Operation(operation) if operation.is_action())
    }

    pub(super) async fn respond(self, dashboard: Dashboard, request: Request) -> Response {
        let path = request.uri().path();
        let refusal = dashboard.access.refusal(&request);
        let has_only_producers = dashboard.sources.is_empty() && !dashboard.producers.is_empty();

        match (self, refusal) {
            // Probes respond to everyone, because an orchestrator sends no token and uses an IP address as
            // the host.
            (Self::Probe(is_well), refusal) => health(&dashboard, is_well, refusal.is_none()).await,
            (Self::Redirect(to), _) => redirect(&to),
            // Operations have a token of their own.
            (Self::Operation(operation), _) => operation.respond(&dashboard, &request).await,
            // axum's `nest` serves the root without its slash, where the page's relative links would break.
            (Self::Root, _) if !path.ends_with('/') => {
                let last_segment = path.rsplit('/').next().unwrap_or_default();
                redirect(&format!("./{last_segment}/{PAGE}"))
            }

            (_, Some(refusal)) if request.headers().contains_key(REQUESTED_WITH) => {
                without_login_dialog(refusal)
            }
            (_, Some(refusal)) => refusal,

            (Self::Root | Self::File(PAGE_INDEX), None) if has_only_producers => redirect("healthz"),
            (Self::Root | Self::File(PAGE_INDEX), None) => page(&dashboard),
            (Self::File(index), None) => file(index),
            (Self::Metrics, None) => metrics(&dashboard).await,
            (Self::Status, None) => system(&dashboard, &request, Wanted::Status).await,
            (Self::Group, None) => system(&dashboard, &request, Wanted::Group).await,
            (Self::History, None) => samples(&dashboard, &request).await,
            (Self::Events, None) => events(&dashboard),
            (Self::Report, None) => report(&dashboard).await,
        }
    }
}

fn redirect(to: &str) -> Response {
    let mut moved = response(StatusCode::TEMPORARY_REDIRECT, "text/plain", Body::Whole("".into()));
    if let Ok(location) = HeaderValue::try_from(to) {
        moved.headers_mut().insert(LOCATION, location);
    }
    moved
}

fn page(dashboard: &Dashboard) -> Response {
    let (_, kind, text) = FILES[PAGE_INDEX];

    if dashboard.access.has_actions() {
        ok(kind, text.replace("<body>", "<body data-actions>"))
    } else {
        ok(kind, text)
    }
}

fn file(index: usize) -> Response {
    let (_, kind, text) = FILES[index];
    ok(kind, text)
}

/// Responds with 200 if there is a system or a producer, and all are well.
async fn health(dashboard: &Dashboard, is_well: fn(&Health) -> bool, with_details: bool) -> Response {
    let mut states = Vec::new();

    let mut systems = Vec::new();
    for observation in observe_all(dashboard).await {
        let status = observation.map(|observation| observation.status);
        let health = status.as_ref().map_or(Health::Ended, Status::health);

        if with_details {
            systems.push(describe_system(&health, &status.unwrap_or_default()));
        }
        states.push(health);
    }

    let mut producers = Vec::new();
    for producer in dashboard.producers.iter() {
        let health = producer.health();
        let client_id = producer.status().client_id;

        producers.push(json!({ "client_id": client_id, "health": health.as_str(), "why": faults(&health) }));
        states.push(health);
    }

    let are_all_well = !states.is_empty() && states.iter().all(is_well);
    let mut body = json!({ "well": are_all_well });
    if with_details {
        body["systems"] = systems.into();
    }
    if with_details && !producers.is_empty() {
        body["producers"] = producers.into();
    }

    let status = if are_all_well { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    json(status, &body)
}

fn describe_system(health: &Health, status: &StatusSnapshot) -> Value {
    json!({
        "group": status.group,
        "consumer_id": status.consumer_id,
        "health": health.as_str(),
        "why": health.clone().explained_by(status).why,
    })
}

fn faults(health: &Health) -> &[String] {
    if let Health::Failing { why } = health { why } else { &[] }
}

/// Responds with the Prometheus text. A system that has shut down has no series. One that does not respond
/// has only those of its actors.
async fn metrics(dashboard: &Dashboard) -> Response {
    let observed = observe_all(dashboard).await;

    let unobserved = dashboard.sources.iter().zip(&observed).filter(|(_, observation)| observation.is_none());
    let members = unobserved.filter_map(|(source, _)| source.member.clone());
    let silent = Vec::from_iter(members.filter(|member| member.address().connected()));

    let statuses = Vec::from_iter(observed.into_iter().flatten().map(|observation| observation.status));
    ok(CONTENT_TYPE, render(&statuses, &dashboard.producers, &silent))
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

/// Samples a system directly instead of through the history actor, so that a probe depends on no other thread
/// than the system's.
async fn observe(source: &Source, wanted: Wanted, texts: Texts) -> Option<Observation> {
    tokio::time::timeout(TIMEOUT, source.observe(wanted, texts)).await.ok().flatten()
}

async fn observe_all(dashboard: &Dashboard) -> Vec<Option<Observation>> {
    let texts = dashboard.access.texts();
    join_all(dashboard.sources.iter().map(|source| observe(source, Wanted::Status, texts))).await
}

/// Responds with the status of one system, or with its group.
async fn system(dashboard: &Dashboard, request: &Request, wanted: Wanted) -> Response {
    let index = match serde_urlencoded::from_str(request.uri().query().unwrap_or_default()) {
        Ok(SystemQuery { system }) => system,
        Err(why) => return invalid_query(&why),
    };
    let Some(source) = dashboard.sources.get(index) else {
        return error(StatusCode::NOT_FOUND, &format!("there is no system {index}"));
    };

    let observation = observe(source, wanted, dashboard.access.texts()).await;
    match wanted {
        Wanted::Status => {
            let status = observation.map(|observation| observation.status.snapshot);
            message(request, status, "the system has shut down or is not responding")
        }
        Wanted::Group => {
            let group = observation.and_then(|observation| observation.group);
            message(request, group, "the group cannot be read")
        }
    }
}

fn invalid_query(why: &serde_urlencoded::de::Error) -> Response {
    error(StatusCode::BAD_REQUEST, &format!("invalid query: {why}"))
}

/// Responds with Protobuf if the client prefers it, and otherwise with JSON.
fn message(request: &Request, message: Option<impl Message + Serialize>, missing: &str) -> Response {
    match message {
        None => error(StatusCode::SERVICE_UNAVAILABLE, missing),
        Some(message) if prefers_protobuf(request) => ok(PROTOBUF, message.encode_to_vec()),
        Some(message) => json(StatusCode::OK, &message),
    }
}

/// Whether `Accept` gives Protobuf a higher quality than JSON, or the same quality and an earlier place.
fn prefers_protobuf(request: &Request) -> bool {
    let lists = request.headers().get_all(ACCEPT).iter().filter_map(|list| list.to_str().ok());
    let ranges = lists.flat_map(|list| list.split(',')).map(str::to_ascii_lowercase);

    let mut best_quality = 0.0;
    let mut is_protobuf_best = false;
    for range in ranges {
        let mut parts = range.split(';').map(str::trim);
        let kind = parts.next().unwrap_or_default();
        let quality = match parts.find_map(|parameter| parameter.strip_prefix("q=")) {
            Some(number) => number.parse().unwrap_or(0.0),
            None => 1.0,
        };

        if [JSON, PROTOBUF].contains(&kind) && quality > best_quality {
            best_quality = quality;
            is_protobuf_best = kind == PROTOBUF;
        }
    }

    is_protobuf_best
}

async fn samples(dashboard: &Dashboard, request: &Request) -> Response {
    let query: HistoryQuery = match serde_urlencoded::from_str(request.uri().query().unwrap_or_default()) {
        Ok(query) => query,
        Err(why) => return invalid_query(&why),
    };

    let asked = Samples { key: query.group.to_string(), partition: query.topic.zip(query.partition) };
    match dashboard.history().send(asked).await {
        Ok(Some(mut samples)) => {
            // behind a load balancer, the page's events may come from another process
            samples["process"] = (*dashboard.process).into();
            json(StatusCode::OK, &samples)
        }
        Ok(None) => error(StatusCode::NOT_FOUND, &format!("there is no group {}", query.group)),
        Err(_) => error(StatusCode::SERVICE_UNAVAILABLE, "the dashboard has ended"),
    }
}

async fn report(dashboard: &Dashboard) -> Response {
    match dashboard.history().send(GetReport).await {
        Ok(Some(report)) => ok(JSON, report),
        Ok(None) | Err(_) => {
            error(StatusCode::SERVICE_UNAVAILABLE, "the dashboard has ended, or has no current sample")
        }
    }
}
