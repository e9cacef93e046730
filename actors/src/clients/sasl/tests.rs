use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::SystemTime;

use futures_util::future::join_all;
use kafka_troupe_proto::config::{OAuthConfig, OAuthToken, TokenEndpoint, TokenSource};
use tokio::time::{sleep, timeout};
use troupe_http::Server;

use super::*;

const SECOND: Duration = Duration::from_secs(1);

async fn first_message(client: &SaslClient) -> (Exchange, String) {
    match client.begin("broker").await.unwrap().step(None).await.unwrap() {
        (exchange, Step::Send(message)) => (exchange, String::from_utf8(message).unwrap()),
        _ => panic!("the client must speak first"),
    }
}

#[tokio::test]
async fn scram_rejects_a_broker_that_does_not_prove_itself() {
    let client = SaslClient::new(&SaslConfig::scram_sha_256("user", "hunter2")).unwrap();
    for (first, last, expected) in [
        ("r=NONCEx,s=c2FsdA==,i=4096", "v=AAAA", "signature is wrong"),
        ("r=NONCEx,s=c2FsdA==,i=4096", "", "malformed"),
        ("r=NONCEx,s=c2FsdA==,i=4096", "e=invalid-proof", "invalid proof"),
        ("r=NONCEx,s=c2FsdA==,i=4095", "", "iteration count"),
        ("r=NONCEx,s=c2FsdA==,i=4000000000", "", "iteration count"),
        ("r=other,s=c2FsdA==,i=4096", "", "nonce is invalid"),
        ("r=NONCEx,s,", "", "malformed"),
    ] {
        let (exchange, message) = first_message(&client).await;
        let first = first.replace("NONCE", message.strip_prefix("n,,n=user,r=").unwrap());
        let result = async { exchange.step(Some(first.into())).await?.0.step(Some(last.into())).await }.await;
        let error = result.err();
        assert!(
            matches!(&error, Some(LoginError::Rejected(why)) if why.contains(expected)),
            "{expected}: {error:?}"
        );
    }
}

#[tokio::test]
async fn a_reason_that_quotes_the_password_is_not_reported() {
    let client = SaslClient::new(&SaslConfig::plain("user", "hunter2")).unwrap();
    let error = client.rejected(&first_message(&client).await.0, "hunter2 is wrong").to_string();
    assert!(error.contains("SaslConfig::plain") && !error.contains("hunter2"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn rejected_logins_back_off_per_broker() {
    let client = SaslClient::new(&SaslConfig::plain("user", "hunter2")).unwrap();
    let mut logins = Vec::new();
    for tick in 0..150 {
        if client.check_backoff("a").is_ok() {
            logins.push(tick);
            (0..3).for_each(|_| client.back_off("a", "wrong"));
        }
        sleep(MIN_BACKOFF).await;
    }
    assert_eq!(logins, [0, 1, 3, 7, 15, 31, 63, 103, 143]);
    assert_eq!(client.check_backoff("b"), Ok(()));
    client.accepted("a");
    assert_eq!(client.check_backoff("a"), Ok(()));
}

/// Call `n` takes `delay`, and returns the token `tn` for 1,000 s unless it `fails`.
fn numbered_tokens(delay: Duration, fails: fn(usize) -> bool) -> OAuthConfig {
    let calls = AtomicUsize::new(0);
    OAuthConfig::callback(move || {
        let call = calls.fetch_add(1, Relaxed);
        async move {
            sleep(delay).await;
            let token = OAuthToken::new(format!("t{call}"), SystemTime::now() + 1000 * SECOND);
            if fails(call) { Err("outage".into()) } else { Ok(token) }
        }
    })
}

fn tokens(config: &OAuthConfig) -> Arc<Tokens> {
    Arc::new(Tokens::new(config, token_endpoint::URL).unwrap())
}

/// The token, or the error in its debug form.
async fn get(tokens: &Arc<Tokens>) -> String {
    tokens.get().await.map_or_else(|error| format!("{error:?}"), |token| token.expose().to_owned())
}

#[tokio::test(start_paused = true)]
async fn a_token_is_shared_refreshed_early_and_kept_through_an_outage() {
    let tokens = tokens(&numbered_tokens(SECOND / 10, |call| matches!(call, 2 | 3)));
    for (seconds, expected) in [(0, "t0"), (700, "t0"), (101, "t1"), (801, "t1"), (200, "outage"), (1, "t4")]
    {
        sleep(seconds * SECOND).await;
        let results = join_all([(); 5].map(|()| get(&tokens))).await;
        assert!(results.iter().all(|result| result.contains(expected)), "{expected}: {results:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_token_request_outlives_its_login_and_delays_no_other() {
    let tokens = tokens(&numbered_tokens(5 * SECOND, |_| false));
    assert!(timeout(3 * SECOND, get(&tokens)).await.is_err());
    assert_eq!(get(&tokens).await, "t0");
    sleep(801 * SECOND).await;
    assert_eq!(timeout(SECOND, get(&tokens)).await.unwrap(), "t0");
    sleep(5 * SECOND).await;
    assert_eq!(get(&tokens).await, "t1");
}

#[tokio::test]
async fn a_token_file_may_be_marked_utf_16_and_another_encoding_is_named() {
    let path = std::env::temp_dir().join(format!("troupe-token-{}", std::process::id()));
    let mut config = numbered_tokens(SECOND, |_| true);
    config.source = TokenSource::File(path.clone());
    let token_in = async |bytes: Vec<u8>| {
        std::fs::write(&path, bytes).unwrap();
        get(&tokens(&config)).await
    };
    let utf16 = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect();

    assert_eq!(token_in(utf16("\u{feff}hunter2\r\n")).await, "hunter2");
    for bytes in [utf16("hunter2"), b"hunter2\xe9".to_vec()] {
        let error = token_in(bytes).await;
        assert!(error.contains("save it as UTF-8") && !error.contains("hunter2"), "{error}");
    }

    std::fs::remove_file(path).unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_callback_that_hangs_or_panics_is_reported() {
    assert!(get(&tokens(&numbered_tokens(60 * SECOND, |_| false))).await.contains("no token within 10s"));
    assert!(get(&tokens(&numbered_tokens(SECOND, |_| panic!("on purpose")))).await.contains("panicked"));
}

#[tokio::test(start_paused = true)]
async fn a_token_is_sent_with_extensions_and_replaced_after_a_rejection() {
    let config = numbered_tokens(Duration::ZERO, |_| false).extension("pool", "p1");
    let client = SaslClient::new(&config.into()).unwrap();
    for token in ["t0", "t1"] {
        let (exchange, message) = first_message(&client).await;
        assert_eq!(message, format!("n,,\x01pool=p1\x01auth=Bearer {token}\x01\x01"));
        client.rejected(&exchange, "expired");
    }
}

/// Requests a token from a server that sends `response`. Returns the request and the result.
async fn ask_endpoint(response: &str) -> (String, String) {
    let server = Server::scripted(&[response]);
    let url = format!("{}/token?tenant=1", server.url());
    let mut endpoint = TokenEndpoint::new(url, "a:b", "hunter2").scope("read & end");
    endpoint.urlencode = true;
    endpoint.audience = Some("the end".into());
    let tokens = tokens(&OAuthConfig::endpoint(endpoint));

    let result = get(&tokens).await;
    let request = server.received().remove(0);
    (request.head + &request.body, result)
}

#[tokio::test]
async fn the_token_request_uses_the_client_credentials_grant() {
    let (request, token) = ask_endpoint("200 OK\r\n\r\n{\"access_token\":\"opaque\"}").await;
    assert_eq!(token, "opaque");
    assert!(request.starts_with("POST /token?tenant=1 HTTP/1.1\r\n"), "{request}");
    assert!(request.contains("authorization: Basic YSUzQWI6aHVudGVyMg==\r\n"), "{request}");
    assert!(
        request.ends_with("\r\n\r\ngrant_type=client_credentials&scope=read+%26+end&audience=the+end"),
        "{request}"
    );
}

#[tokio::test]
async fn failures_of_the_token_endpoint_are_classified_and_never_quoted() {
    for (head, body, kind, expected) in [
        (
            "401 x",
            r#"{"error":"invalid_client","error_description":"hunter2"}"#,
            "Rejected",
            "(invalid_client)",
        ),
        ("400 hunter2", r#"{"error":"hunter2"}"#, "Rejected", "HTTP 400"),
        ("307 x\r\nlocation: /other", "", "Rejected", "redirects are not followed"),
        ("200 x", "<html>hunter2", "Rejected", "no access_token"),
        ("200 x", r#"{"access_token":"hunter2\u0001a=b"}"#, "Rejected", "not printable"),
        ("200 x", &" ".repeat(1 << 20), "Rejected", "exceeds"),
        ("hunter2", "", "Rejected", "not HTTP"),
        ("200 x\r\ncontent-length: 9", "{", "Unavailable", "reading a body"),
        ("429 x", "", "Unavailable", "HTTP 429"),
        ("503 x", "hunter2", "Unavailable", "HTTP 503"),
    ] {
        let (_, error) = ask_endpoint(&format!("{head}\r\n\r\n{body}")).await;
        assert!(error.starts_with(kind) && error.contains(expected), "{head}: {error}");
        assert!(error.contains(token_endpoint::URL) && !error.contains("hunter2"), "{head}: {error}");
    }
}

#[test]
fn the_documented_timeouts_of_the_token_endpoint_are_those_in_use() {
    for key in ["sasl.login.connect.timeout.ms", "sasl.login.read.timeout.ms"] {
        let mut properties = kafka_troupe_proto::config::security_properties();
        let documented = properties.find(|property| property.key == key).unwrap().default;

        assert_eq!(documented, token_endpoint::TIMEOUT.as_millis().to_string(), "{key}");
    }
}
