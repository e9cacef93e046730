//! A cluster with TLS, SASL and ACLs. The helpers in this module panic if they fail.
//!
//! The user `alice`, the certificate `client` and anonymous clients are super users. The user `bob` has no rights until
//! a test grants some.

mod kdc;
mod keys;
mod msk;

use std::{
    io::{BufRead, BufReader, Write},
    ops::Deref,
    sync::{Mutex, OnceLock, PoisonError},
};

use crate::{Cluster, ClusterBuilder, ClusterError, JavaChild, KafkaVersion};
pub use kdc::Kdc;
pub use keys::Keys;

/// The password of every user and key store.
pub const PASSWORD: &str = "correct-horse-battery";

/// The HS256 key of the tokens that [`Listener::Reauth`] accepts.
pub const TOKEN_KEY: &str = "keykeykeykeykeykeykeykeykeykeykey";

/// A listener of a [`SecureCluster`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Listener {
    /// Plain TCP, for replication and for setting tests up.
    Plaintext,
    /// TLS.
    Ssl,
    /// TLS that requires a client certificate.
    MutualTls,
    /// SASL over plain TCP.
    SaslPlaintext,
    /// SASL over TLS.
    SaslSsl,
    /// SASL over TLS, with sessions that expire after two seconds (from Kafka 2.2). On Kafka 3.9.1, it offers
    /// only SCRAM-SHA-512, and OAUTHBEARER with signed tokens.
    Reauth,
}

/// The name and protocol of each [`Listener`], in the order of its variants.
const LISTENERS: [(&str, &str); 6] = [
    ("PLAINTEXT", "PLAINTEXT"),
    ("SSL", "SSL"),
    ("MTLS", "SSL"),
    ("SASL_PLAINTEXT", "SASL_PLAINTEXT"),
    ("SASL_SSL", "SASL_SSL"),
    ("REAUTH", "SASL_SSL"),
];

/// The resource of an ACL.
#[derive(Clone, Copy, Debug)]
pub enum Resource<'a> {
    /// A topic.
    Topic(&'a str),
    /// A consumer group.
    Group(&'a str),
    /// A transactional id.
    TransactionalId(&'a str),
    /// The cluster.
    Cluster,
}

/// A [`Cluster`] whose brokers have every [`Listener`] and an authorizer.
#[derive(Debug)]
pub struct SecureCluster {
    /// `java/Secure.java`, which runs Kafka's admin client and consumer.
    java: Mutex<JavaChild>,
    cluster: Cluster,
}

impl Deref for SecureCluster {
    type Target = Cluster;

    fn deref(&self) -> &Cluster {
        &self.cluster
    }
}

impl SecureCluster {
    /// Returns this process's Kafka 3.9.1, started on first use. Each test must use its own topics and groups.
    pub fn shared() -> &'static Self {
        Self::shared_of(KafkaVersion::V3_9_1)
    }

    /// Like [`Self::shared`], for any release from 0.10.2.
    pub fn shared_of(version: KafkaVersion) -> &'static Self {
        static SHARED: [OnceLock<SecureCluster>; KafkaVersion::ALL.len()] =
            [const { OnceLock::new() }; KafkaVersion::ALL.len()];

        SHARED[version as usize]
            .get_or_init(|| Self::start(version, ClusterBuilder::long_broker_sessions).unwrap())
    }

    /// Starts a cluster of Kafka 0.10.2 or later. Settings that `customize` adds override the defaults.
    ///
    /// # Errors
    /// Those of [`ClusterBuilder::start`].
    pub fn start(
        version: KafkaVersion,
        customize: impl FnOnce(ClusterBuilder) -> ClusterBuilder,
    ) -> Result<Self, ClusterError> {
        let cluster = customize(settings(version)).start()?;
        if cluster.brokers().is_empty() {
            return Err(ClusterError::Invalid("a secured cluster needs at least one broker".to_owned()));
        }
        let java = cluster.java_source(KafkaVersion::V3_9_1, "Secure", &[&cluster.bootstrap()])?;
        let secure = Self { java: Mutex::new(java), cluster };
        secure.add_scram_user("alice", PASSWORD);
        secure.add_scram_user("bob", PASSWORD);
        Ok(secure)
    }

    /// Returns the `bootstrap.servers` of a listener.
    pub fn address(&self, listener: Listener) -> String {
        let name = LISTENERS[listener as usize].0;
        self.brokers().iter().filter_map(|broker| broker.listener(name)).collect::<Vec<_>>().join(",")
    }

    /// Returns the text of a super user's Java client file. Lines that are appended override earlier ones.
    pub fn client_file(&self, listener: Listener) -> String {
        let (keys, protocol) = (Keys::shared(), LISTENERS[listener as usize].1);
        let mut file =
            format!("bootstrap.servers={}\nsecurity.protocol={protocol}\n", self.address(listener));
        if protocol.ends_with("SSL") {
            file += &format!("ssl.truststore.type=PEM\nssl.truststore.location={}\n", keys.path("ca.pem"));
        }
        if listener == Listener::MutualTls {
            let store = keys.path("client.p12");
            file += &format!("ssl.keystore.location={store}\nssl.keystore.password={PASSWORD}\n");
        }
        if protocol.starts_with("SASL") {
            file += &login("SCRAM-SHA-512", "alice", PASSWORD);
        }
        file
    }

    /// Creates a user for both SCRAM mechanisms, or changes the password, and waits until the user can log in.
    pub fn add_scram_user(&self, user: &str, password: &str) {
        match self.broker(0).version() {
            version if version >= KafkaVersion::V2_8_2 => {
                self.call(&["scram", user, password]).unwrap();
            }
            version => {
                let zookeeper = self.zookeeper_connect();
                let config =
                    format!("SCRAM-SHA-256=[password={password}],SCRAM-SHA-512=[password={password}]");
                let entity = ["--entity-type", "users", "--entity-name", user];
                let arguments =
                    [&["--zookeeper", &zookeeper, "--alter", "--add-config", &config][..], &entity];
                let mut tool = self.java(version, "kafka.admin.ConfigCommand", &arguments.concat()).unwrap();
                assert!(tool.wait().unwrap().success(), "{}", tool.error("failed"));
            }
        }
        let file = self.client_file(Listener::SaslPlaintext) + &login("SCRAM-SHA-512", user, password);
        crate::until("the new user can log in", || self.call(&["login", &file]));
    }

    /// Allows `user` an operation such as `READ`, and waits until the ACL is in force. Needs Kafka 0.11 or later.
    pub fn grant(&self, user: &str, operation: &str, resource: Resource<'_>) {
        self.acl("grant", user, operation, resource);
    }

    /// Removes an ACL that [`Self::grant`] added, and waits until it is gone.
    pub fn revoke(&self, user: &str, operation: &str, resource: Resource<'_>) {
        self.acl("revoke", user, operation, resource);
    }

    fn acl(&self, command: &str, user: &str, operation: &str, resource: Resource<'_>) {
        let (kind, name) = match resource {
            Resource::Topic(name) => ("TOPIC", name),
            Resource::Group(name) => ("GROUP", name),
            Resource::TransactionalId(name) => ("TRANSACTIONAL_ID", name),
            Resource::Cluster => ("CLUSTER", "kafka-cluster"),
        };
        self.call(&[command, user, operation, kind, name]).unwrap();
    }

    /// Reads a topic with Kafka's Java consumer and the text of a client file, and returns the number of records. A line
    /// `-Dkey=value` in the file sets a system property.
    ///
    /// # Errors
    /// The consumer's exception and its causes.
    pub fn java_reads(&self, file: &str, topic: &str) -> Result<usize, String> {
        self.call(&["read", file, topic])
    }

    fn call(&self, words: &[&str]) -> Result<usize, String> {
        let mut java = self.java.lock().unwrap_or_else(PoisonError::into_inner);
        let (request, mut response) = (words.join("\0"), String::new());
        let framed = [&(request.len() as u32).to_be_bytes(), request.as_bytes()].concat();
        let sent = java.stdin.as_mut().unwrap().write_all(&framed);
        let read = sent.and_then(|()| BufReader::new(java.stdout.as_mut().unwrap()).read_line(&mut response));
        assert!(read.is_ok_and(|bytes| bytes > 0), "{}", java.error("exited"));
        response.trim().parse().map_err(|_| response)
    }
}

/// Returns the lines of a client file that log in with a SASL mechanism. OAUTHBEARER uses an unsecured token.
pub fn login(mechanism: &str, user: &str, password: &str) -> String {
    let options = match mechanism {
        "OAUTHBEARER" => format!("unsecuredLoginStringClaim_sub=\"{user}\""),
        _ => format!("username=\"{user}\" password=\"{password}\""),
    };
    format!("sasl.mechanism={mechanism}\nsasl.jaas.config={}\n", jaas(mechanism, &options))
}

fn jaas(mechanism: &str, options: &str) -> String {
    let module = match mechanism {
        "PLAIN" => "plain.PlainLoginModule",
        "OAUTHBEARER" => "oauthbearer.OAuthBearerLoginModule",
        _ => "scram.ScramLoginModule",
    };
    format!("org.apache.kafka.common.security.{module} required {options};")
}

fn settings(version: KafkaVersion) -> ClusterBuilder {
    let keys = Keys::shared();
    let mut mechanisms = vec![
        ("PLAIN", format!("user_alice=\"{PASSWORD}\" user_bob=\"{PASSWORD}\"")),
        ("SCRAM-SHA-256", String::new()),
        ("SCRAM-SHA-512", String::new()),
    ];
    if version >= KafkaVersion::V2_8_2 {
        mechanisms.push(("OAUTHBEARER", "unsecuredLoginStringClaim_sub=\"broker\"".to_owned()));
    }
    let authorizer = match version {
        _ if version.is_kraft() => "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        _ if version >= KafkaVersion::V2_8_2 => "kafka.security.authorizer.AclAuthorizer",
        _ => "kafka.security.auth.SimpleAclAuthorizer",
    };
    let protocols = LISTENERS.map(|(name, protocol)| format!("{name}:{protocol}")).join(",");
    let enabled: Vec<_> = mechanisms.iter().map(|(name, _)| *name).collect();
    let mut builder = Cluster::builder()
        .kafka(version)
        .listeners(LISTENERS.map(|(name, _)| name))
        .broker_property("listener.security.protocol.map", protocols + ",CONTROLLER:PLAINTEXT")
        .broker_property("num.network.threads", "1")
        .broker_property("ssl.keystore.location", keys.path("server.p12"))
        .broker_property("ssl.keystore.password", PASSWORD)
        .broker_property("ssl.truststore.location", keys.path("ca.p12"))
        .broker_property("ssl.truststore.password", PASSWORD)
        .broker_property("listener.name.mtls.ssl.client.auth", "required")
        .broker_property("listener.name.reauth.connections.max.reauth.ms", "2000")
        .broker_property("sasl.enabled.mechanisms", enabled.join(","))
        .broker_property("authorizer.class.name", authorizer)
        .broker_property("super.users", "User:ANONYMOUS;User:alice;User:CN=client");
    if version < KafkaVersion::V1_1_1 {
        // these brokers read their login modules only from a file
        let modules: String = mechanisms.iter().map(|(name, options)| jaas(name, options)).collect();
        let file = keys.write(&format!("broker-{version}.jaas"), format!("KafkaServer {{ {modules} }};"));
        return builder.broker_property("-Djava.security.auth.login.config", file);
    }
    if version == KafkaVersion::V3_9_1 {
        // `TOKEN_KEY` in Base64
        let jwks = format!(r#"{{"keys":[{{"kty":"oct","k":"{}"}}]}}"#, "a2V5".repeat(11));
        static JWKS: OnceLock<String> = OnceLock::new();
        let url = JWKS.get_or_init(|| format!("file:{}", keys.write("jwks.json", jwks)));
        let validator = "org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler";
        builder = builder
            .broker_property("listener.name.reauth.sasl.enabled.mechanisms", "SCRAM-SHA-512,OAUTHBEARER")
            .broker_property("listener.name.reauth.oauthbearer.sasl.server.callback.handler.class", validator)
            .broker_property("sasl.oauthbearer.jwks.endpoint.url", url);
    }
    for (listener, _) in LISTENERS.iter().filter(|(_, protocol)| protocol.starts_with("SASL")) {
        for (mechanism, options) in &mechanisms {
            let key = format!("listener.name.{listener}.{mechanism}.sasl.jaas.config").to_lowercase();
            builder = builder.broker_property(key, jaas(mechanism, options));
        }
    }
    builder
}
