//! A real schema registry, Confluent's own serializers, and Java Avro.

use std::fs;
use std::process::Command;
use std::sync::Arc;

use crate::secure::Keys;
use crate::starts::StartPermit;
use crate::{ClusterError, JavaChild, Process, debian_program, free_port, jars, jvm, scratch::Scratch};

/// Where Apicurio serves the API of Confluent's registry.
const API: &str = "/apis/ccompat/v6";

/// Apicurio Registry on the loopback interface, with its schemas in memory. It has no GUIDs.
#[derive(Debug)]
pub struct SchemaRegistry {
    /// The server, which a test may pause.
    pub process: Process,
    /// The value of `schema.registry.url` without TLS.
    pub url: String,
    /// The same with TLS. The certificate is `server.pem` of [`Keys::shared`].
    pub https_url: String,
    _folder: Scratch,
}

impl SchemaRegistry {
    /// Starts the server and waits until it listens. Downloads it if needed.
    pub fn start() -> Self {
        let mut files = fs::read_dir(jars::apicurio().unwrap()).unwrap().map(|file| file.unwrap().path());
        let jar = files.find(|file| file.to_string_lossy().ends_with("-runner.jar")).unwrap();
        let (folder, [port, tls_port]) =
            (Scratch::create().unwrap(), [free_port(), free_port()].map(Result::unwrap));
        let settings = [
            "host=127.0.0.1".to_owned(),
            format!("port={port}"),
            format!("ssl-port={tls_port}"),
            format!("ssl.certificate.files={}", Keys::shared().path("server.pem")),
            format!("ssl.certificate.key-files={}", Keys::shared().path("server.key")),
        ];

        let _permit = StartPermit::wait_for(1);
        let mut java = Command::new("java");
        java.args(jvm::FLAGS).args(settings.map(|it| format!("-Dquarkus.http.{it}"))).arg("-jar").arg(jar);
        let mut process = Process::with_lines(java.current_dir(folder.path())).unwrap();
        process
            .until("the registry listens", |it| it.lines().iter().any(|line| line.contains("Listening on")));
        let (url, https_url) =
            (format!("http://127.0.0.1:{port}{API}"), format!("https://127.0.0.1:{tls_port}{API}"));
        Self { process, url, https_url, _folder: folder }
    }
}

/// Starts `java/AvroJudge.java`, which writes and reads values with Java Avro. Downloads its jars if needed.
///
/// # Errors
/// [`ClusterError::Fetch`] if the download fails, or [`ClusterError::Io`] if the program does not compile or start.
pub fn avro_judge() -> Result<JavaChild, ClusterError> {
    let jvm = jvm::Jvm::with_jars(jars::avro()?, "avro");
    let classes = jvm.compile("AvroJudge")?;
    JavaChild::start(&Arc::new(Scratch::create()?), 0, &jvm, Some(&classes), "AvroJudge", &[])
}

/// Runs `python/confluent_client.py`, and returns the lines that it prints. Installs its packages from PyPI if needed.
pub fn confluent_client(arguments: &[&str]) -> Vec<String> {
    debian_program("pip3", "python3-pip").unwrap();
    let version = Command::new("python3").arg("--version").output().unwrap().stdout;
    // some of the packages are built for one version of Python
    let list =
        format!("# {}{}", String::from_utf8_lossy(&version), include_str!("../python/requirements.txt"));
    let packages =
        jars::downloaded("Confluent's Python client with pip", "python", ("requirements.txt", &list), || {
            let mut pip = Command::new("python3");
            pip.args(["-m", "pip", "install", "--target", ".", "--requirement", "requirements.txt"]);
            Ok(pip)
        });
    let mut python = Command::new("python3");
    python
        .env("PYTHONPATH", packages.unwrap())
        .arg(concat!(env!("CARGO_MANIFEST_DIR"), "/python/confluent_client.py"));
    let mut process = Process::with_lines(python.args(arguments)).unwrap();
    assert!(process.wait().unwrap().success(), "confluent_client.py {arguments:?}");
    process.lines()
}

/// Runs the program in the folder `go`, and returns the lines that it prints. Builds it with Confluent's Go client if needed.
pub fn confluent_go_client(arguments: &[&str]) -> Vec<String> {
    debian_program("go", "golang-go").unwrap();

    let mut go = Command::new("go");
    go.current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/go")).args(["run", "."]).args(arguments);

    // `Process` would not wait long enough for the first build
    let output = go.output().unwrap();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "go run . {arguments:?}, which needs Go 1.27: {errors}");

    String::from_utf8(output.stdout).unwrap().lines().map(str::to_owned).collect()
}
