//! From properties to requests, and from responses to verdicts.

use kafka_troupe_proto::config::ConsumerConfig;
use tokio::net::TcpListener;
use troupe_http::Server;

use super::*;

const FOUND: &str = "200 OK\r\n\r\n{\"schema\":\"\\\"int\\\"\"}";
const TOKEN: &str = "200 OK\r\n\r\n{\"access_token\":\"issued\"}";

fn client(properties: &str) -> Result<RegistryClient, String> {
    // an invalid setting of the registry does not fail the configuration
    let config = ConsumerConfig::builder().properties(properties).group_id("g").bootstrap_servers("b:1");
    let config = config.strict().build().unwrap();
    assert!(!format!("{config:?}").contains("hunter2"));
    RegistryClient::new(config.registry().map_err(ToString::to_string)?)
}

/// Asks a server at `HOST` that gives these responses. Returns the heads of its requests and the result.
async fn ask(properties: &str, responses: &[&str]) -> (Vec<String>, Result<Value, Problem>) {
    let server = Server::scripted(responses);
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let properties = properties
        .replace("HOST", &server.address.to_string())
        .replace("SILENT", &silent.local_addr().unwrap().to_string());

    let result = client(&properties).unwrap().request("/schemas/ids/1", None).await;

    let requests = server.received();
    assert_eq!(requests.len(), responses.len(), "{requests:?}");
    assert!(requests.iter().all(|request| request.method != "POST" || request.body.ends_with("scope=read")));
    (requests.into_iter().map(|request| request.head).collect(), result)
}

#[tokio::test]
async fn each_source_of_credentials_gives_its_header() {
    let oauth = "bearer.auth.issuer.endpoint.url=http://HOST/token\nbearer.auth.client.id=me\n\
                 bearer.auth.client.secret=hunter2\nbearer.auth.scope=read";
    let inherited = "bearer.auth.credentials.source=SASL_OAUTHBEARER_INHERIT\nsecurity.protocol=SASL_PLAINTEXT\n\
                     sasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.token.endpoint.url=http://HOST/token\n\
                     sasl.oauthbearer.client.id=me\nsasl.oauthbearer.client.secret=hunter2\nsasl.oauthbearer.scope=read";
    let plain = "basic.auth.credentials.source=SASL_INHERIT\nsecurity.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n\
                 sasl.username=me\nsasl.password=hunter2";
    let basic = "authorization: Basic bWU6aHVudGVyMg==\r\n";
    for (properties, expected) in [
        ("basic.auth.credentials.source=USER_INFO\nbasic.auth.user.info=me:hunter2", basic),
        ("schema.registry.basic.auth.user.info=me:hunter2\nbasic.auth.user.info=other:one", basic),
        ("schema.registry.url=http://m%65:hunter2@HOST/api", basic),
        (plain, basic),
        (
            "bearer.auth.token=hunter2\nbearer.auth.logical.cluster=lsrc-1\nbearer.auth.identity.pool.id=pool-2",
            "authorization: Bearer hunter2\r\ntarget-sr-cluster: lsrc-1\r\nconfluent-identity-pool-id: pool-2\r\n",
        ),
        (oauth, "authorization: Bearer issued\r\n"),
        (inherited, "authorization: Bearer issued\r\n"),
        // a server that is silent delays the next one for a second
        ("schema.registry.url=http://SILENT, http://HOST/api", "host: "),
    ] {
        let responses = if expected.contains("issued") { &[TOKEN, FOUND][..] } else { &[FOUND] };
        let (requests, result) =
            ask(&format!("schema.registry.url=http://HOST/api/\n{properties}"), responses).await;
        let request = requests.last().unwrap();
        assert!(
            request.starts_with("GET /api/schemas/ids/1 HTTP/1.1\r\n") && request.contains(expected),
            "{request}"
        );
        assert_eq!(result.unwrap()["schema"], "\"int\"");
    }
}

#[tokio::test]
async fn only_a_registry_can_say_that_a_schema_is_missing() {
    for (response, expected) in [
        (
            "404 x\r\n\r\n{\"error_code\":40403,\"message\":\"no\\nschema\"}",
            "NotFound(\"HTTP 404 Not Found: no schema",
        ),
        (
            "409 x\r\n\r\n{\"error_code\":409,\"message\":\"incompatible\"}",
            "Refused(\"HTTP 409 Conflict: incompatible",
        ),
        ("404 x\r\n\r\n{\"error_code\":0,\"message\":\"no such path\"}", "NotFound("),
        ("404 x\r\n\r\ndefault backend", "Declined(\"HTTP 404 Not Found, but no schema or error code"),
        ("200 x\r\n\r\n<html>", "Unavailable(\"HTTP 200 OK, but no schema"),
        (
            "401 x\r\n\r\n{\"error_code\":401,\"message\":\"hunter2\"}",
            "Unavailable(\"HTTP 401 Unauthorized; check basic.auth",
        ),
        (
            "403 x\r\n\r\n{\"message\":\"not me:hunter2\"}",
            "Declined(\"HTTP 403 Forbidden: not me:[hidden]; check",
        ),
        ("400 x\r\n\r\n{\"message\":\"bWU6aHVudGVyMg==\"}", "Declined(\"HTTP 400 Bad Request: [hidden]\""),
        ("429 x\r\n\r\n{\"message\":\"quota\"}", "Busy(\"HTTP 429 Too Many Requests: quota\", 0ns)"),
        ("429 x\r\nretry-after: 7\r\n\r\n", "Busy(\"HTTP 429 Too Many Requests\", 7s)"),
        ("503 x\r\nretry-after: 86400\r\n\r\n", "Busy(\"HTTP 503 Service Unavailable\", 20s)"),
        ("500 x\r\n\r\n{\"message\":\"no store\"}", "Down(\"HTTP 500 Internal Server Error: no store"),
        ("302 x\r\nlocation: /login\r\n\r\n", "Unavailable(\"HTTP 302 Found; redirects are not followed"),
        (
            &format!("200 x\r\n\r\n{}", " ".repeat(MAX_BYTES + 1)),
            "Refused(\"the response exceeds 4194304 bytes",
        ),
    ] {
        let problem = format!(
            "{:?}",
            ask("schema.registry.url=http://me:hunter2@HOST", &[response]).await.1.unwrap_err()
        );
        assert!(problem.starts_with(expected) && !problem.contains("hunter2"), "{problem}");
    }
    let silent = ask("schema.registry.url=http://SILENT\nhttp.read.timeout.ms=50", &[]).await.1;
    assert_eq!(silent.unwrap_err().to_string(), "the request timed out (http.read.timeout.ms)");
}

#[test]
fn an_invalid_setting_is_named_without_its_value() {
    assert_eq!(client("").err().unwrap(), "missing required property `schema.registry.url`");
    for (properties, expected) in [
        ("schema.registry.url=registry:8081", "`schema.registry.url`: expected URLs such as"),
        ("schema.registry.url=https://me:a/hunter2@registry", "`schema.registry.url`: expected URLs"),
        ("schema.registry.url=http://registry:port", "schema.registry.url: the URL is invalid"),
        ("basic.auth.user.info=hunter2", "`basic.auth.user.info`: expected user:password"),
        (
            "basic.auth.credentials.source=SASL_INHERIT",
            "`basic.auth.credentials.source`: expected URL or USER_INFO",
        ),
        ("basic.auth.user.info=a:b\nbearer.auth.token=hunter2", "not both"),
        ("bearer.auth.credentials.source=CUSTOM", "`bearer.auth.credentials.source`: expected STATIC_TOKEN"),
        ("bearer.auth.credentials.source=OAUTHBEARER", "`bearer.auth.issuer.endpoint.url`: required by"),
        ("bearer.auth.token=hunter2\\r\\nx: y", "`bearer.auth.token`: expected printable ASCII"),
        ("proxy=socks5://me:hunter2@proxy:1080", "proxy: expected env, http://host:port"),
        ("proxy=http://hunter2:1/x@proxy", "proxy: expected env"),
        ("proxy=http://proxy:port", "proxy: expected env"),
        ("proxy.host=proxy", "`proxy.port`: proxy.host needs a port"),
        ("proxy.host=http://me:hunter2@proxy", "`proxy.host`: expected only a host"),
        ("proxy=env\nproxy.host=proxy", "`proxy.host`: conflicts with proxy"),
        ("normalize.schemas=yes", "`normalize.schemas`: expected true or false"),
        ("max.schemas.per.subject=0", "`max.schemas.per.subject`: expected a positive number"),
        (
            "schema.registry.ssl.truststore.password=hunter2",
            "`schema.registry.ssl.truststore.password`: the store is missing; set schema.registry.ssl.truststore.location",
        ),
    ] {
        let why = client(&format!("schema.registry.url=https://registry\n{properties}")).err().unwrap();
        assert!(why.contains(expected) && !why.contains("hunter2"), "{why}");
    }
}
