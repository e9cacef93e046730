//! Who may act, and what the routes of actions answer.

use super::*;
use crate::producer::Outgoing;
use crate::testkit::{TestCluster, TestRecord};
use crate::{ConsumerHandle, FailurePolicy, Record, Subscription, Then, TopicPartition};

pub(super) const ACT: (&str, &str) = ("authorization", "Bearer act");
const PLACE: &str = "topic=orders&partition=0";

/// Starts a member of `group` that stops at each record.
pub(super) async fn stopping(cluster: &TestCluster, group: &str) -> ConsumerHandle {
    let config = cluster.config(group).property("heartbeat.interval.ms", "100").build().unwrap();
    let orders = Subscription::topic("orders").on_failure(FailurePolicy::retry(0).then(Then::StopPartition));
    let fail = async |_: Record| Err("no such <b>customer</b>");
    cluster.builder(config).subscription(orders.handle_async(fail)).start().await.unwrap()
}

pub(super) async fn stopped_at(member: &ConsumerHandle, offset: i64) {
    let is_stopped = async || member.status().await.unwrap().halted.iter().any(|it| it.offset == offset);
    troupe_cluster::until_async("the partition is stopped", is_stopped).await;
}

pub(super) async fn send(
    server: Server,
    dashboard: &Dashboard,
    line: &str,
    headers: &[(&str, &str)],
) -> (u16, Value) {
    let (method, path) = line.split_once(' ').unwrap();
    let request = test::TestRequest::default().method(method.parse().unwrap()).uri(&format!("/t/{path}"));
    let request = headers.iter().fold(request, |request, header| request.insert_header(*header));
    let response = test::call_service(&app!(server, "/t", dashboard), request.to_request()).await;
    assert!(!header(&response, "www-authenticate").contains("Basic") || !path.starts_with("actions"));
    (response.status().as_u16(), serde_json::from_slice(&test::read_body(response).await).unwrap_or_default())
}

async fn an_operator_gives_up_the_held_records(server: Server) {
    let cluster = TestCluster::without_zookeeper(1).topic("orders", 1);
    cluster.brokers().append(&TopicPartition::new("orders", 0), &["bad"; 20]);
    let config = cluster.config("g").property("heartbeat.interval.ms", "100").build().unwrap();
    let policy = FailurePolicy::retry(0).backoff(Duration::ZERO, Duration::ZERO).then(Then::Skip);
    let orders = Subscription::topic("orders").on_failure(policy).handle_async(async |_| Err("invalid"));
    let member = cluster.builder(config).subscription(orders).start().await.unwrap();

    let dashboard = Dashboard::new([member.clone()]).with_actions("act").unwrap();
    let request = async |route: &str, offset: u64| {
        send(server, &dashboard, &format!("{route}?{PLACE}&offset={offset}"), &[ACT]).await
    };
    let skipped = async || member.status().await.unwrap().streams[0].skipped;

    let is_lifted = async || {
        let offset = skipped().await;
        let is_held = request("GET actions/record", offset).await.1["held"] == true;
        is_held && request("POST actions/give-up-held", offset).await.0 == 200
    };
    troupe_cluster::until_async("the rule is lifted", is_lifted).await;
    troupe_cluster::until_async("all are skipped", async || skipped().await == 20).await;

    assert_eq!(request("POST actions/give-up-held", 19).await.0, 409);
    member.shutdown().await;
}

async fn only_the_action_token_from_the_same_origin_acts_or_sees_a_record(server: Server) {
    let cluster = TestCluster::without_zookeeper(1).topic("orders", 1);
    cluster.produce("orders", "secret");
    let member = stopping(&cluster, "g").await;
    stopped_at(&member, 0).await;
    let (skip, preview) =
        (format!("POST actions/skip?{PLACE}&offset=0"), format!("GET actions/record?{PLACE}&offset=0"));
    let released = Dashboard::new([member.clone()]);
    let dashboard = released.clone().with_token("read").unwrap().with_actions("act").unwrap();
    let host = ("host", "ops.test:8080");
    for line in [&skip, &preview] {
        assert_eq!(send(server, &released, line, &[ACT]).await.0, 404, "actions are off by default");
        // the last is the action token as a password, which a browser would repeat for other sites
        for token in ["", "Basic dTpyZWFk", "Basic dTphY3Q="] {
            assert_eq!(send(server, &dashboard, line, &[("authorization", token)]).await.0, 401, "{token}");
        }
        for token in ["Bearer read", "Bearer ac"] {
            assert_eq!(send(server, &dashboard, line, &[("authorization", token)]).await.0, 403, "{token}");
        }
        for other in [
            ("origin", "http://other.test:8080"),
            ("origin", "http://ops.test:8081"),
            ("origin", "null"),
            ("sec-fetch-site", "same-site"),
            ("sec-fetch-site", "cross-site"),
        ] {
            assert_eq!(send(server, &dashboard, line, &[ACT, host, other]).await.0, 403, "{other:?}");
        }
        let local = dashboard.clone().with_allowed_hosts(["localhost"]).unwrap();
        assert_eq!(send(server, &local, line, &[ACT, host]).await.0, 403);
    }
    assert_ne!(
        send(server, &dashboard, &skip.replace("POST", "GET"), &[("authorization", "Bearer read")]).await.0,
        200
    );
    assert_eq!(send(server, &dashboard, "GET status", &[ACT]).await.0, 401, "each token has its own routes");
    assert_eq!(member.status().await.unwrap().actions.len(), 0, "no request has reached the member");
    let own = [ACT, host, ("origin", "http://ops.test:8080")];
    assert_eq!(send(server, &dashboard, &preview, &own).await.1["value"]["text"], "secret");

    // nginx's `Host $host` drops the port
    let behind_nginx = |origin| [ACT, ("host", "ops.test"), ("origin", origin)];
    assert_eq!(send(server, &dashboard, &skip, &behind_nginx("http://other.test:8080")).await.0, 403);
    assert_eq!(send(server, &dashboard, &skip, &behind_nginx("http://ops.test:8080")).await.0, 200);
    assert!(dashboard.clone().with_token("act").is_err() && dashboard.with_actions(" read").is_err());
    member.shutdown().await;
}

async fn a_preview_is_bounded_text_and_each_refusal_says_what_to_do(server: Server) {
    let cluster = TestCluster::without_zookeeper(1).topic("orders", 1);
    let value = [b"<i>\xff\x00\n", "\u{202e}ü".as_bytes(), &[b'x'; 5_000]].concat();
    let record = TestRecord::value(value).key("k").header("trace", "\u{202e}7");
    cluster.produce("orders", (0..40).fold(record, |record, _| record.header("long", [b'x'; 300])));
    let (owner, other_group) = (stopping(&cluster, "g").await, stopping(&cluster, "h").await);
    stopped_at(&owner, 0).await;
    stopped_at(&other_group, 0).await;
    let spare = stopping(&cluster, "g").await;
    let of = |members: &[&ConsumerHandle]| {
        Dashboard::new(members.iter().copied().cloned()).with_actions("act").unwrap()
    };
    let (both, elsewhere) = (of(&[&owner, &other_group, &spare]), of(&[&spare]));

    let (_, shown) =
        send(server, &both, &format!("GET actions/record?group=g&{PLACE}&offset=0"), &[ACT]).await;
    let text = shown["value"]["text"].as_str().unwrap();
    assert!(text.starts_with("<i>\\xff\\0\n\\u{202e}üxx") && text.len() < 2_100, "{text}");
    assert_eq!((&shown["value"]["bytes"], &shown["value"]["cut"]), (&5_011.into(), &true.into()));
    assert_eq!((&shown["key"]["text"], &shown["why"]), (&"k".into(), &"no such <b>customer</b>".into()));
    assert_eq!(
        (&shown["headers"][0]["key"]["text"], &shown["headers"][0]["value"]["text"]),
        (&"trace".into(), &r"\u{202e}7".into())
    );
    assert_eq!((shown["headers"].as_array().unwrap().len(), &shown["header_count"]), (32, &41.into()));
    assert_eq!(shown["headers"][1]["value"]["cut"], true);

    let owner_id = owner.status().await.unwrap().membership.unwrap().member_id.unwrap();
    for (dashboard, query, status, words) in [
        (&both, format!("{PLACE}&offset=0"), 400, "add `group`"),
        (&both, format!("group=g&{PLACE}"), 400, "`offset` must be"),
        (&both, format!("group=g&{PLACE}&offset={}", i64::MAX), 400, "`offset` must be"),
        (&both, format!("group=g&{PLACE}&ofset=0"), 400, "unknown field `ofset`"),
        (&both, format!("group=x&{PLACE}&offset=0"), 404, "check `group`"),
        (&both, "group=g&topic=odrers&partition=0&offset=0".to_owned(), 409, "does not read odrers-0"),
        (&both, format!("group=g&{PLACE}&offset=1"), 409, "does not hold up"),
        (&elsewhere, format!("{PLACE}&offset=0"), 409, &format!("orders-0 is owned by {owner_id}")),
    ] {
        let answer = async || {
            let (found, body) = send(server, dashboard, &format!("POST actions/skip?{query}"), &[ACT]).await;
            let is_expected = found == status && body["error"].as_str().is_some_and(|it| it.contains(words));
            // the group names no owners until the spare member has joined
            assert!(
                is_expected || body["error"].as_str().is_some_and(|it| it.contains("between two")),
                "{query}: {body}"
            );
            is_expected
        };
        troupe_cluster::until_async(words, answer).await;
    }
    assert_eq!(
        send(server, &both, &format!("POST actions/skip?group=h&{PLACE}&offset=0"), &[ACT]).await.0,
        200
    );
    let metrics = test::read_body(get!(app!(server, "", both), "/metrics")).await;
    let metrics = String::from_utf8_lossy(&metrics);
    let done = Vec::from_iter(metrics.lines().filter(|it| it.contains(r#"outcome="done""#)));
    assert!(matches!(done[..], [line] if line.contains(r#"group="h""#) && line.ends_with(" 1")), "{done:?}");
    assert_eq!(owner.status().await.unwrap().halted.len(), 1);
    for member in [owner, other_group, spare] {
        member.shutdown().await;
    }
}

async fn a_rejected_total_can_be_discarded_and_not_skipped(server: Server) {
    let cluster = TestCluster::without_zookeeper(1).topic("orders", 1).topic("totals", 1);
    cluster.brokers().set_max_message_bytes("totals", 10);
    cluster.produce("orders", "order");

    let builder = cluster.builder(cluster.config("g").build().unwrap());
    let output = builder.output();
    let sum = async move |record: Record| output.emit_total(&record, Outgoing::to("totals").value("1"));
    let member = builder.subscription(Subscription::topic("orders").handle_async(sum)).start().await.unwrap();

    let dashboard = Dashboard::new([member.clone()]).with_actions("act").unwrap();
    let request =
        async |line: &str| send(server, &dashboard, &format!("{line}?{PLACE}&offset=0"), &[ACT]).await;
    let is_rejected = async || request("GET actions/record").await.1["total"] == true;
    troupe_cluster::until_async("the total is rejected", is_rejected).await;

    assert_eq!(request("POST actions/skip").await.0, 409);
    assert_eq!(request("POST actions/discard-output").await.0, 200);
    cluster.group("g").until_handled("orders").await;

    let metrics = test::read_body(get!(app!(server, "", dashboard), "/metrics")).await;
    let metrics = String::from_utf8_lossy(&metrics);
    let discarded = metrics.lines().find(|line| line.starts_with("troupe_output_discarded_records_total"));
    assert!(discarded.is_some_and(|line| line.ends_with(" 1")), "{discarded:?}");
    member.shutdown().await;
}

on_both_servers!(
    a_rejected_total_can_be_discarded_and_not_skipped,
    an_operator_gives_up_the_held_records,
    only_the_action_token_from_the_same_origin_acts_or_sees_a_record,
    a_preview_is_bounded_text_and_each_refusal_says_what_to_do,
);

#[actix::test]
async fn members_without_a_group_are_shown_and_addressed_by_their_ids() {
    let cluster = TestCluster::without_zookeeper(1)
        .property("troupe.coordination", "none")
        .property("auto.offset.reset", "earliest")
        .topic("orders", 1);
    cluster.produce("orders", TestRecord::value("1").key("a"));
    let member = stopping(&cluster, "g").await;
    stopped_at(&member, 0).await;
    let table = crate::Table::builder(
        member.config().clone(),
        "orders",
        (crate::decoder::Utf8, crate::decoder::Utf8),
    );
    let table = cluster.table(table).start().await.unwrap();
    let dashboard = Dashboard::new([member.clone(), table.member().clone()]).with_actions("act").unwrap();
    let app = app!(Server::ActixWeb, "", &dashboard);
    let groups = first_groups(get!(app, "/events").into_body()).await;
    assert_eq!((&groups["0"]["health"], &groups["1"]["table"]["keys"]), (&"failing".into(), &1.into()));
    let skip = format!("POST actions/skip?{PLACE}&offset=0&group={}", groups["0"]["group"].as_str().unwrap());
    assert_eq!(send(Server::ActixWeb, &dashboard, &skip, &[ACT]).await.0, 200);
    assert_eq!(send(Server::ActixWeb, &dashboard, "GET readyz", &[]).await.0, 200);
}
