use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use crate::status::{Fault, FaultKind, Status};
use actix_web::body::MessageBody;
use actix_web::http::header::{ACCEPT, CONTENT_SECURITY_POLICY, CONTENT_TYPE, LOCATION};
use actix_web::http::{Method, StatusCode};
use actix_web::web::ServiceConfig;
use actix_web::{App, dev, test};
use futures_util::StreamExt as _;
use kafka_troupe_proto::schemas::group::v1::{GroupPartition, GroupView};
use kafka_troupe_proto::schemas::status::v1::*;
use prost::Message;
use serde_json::Value;

use super::*;

/// A source that reports a fixed status and counts its samples.
#[derive(Clone, Default)]
struct System {
    status: StatusSnapshot,
    faults: Vec<Fault>,
    /// Whether the partitions make progress.
    moves: bool,
    ended: Arc<AtomicBool>,
    asked: Arc<AtomicU64>,
}

impl System {
    fn new(group: &str, topic: &str) -> Self {
        let session = Session {
            state: SessionState::Connected.into(),
            lease_remaining_ms: 4000,
            negotiated_timeout_ms: 6000,
            ..Session::default()
        };
        let partition =
            OwnedPartition { topic: topic.to_owned(), partition: 7, lag: Some(3), ..Default::default() };
        let actors = ["zk-session", "rebalance-coordinator", "fetcher-manager", "offset-committer"];
        let actor =
            |name: &str| ActorStatus { name: name.to_owned(), answered_in_ms: Some(0), ..Default::default() };
        let status = StatusSnapshot {
            group: group.to_owned(),
            consumer_id: format!("{group}_a"),
            session: Some(session),
            phase: "stable".to_owned(),
            partitions: vec![partition],
            actors: actors.map(actor).to_vec(),
            ..StatusSnapshot::default()
        };
        Self { status, ..Self::default() }
    }

    fn source(&self) -> Source {
        let system = self.clone();
        Source::from_fn("zk:2181", move |group| {
            let count = system.asked.fetch_add(1, Ordering::SeqCst);
            let mut status = system.status.clone();
            status.records = count;
            for partition in status.partitions.iter_mut().filter(|_| system.moves) {
                let at = 1_000_000_000 + count as i64;
                (partition.acked, partition.committed) = (at, Some(at));
                (partition.high_watermark, partition.lag) = (Some(at + 500), Some(500 + count as i64));
            }
            let other =
                GroupPartition { topic: "other".to_owned(), exists: Some(true), ..GroupPartition::default() };
            let view =
                GroupView { group: status.group.clone(), partitions: vec![other], ..GroupView::default() };
            let told = Observation { group: group.then_some(view), ..observed(status, &system.faults) };
            let told = (!system.ended.load(Ordering::SeqCst)).then_some(told);
            async move { told }
        })
    }

    fn dashboard(&self) -> Dashboard {
        Dashboard::new([self.source()])
    }
}

fn observed(snapshot: StatusSnapshot, faults: &[Fault]) -> Observation {
    let mut status = Status::default();
    status.group = snapshot.group.clone();
    status.consumer_id = snapshot.consumer_id.clone();
    status.snapshot = snapshot;
    status.faults = faults.to_vec();
    status.into()
}

#[derive(Clone, Copy)]
enum Server {
    ActixWeb,
    Axum,
}

impl Server {
    /// Mounts this server's routes. actix-web's test client reaches axum through a service that forwards to it.
    fn mount(self, scope: actix_web::Scope, router: axum::Router) -> impl FnOnce(&mut ServiceConfig) {
        let forward = move |request: actix_web::HttpRequest| {
            let mut copy = for_actix_web::from_actix(&request).map(|()| axum::body::Body::empty());
            *copy.method_mut() = request.method().as_str().parse().unwrap();
            let response = tower_service::Service::call(&mut router.clone(), copy);
            async {
                let chunks = |body: axum::body::Body| body.into_data_stream().map(|chunk| Ok(chunk.unwrap()));
                let response = response.await.unwrap();
                for_actix_web::to_actix(response.map(|body| response::Body::Stream(chunks(body).boxed())))
            }
        };
        move |app| match self {
            Self::ActixWeb => _ = app.service(scope),
            Self::Axum => _ = app.default_service(actix_web::web::to(forward)),
        }
    }
}

/// An app with the routes at a path.
macro_rules! app {
    ($server:expr, $path:expr, $dashboard:expr) => {{
        let dashboard: &Dashboard = &$dashboard;
        app!($server.mount(scope($path, dashboard), router($path, dashboard)))
    }};
    ($mount:expr) => {
        test::init_service(App::new().configure($mount)).await
    };
}

macro_rules! on_both_servers {
    ($($test:ident,)*) => {$(
        mod $test {
            #[actix::test]
            async fn in_actix_web() {
                super::$test(super::Server::ActixWeb).await;
            }

            #[actix::test]
            async fn in_axum() {
                super::$test(super::Server::Axum).await;
            }
        }
    )*};
}

/// The answer to a GET.
macro_rules! get {
    ($app:expr, $path:expr) => {
        get!($app, $path, "*/*")
    };
    ($app:expr, $path:expr, $accept:expr) => {
        test::call_service(
            &$app,
            test::TestRequest::get().uri($path).insert_header((ACCEPT, $accept)).to_request(),
        )
        .await
    };
}

mod access;
mod actions;
mod events;
mod groups;
mod peers;
mod probes;
mod producers;
mod redaction;
mod sampling;
mod state;

fn header<B>(response: &dev::ServiceResponse<B>, name: impl actix_web::http::header::AsHeaderName) -> &str {
    response.headers().get(name).map_or("", |value| value.to_str().unwrap())
}

/// The next server-sent events, as name and data; none when the connection has ended.
async fn next_events<B: MessageBody>(mut body: Pin<&mut B>) -> Option<Vec<(String, Value)>> {
    let chunk = poll_fn(|cx| body.as_mut().poll_next(cx)).await?.unwrap_or_default();
    let chunk = String::from_utf8(chunk.to_vec()).unwrap();
    let field = |event: &str, name: &str| {
        event.lines().find_map(|line| line.strip_prefix(name)).map(|value| value.trim().to_owned())
    };
    let event =
        |event: &str| Some((field(event, "event:")?, serde_json::from_str(&field(event, "data:")?).unwrap()));
    Some(chunk.split("\n\n").filter_map(event).collect())
}

/// The name of the last event before the connection ends.
async fn last_event<B: MessageBody>(mut body: Pin<&mut B>) -> String {
    let mut last = None;
    while let Some(mut events) = next_events(body.as_mut()).await {
        last = events.pop();
    }
    last.unwrap().0
}

/// The groups of the first event that has the group `0`.
async fn first_groups(body: impl MessageBody) -> Value {
    let mut body = Box::pin(body);
    loop {
        let (name, mut data) = next_events(body.as_mut()).await.unwrap().remove(0);
        let groups = if name == "picture" { data } else { data["patch"].take() };
        if groups["0"].is_object() {
            return groups;
        }
    }
}

async fn the_page_and_its_files_come_with_their_types_and_a_policy_that_keeps_others_out(server: Server) {
    let dashboard = System::new("g", "t").dashboard();
    let app = app!(server, "/troupe", dashboard);
    for (name, kind, text) in routes::FILES {
        let response = get!(app, &format!("/troupe/{name}"));
        assert_eq!((response.status(), header(&response, CONTENT_TYPE)), (StatusCode::OK, kind), "{name}");
        let policy = header(&response, CONTENT_SECURITY_POLICY);
        assert!(
            policy.starts_with("default-src 'none'; script-src 'self'") && !policy.contains("unsafe"),
            "{policy}"
        );
        let elsewhere = text.replace("http://www.w3.org/2000/svg", "");
        assert!(!elsewhere.contains("://") && !elsewhere.contains("innerHTML"), "{name}");
        // every link is relative, whatever path the page is under
        assert!(!text.contains("=\"/") && !text.contains("('/") && !text.contains("'/history"), "{name}");
    }
}

async fn the_prefix_without_a_slash_leads_to_the_page_by_a_relative_link(server: Server) {
    let dashboard = System::new("g", "t").dashboard();
    let app = app!(server, "/ops/troupe", dashboard);
    let response = get!(app, "/ops/troupe");
    assert_eq!((response.status(), header(&response, LOCATION)), (StatusCode::TEMPORARY_REDIRECT, "troupe/"));
    assert_eq!(get!(app, "/ops/troupe/").status(), StatusCode::OK);
    assert_eq!(get!(app, "/status").status(), StatusCode::NOT_FOUND);
    let alone = app!(server, "", dashboard);
    assert_eq!(get!(alone, "/").status(), StatusCode::OK);
    assert_eq!(get!(alone, "/healthz").status(), StatusCode::OK);
    let outer = actix_web::web::scope("/ops").service(scope("/troupe/", &dashboard));
    let nested = app!(server.mount(outer, axum::Router::new().nest("/ops", router("/troupe/", &dashboard))));
    assert_eq!(header(&get!(nested, "/ops/troupe"), LOCATION), "troupe/");
    assert_eq!(get!(nested, "/ops/troupe/").status(), StatusCode::OK);
}

#[actix::test]
async fn a_nested_root_leads_to_a_page_whose_relative_links_work() {
    let nested = axum::Router::new().nest("/troupe", router("", &System::new("g", "t").dashboard()));
    let app = app!(Server::Axum.mount(actix_web::web::scope(""), nested));
    assert_eq!(header(&get!(app, "/troupe"), LOCATION), "./troupe/index.html");
    for path in ["/troupe/index.html", "/troupe/page.js"] {
        assert_eq!(get!(app, path).status(), StatusCode::OK, "{path}");
    }
}

#[tokio::test]
async fn the_dashboard_samples_without_an_actix_system() {
    let following =
        System::new("g", "t").dashboard().history().send(history::Follow { peers: None }).await.unwrap();
    let change = following.changes.unwrap().recv().await.unwrap();
    assert!(String::from_utf8_lossy(&[following.picture, change].concat()).contains("g_a"));
}

async fn status_and_group_are_json_or_protobuf_as_the_client_accepts(server: Server) {
    let system = System::new("g", "t");
    let app = app!(server, "/troupe", system.dashboard());
    let json = "application/json, application/x-protobuf;q=0.9";
    for accept in ["*/*", "text/html", json, "application/x-protobuf;q=0, */*"] {
        let response = get!(app, "/troupe/status", accept);
        assert_eq!(header(&response, CONTENT_TYPE), "application/json", "{accept}");
        let json: Value = test::read_body_json(response).await;
        assert_eq!((&json["group"], &json["session"]["state"]), (&"g".into(), &"connected".into()));
    }
    for accept in ["application/x-protobuf", "application/json;q=0.5, application/x-protobuf"] {
        let response = get!(app, "/troupe/status", accept);
        assert_eq!(header(&response, CONTENT_TYPE), "application/x-protobuf", "{accept}");
        let status = StatusSnapshot::decode(test::read_body(response).await).unwrap();
        assert_eq!(status.partitions, system.status.partitions);
    }
    let response = get!(app, "/troupe/group", "application/x-protobuf");
    assert_eq!(GroupView::decode(test::read_body(response).await).unwrap().partitions[0].topic, "other");
    assert_eq!(get!(app, "/troupe/status?system=1").status(), StatusCode::NOT_FOUND);
    assert_eq!(get!(app, "/troupe/status?system=x").status(), StatusCode::BAD_REQUEST);
}

async fn several_systems_are_picked_by_number_and_all_count_for_health(server: Server) {
    let (one, mut two) = (System::new("one", "t"), System::new("two", "t"));
    two.faults.push(Fault::new(FaultKind::Assignment, "t 7 is held by ghost-0"));
    let app = app!(server, "", Dashboard::new([one.source(), two.source()]));
    let json: Value = test::read_body_json(get!(app, "/status?system=1")).await;
    assert_eq!(json["group"], "two");
    let response = get!(app, "/readyz");
    assert_eq!(response.status(), StatusCode::SERVICE_UNAVAILABLE);
    let json: Value = test::read_body_json(response).await;
    assert_eq!(json["systems"][0]["health"], "healthy");
    assert_eq!(
        (&json["systems"][1]["health"], &json["systems"][1]["why"][0]),
        (&"failing".into(), &"t 7 is held by ghost-0".into())
    );
    // a restart would not help
    assert_eq!(get!(app, "/livez").status(), StatusCode::OK);
    let metrics = get!(app, "/metrics");
    assert!(header(&metrics, CONTENT_TYPE).starts_with("text/plain; version=0.0.4"));
    let text = String::from_utf8(test::read_body(metrics).await.to_vec()).unwrap();
    assert!(text.contains("group=\"one\"") && text.contains("group=\"two\""), "{text}");
}

async fn routes_answer_to_head_as_probes_may_ask(server: Server) {
    let app = app!(server, "/troupe", System::new("g", "t").dashboard());
    for path in ["/troupe/", "/troupe/healthz", "/troupe/metrics"] {
        let head = test::TestRequest::default().method(Method::HEAD).uri(path).to_request();
        assert_eq!(test::call_service(&app, head).await.status(), StatusCode::OK, "{path}");
    }
}

/// A system responds late if one of its actors, or of its added members, hangs.
#[actix::test]
async fn a_system_that_answers_late_is_neither_silent_nor_ended() {
    tokio::time::pause();
    let told = System::new("g", "t").status;
    let late = Source::from_fn("zk:2181", move |_| {
        let told = observed(told.clone(), &[]);
        async move {
            tokio::time::sleep(Duration::from_secs(2)).await;
            Some(told)
        }
    });
    let app = app!(Server::ActixWeb, "", Dashboard::new([late]));
    for path in ["/livez", "/readyz", "/status"] {
        assert_eq!(get!(app, path).status(), StatusCode::OK, "{path}");
    }
    assert_eq!(first_groups(get!(app, "/events").into_body()).await["0"]["health"], "healthy");
}

on_both_servers!(
    the_page_and_its_files_come_with_their_types_and_a_policy_that_keeps_others_out,
    the_prefix_without_a_slash_leads_to_the_page_by_a_relative_link,
    status_and_group_are_json_or_protobuf_as_the_client_accepts,
    several_systems_are_picked_by_number_and_all_count_for_health,
    routes_answer_to_head_as_probes_may_ask,
);
