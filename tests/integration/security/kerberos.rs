//! GSSAPI against an MIT KDC. The Kerberos library reads the environment, so each client is a `troupe` process.

use std::process::{Command, Stdio};

use troupe_cluster::secure::{Kdc, SecureCluster};
use troupe_cluster::{KafkaVersion, ProduceRecord, until};

use crate::security::observe::{output, tool_command};
use crate::security::support::{RECORDS, topic};

const TOPIC: &str = "kerberos";

struct Realm {
    cluster: SecureCluster,
    kdc: Kdc,
}

impl Realm {
    fn start(version: KafkaVersion) -> Self {
        let kdc = Kdc::start();
        let cluster = SecureCluster::start(version, |builder| kdc.configure(builder)).unwrap();
        topic(&cluster, TOPIC);
        Self { cluster, kdc }
    }

    fn file(&self, options: &str) -> String {
        format!(
            "bootstrap.servers={}\nsecurity.protocol=SASL_PLAINTEXT\nsasl.kerberos.service.name=kafka\n\
             sasl.jaas.config=com.sun.security.auth.module.Krb5LoginModule required {options};\n",
            self.cluster.broker(0).listener(Kdc::LISTENER).unwrap().replace("127.0.0.1", "localhost")
        )
    }

    fn keytab_file(&self, keytab: &str) -> String {
        self.file(&format!(
            r#"useKeyTab=true keyTab="{}" principal="alice@TROUPE.TEST""#,
            self.kdc.path(keytab)
        ))
    }

    /// A group member that prints `count` records.
    fn member(&self, file: &str, cache: &str, count: usize) -> Command {
        let zookeeper = self.cluster.zookeeper_connect();
        let limits = format!("--max-messages {count} --timeout-ms 60000");
        let mut command = tool_command(
            file,
            &format!("consume --zookeeper {zookeeper} --topic {TOPIC} --from-beginning {limits}"),
        );
        command.envs(self.kdc.environment(cache));
        command
    }

    fn check_reads(&self, file: &str, cache: &str) {
        let for_java = format!("{file}-Djava.security.krb5.conf={}\n", self.kdc.path("krb5.conf"));
        assert_eq!(self.cluster.java_reads(&for_java, TOPIC), Ok(RECORDS), "{file}");
        assert_eq!(output(&mut self.member(file, cache, RECORDS)).unwrap().lines().count(), RECORDS);
    }
}

#[test]
fn members_log_in_with_a_keytab_or_a_ticket_cache() {
    let realm = Realm::start(KafkaVersion::V3_9_1);
    let (kdc, keytab) = (&realm.kdc, realm.keytab_file("alice.keytab"));
    realm.check_reads(&keytab, "keytab.cache");

    kdc.run("kinit", "-k -t alice.keytab -c alice.cache alice");
    let cached = realm.file(&format!(r#"useTicketCache=true ticketCache="{}""#, kdc.path("alice.cache")));
    realm.check_reads(&cached, "alice.cache");

    let mut without_kinit = realm.member(&keytab, "", 1);
    without_kinit.env("PATH", kdc.path("none")).env("KRB5CCNAME", "MEMORY:troupe");
    output(without_kinit.env("KRB5_CLIENT_KTNAME", kdc.path("alice.keytab"))).unwrap();

    kdc.run("kinit", "-k -t bob.keytab -c bob.cache bob");
    for (file, cache, cause, setting) in [
        (realm.file("useTicketCache=true"), "empty.cache", "no valid Kerberos ticket", "KRB5CCNAME"),
        (realm.keytab_file("bob.keytab"), "keytab.cache", "no suitable keys", "keyTab"),
        (realm.keytab_file("missing.keytab"), "empty.cache", "not found", "keyTab"),
        (
            keytab.replace("name=kafka", "name=other"),
            "keytab.cache",
            "other/localhost",
            "sasl.kerberos.service.name",
        ),
        (keytab.clone(), "bob.cache", "another principal", "KRB5CCNAME"),
        (cached, "bob.cache", "ticketCache", "KRB5CCNAME"),
    ] {
        let error = output(&mut realm.member(&file, cache, 1)).unwrap_err();
        assert!(error.contains(cause) && error.contains(setting), "{error}");
    }
    check_renewal(&realm);
}

fn check_renewal(realm: &Realm) {
    realm.kdc.run("kadmin.local", "modprinc -maxlife 5s alice");
    let logins = || realm.kdc.log().matches("alice@TROUPE.TEST for krbtgt").count();
    let (before, file) = (logins(), realm.keytab_file("alice.keytab"));
    let mut member = realm.member(&file, "short.cache", RECORDS + 1);
    let printed = realm.kdc.path("printed");
    let mut member =
        member.stdin(Stdio::null()).stdout(std::fs::File::create(&printed).unwrap()).spawn().unwrap();
    until("the member has outlived its first ticket", || logins() >= before + 3);
    realm.cluster.produce(TOPIC, [ProduceRecord::value("later")]).unwrap();
    assert!(member.wait().unwrap().success());
    assert_eq!(std::fs::read_to_string(printed).unwrap().lines().last(), Some("later"));
}

#[test]
#[ignore = "long run: rare set-up"]
fn kerberos_works_with_the_raw_messages_of_kafka_0_10() {
    let realm = Realm::start(KafkaVersion::V0_10_2_2);
    realm.check_reads(&realm.keytab_file("alice.keytab"), "keytab.cache");
}
