//! `normalize.schemas`, and an outage during a registration. A scripted server answers as Confluent's does.

use kafka_troupe::ConsumerConfig;
use kafka_troupe::schema_registry::{Registry, RegistryError};
use serde_json::json;
use troupe_http::{Server, response};

const SCHEMA: &str = r#""long""#;

/// Starts a registry whose subject `s` has the schema 1, which only a lookup with `query` finds. It registers as schema 2.
fn server(query: &'static str) -> Server {
    Server::responding(move |request| {
        let found = |id: u32| response("200 OK", &json!({ "id": id, "schema": SCHEMA }).to_string());

        match (
            request.target.strip_prefix("/subjects/s"),
            request.target.strip_prefix("/subjects/s/versions"),
        ) {
            (_, Some("/latest")) => found(1),
            (_, Some(given)) => found(if given == query { 1 } else { 2 }),
            (Some(given), _) if given == query => found(1),
            _ => response("404 Not Found", r#"{"error_code":40403}"#),
        }
    })
}

fn client(server: &Server, properties: &str) -> Registry {
    let config = ConsumerConfig::builder().bootstrap_servers("unused:9092").group_id("unused");
    let config = config.property("schema.registry.url", &server.url()).properties(properties);
    Registry::from_config(&config.strict().build().unwrap()).unwrap()
}

#[tokio::test]
async fn a_normalized_schema_is_found_with_the_property_that_the_error_names() {
    let server = server("?normalize=true");

    let missed = client(&server, "").subject("s").look_up(SCHEMA).await;
    let Err(RegistryError::NotFound(why)) = missed else { panic!("{missed:?}") };
    assert!(why.contains("normalize.schemas=true, set that property"), "{why}");

    let subject = || client(&server, "normalize.schemas=true").subject("s");
    assert_eq!(subject().look_up(SCHEMA).await.unwrap().schema_id(), 1);
    assert_eq!(subject().register(SCHEMA).await.unwrap().schema_id(), 1);
}

#[tokio::test]
async fn the_property_adds_no_second_version_of_a_schema_that_is_not_normalized() {
    let server = server("");

    let subject = || client(&server, "normalize.schemas=true").subject("s");
    assert_eq!(subject().look_up(SCHEMA).await.unwrap().schema_id(), 1);
    assert_eq!(subject().register(SCHEMA).await.unwrap().schema_id(), 1);
}

#[tokio::test]
async fn a_registration_outlasts_a_503_and_a_dropped_connection() {
    let no_subject = response("404 Not Found", r#"{"error_code":40401}"#);
    let registered = response("200 OK", &json!({ "id": 3, "schema": SCHEMA }).to_string());
    let server = Server::scripted(&[&no_subject, &response("503 x", ""), "", &no_subject, &registered]);

    assert_eq!(client(&server, "").subject("s").register(SCHEMA).await.unwrap().schema_id(), 3);
}
