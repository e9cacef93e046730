//! The registry's client: proxies, the text of a schema, and responses that Apicurio does not give.

use std::time::Instant;

use serde_json::json;
use troupe_http::{PROXY_USER, Request, Server};

use super::*;
use crate::tools::support::{troupe_command, words};

const INT: &str = "200 OK\r\n\r\n{\"id\":1,\"schema\":\"\\\"int\\\"\"}";
const MISSING: &str = "404 x\r\n\r\n{\"error_code\":40403}";

fn client(url: &str, properties: &str) -> Registry {
    let ca = Keys::shared().path("ca.pem");
    let properties = format!("schema.registry.url={url}\nschema.registry.ssl.ca.location={ca}\n{properties}");
    Registry::from_config(&config("unused", &properties)).unwrap()
}

fn create(topic: &str, values: &[&[u8]]) {
    on_3_9_1().create_topic(topic, 1, 1).unwrap();
    on_3_9_1().produce(topic, values.iter().copied().map(ProduceRecord::value)).unwrap();
}

/// The value of a record, or why there is none.
async fn read(url: &str, record: &Record) -> String {
    let avro = Avro::generic(&client(url, ""));
    let missing = record.clone().decode_with(&avro).unwrap_err();
    match timeout(PATIENCE, missing.not_ready().unwrap().wait()).await.unwrap() {
        Ok(()) => avro.decode(record).map_or_else(|why| why.to_string(), |it| it.to_string()),
        Err(why) => format!("stopped: {why}"),
    }
}

#[tokio::test]
async fn a_lookup_goes_on_without_its_subject_and_ends_where_waiting_is_futile() {
    create("avro-lookup", &[&[0, 0, 0, 0, 1, 14], &[1; 18]]);
    let [number, guid] = &first("avro-lookup", 2).await[..] else { panic!("a record is missing") };
    for refusal in [MISSING, "403 x\r\n\r\n"] {
        let server = Server::scripted(&[refusal, INT]);
        assert_eq!(read(&server.url(), number).await, "7");
        assert_eq!(server.requests(), ["GET /schemas/ids/1?subject=avro-lookup-value", "GET /schemas/ids/1"]);
    }
    let why = read(&Server::scripted(&[&(INT.to_owned() + &" ".repeat(4 << 20))]).url(), number).await;
    assert!(why.starts_with("stopped: ") && why.contains("exceeds 4194304 bytes"), "{why}");

    // a bare 404 denies a GUID in a prefix only if the registry is there
    let bare = "404 x\r\n\r\n";
    assert_eq!(read(&Server::scripted(&[bare, bare, INT]).url(), guid).await, "-1");
    for url in [&Server::scripted(&[bare, INT]).url(), &APICURIO.url] {
        let why = read(url, guid).await;
        assert!(why.starts_with("schema GUID") && why.contains("is unknown"), "{why}");
    }
}

#[tokio::test]
async fn no_request_is_repeated_before_the_time_in_retry_after() {
    create("avro-busy", &[&[0, 0, 0, 0, 1, 14]]);
    let record = first("avro-busy", 1).await.remove(0);
    let [reader, writer] =
        [(); 2].map(|()| Server::scripted(&["429 x\r\nretry-after: 2\r\n\r\n", INT]).url());
    let (subject, due) = (client(&writer, "").subject("s"), Instant::now() + Duration::from_secs(2));
    let read = async { (read(&reader, &record).await, Instant::now() >= due) };
    let found = async { (subject.latest().await.unwrap().schema_id(), Instant::now() >= due) };
    assert_eq!(tokio::join!(read, found), (("7".to_owned(), true), (1, true)));
}

#[tokio::test]
async fn an_encryption_rule_that_the_registry_adds_is_refused() {
    let rules = json!({ "domainRules": [{ "name": "pii", "type": "ENCRYPT" }] });
    let version = format!("200 OK\r\n\r\n{}", json!({ "id": 1, "schema": "\"int\"", "ruleSet": rules }));
    for responses in [&["403 x\r\n\r\n", &version][..], &[MISSING, "200 OK\r\n\r\n{\"id\":1}", &version]] {
        let error = client(&Server::scripted(responses).url(), "")
            .subject("s")
            .register("\"int\"")
            .await
            .unwrap_err();
        assert!(error.to_string().contains("the ENCRYPT rule \"pii\""), "{error}");
    }
}

/// Registers a text with its white space, as earlier releases did.
fn register_verbatim(subject: &str, schema: &str) {
    let (host, api) = APICURIO.url.trim_start_matches("http://").split_once('/').unwrap();
    let request = Request::new("POST", host, &format!("/{api}/subjects/{subject}/versions"))
        .header("content-type", "application/json")
        .body(&json!({ "schema": schema }).to_string());

    assert_eq!(request.send().response().status, 200);
}

#[tokio::test]
async fn an_indented_schema_is_found_in_either_form_and_not_registered_twice() {
    let _turn = REGISTERING.lock().await;
    let (registry, indented) = (client(&APICURIO.url, ""), ADDRESS.replace(',', ",\n  "));
    let commented = format!("// where to\n{indented}");
    for (name, stored, given) in [
        ("compact", ADDRESS, &indented),
        ("commented", ADDRESS, &commented),
        ("indented", &indented, &indented),
    ] {
        register_verbatim(name, stored);
        let subject = || registry.subject(name);
        let id = subject().latest().await.unwrap().schema_id();
        for found in
            [subject().look_up(given).await, subject().register(given).await, subject().latest().await]
        {
            assert_eq!(found.unwrap().schema_id(), id, "{name}");
        }
    }
}

#[tokio::test]
async fn the_registry_and_its_token_endpoint_are_reached_through_a_proxy() {
    let _turn = REGISTERING.lock().await;
    let (open, guarded) = (Server::proxy(false), Server::proxy(true));
    let java = format!("schema.registry.proxy.host=127.0.0.1\nproxy.port={}", open.address.port());
    let python = |user| format!("proxy={}", guarded.url_as(user));
    for (url, expected) in
        [(&APICURIO.url, "POST http://127.0.0.1:"), (&APICURIO.https_url, "CONNECT 127.0.0.1:")]
    {
        let register = |properties: &str| client(url, properties).subject("proxied").register(ADDRESS);
        for (proxy, properties) in [(&open, &java), (&guarded, &python(PROXY_USER))] {
            register(properties).await.unwrap();
            assert!(proxy.requests().iter().any(|it| it.starts_with(expected)), "{url}");
        }
        let why = register(&python("me:hunter3")).await.unwrap_err().to_string();
        assert!(
            why.contains(&format!("proxy {}/: HTTP 407", guarded.url())) && !why.contains("hunter"),
            "{why}"
        );
    }
    let url = Server::scripted(&["200 OK\r\n\r\n{\"access_token\":\"t\"}", INT]).url();
    let oauth = format!(
        "bearer.auth.issuer.endpoint.url={url}/token\nbearer.auth.client.id=a\nbearer.auth.client.secret=b"
    );
    client(&url, &format!("{java}\n{oauth}")).subject("s").latest().await.unwrap();
    assert_eq!(
        open.requests(),
        [format!("POST {url}/token"), format!("GET {url}/subjects/s/versions/latest")]
    );
}

#[test]
fn the_environment_names_a_proxy_only_on_request() {
    create("avro-proxy", &[&[0, 0, 0, 0, 1, 14]]);
    let (proxy, opt_in) = (Server::proxy(false), "--property proxy=env");
    for (property, exempt, requests) in [("", "", 0), (opt_in, "", 1), (opt_in, "127.0.0.0/8", 0)] {
        let line = console(
            "avro-proxy",
            &Server::scripted(&[INT]).url(),
            &format!("--partition 0 --max-messages 1 {property}"),
        );
        let mut command = troupe_command(&words(line.trim()));
        command.env("HTTP_PROXY", proxy.url()).env("NO_PROXY", exempt);
        assert_eq!(Troupe::spawn(&mut command).end().printed(), ["7"]);
        assert_eq!(proxy.requests().len(), requests, "{property} {exempt}");
    }
}
