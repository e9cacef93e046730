//! Debian's MIT Kerberos KDC on the loopback interface.

use std::{fs, net::TcpStream, process::Command};

use super::{LISTENERS, jaas};
use crate::properties::NAMED_LISTENER;
use crate::{ClusterBuilder, Process, debian_program, free_port, scratch::Scratch, until};

/// A KDC for the realm `TROUPE.TEST`, with the principals `alice`, `bob` and `kafka/localhost`.
///
/// The keytabs are `alice.keytab`, `bob.keytab` and `kafka.keytab`. The configuration, `krb5.conf`, disables DNS.
#[derive(Debug)]
pub struct Kdc {
    server: Option<Process>,
    folder: Scratch,
}

impl Kdc {
    /// The name of the listener for Kerberos clients, which uses `SASL_PLAINTEXT` and sessions of two seconds.
    pub const LISTENER: &str = NAMED_LISTENER;

    /// Creates the realm and starts the KDC.
    pub fn start() -> Self {
        for (program, package) in
            [("kinit", "krb5-user"), ("krb5kdc", "krb5-kdc"), ("kadmin.local", "krb5-admin-server")]
        {
            debian_program(program, package).unwrap();
        }
        let mut kdc = Self { server: None, folder: Scratch::create().unwrap() };
        let (address, folder) = (format!("127.0.0.1:{}", free_port().unwrap()), kdc.path(""));
        let config = format!(
            "[libdefaults]\ndefault_realm = TROUPE.TEST\nudp_preference_limit = 1\n\
             dns_lookup_kdc = false\ndns_lookup_realm = false\ndns_uri_lookup = false\ndns_fallback = false\n\
             dns_canonicalize_hostname = false\nrdns = false\nqualify_shortname = \"\"\n\
             [realms]\nTROUPE.TEST = {{\nkdc = {address}\nkdc_listen = {address}\nkdc_tcp_listen = {address}\n\
             database_name = {folder}principals\nkey_stash_file = {folder}stash\n}}\n\
             [logging]\nkdc = STDERR\nadmin_server = STDERR\n"
        );
        fs::write(kdc.path("krb5.conf"), config).unwrap();
        kdc.run("kdb5_util", "create -s -P master");
        for (name, principal) in [("alice", "alice"), ("bob", "bob"), ("kafka", "kafka/localhost")] {
            kdc.run("kadmin.local", &format!("addprinc -randkey {principal}"));
            kdc.run("kadmin.local", &format!("ktadd -k {name}.keytab {principal}"));
        }
        let variables = kdc.environment("admin.cache").map(|(name, value)| format!("{name}={value}"));
        let command = variables.iter().map(String::as_str).chain(["krb5kdc", "-n"]);
        kdc.server = Some(Process::start(command, kdc.path("kdc.log").as_ref()).unwrap());
        until("the KDC listens", || TcpStream::connect(&address).map_err(|_| kdc.log()));
        kdc
    }

    /// Returns the absolute path of a file in the KDC's folder.
    pub fn path(&self, file: &str) -> String {
        self.folder.path().join(file).display().to_string()
    }

    /// Returns the KDC's log, which has a line for each ticket.
    pub fn log(&self) -> String {
        fs::read_to_string(self.path("kdc.log")).unwrap()
    }

    /// Returns the variables that confine a program to this realm, with the ticket cache `cache` in the KDC's folder.
    pub fn environment(&self, cache: &str) -> [(&'static str, String); 4] {
        [
            ("KRB5_CONFIG", "krb5.conf"),
            ("KRB5_KDC_PROFILE", "krb5.conf"),
            ("KRB5CCNAME", cache),
            ("KRB5_CLIENT_KTNAME", "none"),
        ]
        .map(|(name, file)| (name, self.path(file)))
    }

    /// Runs a Kerberos program in the KDC's folder, with arguments that are separated by spaces.
    pub fn run(&self, program: &str, arguments: &str) {
        let mut command = Command::new(program);
        command
            .args(arguments.split(' '))
            .envs(self.environment("admin.cache"))
            .current_dir(self.folder.path());
        let output = command.output().unwrap();
        assert!(output.status.success(), "{program} {arguments}: {output:?}");
    }

    /// Adds [`Self::LISTENER`] to the settings of a [`SecureCluster`](super::SecureCluster).
    pub fn configure(&self, builder: ClusterBuilder) -> ClusterBuilder {
        let (keytab, scram) = (self.path("kafka.keytab"), jaas("SCRAM-SHA-512", ""));
        let modules = format!(
            "KafkaServer {{ com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true storeKey=true \
             keyTab=\"{keytab}\" principal=\"kafka/localhost@TROUPE.TEST\"; {scram} }};"
        );
        fs::write(self.path("broker.jaas"), modules).unwrap();
        let listeners = || LISTENERS.into_iter().chain([(Self::LISTENER, "SASL_PLAINTEXT")]);
        let protocols: String = listeners().map(|(name, protocol)| format!("{name}:{protocol},")).collect();
        builder
            .listeners(listeners().map(|(name, _)| name))
            .broker_property("listener.security.protocol.map", protocols + "CONTROLLER:PLAINTEXT")
            .broker_property("-Djava.security.krb5.conf", self.path("krb5.conf"))
            .broker_property("-Djava.security.auth.login.config", self.path("broker.jaas"))
            .broker_property("connections.max.reauth.ms", "2000")
            .broker_property("sasl.enabled.mechanisms", "GSSAPI,SCRAM-SHA-512")
            .broker_property("sasl.kerberos.service.name", "kafka")
            .broker_property("sasl.kerberos.principal.to.local.rules", "RULE:[1:$1]")
    }
}
