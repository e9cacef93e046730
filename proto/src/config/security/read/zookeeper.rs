//! Reads the security properties for ZooKeeper.

use super::login::{Module, credentials};
use super::{Read, Reader, tls};
use crate::config::security::keys::{ZOOKEEPER_SASL, ZOOKEEPER_TLS};
use crate::config::{ConfigError, Credentials, ZooKeeperSasl, ZooKeeperSecurity};

/// The section of the JAAS file that applies unless `zookeeper.sasl.clientconfig` names another.
const DEFAULT_SECTION: &str = "Client";

impl Reader<'_> {
    /// Reads the properties for those parts of `config` that typed methods have left off.
    pub(super) fn zookeeper(&mut self, config: &mut ZooKeeperSecurity) -> Read<()> {
        config.set_acl |= self.flag("zookeeper.set.acl")?.unwrap_or(false);
        if config.digest.is_none() {
            config.digest = self.zookeeper_digest()?;
        }

        let wants_tls = self.flag(ZOOKEEPER_TLS)?.unwrap_or(false);
        if wants_tls && config.tls.is_none() {
            config.tls = Some(self.tls(tls::ZOOKEEPER_PREFIX)?);
        }

        // If `zookeeper.sasl.client` is not set, SASL is on exactly if there is a JAAS entry.
        let wants_sasl = self.flag(ZOOKEEPER_SASL)?;
        if wants_sasl != Some(false) && config.sasl.is_none() {
            config.sasl = self.zookeeper_sasl()?;
        }
        if wants_sasl == Some(true) && config.sasl.is_none() {
            return Err(ConfigError::invalid(
                ZOOKEEPER_SASL,
                "there are no credentials; set zookeeper.sasl.jaas.config",
            ));
        }

        Ok(())
    }

    fn zookeeper_digest(&mut self) -> Read<Option<Credentials>> {
        let username = self.get("zookeeper.digest.username")?;
        let password = self.get("zookeeper.digest.password")?;

        match (username, password) {
            (Some(only), None) | (None, Some(only)) => {
                Err(only.invalid("set both zookeeper.digest.username and zookeeper.digest.password"))
            }
            (username, password) => credentials(username, password),
        }
    }

    /// Reads the JAAS entry for ZooKeeper. It may be absent, unless the user has chosen another section.
    fn zookeeper_sasl(&mut self) -> Read<Option<ZooKeeperSasl>> {
        let section = self.get("zookeeper.sasl.clientconfig")?;
        let section_name = section.as_ref().map_or(DEFAULT_SECTION, |section| &section.text);
        let entry = self.entry("zookeeper.sasl.jaas.config", section_name)?;

        match entry.module {
            None => match section {
                Some(section) if section.text != DEFAULT_SECTION => {
                    Err(section.invalid("java.security.auth.login.config names no file with this section"))
                }
                _ => Ok(None),
            },
            Some(Module::Password) => match credentials(entry.get("username"), entry.get("password"))? {
                Some(credentials) => Ok(Some(ZooKeeperSasl::DigestMd5(credentials))),
                None => Err(entry.invalid("the entry for ZooKeeper needs the options username and password")),
            },
            Some(Module::Kerberos) => Err(entry.invalid(
                "Kerberos is not supported for ZooKeeper; use DigestLoginModule, or set \
                 zookeeper.sasl.client=false",
            )),
            Some(Module::OAuth) => Err(entry.invalid("ZooKeeper needs DigestLoginModule")),
        }
    }
}
