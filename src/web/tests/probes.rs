//! What probes, metrics and status wait for, and what they carry.

use kafka_troupe_actors::testkit::clock::on_paused_clock;
use kafka_troupe_actors::testkit::{MemoryBrokers, MemoryZooKeeper};
use tokio::time::{Instant, sleep, timeout};

use super::*;
use crate::{ConsumerConfig, ConsumerSystem, Subscription, TopicPartition};

const PROMPT: [&str; 5] = ["/livez", "/readyz", "/healthz", "/metrics", "/status"];

async fn probes_answer_while_the_thread_that_created_the_dashboard_is_blocked(server: Server) {
    let (created, dashboard) = tokio::sync::oneshot::channel();
    let (_release, released) = std::sync::mpsc::channel::<()>();
    Arbiter::new().spawn_fn(move || {
        created.send(System::new("g", "t").dashboard()).unwrap();
        released.recv().unwrap_err();
        Arbiter::current().stop();
    });
    let app = app!(server, "", dashboard.await.unwrap());
    tokio::time::pause();
    for path in PROMPT {
        let status = timeout(Duration::from_millis(50), async { get!(app, path).status() }).await;
        assert_eq!(status, Ok(StatusCode::OK), "{path}");
    }
}

#[core::prelude::v1::test]
fn probes_wait_for_no_server_and_metrics_show_skipped_records_and_the_age_of_the_lag() {
    on_paused_clock(async {
        let (zookeeper, brokers) = (MemoryZooKeeper::default(), MemoryBrokers::new(1));
        brokers.register(&zookeeper);
        brokers.create_topic("t", 1);
        let config = ConsumerConfig::builder().zookeeper_connect("memory").group_id("g").build().unwrap();
        let builder = ConsumerSystem::builder(config).connector(Arc::new(zookeeper.connector("a")));
        let system = builder
            .in_memory(brokers.clone())
            .subscription(Subscription::topic("t").pull())
            .start()
            .await
            .unwrap();
        let app = app!(Server::ActixWeb, "", Dashboard::new([system.clone()]));
        sleep(Duration::from_secs(5)).await;
        // retention deletes three records before they are fetched
        let partition = TopicPartition::new("t", 0);
        brokers.delete_before(&partition, brokers.append(&partition, &["a", "b", "c"]));
        sleep(Duration::from_secs(5)).await;

        assert_eq!(get!(app, "/group").status(), StatusCode::OK);
        brokers.set_pace(Arc::new(|| Duration::from_secs(3600)));
        sleep(Duration::from_secs(20)).await;
        let text = String::from_utf8(test::read_body(get!(app, "/metrics")).await.to_vec()).unwrap();
        let page = include_str!("../../../docs/metrics.md");
        let values = crate::metrics::series_in_table("status").into_iter().map(|name| {
            let row = page.lines().find(|line| line.starts_with(&format!("| `{name}` |"))).expect(name);
            assert!(text.contains(&format!("# HELP {name}{}", row.split('|').nth(4).unwrap().trim_end())));
            let series = text.lines().find(|line| line.starts_with(name)).expect(name);
            series.rsplit(' ').next().unwrap().parse::<f64>().unwrap().round()
        });
        assert_eq!(values.collect::<Vec<_>>(), [0.0, 0.0, 0.0, 0.0, 20.0, 1.0, 3.0]);

        zookeeper.set_pace(Arc::new(|| Duration::from_secs(3600)));
        for path in PROMPT.into_iter().cycle().take(60) {
            let asked = Instant::now();
            get!(app, path);
            assert_eq!(asked.elapsed(), Duration::ZERO, "{path}");
            sleep(Duration::from_secs(1)).await;
        }
        assert_eq!(get!(app, "/group").status(), StatusCode::SERVICE_UNAVAILABLE, "the last view is stale");

        let readiness = String::from_utf8(test::read_body(get!(app, "/readyz")).await.to_vec()).unwrap();
        assert!(readiness.contains("ZooKeeper"), "{readiness}");
    });
}

on_both_servers!(probes_answer_while_the_thread_that_created_the_dashboard_is_blocked,);
