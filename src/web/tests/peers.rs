//! Dashboards that ask each other over loopback. Each stands for a process.

use std::net::TcpListener;
use std::sync::Mutex;

use axum::response::IntoResponse;
use kafka_troupe_proto::health::snapshot;
use serde_json::json;
use troupe_cluster::until_async;

use super::actions::{ACT, send, stopped_at, stopping};
use super::*;
use crate::ConsumerHandle;
use crate::testkit::TestCluster;
use crate::web::patch::tests::merge;

/// A port on which a server can be started later.
struct Port {
    listener: TcpListener,
    url: String,
}

impl Port {
    fn new() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        Self { url: format!("http://{}/t", listener.local_addr().unwrap()), listener }
    }

    /// Serves `routes`, and returns the paths of the requests so far.
    fn serve(self, routes: axum::Router) -> Requests {
        let requests = Requests::default();
        let seen = requests.clone();
        let note = move |request: axum::extract::Request| {
            seen.0.lock().unwrap().push(request.uri().path().to_owned());
            async { request }
        };

        let listener = tokio::net::TcpListener::from_std(self.listener).unwrap();
        tokio::spawn(axum::serve(listener, routes.layer(axum::middleware::map_request(note))).into_future());
        requests
    }

    /// Answers every request alike.
    fn answer(self, response: impl IntoResponse + Clone + Send + Sync + 'static) -> Requests {
        self.serve(axum::Router::new().fallback(async move || response))
    }

    fn name(&self) -> String {
        self.url.replace("http://", "")
    }
}

#[derive(Clone, Default)]
struct Requests(Arc<Mutex<Vec<String>>>);

impl Requests {
    fn count(&self, part: &str) -> usize {
        self.0.lock().unwrap().iter().filter(|path| path.contains(part)).count()
    }
}

/// An open page.
struct Page {
    events: futures_util::stream::BoxStream<'static, Result<bytes::Bytes, std::convert::Infallible>>,
    groups: Value,
}

impl Page {
    fn open(dashboard: &Dashboard) -> Self {
        let response::Body::Stream(events) = crate::web::events::events(dashboard).into_body() else {
            panic!("events are a stream");
        };
        Self { events, groups: Value::Null }
    }

    async fn read_event(&mut self) {
        let event = self.events.next().await.unwrap().unwrap();
        let event = String::from_utf8_lossy(&event);
        let data: Value = serde_json::from_str(event.split_once("data: ").unwrap().1).unwrap();

        match data.get("patch") {
            Some(patch) => merge(&mut self.groups, patch),
            None => self.groups = data,
        }
    }

    /// Returns the first group, once `holds` accepts it.
    async fn until(&mut self, what: &str, holds: impl Fn(&Value) -> bool) -> Value {
        let shown = async {
            while !holds(&self.groups["0"]) {
                self.read_event().await;
            }
        };

        let outcome = tokio::time::timeout(Duration::from_secs(60), shown).await;
        assert!(outcome.is_ok(), "the page does not show {what}: {:#}", self.groups);
        self.groups["0"].clone()
    }
}

fn dashboard(member: &ConsumerHandle, peers: Peers) -> Dashboard {
    // the order of these calls does not matter
    let dashboard = Dashboard::new([member.clone()]).with_peers(peers).unwrap();
    dashboard.with_token("read").unwrap().with_actions("act").unwrap()
}

/// Two members of the group `g`, of which `owner` has stopped at the only record.
struct Pair {
    owner: ConsumerHandle,
    other: ConsumerHandle,
}

impl Pair {
    async fn start(cluster: &TestCluster) -> Self {
        let members = [stopping(cluster, "g").await, stopping(cluster, "g").await];
        let is_share = members[0].config().coordination == crate::config::Coordination::Share;
        if !is_share {
            cluster.group("g").until_settled("orders", 2).await;
        }

        let find = async || {
            for [owner, other] in [[0, 1], [1, 0]] {
                if !members[owner].status().await.unwrap().halted.is_empty() {
                    return Some(Self { owner: members[owner].clone(), other: members[other].clone() });
                }
            }
            None
        };
        cluster.produce("orders", "first");
        until_async("a member has stopped", async || find().await.ok_or("none")).await
    }

    async fn end(self) {
        self.owner.shutdown().await;
        self.other.shutdown().await;
    }
}

fn partition(group: &Value) -> &Value {
    &group["topics"]["orders"]["0"]
}

/// The members' marks, in the order of their ids at the group coordinator or else of their consumer ids.
fn marks(group: &Value) -> Vec<u64> {
    let members = group["members"].as_object().unwrap().iter();
    let by_id = members
        .map(|(id, member)| (member["ids"][0].as_str().unwrap_or(id), member["mark"].as_u64().unwrap()));
    std::collections::BTreeMap::from_iter(by_id).into_values().collect()
}

async fn any_member_shows_and_clears_the_record_of_another_in_each_kind_of_group(server: Server) {
    let clusters = [
        TestCluster::new(),
        TestCluster::without_zookeeper(1),
        TestCluster::without_zookeeper(1).property("troupe.coordination", "share"),
    ];

    for cluster in clusters {
        let cluster = cluster.topic("orders", 1);
        let pair = Pair::start(&cluster).await;
        let owner_id = pair.owner.consumer_id().to_owned();

        let ports = [Port::new(), Port::new()];
        let peers = Peers::list(ports.iter().map(|port| &port.url));
        let dashboards = [&pair.owner, &pair.other].map(|member| dashboard(member, peers.clone()));
        for (port, dashboard) in ports.into_iter().zip(&dashboards) {
            port.serve(router("/t", dashboard));
        }

        let is_whole = |group: &Value| {
            let members = group["members"].as_object();
            let has_all_actors = members.is_some_and(|members| {
                members.len() == 2
                    && members.values().all(|member| member["actors"]["consumer-system"]["load"].is_object())
            });
            has_all_actors && partition(group)["state"] == "failed"
        };
        let mut pages = dashboards.each_ref().map(Page::open);
        let at_owner = pages[0].until("both members", is_whole).await;
        let elsewhere = pages[1].until("both members", is_whole).await;

        for field in ["member", "fault", "why", "stands_at", "held", "advice"] {
            assert_eq!(partition(&elsewhere)[field], partition(&at_owner)[field], "{field}");
        }
        assert_eq!(partition(&elsewhere)["why"], "no such <b>customer</b>");
        assert_eq!(elsewhere["members"][&owner_id]["faults"][0]["kind"], "record_failed");
        assert_eq!(elsewhere["members"][&owner_id]["health"], "failing");
        assert_eq!([marks(&at_owner), marks(&elsewhere)], [[0, 1], [0, 1]]);
        assert_eq!(
            send(server, &dashboards[1], "GET readyz", &[]).await.0,
            200,
            "a probe is of its own process"
        );

        // the page names the group, its cluster and the member
        let query = json!({ "group": "g", "cluster": elsewhere["members"][&owner_id]["cluster"], "member": owner_id });
        let query = serde_urlencoded::to_string(query).unwrap();
        for action in ["pause", "resume"] {
            let line = format!("POST actions/{action}?topic=orders&partition=0&{query}");
            assert_eq!(send(server, &dashboards[1], &line, &[ACT]).await, (200, json!({ "done": action })));
        }

        // the query of the log's command, which names no member
        let place = "topic=orders&partition=0&offset=0";
        let preview = send(server, &dashboards[1], &format!("GET actions/record?{place}"), &[ACT]).await;
        assert_eq!((preview.0, &preview.1["value"]["text"]), (200, &"first".into()), "{preview:?}");

        let skipped = send(server, &dashboards[1], &format!("POST actions/skip?{place}"), &[ACT]).await;
        assert_eq!(skipped, (200, json!({ "done": "skip" })));
        pages[1].until("an active partition", |group| partition(group)["state"].is_null()).await;
        pair.end().await;
    }
}

#[actix::test]
async fn without_peers_the_partition_of_another_member_is_unknown_and_the_letters_agree() {
    let cluster = TestCluster::without_zookeeper(1).topic("orders", 1);
    let pair = Pair::start(&cluster).await;

    let mut pages = [&pair.owner, &pair.other].map(|member| Page::open(&Dashboard::new([member.clone()])));
    let has_both = |group: &Value| marks_are_known(group) && partition(group)["member"].is_string();
    let at_owner = pages[0].until("both members", has_both).await;
    let elsewhere = pages[1].until("both members", has_both).await;

    assert_eq!([&partition(&at_owner)["state"], &partition(&elsewhere)["state"]], ["failed", "unknown"]);
    assert_eq!([marks(&at_owner), marks(&elsewhere)], [[0, 1], [0, 1]]);
    pair.end().await;
}

fn marks_are_known(group: &Value) -> bool {
    group["members"].as_object().is_some_and(|members| members.len() == 2)
}

#[actix::test]
async fn a_peer_that_gives_no_report_is_unknown_for_a_reason_that_says_what_to_do() {
    let [down, silent, older, guarded, strict, moved, target, huge, other_site] =
        [(); 9].map(|()| Port::new());
    let expected = [
        (down.name(), "refused"),
        (silent.name(), "timed out (after 2 s)"),
        (older.name(), "older release"),
        (guarded.name(), "the same token"),
        (strict.name(), "with_allowed_hosts"),
        (moved.name(), "redirects are not followed"),
        (huge.name(), "exceeds 2097152 bytes"),
        (other_site.name(), "not a report of Troupe"),
    ];
    let peers = Peers::list(expected.iter().map(|(name, _)| format!("http://{name}")));

    drop(down);
    older.answer(http::StatusCode::NOT_FOUND);
    guarded.serve(router("/t", &System::new("g", "t").dashboard().with_token("other").unwrap()));
    strict.serve(router("/t", &System::new("g", "t").dashboard().with_allowed_hosts(["ops.test"]).unwrap()));
    moved.answer(axum::response::Redirect::temporary(&format!("{}/troupe-peer", target.url)));
    let followed = target.answer("{}");
    huge.answer(" ".repeat(3 << 20));
    other_site.answer("<html>");

    let dashboard = System::new("g", "t").dashboard().with_peers(peers).unwrap().with_token("read").unwrap();
    let mut page = Page::open(&dashboard);

    // the page and the probes are served while the silent peer is still being asked
    let state_of_silent = |group: &Value| group["peers"][silent.name()]["state"].clone();
    let first = page.until("its own member", |group| state_of_silent(group).is_string()).await;
    assert_eq!((state_of_silent(&first), &first["health"]), ("pending".into(), &"healthy".into()));
    assert_eq!(send(Server::Axum, &dashboard, "GET readyz", &[]).await.0, 200);

    let are_unknown =
        |group: &Value| expected.iter().all(|(name, _)| group["peers"][name]["state"] == "unknown");
    let group = page.until("that all peers are unknown", are_unknown).await;
    for (name, words) in &expected {
        let why = group["peers"][name]["why"].as_str().unwrap();
        assert!(why.contains(words), "{words}: {why}");
    }
    assert_eq!(followed.count(""), 0);
}

#[actix::test]
async fn peers_are_asked_only_while_a_page_is_open_and_once_for_all_pages() {
    let port = Port::new();
    let dashboard = System::new("g", "t").dashboard().with_peers(Peers::list([&port.url])).unwrap();
    let requests = port.serve(router("/t", &System::new("g", "u").dashboard()));

    // mounting the routes starts the sampling
    assert_eq!(send(Server::Axum, &dashboard, "GET livez", &[]).await.0, 200);
    tokio::time::sleep(history::EVERY).await;
    for route in ["readyz", "metrics", "status", "group", "history", "troupe-peer", ""] {
        assert_eq!(send(Server::Axum, &dashboard, &format!("GET {route}"), &[]).await.0, 200, "{route}");
    }
    tokio::time::sleep(history::EVERY).await;
    assert_eq!(requests.count(""), 0, "nobody watches");

    let began = tokio::time::Instant::now();
    let mut pages = Vec::new();
    for _ in 0..30 {
        let mut page = Page::open(&dashboard);
        page.read_event().await;
        pages.push(page);
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    let rounds = 2 + began.elapsed().as_secs() as usize / history::EVERY.as_secs() as usize;
    assert!((1..=rounds).contains(&requests.count("")), "{} requests in {rounds} rounds", requests.count(""));

    drop(pages);
    tokio::time::sleep(history::EVERY).await;
    let before = requests.count("");
    tokio::time::sleep(history::EVERY * 3 / 2).await;
    assert_eq!(requests.count(""), before, "the last page is closed");
}

async fn an_action_is_passed_on_once_and_the_owner_checks_its_token(server: Server) {
    let cluster = TestCluster::without_zookeeper(1).topic("orders", 1);
    let pair = Pair::start(&cluster).await;
    let skip = "POST actions/skip?topic=orders&partition=0&offset=0";

    let port = Port::new();
    let front = dashboard(&pair.other, Peers::dns(port.url.replace("127.0.0.1", "localhost")));
    let owner =
        Dashboard::new([pair.owner.clone()]).with_token("read").unwrap().with_actions("other").unwrap();
    let owner = owner.with_allowed_hosts(["localhost"]).unwrap();
    Page::open(&owner).until("the stop", |group| partition(group)["state"] == "failed").await;
    let owner_name = port.name();
    let requests = port.serve(router("/t", &owner));

    assert_eq!(send(server, &front, skip, &[("authorization", "Bearer read")]).await.0, 403);
    let (status, body) = send(server, &front, skip, &[ACT, ("troupe-passed-on", "1")]).await;
    assert!(status == 409 && body["error"].as_str().unwrap().contains("is owned by"), "{body}");
    assert_eq!(requests.count(""), 0, "neither request has left the process");

    let (status, body) = send(server, &front, skip, &[ACT]).await;
    let refusal = "has refused the request: the token is not that of Dashboard::with_actions";
    assert_eq!(status, 403);
    assert_eq!(body["error"], format!("the owner's dashboard at {owner_name} {refusal}"));
    assert_eq!(requests.count("actions/skip"), 1);
    stopped_at(&pair.owner, 0).await;
    pair.end().await;
}

#[actix::test]
async fn two_peers_that_each_take_the_other_for_the_owner_do_not_pass_an_action_in_a_circle() {
    let report = json!({ "process": "other", "groups": [{ "group": "g", "topics": { "orders": { "0": { "acked": 0 } } } }] });
    let port = Port::new();
    let dashboard = System::new("g", "t").dashboard().with_peers(Peers::list([&port.url])).unwrap();
    let dashboard = dashboard.with_actions("act").unwrap();

    // the peer's report is outdated, and its own peer is itself
    let outdated =
        axum::Router::new().route("/t/troupe-peer", axum::routing::get(async move || report.to_string()));
    let requests = port.serve(outdated.fallback_service(router("/t", &dashboard)));

    let (status, _) =
        send(Server::Axum, &dashboard, "POST actions/pause?topic=orders&partition=0", &[ACT]).await;
    assert_eq!((status, requests.count("actions/pause")), (404, 1));
}

#[actix::test]
async fn only_json_of_the_owner_comes_back() {
    let report = json!({ "process": "other", "groups": [{ "group": "g", "topics": { "orders": { "0": { "acked": 0 } } } }] });
    let page = axum::response::Html("<script>alert(1)</script>".to_owned());
    let huge = axum::response::Html(json!({ "done": " ".repeat(300 << 10) }).to_string());

    for (response, words) in [(page, "HTTP 200"), (huge, "exceeds 262144 bytes")] {
        let port = Port::new();
        let dashboard = System::new("g", "t").dashboard().with_peers(Peers::list([&port.url])).unwrap();
        let report = report.to_string();
        let routes = axum::Router::new().route("/t/troupe-peer", axum::routing::get(async move || report));
        port.serve(routes.fallback(async move || response));

        let pause = "POST actions/pause?topic=orders&partition=0";
        let (status, body) = send(Server::Axum, &dashboard.with_actions("act").unwrap(), pause, &[ACT]).await;
        let error = body["error"].as_str().unwrap();
        assert!(status == 503 && error.contains(words) && !error.contains("script"), "{error}");
    }
}

#[actix::test]
async fn a_peer_s_member_without_a_group_is_a_group_of_its_own() {
    let cluster = TestCluster::without_zookeeper(1)
        .property("troupe.coordination", "none")
        .property("auto.offset.reset", "earliest")
        .topic("orders", 1);
    cluster.produce("orders", "first");
    let member = stopping(&cluster, "g").await;

    let port = Port::new();
    let front = System::new("g", "t").dashboard().with_peers(Peers::list([&port.url])).unwrap();
    port.serve(router("/t", &Dashboard::new([member.clone()])));

    let mut page = Page::open(&front);
    let is_shown = async || {
        page.read_event().await;
        let groups = page.groups.as_object().unwrap();
        groups.len() == 2
            && groups.values().any(|group| group["process"] == "" && partition(group)["state"] == "failed")
    };
    until_async("the peer's member is shown", is_shown).await;
    member.shutdown().await;
}

#[actix::test]
async fn a_report_stays_within_its_limit_and_keeps_the_partitions_that_have_faults() {
    let mut system = System::new("g", "t");
    let owned = |partition| OwnedPartition {
        topic: "t".into(),
        partition,
        thread: "x".repeat(600),
        ..Default::default()
    };
    system.status.partitions = (0..5_000).map(owned).collect();
    system.status.halted = vec![HaltedPartition {
        topic: "t".into(),
        partition: 4_990,
        reason: "failed".into(),
        attempts: 1,
        why: "y".repeat(3 << 20),
        ..Default::default()
    }];
    system.faults.push(snapshot::halted(FaultKind::RecordFailed, &system.status.halted[0], 0));

    let port = Port::new();
    let front = System::new("h", "t").dashboard().with_peers(Peers::list([&port.url])).unwrap();
    port.serve(router("/t", &system.dashboard()));

    let mut page = Page::open(&front);
    let is_shown = async || {
        page.read_event().await;
        page.groups["peer g zk:2181"]["topics"]["t"]["4990"]["state"] == "failed"
    };
    until_async("the fault is shown", is_shown).await;
}

#[actix::test]
async fn invalid_peers_are_refused_with_the_entry_and_without_its_password() {
    let refusal = |peers| System::new("g", "t").dashboard().with_peers(peers).unwrap_err().to_string();

    for url in ["billing-1:8080", "", "ftp://a", "http://", "http://a:port", "http://a/t?x=1", "http://a b"] {
        let error = refusal(Peers::list(["http://fine:8080", url]));
        assert!(error.contains(&format!("{url:?}")) && error.contains("expected a URL like"), "{error}");
    }

    let error = refusal(Peers::dns("http://user:hunter2@billing"));
    assert!(error.contains("no credentials") && !error.contains("hunter2"), "{error}");
    assert!(refusal(Peers::list(vec!["http://a"; 201])).contains("at most 200"));
}

on_both_servers!(
    any_member_shows_and_clears_the_record_of_another_in_each_kind_of_group,
    an_action_is_passed_on_once_and_the_owner_checks_its_token,
);
