//! The example for Amazon MSK, with made-up credentials, a local broker and a mock of STS.
//!
//! The AWS SDK looks for credentials in the environment, in the home folder and on the network. Start the program only
//! through [`Stage::start`], which leaves it none of the machine's, and no address other than loopback.

mod sts;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;
use troupe_cluster::secure::{Keys, Listener, SecureCluster};

use crate::support::*;

const REGION: &str = "eu-west-1";
const ACCESS_KEY: &str = "MADEUPACCESSKEY";
const SECRET: &str = "made-up-secret";
const ROLE: &str = "arn:aws:iam::000000000000:role";

/// Prepares Cargo for the example's package, which is a workspace of its own.
fn cargo(subcommand: &str) -> Command {
    let mut cargo = Command::new(env!("CARGO"));
    cargo.current_dir(env!("CARGO_MANIFEST_DIR"));
    cargo.args([subcommand, "--quiet", "--locked", "--manifest-path", "examples/msk_iam/Cargo.toml"]);
    cargo.arg("--target-dir").arg(target());
    cargo
}

fn target() -> PathBuf {
    Path::new(env!("CARGO_TARGET_TMPDIR")).with_file_name("msk")
}

/// The servers and the files that the program may use.
struct Stage {
    cluster: SecureCluster,
    sts: String,
    home: TempDir,
}

impl Stage {
    fn new() -> Self {
        assert!(cargo("build").status().unwrap().success());

        let cluster = SecureCluster::like_msk(REGION, SECRET).unwrap();
        cluster.create_topic("orders", 1, 1).unwrap();
        cluster.client().commit_offset("msk-iam", "orders", 0, 0).unwrap();

        let stage = Self { cluster, sts: sts::start(), home: TempDir::new().unwrap() };
        let token = stage.path("token");
        let profiles = format!(
            "[profile assumed]\nrole_arn = {ROLE}/assumed\nsource_profile = keys\n\
             [profile chained]\nrole_arn = {ROLE}/chained\nsource_profile = assumed\n\
             [profile named]\nrole_arn = {ROLE}/named\nsource_profile = keys\nrole_session_name = from-profile\n\
             [profile federated]\nrole_arn = {ROLE}/federated\nweb_identity_token_file = {token}\n"
        );
        let keys = format!("[keys]\naws_access_key_id = {ACCESS_KEY}\naws_secret_access_key = {SECRET}\n");

        fs::write(stage.path("config"), profiles).unwrap();
        fs::write(stage.path("credentials"), keys).unwrap();
        fs::write(token, "made-up-web-identity").unwrap();
        stage
    }

    fn path(&self, file: &str) -> String {
        self.home.path().join(file).display().to_string()
    }

    /// Starts the program. `variables` select its credentials.
    fn start(&self, variables: &[(&str, &str)]) -> Process {
        let mut command = Command::new(target().join("debug/msk-iam"));
        command
            .env_clear()
            .env("AWS_EC2_METADATA_DISABLED", "true")
            .env("AWS_ENDPOINT_URL", &self.sts)
            .env("AWS_ENDPOINT_URL_STS", &self.sts)
            .env("HOME", self.home.path())
            .env("AWS_CONFIG_FILE", self.path("config"))
            .env("AWS_SHARED_CREDENTIALS_FILE", self.path("credentials"))
            .env("AWS_REGION", REGION)
            .env("SSL_CERT_FILE", Keys::shared().path("ca.pem"))
            .env("BROKERS", self.cluster.address(Listener::Reauth))
            .envs(variables.iter().copied());

        command.stderr(fs::File::create(self.path("errors")).unwrap());
        Process::with_lines(&mut command).unwrap()
    }

    /// The standard error of the last program.
    fn errors(&self) -> String {
        fs::read_to_string(self.path("errors")).unwrap()
    }

    /// Asserts that the program prints a record before and after it has re-authenticated, always as `principal`.
    fn check_consuming(&self, variables: &[(&str, &str)], principal: &str) {
        let earlier_log = self.cluster.broker_log().len();
        let log = || self.cluster.broker_log().split_off(earlier_log);
        let mut program = self.start(variables);

        let produce_and_wait = |program: &mut Process, value: &str| {
            self.cluster.produce("orders", [ProduceRecord::value(value)]).unwrap();
            program.until(value, |program| {
                let is_printed = program.lines().iter().any(|line| line == value);
                if is_printed { Ok(()) } else { Err(self.errors()) }
            });
        };
        produce_and_wait(&mut program, "before");

        // Static keys stay the same. The first keys of an assumed role expire within seconds.
        let expected_keys = if principal == ACCESS_KEY { 1 } else { 2 };
        program.until("a re-authentication with the last keys", |_| {
            let log = log();
            let logins = BTreeSet::from_iter(accepted_logins(&log));
            let Some(last_login) = accepted_logins(&log).last() else { return false };

            let (_, since) = log.split_once(last_login).unwrap();
            logins.len() >= expected_keys && since.contains("Successfully re-authenticated")
        });
        produce_and_wait(&mut program, "after");

        program.terminate().unwrap();
        assert!(program.wait().unwrap().success(), "{}", self.errors());
        assert_eq!(program.lines(), ["before", "after"]);
        assert_eq!(self.errors(), "");

        let log = log();
        let principals = accepted_logins(&log).map(|login| login.split_once(' ').unwrap().0);
        assert_eq!(BTreeSet::from_iter(principals), BTreeSet::from([principal]));
        assert!(!log.contains("Failed re-authentication"), "{log}");
    }
}

/// The principal and the access key of each token that the broker has accepted, separated by a space.
fn accepted_logins(log: &str) -> impl Iterator<Item = &str> {
    log.lines().filter_map(|line| line.strip_prefix("MSK token accepted: "))
}

#[test]
#[ignore = "long run: rare set-up"]
fn the_program_keeps_its_principal_with_each_source_of_credentials() {
    let stage = Stage::new();

    let keys = |secret| [("AWS_ACCESS_KEY_ID", ACCESS_KEY), ("AWS_SECRET_ACCESS_KEY", secret)];
    stage.check_consuming(&keys(SECRET), ACCESS_KEY);

    let (role, token) = (format!("{ROLE}/pod"), stage.path("token"));
    let mut web_identity = vec![("AWS_ROLE_ARN", role.as_str()), ("AWS_WEB_IDENTITY_TOKEN_FILE", &token)];
    stage.check_consuming(&web_identity, "pod/msk-iam");

    web_identity.push(("AWS_ROLE_SESSION_NAME", "from-variable"));
    stage.check_consuming(&web_identity, "pod/from-variable");

    stage.check_consuming(&[("AWS_PROFILE", "chained")], "chained/msk-iam");
    stage.check_consuming(&[("AWS_PROFILE", "named")], "named/from-profile");
    stage.check_consuming(&[("AWS_PROFILE", "federated")], "federated/msk-iam");

    let mut rejected = stage.start(&keys("another-made-up-secret"));
    assert!(!rejected.wait().unwrap().success());
    assert_contains(&stage.errors(), &["OAUTHBEARER authentication failed"]);
    assert_contains(&stage.cluster.broker_log(), &["wrong signature"]);
}

#[test]
#[ignore = "long run: rare set-up"]
fn the_tests_of_the_token_pass() {
    let output = cargo("test").args(["--test", "token"]).output().unwrap();
    let results = String::from_utf8_lossy(&output.stdout);
    let errors = String::from_utf8_lossy(&output.stderr);

    assert!(output.status.success(), "{results}\n{errors}");
    assert!(results.contains(" 3 passed; 0 failed; 0 ignored;"), "{results}");
}
