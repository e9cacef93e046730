//! The series of producers.

use kafka_troupe::producer::Outgoing;
use kafka_troupe::testkit::{self, TestCluster};
use kafka_troupe::{Subscription, metrics};
use metrics_exporter_prometheus::PrometheusBuilder;

use super::exposition::Exposition;

#[test]
fn producers_with_one_client_id_have_their_own_series_beside_a_member() {
    testkit::run(async {
        let cluster = TestCluster::new().topic("out", 1);
        let member = cluster
            .builder(cluster.config("g").build().unwrap())
            .subscription(Subscription::topic("out").pull())
            .start()
            .await
            .unwrap();
        let producers = [cluster.producer().await, cluster.producer().await];
        producers[0].send(Outgoing::to("out").value("a")).await.unwrap();
        producers[1].send(Outgoing::to("missing").value("b")).await.unwrap_err();
        cluster.stop_broker(0);
        let _waiting = producers[1].enqueue(Outgoing::to("out").value([0; 1000])).await.unwrap();

        let scraped = Exposition::of(&metrics::scrape_with_producers([&member], &producers).await);
        assert_eq!(scraped.find("troupe_health", &[("state", "healthy")]).len(), 3);
        let recorder = PrometheusBuilder::new().build_recorder();
        ::metrics::with_local_recorder(&recorder, || metrics::emit_producers(&producers));
        for text in [scraped, Exposition::of(&recorder.handle().render())] {
            let both = |name, label| ["0", "1"].map(|it| text.value(name, &[("producer", it), label]) as u64);
            let client = ("client_id", "troupe-producer");
            assert_eq!(both("troupe_output_records_total", client), [1, 0]);
            assert_eq!(both("troupe_producer_failed_records_total", ("outcome", "not_stored")), [0, 1]);
            assert_eq!(both("troupe_producer_failed_records_total", ("outcome", "in_doubt")), [0, 0]);
            assert!(matches!(both("troupe_producer_buffered_bytes", client), [0, 1000..2000]));
            assert!(text.types.keys().all(|name| text.help.contains_key(name)), "a series is not documented");
        }

        producers[0].close(std::time::Duration::from_secs(1)).await.unwrap();
        let text = metrics::scrape_with_producers([], &producers).await;
        assert!(!text.contains("producer=\"0\"") && text.contains("producer=\"1\""), "{text}");
    });
}
