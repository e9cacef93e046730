//! The token alone. Nothing here looks for credentials or opens a connection.
//!
//! Troupe's `tests/integration/examples/msk_iam` runs the whole program against a local broker.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use aws_credential_types::Credentials;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use kafka_troupe::config::OAuthToken;
use url::Url;

#[path = "../src/token.rs"]
mod token;

const SESSION_TOKEN: &str = "made/up+session=";

fn now() -> SystemTime {
    UNIX_EPOCH + Duration::from_secs(1_700_000_000)
}

fn sign(session_token: Option<&str>, expiry: Option<SystemTime>) -> anyhow::Result<OAuthToken> {
    let session_token = session_token.map(str::to_owned);
    let credentials = Credentials::new("MADEUPACCESSKEY", "made-up-secret", session_token, expiry, "test");

    token::sign("eu-west-1", credentials, now())
}

fn parameters(token: &OAuthToken) -> BTreeMap<String, String> {
    let url = String::from_utf8(BASE64_URL_SAFE_NO_PAD.decode(token.value.expose()).unwrap()).unwrap();
    assert!(url.starts_with("https://kafka.eu-west-1.amazonaws.com/?"), "{url}");

    Url::parse(&url).unwrap().query_pairs().into_owned().collect()
}

/// The signatures are those of aws-msk-iam-sasl-signer-python 1.0.2 for the same credentials, region and time.
#[test]
fn the_token_is_the_url_that_the_signer_of_aws_presigns() {
    let in_an_hour = now() + Duration::from_secs(3600);

    for (session_token, signature) in [
        (None, "85ca1981d01f26667e0348c6c5a542af785e89204674bbccefc0a9bedb5edb33"),
        (Some(SESSION_TOKEN), "992a010850637ed4a45231f0e6690e0798f658ab522d1715b2bbe84e20cb4ad4"),
    ] {
        let token = sign(session_token, session_token.and(Some(in_an_hour))).unwrap();

        let mut expected = vec![
            ("Action", "kafka-cluster:Connect"),
            ("User-Agent", "kafka-troupe"),
            ("X-Amz-Algorithm", "AWS4-HMAC-SHA256"),
            ("X-Amz-Credential", "MADEUPACCESSKEY/20231114/eu-west-1/kafka-cluster/aws4_request"),
            ("X-Amz-Date", "20231114T221320Z"),
            ("X-Amz-Expires", "900"),
            ("X-Amz-Signature", signature),
            ("X-Amz-SignedHeaders", "host"),
        ];
        expected.extend(session_token.map(|text| ("X-Amz-Security-Token", text)));
        let expected = expected.into_iter().map(|(name, text)| (name.to_owned(), text.to_owned()));

        assert_eq!(parameters(&token), BTreeMap::from_iter(expected));
        assert_eq!(token.expires_at, now() + Duration::from_secs(900));
    }
}

#[test]
fn the_token_does_not_outlast_its_credentials() {
    let token = sign(Some(SESSION_TOKEN), Some(now() + Duration::from_millis(60_900))).unwrap();

    assert_eq!(parameters(&token)["X-Amz-Expires"], "60");
    assert_eq!(token.expires_at, now() + Duration::from_secs(60));
}

#[test]
fn expired_credentials_sign_no_token() {
    let error = sign(Some(SESSION_TOKEN), Some(now() - Duration::from_secs(1))).unwrap_err();

    assert!(error.to_string().contains("have expired"), "{error}");
}
