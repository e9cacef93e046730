//! The example that serves running totals from several processes.

use std::collections::BTreeMap;

use tempfile::TempDir;
use troupe_cluster::{ProduceRecord, until};
use troupe_http::{Exchange, Request, Response, get};

use crate::examples::process::{Example, cluster};

struct Server(Example, String);

/// The topic's true totals.
struct Ledger {
    topic: &'static str,
    totals: BTreeMap<String, i64>,
}

impl Ledger {
    fn transfer(&mut self) {
        let transfers = (1..=2_000).map(|cents| (format!("customer-{}", cents % 24), cents));
        let records = transfers.map(|(customer, cents)| {
            *self.totals.entry(customer.clone()).or_default() += cents;
            ProduceRecord { key: Some(customer.into()), ..ProduceRecord::value(cents.to_string()) }
        });
        cluster().client().and_then(|client| client.produce(self.topic, records)).unwrap();
    }

    /// Waits until exactly one server has each true total, and every server has some.
    fn served_by(&self, servers: &[&Server]) {
        until("all totals are served", || {
            let mut served = vec![0; servers.len()];
            for (customer, expected) in &self.totals {
                let answers: Vec<_> =
                    servers.iter().map(|it| get(&it.1, &format!("/totals/{customer}"))).collect();
                let totals: Vec<_> =
                    answers.iter().zip(0..).filter_map(|(it, server)| Some((total(it)?, server))).collect();
                assert!(
                    totals.iter().all(|(total, _)| total <= expected),
                    "{customer} exceeds {expected}: {answers:?}"
                );
                let [(found, server)] = totals[..] else { return Err(format!("{customer}: {answers:?}")) };
                let owner = format!("port-{}", servers[server].1.rsplit(':').next().unwrap());
                let is_named = |answer: &Response| {
                    total(answer).is_some() || answer.status == 421 && answer.body.contains(&owner)
                };
                if found != *expected || !answers.iter().all(is_named) {
                    return Err(format!("{customer} should have {expected}: {answers:?}"));
                }
                served[server] += 1;
            }
            if served.contains(&0) { Err(format!("totals per server: {served:?}")) } else { Ok(()) }
        });
    }
}

fn total(response: &Response) -> Option<i64> {
    (response.status == 200).then(|| response.body.trim_end().parse().unwrap())
}

fn totals_stay_exact(topic: &'static str, coordination: &[(&str, &str)]) {
    cluster().client().and_then(|client| client.create_topic(topic, 6, 1)).unwrap();
    let folder = TempDir::new().unwrap();
    let start = || {
        let own = [("PORT", "0"), ("TOPIC", topic), ("STATE", folder.path().to_str().unwrap())];
        let mut example = Example::start("totals", &[&own, coordination].concat());
        let address = example.wait_for_line("its address", |line| line.starts_with("http://"));
        Server(example, address.split('/').nth(2).unwrap().to_owned())
    };
    let (mut ledger, a, b) = (Ledger { topic, totals: BTreeMap::new() }, start(), start());
    ledger.transfer();
    ledger.served_by(&[&a, &b]);
    assert!(get(&a.1, "/troupe/metrics").body.contains(topic));

    // the questions wait in the sockets, and are the first thing that the former owner sees
    a.0.pause();
    let ask = |customer| Request::new("GET", &a.1, &format!("/totals/{customer}")).send();
    let waiting: Vec<Exchange> = ledger.totals.keys().map(ask).collect();
    ledger.transfer();
    ledger.served_by(&[&b]);
    a.0.resume();
    for (exchange, expected) in waiting.into_iter().zip(ledger.totals.values()) {
        let response = exchange.response();
        assert!(
            total(&response).is_none_or(|it| it == *expected),
            "a stale answer instead of {expected}: {response}"
        );
    }
    ledger.served_by(&[&a, &b]);

    ledger.transfer();
    ledger.served_by(&[&a, &b]);
    b.0.kill();
    ledger.transfer();
    ledger.served_by(&[&a]);

    let c = start();
    a.0.kill();
    ledger.transfer();
    ledger.served_by(&[&c]);
    c.0.terminate();
}

#[test]
fn totals_stay_exact_through_a_pause_and_kill_9_in_a_zookeeper_group() {
    totals_stay_exact("totals-zookeeper", &[]);
}

#[test]
#[ignore = "long run: more groups"]
fn totals_stay_exact_through_a_pause_and_kill_9_in_a_broker_group() {
    totals_stay_exact("totals-brokers", &[("BROKERS", cluster().bootstrap())]);
}
