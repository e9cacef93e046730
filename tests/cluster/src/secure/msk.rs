//! A local broker that accepts the tokens of Amazon MSK.

use std::fs;

use super::{SecureCluster, jaas};
use crate::jvm::{BROKER, Jvm};
use crate::{ClusterError, KafkaVersion, jars};

impl SecureCluster {
    /// Starts a cluster whose [`Listener::Reauth`](super::Listener::Reauth) accepts the tokens of Amazon MSK, if they
    /// are signed for `region` with `secret`. Every principal has all rights. `java/MskValidator.java` has the rules.
    ///
    /// # Errors
    /// Those of [`Self::start`].
    pub fn like_msk(region: &str, secret: &str) -> Result<Self, ClusterError> {
        let version = KafkaVersion::V3_9_1;
        let validator = Jvm::new(version, BROKER)?.compile("MskValidator")?;
        let class_path = format!("{}/*:{}", jars(version)?.display(), validator.display());

        let prefix = "listener.name.reauth.oauthbearer.sasl";
        let options =
            format!(r#"unsecuredLoginStringClaim_sub="broker" region="{region}" secret="{secret}""#);

        Self::start(version, |builder| {
            builder
                .broker_property("--class-path", class_path)
                .broker_property(format!("{prefix}.server.callback.handler.class"), "MskValidator")
                .broker_property(format!("{prefix}.jaas.config"), jaas("OAUTHBEARER", &options))
                .broker_property("allow.everyone.if.no.acl.found", "true")
                .broker_property("zookeeper.session.timeout.ms", "40000")
        })
    }

    /// Returns the first broker's log, which shows failed logins and re-authentications.
    pub fn broker_log(&self) -> String {
        let bytes = fs::read(self.broker(0).log()).unwrap();
        String::from_utf8_lossy(&bytes).into_owned()
    }
}
