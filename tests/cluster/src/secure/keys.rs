//! Certificates and key stores, generated at test time.

use std::{fs, process::Command, sync::OnceLock};

use super::PASSWORD;
use crate::{debian_program, jars, scratch::Scratch};

/// A temporary folder of keys. Each identity has the files `NAME.pem`, `NAME.key` and `NAME.p12`.
///
/// `ca` has issued `server` and `client`; `other-ca` is unrelated. Java accepts `ca.p12` as a trust store.
#[derive(Debug)]
pub struct Keys(Scratch);

impl Keys {
    /// The extension of a certificate authority.
    pub const CA: &str = "basicConstraints=critical,CA:true";
    /// The extension of a server on the loopback interface.
    pub const LOOPBACK: &str = "subjectAltName=DNS:localhost,IP:127.0.0.1";

    /// Returns the keys of this process, generated on first use. Tests add files under names of their own.
    pub fn shared() -> &'static Self {
        static SHARED: OnceLock<Keys> = OnceLock::new();
        SHARED.get_or_init(|| {
            debian_program("openssl", "openssl").unwrap();
            let keys = Self(Scratch::create().unwrap());
            keys.issue("ca", "ca", 365, Self::CA);
            keys.issue("other-ca", "other-ca", 365, Self::CA);
            keys.issue("server", "ca", 365, Self::LOOPBACK);
            keys.issue("client", "ca", 365, "extendedKeyUsage=clientAuth");
            keys
        })
    }

    /// Returns the absolute path of a file in the folder.
    pub fn path(&self, file: &str) -> String {
        self.0.path().join(file).display().to_string()
    }

    /// Returns the content of a text file.
    pub fn text(&self, file: &str) -> String {
        fs::read_to_string(self.path(file)).unwrap()
    }

    /// Writes a file and returns its path.
    pub fn write(&self, file: &str, content: impl AsRef<[u8]>) -> String {
        fs::write(self.path(file), content).unwrap();
        self.path(file)
    }

    /// Creates the identity `CN=name`, which is self-signed if `issuer` is `name`. `extensions` are lines of an OpenSSL
    /// configuration; without any, OpenSSL before 3.2 writes X.509 version 1.
    pub fn issue(&self, name: &str, issuer: &str, days: u32, extensions: &str) {
        let key = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes";
        self.openssl(&format!("req -new {key} -subj /CN={name} -keyout {name}.key -out {name}.csr"));
        let serial = crc32fast::hash(name.as_bytes());
        let mut sign = format!("x509 -req -in {name}.csr -out {name}.pem -days {days} -set_serial {serial}");
        sign += &match issuer == name {
            true => format!(" -signkey {name}.key"),
            false => format!(" -CA {issuer}.pem -CAkey {issuer}.key"),
        };
        if !extensions.is_empty() {
            self.write(&format!("{name}.ext"), extensions);
            sign += &format!(" -extfile {name}.ext");
        }
        self.openssl(&sign);
        self.openssl(&format!(
            "pkcs12 -export -name {name} -in {name}.pem -inkey {name}.key -out {name}.p12 -passout pass:{PASSWORD}"
        ));
    }

    /// Runs `openssl` in the folder, with arguments that are separated by spaces.
    pub fn openssl(&self, arguments: &str) {
        self.run("openssl", arguments);
    }

    /// Runs Java's `keytool` in the folder, with arguments that are separated by spaces.
    pub fn keytool(&self, arguments: &str) {
        jars::ensure_compiler().unwrap();
        self.run("keytool", &format!("-J-XX:TieredStopAtLevel=1 -J-XX:+UseSerialGC {arguments} -noprompt"));
    }

    fn run(&self, program: &str, arguments: &str) {
        let mut command = Command::new(program);
        command.args(arguments.split_whitespace()).env("LC_ALL", "C.UTF-8").current_dir(self.0.path());
        let output = command.output().unwrap();
        assert!(output.status.success(), "{program} {arguments}: {output:?}");
    }
}
