//! Logs in to Amazon MSK with IAM, through an OAUTHBEARER token callback, and prints the topic `orders`.
//!
//! **Untested on MSK.** A test compares the token with one from AWS's own signer, and contacts no server.
//!
//! The credentials below are made up, so no cluster accepts them. Replace `credentials` with your own source, such as
//! a provider of the crate aws-config. The role needs `kafka-cluster:Connect`, and access to the topic and the group.
//!
//! Run: `BROKERS=host:9098 AWS_REGION=eu-west-1 cargo run --example msk_iam`
//! Dependencies: kafka-troupe, actix, anyhow, aws-credential-types, aws-sigv4, base64, tracing-subscriber, url.

use std::time::{Duration, SystemTime};

use anyhow::Context as _;
use aws_credential_types::Credentials;
use aws_sigv4::http_request::{SignableBody, SignableRequest, SignatureLocation, SigningSettings, sign};
use aws_sigv4::sign::v4::SigningParams;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use kafka_troupe::config::{OAuthConfig, OAuthToken, TlsConfig};
use kafka_troupe::{ConsumerConfig, ConsumerSystem, Subscription};
use url::Url;

const LIFETIME: Duration = Duration::from_secs(900);

/// Called for each new token, so temporary credentials can be renewed here.
async fn credentials() -> anyhow::Result<Credentials> {
    Ok(Credentials::new("MADEUPACCESSKEY", "made-up-secret", None, None, "example"))
}

/// Returns MSK's token: a presigned URL in Base64. The client never requests that URL; the broker checks its signature.
pub fn token(region: &str, credentials: Credentials, now: SystemTime) -> anyhow::Result<OAuthToken> {
    // a token cannot outlive the credentials that have signed it
    let expires_at = match credentials.expiry() {
        Some(expiry) => expiry.min(now + LIFETIME),
        None => now + LIFETIME,
    };

    let mut url =
        Url::parse(&format!("https://kafka.{region}.amazonaws.com/?Action=kafka-cluster%3AConnect"))?;

    let mut settings = SigningSettings::default();
    settings.signature_location = SignatureLocation::QueryParams;
    settings.expires_in = Some(LIFETIME);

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
    let (signed, _) = sign(request, &params)?.into_parts();
    url.query_pairs_mut().extend_pairs(signed.params()).append_pair("User-Agent", "kafka-troupe");

    let encoded = BASE64_URL_SAFE_NO_PAD.encode(url.as_str());
    Ok(OAuthToken::new(encoded, expires_at))
}

#[actix::main]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt().with_env_filter("warn").with_writer(std::io::stderr).init();

    let brokers = std::env::var("BROKERS").context("set BROKERS")?;
    let region = std::env::var("AWS_REGION").context("set AWS_REGION")?;

    let iam = OAuthConfig::callback(move || {
        let region = region.clone();
        async move {
            let credentials = credentials().await?;
            Ok(token(&region, credentials, SystemTime::now())?)
        }
    });
    let config = ConsumerConfig::builder()
        .bootstrap_servers(brokers)
        .group_id("msk-iam")
        .tls(TlsConfig::default())
        .sasl(iam)
        .build()?;

    let orders = Subscription::topic("orders").handle_async(async |record| {
        println!("{}", record.text());
        anyhow::Ok(())
    });

    let member = ConsumerSystem::builder(config).subscription(orders).spawn().await?;
    member.run_until_terminated().await?.into_result()?;
    Ok(())
}
