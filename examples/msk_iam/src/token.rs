//! Signs the token that Amazon MSK accepts through OAUTHBEARER.

use std::time::{Duration, SystemTime};

use aws_credential_types::Credentials;
use aws_sigv4::http_request::{self, SignableBody, SignableRequest, SignatureLocation, SigningSettings};
use aws_sigv4::sign::v4::SigningParams;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use kafka_troupe::config::OAuthToken;
use url::Url;

/// The lifetime of the tokens of AWS's own signers.
const LONGEST_LIFETIME: Duration = Duration::from_secs(900);

/// Returns a presigned URL in Base64. The client never requests that URL; the broker checks its signature.
pub fn sign(region: &str, credentials: Credentials, now: SystemTime) -> anyhow::Result<OAuthToken> {
    let lifetime = lifetime(&credentials, now);
    anyhow::ensure!(!lifetime.is_zero(), "the AWS credentials have expired; renew them, or check the clock");

    let mut url =
        Url::parse(&format!("https://kafka.{region}.amazonaws.com/?Action=kafka-cluster%3AConnect"))?;

    let mut settings = SigningSettings::default();
    settings.signature_location = SignatureLocation::QueryParams;
    settings.expires_in = Some(lifetime);

    let identity = credentials.into();
    let params = SigningParams::builder()
        .identity(&identity)
        .region(region)
        .name("kafka-cluster")
        .time(now)
        .settings(settings)
        .build()?
        .into();

    let request = SignableRequest::new("GET", url.as_str(), std::iter::empty(), SignableBody::Bytes(&[]))?;
    let (signed, _) = http_request::sign(request, &params)?.into_parts();
    url.query_pairs_mut().extend_pairs(signed.params()).append_pair("User-Agent", "kafka-troupe");

    let encoded = BASE64_URL_SAFE_NO_PAD.encode(url.as_str());
    Ok(OAuthToken::new(encoded, now + lifetime))
}

/// A token must not outlast the credentials that have signed it. The URL has its lifetime in whole seconds.
fn lifetime(credentials: &Credentials, now: SystemTime) -> Duration {
    let Some(expiry) = credentials.expiry() else {
        return LONGEST_LIFETIME;
    };

    let remaining = expiry.duration_since(now).unwrap_or_default();
    Duration::from_secs(remaining.as_secs()).min(LONGEST_LIFETIME)
}
