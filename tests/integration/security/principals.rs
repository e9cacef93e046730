//! Tokens whose principal changes at each refresh. A broker refuses those in a re-authentication, and closes the connection.

use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::time::{SystemTime, UNIX_EPOCH};

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use kafka_troupe::admin::KafkaAdmin;
use kafka_troupe::config::{OAuthConfig, OAuthToken, ProducerConfigBuilder};
use kafka_troupe::producer::{Outgoing, Producer};
use kafka_troupe::status::Health;
use kafka_troupe::{ConsumerConfig, ConsumerHandle, ConsumerSystem, Subscription};
use kafka_troupe_proto::kafka::metadata::MetadataRequest;
use troupe_cluster::secure::{Keys, Listener, SecureCluster, TOKEN_KEY};

use crate::security::oauth::token_for;
use crate::security::observe::fails_with;
use crate::security::sasl::connect;
use crate::security::support::{config, topic};
use crate::share::members::{Calls, EARLIEST, figures, prepare, working};
use crate::support::*;

/// The super users, so that no principal needs an ACL.
const USERS: [&str; 3] = ["alice", "CN=client", "ANONYMOUS"];

/// The lifetime of a session on [`Listener::Reauth`].
const SESSION: Duration = Duration::from_secs(2);

/// A source that gives its tokens in turn. Each is due for a refresh before a session is.
#[derive(Clone)]
struct Rotation {
    tokens: Arc<Mutex<Vec<String>>>,
    calls: Arc<AtomicUsize>,
}

impl Rotation {
    fn of(tokens: impl IntoIterator<Item = String>) -> Self {
        Self { tokens: Arc::new(Mutex::new(Vec::from_iter(tokens))), calls: Arc::default() }
    }

    /// Tokens for the shared cluster. `name` must be unique.
    fn signed(name: &str) -> Self {
        Self::of(USERS.map(|user| token_for(user, name, TOKEN_KEY)))
    }

    /// Tokens for Kafka 4, whose listener accepts them without a signature.
    fn unsigned() -> Self {
        let expiry = UNIX_EPOCH.elapsed().unwrap().as_secs() + 3600;

        Self::of(USERS.map(|user| {
            let claims = serde_json::json!({ "sub": user, "exp": expiry }).to_string();
            let parts = [r#"{"alg":"none"}"#, &claims, ""];
            parts.map(|part| BASE64_URL_SAFE_NO_PAD.encode(part)).join(".")
        }))
    }

    fn oauth(&self) -> OAuthConfig {
        let rotation = self.clone();

        OAuthConfig::callback(move || {
            let tokens = rotation.tokens.lock().unwrap();
            let token = tokens[rotation.calls.fetch_add(1, SeqCst) % tokens.len()].clone();
            async move { Ok(OAuthToken::new(token, SystemTime::now() + SESSION * 3 / 4)) }
        })
    }

    /// Makes `config` log in with these tokens.
    fn apply(&self, mut config: ConsumerConfig) -> ConsumerConfig {
        config.security = config.security.sasl(self.oauth());
        config
    }

    fn calls(&self) -> usize {
        self.calls.load(SeqCst)
    }
}

fn assert_no_fetch_has_failed(member: &ConsumerHandle) {
    let brokers = member.status().wait().unwrap().snapshot.brokers;
    assert!(!brokers.is_empty() && brokers.iter().all(|broker| broker.errors == 0), "{brokers:?}");
}

#[test]
fn a_connection_continues_as_the_next_principal() {
    static CALLS: AtomicUsize = AtomicUsize::new(0);
    let cluster = SecureCluster::shared();
    let tokens = ["first", "second"].map(|user| token_for(user, "next-principal", TOKEN_KEY));

    // Only the first token expires during the test.
    let mut config = config(cluster, "unused", &cluster.client_file(Listener::Reauth));
    config.security = config.security.sasl(OAuthConfig::callback(move || {
        let (token, lifetime) = match CALLS.fetch_add(1, SeqCst) {
            0 => (tokens[0].clone(), SESSION),
            _ => (tokens[1].clone(), Duration::from_secs(3600)),
        };
        async move { Ok(OAuthToken::new(token, SystemTime::now() + lifetime)) }
    }));
    let mut connection = connect(&config).wait();

    // The first request needs a new connection, and the second renews that one's session in place.
    for _ in 0..2 {
        std::thread::sleep(SESSION);
        connection.call(&MetadataRequest { topics: None }).wait().unwrap();
    }

    let refusal = "Cannot change principals during re-authentication from User.first: User.second";
    assert!(cluster.broker_log().contains(refusal));
    assert_eq!(CALLS.load(SeqCst), 2, "the refused token must serve the new connection");
}

#[test]
fn a_wrong_token_after_a_changed_principal_is_reported_and_backs_off() {
    let (cluster, rotation) = (SecureCluster::shared(), Rotation::signed("then-wrong"));
    let config = rotation.apply(config(cluster, "then-wrong", &cluster.client_file(Listener::Reauth)));
    let topic = topic(cluster, "then-wrong");
    let member = ConsumerSystem::builder(config)
        .subscription(Subscription::topic(topic).pull())
        .start()
        .wait()
        .unwrap();
    until("two changes of the principal", || rotation.calls() >= 3);

    let wrong = vec![token_for("alice", "then-wrong", "another-key")];
    let valid = std::mem::replace(&mut *rotation.tokens.lock().unwrap(), wrong);
    fails_with(&member, "invalid_token").wait();

    // Each rejected login asks for a token. After a while, the backoff is several times its first 250 ms.
    std::thread::sleep(SESSION);
    let (began, earlier_calls) = (Instant::now(), rotation.calls());
    std::thread::sleep(SESSION);
    let attempts = rotation.calls() - earlier_calls;
    assert!(attempts as u128 <= began.elapsed().as_millis() / 250, "{attempts} attempts");

    *rotation.tokens.lock().unwrap() = valid;
    until_value("the health", || member.health().wait(), |health| *health == Health::Healthy);
    member.shutdown().wait();
}

/// A producer writes numbers, a member copies them, and an admin watches, all through several changes of their principal.
fn check_clients(name: &'static str, settings: &str) {
    let cluster = SecureCluster::shared();
    let target = format!("{name}-copy");
    cluster.create_topic(name, 1, 1).unwrap();
    cluster.create_topic(&target, 1, 1).unwrap();

    let file = cluster.client_file(Listener::Reauth);
    let producer_config = ProducerConfigBuilder::new().properties(format!(
        "bootstrap.servers={}\nsecurity.protocol=SASL_SSL\nssl.truststore.type=PEM\nssl.truststore.location={}",
        cluster.address(Listener::Reauth),
        Keys::shared().path("ca.pem")
    ));
    let producer = Producer::start(producer_config.sasl(Rotation::signed(name).oauth())).wait().unwrap();

    let rotation = Rotation::signed(name);
    let config = config(cluster, name, &format!("{file}auto.commit.interval.ms=100\n{settings}"));
    let admin = KafkaAdmin::of_client(&Rotation::signed(name).apply(config.clone())).wait().unwrap();

    let builder = ConsumerSystem::builder(rotation.apply(config));
    let (output, copy_topic) = (builder.output(), target.clone());
    let handled = Arc::<Mutex<Vec<i64>>>::default();
    let offsets = Arc::clone(&handled);
    let copy = Subscription::topic(name).handle_async(async move |record: Record| {
        offsets.lock().unwrap().push(record.offset());
        output.emit(&record, Outgoing::to(&copy_topic).value(record.value()))
    });
    let member = builder.subscription(copy).start().wait().unwrap();

    // The first records find the coordinators, which the broker may still be loading.
    let mut sent = 0;
    let mut send = || {
        let written = producer.send(Outgoing::to(name).value(sent.to_string())).wait().unwrap();
        assert_eq!(written.offset, Some(sent));
        sent += 1;
        sent
    };
    let wait_for_commit = |end| {
        until("the commit", || cluster.client().committed_offsets(name, name).unwrap().get(&0) == Some(&end));
    };
    wait_for_commit(send());
    let before = member.status().wait().unwrap();
    let producer_failures = producer.status().output.failures;

    let (began, earlier_calls) = (Instant::now(), rotation.calls());
    while began.elapsed() < 3 * SESSION {
        send();
        assert!(admin.topics().wait().unwrap().contains_key(name));
        assert_eq!(member.health().wait(), Health::Healthy);
        std::thread::sleep(Duration::from_millis(20));
    }
    let end = send();
    wait_for_commit(end);
    assert!(rotation.calls() >= earlier_calls + 2);

    let after = member.status().wait().unwrap();
    assert_no_fetch_has_failed(&member);
    assert_eq!(after.snapshot.rebalances, before.snapshot.rebalances);
    assert_eq!(after.membership, before.membership);
    assert_eq!(after.snapshot.commits.unwrap().failures, before.snapshot.commits.unwrap().failures);
    assert_eq!(after.output.unwrap().failures, before.output.unwrap().failures);
    assert_eq!(producer.status().output.failures, producer_failures);
    member.shutdown().wait();

    assert_eq!(*handled.lock().unwrap(), Vec::from_iter(0..end));
    let copies = cluster.java_consume(&target, &[("isolation.level", "read_committed")]).unwrap();
    let copies = copies.into_iter().map(|record| String::from_utf8(record.value.unwrap()).unwrap());
    assert_eq!(Vec::from_iter(copies), Vec::from_iter((0..end).map(|number| number.to_string())));
}

#[test]
fn a_zookeeper_group_and_its_clients_notice_no_change() {
    check_clients("principals-zookeeper", "offsets.storage=kafka\ndual.commit.enabled=false");
}

#[test]
fn a_broker_group_with_transactions_and_its_clients_notice_no_change() {
    let settings = "troupe.coordination=kafka\ntroupe.exactly.once=true\nheartbeat.interval.ms=500";
    check_clients("principals-transactions", settings);
}

on_versions!([V4_4_0], long [V4_2_0]: the_locks_of_a_share_group_outlast_the_changes);

/// A broker releases the locks of a connection that it closes, so each job here outlasts several connections.
fn the_locks_of_a_share_group_outlast_the_changes(version: KafkaVersion) {
    let cluster = SecureCluster::shared_of(version);
    let (name, rotation, calls) = ("principals", Rotation::unsigned(), Calls::default());
    let short_locks = ("share.record.lock.duration.ms", "5000");
    prepare(cluster, name, &[EARLIEST, short_locks], &["first", "second"]);

    let file = cluster.client_file(Listener::Reauth)
        + &format!("group.id={name}\ntroupe.coordination=share\nauto.offset.reset=earliest");
    let config = rotation.apply(ConsumerConfig::from_properties(&file).unwrap().config);
    let jobs = working(name, 3 * SESSION, &calls);
    let member = ConsumerSystem::builder(config).subscription(jobs).start().wait().unwrap();

    let is_done = |accepted| {
        let figures = figures(&member);
        assert_eq!((figures.lost, figures.redelivered), (0, 0));
        figures.accepted == accepted
    };
    until("the first jobs", || is_done(2));

    // an idle member fetches through the changes too
    std::thread::sleep(2 * SESSION);
    cluster.produce(name, [ProduceRecord::value("third")]).unwrap();
    until("the last job", || is_done(3));

    assert_eq!(*calls.lock().unwrap(), [(0, 1), (1, 1), (2, 1)]);
    assert!(rotation.calls() >= 4);
    assert_no_fetch_has_failed(&member);
    assert_eq!(member.health().wait(), Health::Healthy);
    member.shutdown().wait();
}
