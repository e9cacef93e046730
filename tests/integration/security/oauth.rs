//! OAUTHBEARER with signed tokens from an endpoint, a file and a callback.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine};
use kafka_troupe_proto::config::{OAuthConfig, OAuthToken};
use kafka_troupe_proto::kafka::metadata::MetadataRequest;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::{ServerConfig, ServerConnection, StreamOwned};
use troupe_cluster::secure::{Keys, Listener, PASSWORD, SecureCluster, TOKEN_KEY};
use troupe_http::{PROXY_USER, Server, response};

use crate::security::observe::tool_command;
use crate::security::sasl::connect;
use crate::security::support::{RECORDS, config, read_all, refusal, topic};

const URL: &str = "sasl.oauthbearer.token.endpoint.url";

/// Returns a token for `alice` that is signed with `key`. `name` must be unique.
pub fn token(name: &str, key: &str) -> String {
    token_for("alice", name, key)
}

/// Like [`token`], for any user.
pub fn token_for(user: &str, name: &str, key: &str) -> String {
    let (keys, now) = (Keys::shared(), UNIX_EPOCH.elapsed().unwrap().as_secs());
    let claims = serde_json::json!({ "sub": user, "jti": name, "iat": now, "exp": now + 3600 }).to_string();
    let signed = [r#"{"alg":"HS256"}"#, &claims].map(|part| BASE64_URL_SAFE_NO_PAD.encode(part)).join(".");
    keys.write(&format!("{name}.jwt"), &signed);
    keys.openssl(&format!("dgst -sha256 -hmac {key} -binary -out {name}.mac {name}.jwt"));
    format!(
        "{signed}.{}",
        BASE64_URL_SAFE_NO_PAD.encode(std::fs::read(keys.path(&format!("{name}.mac"))).unwrap())
    )
}

fn basic_credentials() -> String {
    BASE64_STANDARD.encode(format!("billing:{PASSWORD}"))
}

/// Starts an HTTPS token endpoint. Returns its URL and the number of requests.
pub fn endpoint(token: String) -> (String, Arc<AtomicUsize>) {
    let certificate = CertificateDer::from_pem_file(Keys::shared().path("server.pem")).unwrap();
    let key = PrivateKeyDer::from_pem_file(Keys::shared().path("server.key")).unwrap();
    let tls = ServerConfig::builder_with_provider(rustls_graviola::default_provider().into());
    let tls = tls.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
    let tls = Arc::new(tls.with_single_cert(vec![certificate], key).unwrap());
    let encrypt = move |socket| StreamOwned::new(ServerConnection::new(Arc::clone(&tls)).unwrap(), socket);

    let requests = Arc::<AtomicUsize>::default();
    let counter = Arc::clone(&requests);
    let server = Server::responding_over(encrypt, move |request| {
        assert_eq!(request.body, "grant_type=client_credentials&scope=kafka");
        counter.fetch_add(1, Relaxed);

        if request.head.contains(&format!("Basic {}\r\n", basic_credentials())) {
            response("200 OK", &format!(r#"{{"access_token":"{token}"}}"#))
        } else {
            response("401 Unauthorized", r#"{"error":"invalid_client"}"#)
        }
    });
    (format!("https://{}/token", server.address), requests)
}

fn client_file(url: &str, options: &str) -> String {
    let package = "org.apache.kafka.common.security.oauthbearer";
    format!(
        "{}sasl.mechanism=OAUTHBEARER\n{URL}={url}\n\
         sasl.login.callback.handler.class={package}.OAuthBearerLoginCallbackHandler\n\
         sasl.jaas.config={package}.OAuthBearerLoginModule required {options};\n",
        SecureCluster::shared().client_file(Listener::Reauth)
    )
}

#[actix::test]
async fn a_member_requests_one_token_from_an_https_endpoint() {
    let (cluster, token) = (SecureCluster::shared(), token("endpoint", TOKEN_KEY));
    let (topic, (url, requests)) = (topic(cluster, "token-endpoint"), endpoint(token.clone()));
    let file = |secret: &str, ca: &str| {
        let trust =
            format!(r#"ssl.truststore.type=PEM ssl.truststore.location="{}""#, Keys::shared().path(ca));
        client_file(
            &url,
            &format!(r#"clientId=billing clientSecret="{secret}" scope=kafka extension_pool=p1 {trust}"#),
        )
    };
    let good = file(PASSWORD, "ca.pem");
    read_all(cluster, topic, &format!("{good}offsets.storage=kafka\n")).await;
    let error = refusal(cluster, &file(PASSWORD, "other-ca.pem")).await;
    assert!(error.contains(URL) && error.contains("ssl.truststore.location"), "{error}");
    assert_eq!(requests.load(Relaxed), 1);
    let error = refusal(cluster, &file("hunter2", "ca.pem")).await;
    assert!(error.contains(URL) && error.contains("invalid_client"), "{error}");
    assert_eq!(cluster.java_reads(&good, topic), Ok(RECORDS));

    let log = tool_command(&good, "groups list").env("RUST_LOG", "trace").output().unwrap().stderr;
    let log = String::from_utf8(log).unwrap();
    assert!(log.contains("obtained an OAuth token"), "{log}");
    assert!(![PASSWORD, &token, &basic_credentials()].iter().any(|secret| log.contains(secret)), "{log}");
}

#[actix::test]
async fn a_token_is_requested_through_a_proxy() {
    let (cluster, proxy) = (SecureCluster::shared(), Server::proxy(true));
    let (url, requests) = endpoint(token("proxied", TOKEN_KEY));
    let direct = client_file(&url, &format!(r#"clientId=billing clientSecret="{PASSWORD}" scope=kafka"#));
    let ca = Keys::shared().path("ca.pem");
    let file = |user| {
        format!("{direct}https.ca.location={ca}\ntroupe.sasl.oauthbearer.proxy={}\n", proxy.url_as(user))
    };
    assert!(tool_command(&file(PROXY_USER), "groups list").output().unwrap().status.success());
    let tunnels = proxy.requests();
    assert!(tunnels.len() == requests.load(Relaxed) && tunnels[0].starts_with("CONNECT "), "{tunnels:?}");
    let error = refusal(cluster, &file("me:hunter3")).await;
    assert!(error.contains("HTTP 407; check the user and password") && !error.contains("hunter"), "{error}");
}

#[test]
fn a_failing_token_endpoint_is_not_blamed_on_the_brokers() {
    let server = Server::responding(|_| response("500 Internal Server Error", ""));
    let url = format!("http://{}/token", server.address);
    let file = client_file(&url, &format!(r#"clientId=billing clientSecret="{PASSWORD}""#));

    let output = tool_command(&file, "groups list").output().unwrap();
    let error = String::from_utf8(output.stderr).unwrap();

    assert_eq!(output.status.code(), Some(3), "{error}");
    assert!(error.contains("HTTP 500") && error.contains("check the token endpoint"), "{error}");
    assert!(!error.contains("brokers are running"), "{error}");
}

#[actix::test]
async fn a_token_file_must_exist_and_hold_a_valid_token() {
    let (cluster, keys) = (SecureCluster::shared(), Keys::shared());
    let file = client_file(&format!("file:{}", keys.path("token")), "");
    let error = refusal(cluster, &file).await;
    assert!(error.contains(URL) && error.contains("cannot read"), "{error}");
    keys.write("token", token("other-key", "other"));
    let error = refusal(cluster, &file).await;
    assert!(error.contains(URL) && error.contains("invalid_token"), "{error}");
    keys.write("token", format!("\u{feff}{}\r\n", token("file", TOKEN_KEY)));
    read_all(cluster, topic(cluster, "token-file"), &file).await;
}

#[actix::test]
async fn a_reauthentication_asks_the_callback_for_the_next_token() {
    static CALLS: AtomicUsize = AtomicUsize::new(0);
    let (cluster, lifetime) = (SecureCluster::shared(), Duration::from_millis(2200));
    let mut config = config(cluster, "unused", &cluster.client_file(Listener::Reauth));
    config.security = config.security.sasl(OAuthConfig::callback(move || async move {
        let name = format!("callback-{}", CALLS.fetch_add(1, Relaxed));
        Ok(OAuthToken::new(token(&name, TOKEN_KEY), SystemTime::now() + lifetime))
    }));
    let mut connection = connect(&config).await;
    tokio::time::sleep(lifetime).await;
    connection.call(&MetadataRequest { topics: None }).await.unwrap();
    assert_eq!(CALLS.load(Relaxed), 2);
}
