//! No password, token or private key appears in anything that Troupe prints or serves.

use std::future::poll_fn;
use std::pin::pin;

use actix_web::body::MessageBody;
use actix_web::{App, test};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64, Engine};
use kafka_troupe::web::{Dashboard, scope};
use kafka_troupe_actors::broker_connection::{BrokerConnection, ConnectOptions};
use troupe_cluster::secure::{Keys, Listener, PASSWORD, SecureCluster, login};

use crate::security::support::{config, start, topic};
use crate::security::tools::troupe;

/// A secret as text, as the `Debug` output of its bytes, and in hexadecimal and Base64 at any alignment.
fn spellings(secret: &str) -> Vec<String> {
    let bytes = secret.as_bytes();
    let numbers = format!("{bytes:?}").replace(['[', ']'], "");
    let hex = format!("{bytes:02x?}").replace(['[', ']', ',', ' '], "");
    [secret.to_owned(), numbers, hex]
        .into_iter()
        .chain((0..3).map(|at| BASE64.encode(&bytes[at..at + 12])))
        .collect()
}

/// Returns the `Debug` output of a member and a connection, and every page. If the start fails, returns its error.
async fn shown_by_the_library(cluster: &SecureCluster, file: &str) -> Result<String, String> {
    let config = config(cluster, "secrets", file);
    let (options, broker) = (ConnectOptions::from(&config), &config.bootstrap_servers.addresses()[0]);
    let connection = BrokerConnection::connect(&broker.host, broker.port, options.clone()).await;
    let mut shown = format!("{config:?} {options:?} {connection:?}");
    let member =
        start(cluster, "secrets", file).await.map_err(|error| format!("{shown} {error} {error:?}"))?;
    let dashboard = Dashboard::new([member.clone()]).with_token(PASSWORD).unwrap();
    shown += &format!("{member:?} {dashboard:?} {:?}", member.group().await.unwrap());
    let app = test::init_service(App::new().service(scope("", &dashboard))).await;
    for path in ["/", "/events", "/metrics", "/readyz", "/status", "/group", "/history"] {
        let request =
            test::TestRequest::get().uri(path).insert_header(("authorization", format!("Bearer {PASSWORD}")));
        let mut body = pin!(test::call_service(&app, request.to_request()).await.into_body());
        while let Some(chunk) = poll_fn(|cx| body.as_mut().poll_next(cx)).await {
            shown += &String::from_utf8_lossy(&chunk.unwrap());
            if shown.contains("event: picture") {
                break;
            }
        }
    }
    assert!(shown.contains("event: picture") && shown.contains("troupe_health"), "{shown}");
    member.shutdown().await;
    Ok(shown)
}

#[actix::test]
async fn logs_errors_debug_output_pages_and_config_check_contain_no_secret() {
    let (cluster, keys) = (SecureCluster::shared(), Keys::shared());
    topic(cluster, "secrets");
    let [key, certificate] =
        ["client.key", "client.pem"].map(|name| std::fs::read_to_string(keys.path(name)).unwrap());
    let inline = |pem: &str| pem.trim().replace('\n', " \\\n");
    let claims = BASE64.encode(r#"{"sub":"alice","iat":1,"exp":9999999999}"#);
    let token = keys.write("secrets.jwt", format!("{}.{claims}.", BASE64.encode(r#"{"alg":"none"}"#)));
    let secrets = [PASSWORD, &claims, key.lines().nth(2).unwrap()].map(spellings).concat();
    let wrong = format!("{PASSWORD}-wrong");
    let pem = format!(
        "ssl.keystore.location=\nssl.keystore.password=\nssl.keystore.key={}\nssl.keystore.certificate.chain={}",
        inline(&key),
        inline(&certificate)
    );
    let oauth =
        format!("{}sasl.oauthbearer.token.endpoint.url=file:{token}", login("OAUTHBEARER", "alice", ""));
    for (listener, lines, works) in [
        (Listener::SaslPlaintext, login("PLAIN", "alice", PASSWORD), true),
        (Listener::SaslSsl, login("SCRAM-SHA-256", "alice", PASSWORD), true),
        (Listener::SaslSsl, oauth, true),
        (Listener::MutualTls, pem, true),
        (Listener::SaslSsl, login("PLAIN", "alice", &wrong), false),
        (Listener::MutualTls, format!("ssl.keystore.password={wrong}"), false),
    ] {
        let text = format!(
            "{}{lines}\nzookeeper.connect={}\nzookeeper.session.timeout.ms=30000\n\
             zookeeper.digest.username=alice\nzookeeper.digest.password={PASSWORD}\n",
            cluster.client_file(listener),
            cluster.zookeeper_connect()
        );
        let file = keys.write("secrets.properties", &text);
        let consume =
            "consume --topic secrets --from-beginning --max-messages 1 --timeout-ms 60000 --consumer.config";
        let (consumed, log) = troupe(&format!("{consume} {file}"), "", "trace");
        assert!(consumed == works && (!works || log.contains("TRACE")), "{lines}: {log}");
        let [table, json] = ["table", "json"]
            .map(|format| troupe(&format!("config check {file} --output {format}"), "", "trace").1);
        assert!(table.contains("[hidden]") && json.contains("[hidden]"), "{table}{json}");
        let library = shown_by_the_library(cluster, &text).await;
        assert_eq!(library.is_ok(), works, "{library:?}");
        for line in
            [log, table, json, library.unwrap_or_else(|error| error)].iter().flat_map(|text| text.lines())
        {
            assert_eq!(secrets.iter().find(|secret| line.contains(*secret)), None, "{line}");
        }
    }
}
