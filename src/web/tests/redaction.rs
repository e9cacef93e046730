//! What a dashboard without a token says of an error that quotes a record.

use std::sync::atomic::AtomicBool;

use super::*;
use crate::decoder::{Json, Utf8};
use crate::testkit::{TestCluster, TestRecord, run};
use crate::web::picture::Report;
use crate::{ConsumerHandle, FailurePolicy, Record, Subscription, Table, Then};

const CARD: &str = "4111111111111111";
const ROUTES: [&str; 9] =
    ["livez", "readyz", "healthz", "metrics", "status", "group", "history", "events", "troupe-peer"];

/// The body of a route, or the groups of `/events`.
async fn read(dashboard: &Dashboard, route: &str) -> String {
    let app = app!(Server::ActixWeb, "", dashboard);
    let request = test::TestRequest::get().uri(&format!("/{route}"));
    let request = request.insert_header(("authorization", "Bearer read"));
    let response = test::call_service(&app, request.to_request()).await;

    match route {
        "events" => first_groups(response.into_body()).await.to_string(),
        _ => String::from_utf8(test::read_body(response).await.to_vec()).unwrap(),
    }
}

/// Asserts that only the clone with a token quotes the record, and returns the one without.
async fn assert_hidden(member: &ConsumerHandle, case: &str) -> Dashboard {
    let open = Dashboard::new([member.clone()]);
    let guarded = open.clone().with_token("read").unwrap();
    for dashboard in [&open, &guarded] {
        dashboard.history();
    }
    tokio::time::sleep(Duration::from_secs(30)).await;

    for route in ROUTES {
        let text = read(&open, route).await;
        assert!(!text.contains(CARD), "{case}, /{route}: {text}");
    }
    for route in ["status", "events", "troupe-peer"] {
        let text = read(&guarded, route).await;
        assert!(text.contains(CARD), "{case}, /{route} with a token: {text}");
    }

    // A peer of an earlier release reports all texts.
    let mut report: Report = serde_json::from_str(&read(&guarded, "troupe-peer").await).unwrap();
    report.redact();
    let text = serde_json::to_string(&report).unwrap();
    assert!(!text.contains(CARD), "{case}, a peer's report: {text}");

    open
}

fn cluster(coordination: &str) -> TestCluster {
    let cluster = TestCluster::without_zookeeper(1).property("troupe.coordination", coordination);
    cluster.topic("orders", 1).topic("other", 1).topic("dead", 1)
}

async fn fail(record: Record) -> Result<(), String> {
    Err(format!("card {} is blocked", String::from_utf8_lossy(record.value().unwrap())))
}

#[core::prelude::v1::test]
fn the_error_of_a_decoder_keeps_only_its_kind_partition_and_offset() {
    run(async {
        let cluster = cluster("kafka");
        cluster.produce("orders", format!("\"{CARD}\""));

        let orders = Subscription::topic("orders").decoder(Json::<u64>::new());
        let builder = cluster.builder(cluster.config("g").build().unwrap());
        let subscribed = orders.handle_async(async |_| anyhow::Ok(()));
        let member = builder.subscription(subscribed).start().await.unwrap();

        let open = assert_hidden(&member, "a decoder").await;
        for route in ["readyz", "status", "events", "troupe-peer"] {
            let text = read(&open, route).await;
            for part in ["orders-0 is stopped at offset 0", "record_failed", "Dashboard::with_token"] {
                assert!(text.contains(part), "/{route} lacks {part:?}: {text}");
            }
        }
    });
}

#[core::prelude::v1::test]
fn the_error_of_a_handler_is_hidden_whatever_becomes_of_its_record() {
    let endings = || [Then::StopPartition, Then::Skip, Then::DeadLetter("dead".into())];

    for coordination in ["kafka", "share"] {
        let giving_up = endings().map(|then| FailurePolicy::retry(0).then(then));

        for policy in giving_up.into_iter().chain([FailurePolicy::retry(u32::MAX)]) {
            run(async {
                let case = format!("{coordination}, {policy:?}");
                let cluster = cluster(coordination);
                let builder = cluster.builder(cluster.config("g").build().unwrap());
                let subscribed = Subscription::topic("orders").on_failure(policy).handle_async(fail);
                let member = builder.subscription(subscribed).start().await.unwrap();

                tokio::time::sleep(Duration::from_secs(10)).await;
                cluster.produce("orders", CARD);
                assert_hidden(&member, &case).await;
            });
        }
    }
}

#[core::prelude::v1::test]
fn a_panic_in_an_added_member_is_hidden() {
    static HAS_PANICKED: AtomicBool = AtomicBool::new(false);

    run(async {
        let cluster = cluster("kafka");
        cluster.produce("orders", CARD);
        let builder = cluster.builder(cluster.config("g").build().unwrap());
        let member = builder.subscription(Subscription::topic("other").pull()).start().await.unwrap();

        let panic_once = async |record| {
            assert!(HAS_PANICKED.swap(true, Ordering::SeqCst), "card {CARD}");
            fail(record).await
        };
        let orders = Subscription::topic("orders").on_failure(FailurePolicy::retry(1));
        let _added = member.subscribe().subscription(orders.handle_async(panic_once)).start().await.unwrap();

        assert_hidden(&member, "an added member").await;
    });
}

struct Idle;

impl Actor for Idle {
    type Context = Context<Self>;
}

impl Handler<Record> for Idle {
    type Result = crate::HandlerResult;

    fn handle(&mut self, _: Record, _: &mut Self::Context) -> crate::HandlerResult {
        Ok(())
    }
}

#[core::prelude::v1::test]
fn a_panic_of_a_supervised_actor_is_hidden() {
    run(async {
        let cluster = cluster("kafka");
        let actor = crate::SharedActor::start(async |_| -> anyhow::Result<Idle> { panic!("card {CARD}") });

        let builder = cluster.builder(cluster.config("g").build().unwrap());
        let orders = Subscription::topic("orders").handle_shared(&actor);
        let member = builder.subscription(orders).start().await.unwrap();

        assert_hidden(&member, "a supervised actor").await;
    });
}

#[core::prelude::v1::test]
fn the_error_that_blocks_a_table_is_hidden() {
    run(async {
        let cluster = TestCluster::without_zookeeper(1).compacted_topic("rates", 1);
        cluster.produce("rates", TestRecord::value(format!("\"{CARD}\"")).key("k"));

        let config = cluster.config("g").build().unwrap();
        let builder = Table::builder(config, "rates", (Utf8, Json::<u64>::new()));
        let table = cluster.table(builder).spawn().await.unwrap();
        assert_hidden(table.member(), "a table").await;
    });
}
