//! The vendors' recipes on the security page. Every connection goes to a local server.

use std::collections::BTreeMap;

use kafka_troupe::ConsumerConfig;
use kafka_troupe_proto::config::{Coordination, SaslConfig, TokenSource};
use troupe_cluster::secure::{Keys, Listener, PASSWORD, SecureCluster, TOKEN_KEY};

use crate::security::oauth::{endpoint, token};
use crate::security::observe::{output, tool_command};

const TOKEN_URL: &str = "https://sso.example.com/token";

/// Each recipe's heading, the settings that it must give, and the local listener that accepts them.
const RECIPES: [(&str, &str, Option<Listener>); 9] = [
    ("Confluent Cloud", "SASL_SSL PLAIN alice:<password>", Some(Listener::SaslSsl)),
    (
        "Azure Event Hubs",
        "SASL_SSL PLAIN $ConnectionString:Endpoint=sb://NAMESPACE.servicebus.windows.net/;SharedAccessKeyName=NAME;SharedAccessKey=KEY=",
        None,
    ),
    ("Aiven", "SSL ssl.ca.location ssl.key.location ssl.certificate.location", Some(Listener::MutualTls)),
    ("Amazon MSK with SCRAM", "SASL_SSL SCRAM-SHA-512 alice:<password>", Some(Listener::SaslSsl)),
    ("Amazon MSK with mutual TLS", "SSL ssl.keystore.location", Some(Listener::MutualTls)),
    (
        "Strimzi with mutual TLS",
        "SSL ssl.truststore.location ssl.keystore.location",
        Some(Listener::MutualTls),
    ),
    (
        "Strimzi with OAuth",
        "SASL_SSL ssl.truststore.location <url> billing:<password>",
        Some(Listener::Reauth),
    ),
    ("Databricks and other shaded clients", "SASL_SSL <url> billing:<password>", Some(Listener::Reauth)),
    (
        "librdkafka and kcat",
        "SASL_SSL ssl.ca.location SCRAM-SHA-256 alice:<password>",
        Some(Listener::SaslSsl),
    ),
];

/// Returns each recipe by its heading, with the values of its variables. The files that it names are put in `folder`.
fn recipes(folder: &str) -> BTreeMap<&'static str, String> {
    let keys = Keys::shared();
    std::fs::create_dir(keys.path(folder)).unwrap();
    keys.write(&format!("{folder}/user.password"), PASSWORD);
    for (name, source) in [
        ("ca.pem", "ca.pem"),
        ("ca.crt", "ca.pem"),
        ("service.cert", "client.pem"),
        ("service.key", "client.key"),
        ("user.p12", "client.p12"),
    ] {
        std::fs::copy(keys.path(source), keys.path(&format!("{folder}/{name}"))).unwrap();
    }
    let page = include_str!("../../../docs/security.md");
    let section = page.split("\n## ").find(|section| section.starts_with("Vendors' files")).unwrap();
    let recipe = |text: &'static str| {
        let block = |kind: &str| text.split("```").find_map(|block| block.strip_prefix(kind));
        if let Some(jaas) = block("text\n") {
            keys.write(
                &format!("{folder}/users_jaas.conf"),
                jaas.replace("USER", "alice").replace("PASSWORD", PASSWORD),
            );
        }
        let file = block("properties\n")?.replace("/etc/kafka", &keys.path(folder));
        let file = file.replace("${env:KAFKA_USER}", "alice").replace("${env:KAFKA_PASSWORD}", PASSWORD);
        Some((text.lines().next()?, file))
    };
    section.split("\n### ").filter_map(recipe).collect()
}

/// The protocol, the settings that name stores, and the login.
fn summary(config: &ConsumerConfig) -> String {
    let tls = config.security.tls.as_ref().unwrap();
    assert!(tls.verify_hostname);
    let stores = [&tls.truststore, &tls.keystore, &tls.certificate_chain].into_iter().flatten();
    let login = config.security.sasl.as_ref().map(|sasl| match sasl {
        SaslConfig::Plain(it) => format!("PLAIN {}:{}", it.username, it.password.expose()),
        SaslConfig::ScramSha256(it) => format!("SCRAM-SHA-256 {}:{}", it.username, it.password.expose()),
        SaslConfig::ScramSha512(it) => format!("SCRAM-SHA-512 {}:{}", it.username, it.password.expose()),
        SaslConfig::OAuthBearer(oauth) => {
            let TokenSource::Endpoint(it) = &oauth.source else { panic!("{oauth:?}") };
            format!("{} {}:{}", it.url, it.client_id, it.client_secret.expose())
        }
        other => panic!("{other:?}"),
    });
    let protocol = config.security.protocol().to_string();
    let words: Vec<_> =
        [protocol].into_iter().chain(stores.map(|it| it.setting.to_owned())).chain(login).collect();
    words.join(" ").replace(PASSWORD, "<password>").replace(TOKEN_URL, "<url>")
}

#[test]
fn each_recipe_gives_its_settings_without_a_warning() {
    let recipes = recipes("parsed-recipes");
    assert_eq!(recipes.len(), RECIPES.len(), "{:?}", recipes.keys());
    for (heading, expected, _) in RECIPES {
        let config = ConsumerConfig::builder().properties(&recipes[heading]).group_id("g").strict().build();
        let config = config.unwrap_or_else(|errors| panic!("{heading}: {errors}"));
        assert_eq!((&*summary(&config), config.coordination), (expected, Coordination::Kafka), "{heading}");
    }
}

#[test]
fn each_recipe_logs_in_to_a_local_broker() {
    let (cluster, keys, recipes) = (SecureCluster::shared(), Keys::shared(), recipes("recipes"));
    keys.keytool(&format!(
        "-importkeystore -srckeystore client.p12 -srcstorepass {PASSWORD} \
         -destkeystore recipes/kafka.client.keystore.jks -deststoretype JKS -deststorepass {PASSWORD}"
    ));
    cluster.create_topic("recipes", 1, 1).unwrap();
    let (url, _) = endpoint(token("recipes", TOKEN_KEY));
    for (heading, _, listener) in RECIPES {
        let Some(listener) = listener else { continue };
        let lines = recipes[heading].lines().filter(|line| {
            !line.starts_with("bootstrap.servers=") && !line.starts_with("metadata.broker.list=")
        });
        let file = format!(
            "{}\nbootstrap.servers={}",
            lines.collect::<Vec<_>>().join("\n"),
            cluster.address(listener)
        );
        let file = file.replace(TOKEN_URL, &url);
        assert!(!file.replace(&url, "").contains("://"), "{heading} names another server");
        // the local CA stands in for the public one among the system's roots
        let printed = output(
            tool_command(&file, "offsets get --topic recipes").env("SSL_CERT_FILE", keys.path("ca.pem")),
        );
        assert!(printed.as_ref().is_ok_and(|offsets| offsets.contains("recipes")), "{heading}: {printed:?}");
    }
}
