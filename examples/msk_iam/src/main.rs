//! Logs in to Amazon MSK with IAM, through an OAUTHBEARER token callback, and prints the topic `orders`.
//!
//! **Untested on MSK.** The tests compare the token with one from AWS's Python signer, and log in to a local
//! broker that checks the signature. They use static keys, and roles that a mock of STS grants. The roles of
//! containers and instances, SSO and `credential_process` are untested.
//!
//! The credentials come from the default chain of the AWS SDK: the environment, a profile, web identity (as
//! on EKS), the container's role, or the instance's role. They need `kafka-cluster:Connect`, and access to
//! the topic and the group. A token lasts 15 minutes, or until its credentials expire.
//!
//! An assumed role gets a fixed session name: the `role_session_name` of a profile with `role_arn`, or else
//! `AWS_ROLE_SESSION_NAME`, or else `msk-iam`. That includes web identity. For the role of a container or an
//! instance, AWS chooses the name.
//!
//! Run in this folder: `BROKERS=host:9098 AWS_REGION=eu-west-1 cargo run`

mod credentials;
mod token;

use std::time::SystemTime;

use anyhow::Context as _;
use kafka_troupe::config::{OAuthConfig, TlsConfig};
use kafka_troupe::{ConsumerConfig, ConsumerSystem, Subscription};

use credentials::{CredentialSource, SESSION_NAME_VARIABLE};

const APPLICATION: &str = "msk-iam";

fn main() -> anyhow::Result<()> {
    // The session name of an assumed role is part of the principal. By default it has a timestamp, so each
    // refresh would change the principal and cost new connections. For web identity, only this variable sets
    // another name.
    if std::env::var_os(SESSION_NAME_VARIABLE).is_none() {
        // SAFETY: no other thread exists yet. Under `#[tokio::main]`, set the variable in the deployment
        // instead.
        unsafe { std::env::set_var(SESSION_NAME_VARIABLE, APPLICATION) };
    }

    tracing_subscriber::fmt().with_env_filter("warn").with_writer(std::io::stderr).init();
    tokio::runtime::Runtime::new()?.block_on(consume())
}

async fn consume() -> anyhow::Result<()> {
    let brokers = std::env::var("BROKERS").context("set BROKERS")?;
    let source = CredentialSource::load().await?;

    let iam = OAuthConfig::callback(move || {
        let source = source.clone();
        async move {
            // Troupe reports an error without its causes, so they become part of the message.
            let credentials = source.credentials().await.map_err(|error| format!("{error:#}"))?;
            Ok(token::sign(source.region(), credentials, SystemTime::now())?)
        }
    });
    let config = ConsumerConfig::builder()
        .bootstrap_servers(brokers)
        .group_id(APPLICATION)
        .tls(TlsConfig::default())
        .sasl(iam)
        .build()?;

    let orders = Subscription::topic("orders").handle_async(async |record| {
        println!("{}", record.text());
        anyhow::Ok(())
    });

    let member = ConsumerSystem::builder(config).subscription(orders).spawn().await?;
    member.run_until_terminated().await?;
    Ok(())
}
