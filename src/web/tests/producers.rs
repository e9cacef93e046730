//! The routes that report the health of a producer.

use std::time::Duration;

use actix_web::{App, test as actix_test};
use serde_json::{Value, json};
use tokio::time::sleep;
use tower_service::Service as _;

use crate::Subscription;
use crate::config::ProducerConfigBuilder;
use crate::producer::Outgoing;
use crate::status::Health;
use crate::testkit::{TestCluster, run, until};
use crate::web::{self, Dashboard};

fn secs(count: u64) -> Duration {
    Duration::from_secs(count)
}

#[track_caller]
fn assert_mentions(text: &str, parts: &[&str]) {
    assert!(parts.iter().all(|part| text.contains(part)), "{text:?} lacks one of {parts:?}");
}

/// Returns the status, on which actix-web and axum must agree, and the body.
async fn get(dashboard: &Dashboard, path: &str) -> (u16, String) {
    let app = actix_test::init_service(App::new().service(web::scope("", dashboard))).await;
    let response = actix_test::TestRequest::get().uri(path).send_request(&app).await;
    let status = response.status().as_u16();
    let request = http::Request::get(path).body(axum::body::Body::empty()).unwrap();
    assert_eq!(web::router::<()>("", dashboard).call(request).await.unwrap().status(), status);
    (status, String::from_utf8(actix_test::read_body(response).await.to_vec()).unwrap())
}

async fn live_and_ready(dashboard: &Dashboard) -> [u16; 2] {
    [get(dashboard, "/livez").await.0, get(dashboard, "/readyz").await.0]
}

#[test]
fn the_probes_of_a_producer_follow_an_outage_and_its_close() {
    run(async {
        let cluster = TestCluster::new().topic("orders", 1);
        let producer = cluster.producer().await;
        let dashboard = Dashboard::of_producers([producer.clone()]);
        until("the idle producer is healthy", || producer.health() == Health::Healthy).await;
        assert_eq!(get(&dashboard, "/").await.0, 307);
        cluster.stop_broker(0);
        let delivery = producer.enqueue(Outgoing::to("orders").value("a")).await.unwrap();
        sleep(secs(5)).await;
        assert_eq!(live_and_ready(&dashboard).await, [200, 200]);
        sleep(secs(15)).await;
        assert_eq!(live_and_ready(&dashboard).await, [200, 503]);
        assert_mentions(&get(&dashboard, "/healthz").await.1, &["failing", "broker-0"]);
        let failing = r#"troupe_health{client_id="troupe-producer",producer="0",state="failing"} 1"#;
        assert_mentions(&get(&dashboard, "/metrics").await.1, &[failing]);
        let guarded = dashboard.clone().with_token("a-token-that-is-long-enough").unwrap();
        assert_eq!(get(&guarded, "/healthz").await.1, r#"{"well":false}"#);

        cluster.start_broker(0);
        delivery.await.unwrap();
        sleep(secs(1)).await;
        assert_eq!(live_and_ready(&dashboard).await, [200, 200]);
        producer.close(secs(1)).await.unwrap();
        assert_eq!(live_and_ready(&dashboard).await, [503, 503]);
    });
}

#[test]
fn the_probes_cover_a_member_and_each_producer() {
    run(async {
        let cluster = TestCluster::new().topic("orders", 1);
        let member = cluster.builder(cluster.config("g").build().unwrap());
        let member = member.subscription(Subscription::topic("orders").pull()).start().await.unwrap();
        let _streams = member.streams("orders");

        let audit = ProducerConfigBuilder::new()
            .bootstrap_servers("kafka.invalid:9092")
            .property("client.id", "audit");
        let audit = cluster.producer_with(audit.build().unwrap()).await.unwrap();

        let dashboard = Dashboard::new([member]).with_producers([audit.clone()]);
        let dashboard = dashboard.with_producers([cluster.producer().await]);
        sleep(secs(1)).await;
        assert_eq!((live_and_ready(&dashboard).await, get(&dashboard, "/").await.0), ([200, 200], 200));
        audit.close(secs(1)).await.unwrap();
        let (status, body) = get(&dashboard, "/readyz").await;
        let body: Value = serde_json::from_str(&body).unwrap();
        assert_eq!((status, &body["systems"][0]["health"]), (503, &json!("healthy")));
        let producers = json!([
            { "client_id": "audit", "health": "ended", "why": [] },
            { "client_id": "troupe-producer", "health": "healthy", "why": [] },
        ]);
        assert_eq!(body["producers"], producers);
    });
}
