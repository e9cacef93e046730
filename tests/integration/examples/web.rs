//! The actix-web examples.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use troupe_cluster::until;

use crate::examples::process::{Example, cluster};

/// Returns the raw HTTP response to a GET request.
pub fn get(server: &str, path: &str) -> String {
    response(request(server, path))
}

pub fn request(server: &str, path: &str) -> TcpStream {
    let mut socket = TcpStream::connect(server).unwrap();
    let request = format!("GET {path} HTTP/1.1\r\nhost: {server}\r\nconnection: close\r\n\r\n");
    socket.write_all(request.as_bytes()).unwrap();
    socket
}

pub fn response(mut socket: TcpStream) -> String {
    let mut answer = String::new();
    socket.read_to_string(&mut answer).unwrap();
    answer
}

#[test]
fn web_serves_its_own_route_health_metrics_and_the_dashboard_and_leaves_its_group() {
    let mut example = Example::start("web", &[("PORT", "0")]);
    let address = example.wait_for_line("its address", |line| line.starts_with("http://"));
    let server = address.trim_start_matches("http://").trim_end_matches("/troupe/");
    until("all clicks are counted", || {
        let answer = get(server, "/");
        let clicks = answer.lines().last().and_then(|line| line.strip_suffix(" clicks")?.parse::<u64>().ok());
        if clicks >= Some(1_000) { Ok(()) } else { Err(answer) }
    });
    until("it is healthy", || {
        let answer = get(server, "/troupe/healthz");
        if answer.starts_with("HTTP/1.1 200 ") { Ok(()) } else { Err(answer) }
    });
    let page = get(server, "/troupe/");
    assert!(page.starts_with("HTTP/1.1 200 ") && page.contains("<!doctype html>"), "{page}");
    let metrics = get(server, "/troupe/metrics");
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
    std::thread::sleep(std::time::Duration::from_secs(9));
    assert!(get(server, "/troupe/livez").starts_with("HTTP/1.1 200 "));
    assert!(get(server, "/troupe/readyz").starts_with("HTTP/1.1 503 "));
    example.terminate();
}

#[test]
fn actors_replaces_its_actor_until_the_order_that_ends_it_is_a_dead_letter() {
    let mut example = Example::start("actors", &[("PORT", "0")]);
    let address = example.wait_for_line("its address", |line| line.starts_with("http://"));
    let server = address.trim_start_matches("http://").trim_end_matches("/troupe/");
    until("the orders after the bad one are added up", || {
        let answer = get(server, "/totals/alice");
        if answer.ends_with("\r\n42") { Ok(()) } else { Err(answer) }
    });

    let status = get(server, "/troupe/status");
    assert!(status.contains("the handler panicked: an order of bob is free"), "{status}");
    let metrics = get(server, "/troupe/metrics");
    let is_counted =
        |line: &str| line.starts_with("troupe_actor_panics_total") && line.ends_with("handler/sales-0\"} 2");
    assert!(metrics.lines().any(is_counted), "{metrics}");

    example.terminate();
    assert_eq!(cluster().zookeeper_offsets("ledger", "sales").unwrap()[&0], 3);
    assert_eq!(cluster().client().unwrap().log_end_offsets("sales.dead").unwrap(), [1]);
}
