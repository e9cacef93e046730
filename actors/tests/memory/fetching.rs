//! The fetcher manager and its fetchers on failing connections.

use kafka_troupe_actors::fetcher_manager::Stop;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

use super::*;

/// A Fetch request. Connections that fetch, and the fetches on each of them, are numbered from 0.
#[derive(Clone, Copy, Debug)]
struct Fetch {
    at: Instant,
    connection: usize,
    number: usize,
}

struct Fetches(UnboundedReceiver<Fetch>);

impl Fetches {
    async fn next(&mut self, matches: impl Fn(Fetch) -> bool) -> Fetch {
        until_async("such a fetch", async || self.0.try_recv().ok().filter(|it| matches(*it))).await
    }
}

/// A broker on which `script` decides the fate of each fetch.
fn scripted(script: fn(Fetch) -> Fate) -> (MemoryBrokers, FetchSettings, Fetches) {
    let (brokers, (seen, fetches)) = (brokers_with(1, "t", 2), unbounded_channel());
    // after an immediate empty response the fetcher pauses, which leaves its connection idle
    brokers.set_hasty(true);
    let connections = Mutex::new(BTreeMap::new());
    brokers.set_script(move |request| {
        if decode::<wire::FetchRequest>(request).is_none() {
            return Fate::Respond;
        }
        let mut connections = connections.lock().unwrap();
        let first = Fetch { at: Instant::now(), connection: connections.len(), number: 0 };
        let next = |it: &mut Fetch| (it.at, it.number) = (first.at, it.number + 1);
        let fetch = *connections.entry(request.connection).and_modify(next).or_insert(first);
        seen.send(fetch).map_or(Fate::Close, |()| script(fetch))
    });
    (brokers.clone(), brokers.settings(OffsetReset::Largest), Fetches(fetches))
}

/// A backoff so long that a failed partition is not fetched again during a test.
const NEVER: Duration = Duration::from_secs(3_600);

fn produce(brokers: &MemoryBrokers, partitions: i32, offsets: Range<i64>) {
    for (offset, partition) in offsets.flat_map(|offset| (0..partitions).map(move |it| (offset, it))) {
        brokers.append(&key("t", partition), &[&format!("{partition}:{offset}")]);
    }
}

#[actix_macros::test(system = "Paused")]
async fn a_dead_connection_of_one_fetcher_does_not_stop_the_other() {
    let (brokers, mut settings, mut fetches) =
        scripted(|it| if (it.connection, it.number) == (0, 1) { Fate::Ignore } else { Fate::Respond });
    settings.fetchers = 2;
    let fetching = Fetching::start(&brokers, "t", &[Some(0); 2], settings).await;
    fetches.next(|it| (it.connection, it.number) == (0, 1)).await;
    for _ in 0..5 {
        assert_eq!(fetches.next(|_| true).await.connection, 1);
    }
    let rows = fetching.describe().await.brokers.into_iter();
    let rows: Vec<_> =
        rows.map(|it| (it.name, it.partitions, it.connected, it.last_error.is_some())).collect();
    assert_eq!(rows, [0, 1].map(|fetcher| (format!("broker-fetcher/{fetcher}-0"), 1, true, false)));

    // after its timeout the first fetcher reconnects, and the other keeps its connection
    fetches.next(|it| (it.connection, it.number) == (2, 1)).await;
    assert_eq!(fetches.next(|it| it.connection != 2).await.connection, 1);
    produce(&brokers, 2, 0..1);
    fetching.expect([0..1, 0..1]).await;
}

#[actix_macros::test(system = "Paused")]
async fn a_connection_closed_between_fetches_is_reopened_without_a_failure() {
    let (brokers, mut settings, mut fetches) =
        scripted(|it| if it.number == 2 { Fate::RespondAndClose } else { Fate::Respond });
    settings.leader_backoff = NEVER;
    let fetching = Fetching::start(&brokers, "t", &[Some(0)], settings).await;
    timeout(PATIENCE, fetches.next(|it| it.connection == 4)).await.expect("no backoff");
    let status = fetching.describe().await;
    let broker = &status.brokers[0];
    assert!(status.waiting.is_empty() && broker.last_error.is_none() && broker.connected, "{status:?}");
}

#[actix_macros::test(system = "Paused")]
async fn a_reopened_connection_that_closes_again_is_a_failure() {
    let (brokers, mut settings, mut fetches) =
        scripted(|it| if it.connection == 0 { Fate::RespondAndClose } else { Fate::Close });
    settings.leader_backoff = NEVER;
    let fetching = Fetching::start(&brokers, "t", &[Some(0)], settings).await;
    timeout(PATIENCE, fetches.next(|it| it.connection == 1)).await.expect("no backoff");
    let status = fetching.until("the partition waits", |status| status.waiting.len() == 1).await;
    assert!(status.brokers[0].last_error.is_some(), "{status:?}");
    assert!(timeout(PATIENCE, fetches.0.recv()).await.is_err(), "no fetch during the backoff");
}

#[actix_macros::test(system = "Paused")]
async fn a_broker_that_closes_every_connection_is_retried_with_backoff() {
    let (brokers, settings, mut fetches) = scripted(|_| Fate::Close);
    let _fetching = Fetching::start(&brokers, "t", &[Some(0)], settings.clone()).await;
    let (first, last) = (fetches.next(|_| true).await, fetches.next(|it| it.connection == 3).await);
    assert!(last.at - first.at >= settings.leader_backoff * 3, "{first:?}, {last:?}");
}

#[actix_macros::test(system = "Paused")]
async fn a_tls_port_is_reported_and_retried_with_backoff() {
    const TLS_ALERT: &[u8] = &[0x15, 3, 3, 0, 2, 2, 70];
    let (brokers, began) = (MemoryBrokers::new(1), Instant::now());
    brokers.set_script(|_| Fate::Raw(TLS_ALERT));
    let settings = brokers.settings(OffsetReset::Largest);
    let fetching = Fetching::start(&brokers, "t", &[Some(0)], settings.clone()).await;
    let why = fetching.until_waiting(1, "TLS").await.remove(0).why.unwrap();
    assert!(why.contains("invalid Kafka") && why.contains("broker-0:9092"), "{why}");
    until_async("three retries", async || brokers.dials() >= 4).await;
    assert!(began.elapsed() >= settings.leader_backoff * 3, "{:?}", began.elapsed());
}

#[actix_macros::test(system = "Paused")]
async fn immediate_empty_responses_cause_no_busy_loop() {
    let (brokers, settings, mut fetches) = scripted(|_| Fate::Respond);
    let fetching = Fetching::start(&MemoryBrokers::new(0), "t", &[Some(0)], settings.clone()).await;
    fetching.until("the partition waits for a broker", |status| status.waiting.len() == 1).await;
    fetching.manager.do_send(SetBrokers(brokers.addresses()));
    let (first, last) = (fetches.next(|_| true).await, fetches.next(|it| it.number == 5).await);
    assert!(last.at - first.at >= settings.wait_max * 4, "{first:?}, {last:?}");
    fetching.manager.do_send(Stop);
    until_async("the fetchers stop with their manager", async || brokers.open_connections() == 0).await;
}
