//! Obtains credentials from the default chain of the AWS SDK.

use std::time::Duration;

use anyhow::Context as _;
use aws_config::{BehaviorVersion, Region};
use aws_credential_types::Credentials;
use aws_credential_types::provider::{ProvideCredentials, SharedCredentialsProvider};
use aws_runtime::env_config::file::{EnvConfigFileKind, EnvConfigFiles};
use aws_smithy_http_client::tls::Provider;
use aws_smithy_http_client::tls::rustls_provider::CryptoMode;
use tokio::runtime::Handle;

/// The environment variable with the session name of an assumed role.
pub const SESSION_NAME_VARIABLE: &str = "AWS_ROLE_SESSION_NAME";

/// Shorter than the 10 s for which Troupe waits for a token.
const TIMEOUT: Duration = Duration::from_secs(8);

/// The region and the credential provider that the environment and the profiles select.
#[derive(Clone)]
pub struct CredentialSource {
    region: Region,
    provider: SharedCredentialsProvider,
    /// The runtime that loaded the provider.
    runtime: Handle,
}

impl CredentialSource {
    /// Reads the settings. The current runtime must keep running while the source is in use.
    pub async fn load() -> anyhow::Result<Self> {
        let tls = Provider::Rustls(CryptoMode::Ring);
        let http_client = aws_smithy_http_client::Builder::new().tls_provider(tls).build_https();

        let config = aws_config::defaults(BehaviorVersion::latest())
            .http_client(http_client)
            .profile_files(profiles_with_session_name().await?)
            .load()
            .await;

        Ok(Self {
            region: config.region().context("set AWS_REGION to the cluster's region")?.clone(),
            provider: config.credentials_provider().context("the AWS SDK has no credential provider")?,
            runtime: Handle::current(),
        })
    }

    pub fn region(&self) -> &str {
        self.region.as_ref()
    }

    /// Asks the provider for credentials. Troupe caches the token that they sign, so they need no cache.
    pub async fn credentials(&self) -> anyhow::Result<Credentials> {
        let provider = self.provider.clone();
        let request = async move { tokio::time::timeout(TIMEOUT, provider.provide_credentials()).await };

        // Troupe calls from any of its threads. The SDK keeps its connections, and each works only while the runtime
        // that opened it runs, so all requests use one runtime.
        let outcome = self.runtime.spawn(request).await?;

        let provided = outcome.with_context(|| format!("AWS sent no credentials within {TIMEOUT:?}"))?;
        provided.context("cannot obtain AWS credentials")
    }
}

/// Returns the usual profile files. If the selected profile assumes a role without `role_session_name`, adds that setting.
///
/// The SDK does not read [`SESSION_NAME_VARIABLE`] for a profile. In a chain of roles, only the last one, which is that of
/// the selected profile, decides the principal.
async fn profiles_with_session_name() -> anyhow::Result<EnvConfigFiles> {
    let usual_files = EnvConfigFiles::default();
    let (file_system, environment) = Default::default();
    let profiles = aws_config::profile::load(&file_system, &environment, &usual_files, None).await;
    let profiles = profiles.context("cannot read the AWS profiles")?;

    let lacks_name = profiles.get("role_arn").is_some() && profiles.get("role_session_name").is_none();
    if !lacks_name {
        return Ok(usual_files);
    }

    let name =
        std::env::var(SESSION_NAME_VARIABLE).with_context(|| format!("set {SESSION_NAME_VARIABLE}"))?;
    let addition = format!("[profile {}]\nrole_session_name = {name}\n", profiles.selected_profile());

    Ok(EnvConfigFiles::builder()
        .include_default_config_file(true)
        .include_default_credentials_file(true)
        .with_contents(EnvConfigFileKind::Config, addition)
        .build())
}
