//! The actix-web examples.

use prost::Message as _;
use troupe_http::get;

use crate::examples::process::{Example, cluster};
use crate::support::*;

#[test]
fn web_serves_its_own_route_health_metrics_and_the_dashboard_and_leaves_its_group() {
    let mut example = Example::start("web", &[("PORT", "0")]);
    let address = example.wait_for_line("its address", |line| line.starts_with("http://"));
    let server = address.trim_start_matches("http://").trim_end_matches("/troupe/");
    until("all clicks are counted", || {
        let answer = get(server, "/");
        let clicks =
            answer.body.lines().last().and_then(|line| line.strip_suffix(" clicks")?.parse::<u64>().ok());
        if clicks >= Some(1_000) { Ok(()) } else { Err(answer) }
    });
    until("it is healthy", || {
        let answer = get(server, "/troupe/healthz");
        if answer.status == 200 { Ok(()) } else { Err(answer) }
    });
    let page = get(server, "/troupe/");
    assert!(page.status == 200 && page.body.contains("<!doctype html>"), "{page}");
    let metrics = get(server, "/troupe/metrics").body;
    assert!(metrics.contains("troupe_") && metrics.contains("clicks"), "{metrics}");
    example.terminate();
    let committed = cluster().zookeeper_offsets("web", "clicks").unwrap();
    assert!(committed.values().sum::<i64>() >= 1_000, "{committed:?}");
}

#[test]
fn web_stays_live_while_no_server_responds_to_its_start() {
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let zookeeper = silent.local_addr().unwrap().to_string();
    let mut example = Example::start("web", &[("PORT", "0"), ("ZOOKEEPER", &zookeeper)]);
    let address = example.wait_for_line("its address", |line| line.starts_with("http://"));
    let server = address.trim_start_matches("http://").trim_end_matches("/troupe/");
    // the first connect fails after 6 s
    std::thread::sleep(Duration::from_secs(9));
    assert_eq!(get(server, "/troupe/livez").status, 200);
    assert_eq!(get(server, "/troupe/readyz").status, 503);
    example.terminate();
}

#[test]
fn actors_replaces_its_actor_until_the_order_that_ends_it_is_a_dead_letter() {
    let mut example = Example::start("actors", &[("PORT", "0")]);
    let address = example.wait_for_line("its address", |line| line.starts_with("http://"));
    let server = address.trim_start_matches("http://").trim_end_matches("/troupe/");
    until("the orders after the bad one are added up", || {
        let answer = get(server, "/totals/alice");
        if answer.body == "42" { Ok(()) } else { Err(answer) }
    });

    let status = get(server, "/troupe/status").body;
    assert!(status.contains("sales-0 has failed at offset") && !status.contains("bob"), "{status}");
    let metrics = get(server, "/troupe/metrics").body;
    let is_counted =
        |line: &str| line.starts_with("troupe_actor_panics_total") && line.ends_with("handler/sales-0\"} 2");
    assert!(metrics.lines().any(is_counted), "{metrics}");

    example.terminate();
    assert_eq!(cluster().zookeeper_offsets("ledger", "sales").unwrap()[&0], 3);
    assert_eq!(cluster().client().unwrap().log_end_offsets("sales.dead").unwrap(), [1]);
}

/// An order of the example `actors`.
#[derive(Clone, PartialEq, prost::Message)]
struct Order {
    #[prost(string, tag = "1")]
    customer: String,
    #[prost(uint64, tag = "2")]
    cents: u64,
}

#[test]
fn actors_gives_up_only_the_order_that_panics_while_eight_streams_have_a_backlog() {
    const PARTITIONS: i32 = 8;
    const ORDERS_PER_PARTITION: i64 = 500;
    const FREE_ORDER: (i32, i64) = (3, 200);

    // the cluster of the other examples has the three sample orders in this topic
    let cluster = Cluster::shared(V1_1_1);
    let sales = Group::without_topic(cluster, "ledger").on("sales").create(PARTITIONS);
    cluster.create_topic("sales.dead", 1, 1).unwrap();

    let mut records = Vec::new();
    let mut expected_lines = BTreeSet::new();
    for partition in 0..PARTITIONS {
        for offset in 0..ORDERS_PER_PARTITION {
            let is_free = (partition, offset) == FREE_ORDER;
            let order =
                Order { customer: format!("{partition}-{offset}"), cents: if is_free { 0 } else { 5 } };

            records.push(ProduceRecord {
                partition: Some(partition),
                ..ProduceRecord::value(order.encode_to_vec())
            });
            if !is_free {
                expected_lines.insert(format!("{} has paid 5 cents", order.customer));
            }
        }
    }
    cluster.produce("sales", records).unwrap();

    let mut example = Example::start("actors", &[("PORT", "0"), ("ZOOKEEPER", &cluster.zookeeper_connect())]);
    example.wait_until("every other order is handled", |lines| {
        let printed = BTreeSet::from_iter(lines.iter().cloned());
        expected_lines.difference(&printed).next().map_or(Ok(()), |line| Err(format!("it lacks {line:?}")))
    });
    assert_eq!(BTreeSet::from_iter(sales.owners()).len(), 8, "each partition has its own stream");
    example.terminate();

    assert_eq!(sales.in_zookeeper(), sales.ends());
    assert_eq!(sales.on("sales.dead").dead_letters(), [FREE_ORDER]);
}
