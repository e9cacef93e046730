//! The health of a producer, and the routes that report it.

use actix_web::{App, test as actix_test};
use kafka_troupe::web::{self, Dashboard};
use serde_json::{Value, json};
use tower_service::Service as _;

use super::*;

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
    run(async |cluster| {
        let producer = cluster.producer().await;
        let dashboard = Dashboard::of_producers([producer.clone()]);
        until("the idle producer is healthy", || producer.health() == Health::Healthy).await;
        assert_eq!(get(&dashboard, "/").await.0, 307);
        cluster.stop_broker(0);
        let delivery = enqueue(&producer, "a").await;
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

/// A process that is not ready gets no requests, so it must not need a record to recover.
#[test]
fn a_producer_whose_records_keep_timing_out_fails_and_recovers_without_a_record() {
    run(async |cluster| {
        let producer = producer(cluster, &[SHORT_TIMEOUT]).await;
        producer.send(order("a")).await.unwrap();
        cluster.stop_broker(0);
        for _ in 0..5 {
            producer.send(order("b")).await.unwrap_err();
        }
        assert_eq!(producer.health().as_str(), "failing");
        cluster.start_broker(0);
        until("the producer is healthy", || producer.health() == Health::Healthy).await;
    });
}

#[test]
fn the_probes_cover_a_member_and_each_producer() {
    run(async |cluster| {
        let (member, _stream) = pull(cluster, &[]).await;
        let audit = producer(cluster, &[("client.id", "audit")]).await;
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
