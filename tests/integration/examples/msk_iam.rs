//! The token of the example for Amazon MSK. Nothing here opens a connection.

use std::collections::BTreeMap;
use std::time::{Duration, UNIX_EPOCH};

use aws_credential_types::Credentials;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use url::Url;

#[allow(dead_code, reason = "only the token can be tested without a cluster of MSK")]
#[path = "../../../examples/msk_iam.rs"]
mod example;

/// The signatures are those of aws-msk-iam-sasl-signer-python 1.0.2 for the same credentials, region and time.
#[test]
fn the_token_is_the_url_that_the_signer_of_aws_presigns() {
    let now = UNIX_EPOCH + Duration::from_secs(1_700_000_000);
    for (session, seconds, signature) in [
        (None, 900, "85ca1981d01f26667e0348c6c5a542af785e89204674bbccefc0a9bedb5edb33"),
        (Some("made/up+session="), 60, "992a010850637ed4a45231f0e6690e0798f658ab522d1715b2bbe84e20cb4ad4"),
    ] {
        let end = now + Duration::from_secs(seconds);
        let credentials = Credentials::new(
            "MADEUPACCESSKEY",
            "made-up-secret",
            session.map(Into::into),
            session.and(Some(end)),
            "test",
        );
        let token = example::token("eu-west-1", credentials, now).unwrap();
        assert_eq!(token.expires_at, end);
        let url = String::from_utf8(BASE64_URL_SAFE_NO_PAD.decode(token.value.expose()).unwrap()).unwrap();
        assert!(url.starts_with("https://kafka.eu-west-1.amazonaws.com/?"), "{url}");
        let expected = [
            ("Action", "kafka-cluster:Connect"),
            ("User-Agent", "kafka-troupe"),
            ("X-Amz-Algorithm", "AWS4-HMAC-SHA256"),
            ("X-Amz-Credential", "MADEUPACCESSKEY/20231114/eu-west-1/kafka-cluster/aws4_request"),
            ("X-Amz-Date", "20231114T221320Z"),
            ("X-Amz-Expires", "900"),
            ("X-Amz-Signature", signature),
            ("X-Amz-SignedHeaders", "host"),
        ];
        let expected = expected.into_iter().chain(session.map(|it| ("X-Amz-Security-Token", it)));
        let expected: BTreeMap<_, _> = expected.map(|(name, text)| (name.into(), text.into())).collect();
        assert_eq!(Url::parse(&url).unwrap().query_pairs().collect::<BTreeMap<_, _>>(), expected);
    }
}
