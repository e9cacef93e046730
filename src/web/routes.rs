//! The HTTP handlers, which both servers share.

use std::time::Duration;

use futures_util::future::join_all;
use http::header::{ACCEPT, LOCATION};
use http::{HeaderValue, StatusCode};
use kafka_troupe_proto::health::Health;
use prost::Message;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::Dashboard;
use super::actions::{OPERATIONS, Operation};
use super::events::events;
use super::history::{GetReport, Samples};
use super::peers::REPORT_ROUTE;
use super::response::{Body, JSON, Response, error, json, ok, response};
use super::source::{Observation, Source};
use crate::StatusSnapshot;
use crate::metrics::{CONTENT_TYPE, render_with};

const PAGE: &str = "index.html";

/// A system that does not respond within this time counts as ended.
const TIMEOUT: Duration = Duration::from_secs(5);

const PROTOBUF: &str = "application/x-protobuf";

/// The files of the page, by name and type.
pub(super) const FILES: [(&str, &str, &str); 17] = [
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
];

pub(super) type Request = http::Request<()>;

/// What a request asks for.
#[derive(Clone)]
pub(super) enum Route {
    /// A link to the page. It is relative, so that it also works behind a proxy that strips a prefix.
    Redirect(String),
    /// The page, at the path that ends with a slash.
    Root,
    /// An index into [`FILES`].
    File(usize),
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

/// All routes that are mounted at `path`, each with its path below that.
pub(super) fn all(path: &str, dashboard: &Dashboard) -> Vec<(String, Route)> {
    let fixed = [
        ("", Route::Root),
        ("metrics", Route::Metrics),
        ("status", Route::Status),
        ("group", Route::Group),
        ("history", Route::History),
        ("events", Route::Events),
        (REPORT_ROUTE, Route::Report),
    ];
    let files = FILES.iter().enumerate().map(|(index, (name, ..))| (*name, Route::File(index)));
    let below = fixed.into_iter().chain(files).map(|(name, route)| (format!("/{name}"), route));
    let last = path.rsplit('/').find(|segment| !segment.is_empty());
    let redirect = last.map(|last| (String::new(), Route::Redirect(format!("{last}/"))));
    let operations = OPERATIONS.into_iter().filter(|_| dashboard.access.has_actions());
    let operations = operations.map(|(name, it)| (format!("/actions/{name}"), Route::Operation(it)));
    below.chain(probes()).chain(redirect).chain(operations).collect()
}

pub(super) fn probes() -> Vec<(String, Route)> {
    let (ready, live) = (Route::Probe(Health::is_ready), Route::Probe(Health::is_live));
    vec![("/healthz".into(), ready.clone()), ("/readyz".into(), ready), ("/livez".into(), live)]
}

impl Route {
    /// Whether the route answers POST. All others answer GET and HEAD.
    pub(super) fn is_post(&self) -> bool {
        matches!(self, Self::Operation(it) if it.is_action())
    }

    pub(super) async fn respond(self, dashboard: Dashboard, request: Request) -> Response {
        let (sources, path) = (&*dashboard.sources, request.uri().path());
        match (self, dashboard.access.refusal(&request)) {
            // probes respond to everyone, because an orchestrator sends no token and uses an IP address as the host
            (Self::Probe(well), refusal) => health(&dashboard, well, refusal.is_none()).await,
            (Self::Redirect(to), _) => redirect(&to),
            // these have a token of their own
            (Self::Operation(operation), _) => operation.respond(&dashboard, &request).await,
            // axum's `nest` serves the root without its slash, where the page's relative links would break
            (Self::Root, _) if !path.ends_with('/') => {
                redirect(&format!("./{}/{PAGE}", path.rsplit('/').next().unwrap_or_default()))
            }
            (_, Some(refusal)) => refusal,
            (Self::Root | Self::File(0), None) if sources.is_empty() && !dashboard.producers.is_empty() => {
                redirect("healthz")
            }
            (Self::Root | Self::File(0), None) => page(&dashboard),
            (Self::File(index), None) => file(index),
            (Self::Metrics, None) => metrics(&dashboard).await,
            (Self::Status, None) => system(sources, &request, false).await,
            (Self::Group, None) => system(sources, &request, true).await,
            (Self::History, None) => samples(&dashboard, &request).await,
            (Self::Events, None) => events(&dashboard),
            (Self::Report, None) => report(&dashboard).await,
        }
    }
}

fn redirect(to: &str) -> Response {
    let mut moved = response(StatusCode::TEMPORARY_REDIRECT, "text/plain", Body::Whole("".into()));
    moved.headers_mut().extend(HeaderValue::try_from(to).ok().map(|to| (LOCATION, to)));
    moved
}

fn page(dashboard: &Dashboard) -> Response {
    let (_, kind, text) = FILES[0];
    if dashboard.access.has_actions() {
        ok(kind, text.replace("<body>", "<body data-actions>"))
    } else {
        file(0)
    }
}

fn file(index: usize) -> Response {
    let (_, kind, text) = FILES[index];
    ok(kind, text)
}

/// 200 when all systems and producers are `well`. The details include handlers' errors, which may quote records.
async fn health(dashboard: &Dashboard, well: impl Fn(&Health) -> bool, with_details: bool) -> Response {
    let systems = observe_all(&dashboard.sources).await;
    let of_ended = StatusSnapshot::default();
    let all: Vec<_> = systems
        .iter()
        .map(|system| match system {
            Some(system) => (system.health(), &system.status),
            None => (Health::Ended, &of_ended),
        })
        .collect();
    let producers: Vec<_> =
        dashboard.producers.iter().map(|it| (it.health(), it.status().client_id)).collect();
    let mut states = all.iter().map(|it| &it.0).chain(producers.iter().map(|it| &it.0)).peekable();
    let is_well = states.peek().is_some() && states.all(well);
    let systems = all.iter().map(|(health, status)| {
        let why = health.clone().explained_by(status).why;
        json!({ "group": status.group, "consumer_id": status.consumer_id, "health": health.as_str(), "why": why })
    });
    let mut body = json!({ "well": is_well });
    if with_details {
        body["systems"] = systems.collect();
    }
    if with_details && !producers.is_empty() {
        let producers = producers.iter().map(|(health, client_id)| {
            json!({ "client_id": client_id, "health": health.as_str(), "why": faults(health) })
        });
        body["producers"] = producers.collect();
    }
    json(if is_well { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE }, &body)
}

fn faults(health: &Health) -> &[String] {
    if let Health::Failing { why } = health { why } else { &[] }
}

/// A system that has shut down has no series. One that does not respond has those of its actors.
async fn metrics(dashboard: &Dashboard) -> Response {
    let observed = observe_all(&dashboard.sources).await;

    let unobserved = dashboard.sources.iter().zip(&observed).filter(|(_, observation)| observation.is_none());
    let members = unobserved.filter_map(|(source, _)| source.member.clone());
    let silent = Vec::from_iter(members.filter(|member| member.address().connected()));

    let systems = observed.into_iter().flatten();
    let (snapshots, details): (Vec<_>, Vec<_>) = systems.map(|it| (it.status, it.details)).unzip();
    ok(CONTENT_TYPE, render_with(&snapshots, &details.concat(), &dashboard.producers, &silent))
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

/// Asks from the server's worker, so that a probe depends on no other thread than the system's.
async fn observe(source: &Source, group: bool) -> Option<Observation> {
    tokio::time::timeout(TIMEOUT, source.observe(group)).await.ok().flatten()
}

async fn observe_all(sources: &[Source]) -> Vec<Option<Observation>> {
    join_all(sources.iter().map(|source| observe(source, false))).await
}

/// Responds with the status of one system, or with its group.
async fn system(sources: &[Source], request: &Request, group: bool) -> Response {
    let index = match serde_urlencoded::from_str(request.uri().query().unwrap_or_default()) {
        Ok(SystemQuery { system }) => system,
        Err(why) => return invalid_query(&why),
    };
    let Some(source) = sources.get(index) else {
        return error(StatusCode::NOT_FOUND, &format!("there is no system {index}"));
    };
    let system = observe(source, group).await;
    if group {
        message(request, system.and_then(|it| it.group), "the group cannot be read")
    } else {
        message(request, system.map(|it| it.status), "the system has shut down or is not responding")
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
    let mut best = (0.0, false);
    for range in lists.flat_map(|list| list.split(',')).map(str::to_ascii_lowercase) {
        let mut parts = range.split(';').map(str::trim);
        let kind = parts.next().unwrap_or_default();
        let quality = parts.find_map(|it| it.strip_prefix("q=")).map_or(1.0, |it| it.parse().unwrap_or(0.0));
        if [JSON, PROTOBUF].contains(&kind) && quality > best.0 {
            best = (quality, kind == PROTOBUF);
        }
    }
    best.1
}

async fn samples(dashboard: &Dashboard, request: &Request) -> Response {
    let of: HistoryQuery = match serde_urlencoded::from_str(request.uri().query().unwrap_or_default()) {
        Ok(of) => of,
        Err(why) => return invalid_query(&why),
    };
    let asked = Samples { key: of.group.to_string(), partition: of.topic.zip(of.partition) };
    match dashboard.history.send(asked).await {
        Ok(Some(mut samples)) => {
            // behind a load balancer, the page's events may come from another process
            samples["process"] = (*dashboard.process).into();
            json(StatusCode::OK, &samples)
        }
        Ok(None) => error(StatusCode::NOT_FOUND, &format!("there is no group {}", of.group)),
        Err(_) => error(StatusCode::SERVICE_UNAVAILABLE, "the dashboard has ended"),
    }
}

async fn report(dashboard: &Dashboard) -> Response {
    match dashboard.history.send(GetReport).await {
        Ok(Some(report)) => ok(JSON, report),
        Ok(None) | Err(_) => error(StatusCode::SERVICE_UNAVAILABLE, "the dashboard has ended"),
    }
}
