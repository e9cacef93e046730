use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use kafka_troupe_proto::kafka::fetch::FetchRequest;
use kafka_troupe_proto::kafka::metadata::MetadataRequest;

use super::*;
use crate::clients::broker_connection::Transport;
use crate::testkit::{Fate, Generation, MemoryBrokers, RequestSeen};

const VERSIONS: i16 = 18;
const METADATA: i16 = 3;

/// One in-memory broker, the options to connect to it, and the requests it has received.
struct Bench {
    brokers: MemoryBrokers,
    options: ConnectOptions,
    seen: Arc<Mutex<Vec<RequestSeen>>>,
}

fn bench(generation: Generation) -> Bench {
    let brokers = MemoryBrokers::new(1);
    brokers.create_topic("topic", 1);
    brokers.set_generation(0, generation);
    let seen = Arc::<Mutex<Vec<_>>>::default();
    let told = Arc::clone(&seen);
    brokers.set_watch(Arc::new(move |request| told.lock().expect("no test panics with it").push(request)));
    let mut options = ConnectOptions::new("test", Duration::from_secs(30));
    options.transport = Transport::Memory { brokers: brokers.clone(), client: "test".into() };
    Bench { brokers, options, seen }
}

impl Bench {
    async fn dial(&self) -> Result<BrokerConnection, ConnectionError> {
        BrokerConnection::connect("broker-0", 9092, self.options.clone()).await
    }

    /// Connects and requests metadata. Returns the request's version and the elapsed time.
    async fn metadata(&self) -> (i16, Duration) {
        let began = Instant::now();
        let mut connection = self.dial().await.expect("a connection");
        let version = connection.version_of::<MetadataRequest>().expect("a common version");
        let topics = Some(vec!["topic".into()]);
        let answer = connection.call(&MetadataRequest { topics }).await.expect("an answer");
        assert_eq!(answer.topics[0].partitions.len(), 1);
        (version, began.elapsed())
    }

    /// Counts the ApiVersions requests since the last call.
    fn asked_versions(&self) -> usize {
        let seen = std::mem::take(&mut *self.seen.lock().expect("no test panics with it"));
        seen.iter().filter(|request| request.api == VERSIONS).count()
    }
}

#[tokio::test(start_paused = true)]
async fn a_broker_is_asked_in_version_0_only_if_it_refuses_version_3() {
    use Generation::{Kafka0_10, Kafka1_1, Kafka2_3, Kafka2_4, Kafka4, Latest};
    for (generation, requests) in
        [(Kafka0_10, 2), (Kafka1_1, 2), (Kafka2_3, 2), (Kafka2_4, 1), (Latest, 1), (Kafka4, 1)]
    {
        let bench = bench(generation);
        for _ in 0..2 {
            let (version, took) = bench.metadata().await;
            assert!(version >= 2 && took.is_zero(), "{generation:?}: {version} in {took:?}");
            assert_eq!(bench.asked_versions(), requests, "{generation:?}");
        }
        assert_eq!(bench.brokers.dials(), 2, "{generation:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_refusal_of_version_3_that_follows_the_probe_leaves_the_connection_in_step() {
    let bench = bench(Generation::Kafka1_1);
    bench.brokers.set_pace(Arc::new(|| PROBE_DELAY * 2));

    assert_eq!(bench.metadata().await.0, 5);
}

#[tokio::test(start_paused = true)]
async fn a_broker_that_closes_on_version_3_is_not_taken_for_kafka_0_8() {
    let bench = bench(Generation::Kafka1_1);
    bench.brokers.set_script(|request| match (request.api, request.version) {
        (VERSIONS, 3) => Fate::Close,
        _ => Fate::Respond,
    });

    assert_eq!(bench.metadata().await.0, 5);
}

#[cfg(feature = "sasl")]
#[tokio::test(start_paused = true)]
async fn a_sasl_listener_that_closes_on_version_3_gets_version_0_without_the_probe() {
    let mut bench = bench(Generation::Kafka1_1);
    let config = kafka_troupe_proto::config::ConsumerConfig::from_pairs([
        ("bootstrap.servers", "broker-0:9092"),
        ("group.id", "g"),
        ("security.protocol", "SASL_PLAINTEXT"),
        ("sasl.mechanism", "PLAIN"),
        ("sasl.username", "user"),
        ("sasl.password", "password"),
    ]);
    bench.options = bench.options.with_security(&config.expect("valid settings").config.security);
    bench.brokers.set_script(|request| match (request.api, request.version) {
        (VERSIONS, 0) => Fate::Respond,
        _ => Fate::Close,
    });

    let connection = bench.dial().await.expect("a connection");
    assert_eq!(connection.version_of::<FetchRequest>().expect("a common version"), 7);
}

#[tokio::test(start_paused = true)]
async fn kafka_0_8_is_detected_by_the_probe_and_cached() {
    let bench = bench(Generation::Kafka0_8_2);
    assert_eq!(bench.metadata().await, (0, Duration::ZERO));
    assert_eq!(bench.asked_versions(), 2, "one to be hung up on, one to prove it");
    assert_eq!(bench.metadata().await, (0, Duration::ZERO));
    assert_eq!(bench.asked_versions(), 0, "taken for granted");
    tokio::time::advance(FRESH).await;
    assert_eq!(bench.metadata().await, (0, Duration::ZERO));
    assert_eq!(bench.asked_versions(), 1, "asked again");
}

#[tokio::test(start_paused = true)]
async fn kafka_0_9_is_detected_after_a_single_wait() {
    let bench = bench(Generation::Kafka0_9);
    assert_eq!(bench.metadata().await, (0, PROBE_DELAY));
    assert_eq!(bench.metadata().await, (0, Duration::ZERO));
    assert_eq!(bench.asked_versions(), 1);
    tokio::time::advance(FRESH).await;
    let (version, took) = bench.metadata().await;
    assert!(version == 0 && took < Duration::from_millis(10), "{took:?}");
    assert_eq!(bench.asked_versions(), 0, "the request can stall other clients");
    // nor is it sent after an outage
    bench.brokers.set_generation(0, Generation::Silent);
    tokio::time::advance(FRESH).await;
    bench.dial().await.expect_err("it is away");
    bench.brokers.set_generation(0, Generation::Kafka0_9);
    assert_eq!((bench.metadata().await.0, bench.asked_versions()), (0, 0));
}

#[tokio::test(start_paused = true)]
async fn an_upgrade_in_place_is_noticed_by_the_next_connection() {
    use Generation::{Kafka0_8_2, Kafka0_9, Kafka1_1, Kafka4, Latest};
    for (before, after) in [
        (Kafka0_8_2, Kafka1_1),
        (Kafka0_9, Kafka1_1),
        (Kafka0_9, Latest),
        (Kafka1_1, Latest),
        (Latest, Kafka1_1),
        (Kafka1_1, Kafka0_8_2),
        (Kafka1_1, Kafka0_9),
    ] {
        let bench = bench(before);
        let mut connection = bench.dial().await.expect("a connection");
        bench.brokers.set_generation(0, after);
        connection.call(&MetadataRequest::default()).await.expect_err("it is gone");
        let (version, took) = bench.metadata().await;
        assert_eq!(version > 0, !matches!(after, Kafka0_8_2 | Kafka0_9), "{before:?} to {after:?}");
        assert!(took <= PROBE_DELAY, "{before:?} to {after:?}: {took:?}");
    }
    // Kafka 4.0 does not support the probe, so detection may need a second attempt
    for before in [Kafka0_8_2, Kafka0_9] {
        let bench = bench(before);
        let mut connection = bench.dial().await.expect("a connection");
        bench.brokers.set_generation(0, Kafka4);
        connection.call(&MetadataRequest::default()).await.expect_err("it is gone");
        let _ = bench.dial().await;
        assert_eq!(bench.metadata().await, (12, Duration::ZERO));
    }
}

#[tokio::test(start_paused = true)]
async fn an_upgrade_between_connections_is_detected() {
    for before in [Generation::Kafka0_8_2, Generation::Kafka0_9] {
        let bench = bench(before);
        bench.metadata().await;
        bench.brokers.set_generation(0, Generation::Latest);
        tokio::time::advance(FRESH).await;
        assert_eq!(bench.metadata().await.0, 12);
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_broker_is_not_taken_for_an_old_one() {
    let bench = bench(Generation::Latest);
    bench.brokers.set_pace(Arc::new(|| PROBE_DELAY * 2));
    let connection = bench.dial().await.expect("a connection");
    assert_eq!(connection.version_of::<FetchRequest>().expect("a common version"), 11);
    assert!(bench.options.old_brokers.recall(connection.address()).is_none());
}

#[tokio::test(start_paused = true)]
async fn a_broker_killed_during_negotiation_is_not_detected_as_old() {
    let bench = bench(Generation::Latest);
    let (brokers, is_first) = (bench.brokers.clone(), AtomicBool::new(true));
    // keeps the response pending while the connection is cut
    brokers.set_pace(Arc::new(|| Duration::from_millis(1)));
    // close the connection on the first ApiVersions request, as a killed broker would
    bench.brokers.set_watch(Arc::new(move |request| {
        if request.api == VERSIONS && is_first.swap(false, SeqCst) {
            brokers.cut("test");
        }
    }));
    let connection = bench.dial().await.expect("it is up again");
    assert_eq!(connection.version_of::<FetchRequest>().expect("a common version"), 11);
    assert!(bench.options.old_brokers.recall(connection.address()).is_none());
}

#[tokio::test(start_paused = true)]
async fn a_silent_or_closing_port_fails_and_is_not_cached() {
    for (generation, told) in
        [(Generation::Silent, "waited 30s for a response"), (Generation::HangsUp, "closed the connection")]
    {
        let bench = bench(generation);
        let began = Instant::now();
        let error = bench.dial().await.expect_err("it is no broker");
        let text = error.to_string();
        assert!(text.contains("broker-0:9092") && text.contains(told), "{text}");
        assert!(began.elapsed() <= Duration::from_secs(32), "{:?}", began.elapsed());
        assert!(bench.options.old_brokers.recall("broker-0:9092").is_none());
    }
}

#[tokio::test(start_paused = true)]
async fn only_supported_versions_are_sent() {
    let bench = bench(Generation::Kafka4);
    bench.metadata().await;
    let seen = bench.seen.lock().expect("no test panics with it").clone();
    assert!(
        seen.iter().all(|request| matches!((request.api, request.version), (VERSIONS, 3) | (METADATA, 12)))
    );
}

#[tokio::test(start_paused = true)]
async fn a_throttled_connection_waits_before_it_asks_again() {
    for (generation, waits) in [(Generation::Latest, true), (Generation::Kafka1_1, false)] {
        let bench = bench(generation);
        let mut connection = bench.dial().await.expect("a connection");
        bench.brokers.set_throttle(Duration::from_secs(7));
        let began = Instant::now();
        connection.call(&MetadataRequest::default()).await.expect("an answer");
        assert_eq!(connection.deaf_for() == Duration::from_secs(7), waits);
        let offsets = ListOffsetsRequest::default();
        connection.call(&offsets).await.expect("an answer");
        assert_eq!(began.elapsed().as_secs(), if waits { 7 } else { 0 }, "{generation:?}");
        connection.call(&offsets).await.expect("an answer");
        assert_eq!(began.elapsed().as_secs(), if waits { 14 } else { 0 }, "{generation:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_broker_that_has_served_requests_and_then_closes_is_not_said_to_want_tls() {
    let bench = bench(Generation::Latest);
    bench.metadata().await;
    let mut connection = bench.dial().await.expect("a connection");
    bench.brokers.set_generation(0, Generation::HangsUp);
    let killed = connection.call(&MetadataRequest::default()).await.expect_err("it is gone");
    for error in [killed, bench.dial().await.expect_err("it is gone")].map(|error| error.to_string()) {
        assert!(error.contains("closed the connection") && !error.contains("TLS"), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_longer_timeout_applies_to_one_request() {
    let bench = bench(Generation::Latest);
    let mut patient = bench.dial().await.expect("a connection");
    let mut hasty = bench.dial().await.expect("a connection");
    bench.brokers.set_pace(Arc::new(|| Duration::from_secs(100)));
    let request = MetadataRequest::default();
    patient.call_with_timeout(&request, Duration::from_secs(305)).await.expect("an answer");
    let error = patient.call(&request).await.expect_err("the usual timeout").to_string();
    assert!(error.ends_with("waited 30s for a response (socket.timeout.ms)"), "{error}");
    let error =
        hasty.call_with_timeout(&request, Duration::from_secs(65)).await.expect_err("too slow").to_string();
    assert!(error.ends_with("waited 65s for the response to MetadataRequest"), "{error}");
}
