//! The series of a table, whose member has no group.

use kafka_troupe::decoder::Utf8;
use kafka_troupe::testkit::{self, TestCluster, TestRecord};
use kafka_troupe::{Table, metrics};

use super::exposition::Exposition;

#[test]
fn a_table_exports_its_size_and_staleness_and_no_series_of_a_group() {
    testkit::run(async {
        let cluster = TestCluster::without_zookeeper(1).topic("prices", 1);
        cluster.produce("prices", TestRecord::value("3").key("apple"));
        let table = Table::builder(cluster.config("g").build().unwrap(), "prices", (Utf8, Utf8));
        let table = cluster.table(table.max_bytes(1_000)).start().await.unwrap();
        cluster.stop_broker(0);
        tokio::time::sleep(std::time::Duration::from_secs(30)).await;
        let text = Exposition::of(&metrics::scrape([table.member()]).await);
        let value = |name| {
            text.value(&format!("troupe_table_{name}"), &[("topic", "prices"), ("group", "")]) as usize
        };
        let values = ["keys", "bytes", "max_bytes", "staleness_seconds", "loads_total"].map(value);
        assert_eq!(values, [1, table.status().bytes, 1_000, 30, 1]);
        assert!(text.types.keys().all(|name| text.help.contains_key(name)), "a series is not documented");
        assert!(text.types.keys().all(|name| !name.contains("_session_") && name != "troupe_commits_total"));
    });
}
