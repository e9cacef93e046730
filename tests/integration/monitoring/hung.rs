//! The metrics of a member whose control thread hangs, so that it returns no status.

use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;

use actix_web::{App, test};
use futures_util::FutureExt as _;
use kafka_troupe::web::{Dashboard, scope};
use kafka_troupe::{ConsumerConfig, ConsumerSystem, Subscription};
use kafka_troupe_actors::zookeeper::{ConnectFuture, ConnectSpec, EventSink, ZkConnector};

/// A client that blocks its thread from the first message on its channel, until the sender is dropped.
struct Blocking(Arc<Mutex<mpsc::Receiver<()>>>);

impl ZkConnector for Blocking {
    fn connect(&self, _: ConnectSpec, _: EventSink) -> ConnectFuture {
        let gate = Arc::clone(&self.0);

        Box::pin(async move {
            while gate.lock().unwrap().try_recv().is_err() {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
            gate.lock().unwrap().recv().unwrap_err();
            std::future::pending().await
        })
    }
}

#[actix::test]
async fn a_member_that_returns_no_status_still_has_the_series_of_its_actors() {
    let (gate, blocked) = mpsc::channel();
    let config = ConsumerConfig::builder().zookeeper_connect("unused").group_id("g").build().unwrap();
    let builder = ConsumerSystem::builder(config).connector(Arc::new(Blocking(Arc::new(blocked.into()))));
    let member = builder.subscription(Subscription::topic("orders").pull()).spawn().await.unwrap();
    gate.send(()).unwrap();
    troupe_cluster::until_async("the control thread hangs", async || {
        tokio::time::timeout(Duration::from_secs(2), member.status()).await.is_err()
    })
    .await;

    assert!(member.offsets().commit().now_or_never().is_none());
    let app = test::init_service(App::new().service(scope("", &Dashboard::new([member.clone()])))).await;
    let body = test::call_and_read_body(&app, test::TestRequest::get().uri("/metrics").to_request()).await;
    let text = std::str::from_utf8(&body).unwrap();
    let of_system = |name: &str| -> f64 {
        let line = text.lines().find(|line| line.starts_with(name) && line.contains("\"consumer-system\""));
        line.expect(name).rsplit_once(' ').unwrap().1.parse().unwrap()
    };

    assert!(of_system("troupe_actor_waiting_messages") >= 1.0, "{text}");
    assert!(of_system("troupe_actor_mailbox_spent_seconds") >= 4.0, "{text}");
    assert!(!text.contains("troupe_health"), "{text}");

    drop(gate);
    member.shutdown().await;
}
