//! Downloads the jars of a Kafka release and other programs, and caches them under the target folder.

use crate::debian::{debian_program, queue, report, run};
use crate::{ClusterError, KafkaVersion};
use std::{
    env,
    fs::{self, File},
    path::{Path, PathBuf},
    process::Command,
};

/// Debian's package with Java and its compiler.
const JDK: &str = "default-jdk-headless";

/// Spring Kafka, which brings its own Kafka client.
const SPRING: &str = "org.springframework.kafka:spring-kafka:4.2.1";

const AVRO: &str = "org.apache.avro:avro:1.12.2";

const APICURIO: &str = "io.apicurio:apicurio-registry-app:2.3.1.Final:tar.gz:all";

/// The folder of the jars: `TROUPE_CLUSTER_CACHE`, else `cluster` in `CARGO_TARGET_DIR`, else in the workspace's
/// `target`.
pub fn cache_root() -> PathBuf {
    let target = || match env::var_os("CARGO_TARGET_DIR") {
        Some(target) => PathBuf::from(target),
        None => Path::new(env!("CARGO_MANIFEST_DIR")).join("../../target"),
    };
    env::var_os("TROUPE_CLUSTER_CACHE").map_or_else(|| target().join("cluster"), PathBuf::from)
}

/// Returns the folder with a version's jars, downloading them if needed. As root, it also installs a JDK and Maven.
///
/// # Errors
/// [`ClusterError::Fetch`] if Java or Maven is missing and cannot be installed, or the download fails.
pub fn jars(version: KafkaVersion) -> Result<PathBuf, ClusterError> {
    let release = version.release();
    let kafka = format!("org.apache.kafka:kafka_{}:{}", release.scala, release.name);
    cached(&format!("Kafka {version}"), release.name, &[&[kafka.as_str()], release.extras].concat())
}

/// Like [`jars`], for Spring Kafka.
pub(crate) fn spring() -> Result<PathBuf, ClusterError> {
    cached("Spring Kafka", "spring", &[SPRING])
}

/// Like [`jars`], for Java Avro.
pub(crate) fn avro() -> Result<PathBuf, ClusterError> {
    cached("Java Avro", "avro", &[AVRO])
}

/// Like [`jars`], for Apicurio Registry. Its archive contains its dependencies.
pub(crate) fn apicurio() -> Result<PathBuf, ClusterError> {
    debian_program("java", JDK)?;
    let artifact = format!("-Dartifact={APICURIO}");
    downloaded("Apicurio Registry with Maven", "apicurio", ("artifact", APICURIO), || {
        maven(&["dependency:unpack", &artifact])
    })
}

fn cached(what: &str, folder: &str, artifacts: &[&str]) -> Result<PathBuf, ClusterError> {
    debian_program("java", JDK)?;
    let command = || maven(&["dependency:copy-dependencies"]);
    downloaded(&format!("{what} with Maven"), folder, ("pom.xml", &pom(artifacts)), command)
}

fn maven(arguments: &[&str]) -> Result<Command, ClusterError> {
    debian_program("mvn", "maven")?;
    let mut maven = Command::new("mvn");
    maven.args(["-B", "-DoutputDirectory=."]).args(arguments);
    // the run is too short for the JVM's optimizing compiler to pay off
    let options = env::var("MAVEN_OPTS").unwrap_or_default();
    maven.env("MAVEN_OPTS", format!("-XX:TieredStopAtLevel=1 {options}"));
    Ok(maven)
}

/// Returns a folder of the cache, in which `command` has run beside the file `list`. A changed list is downloaded again.
pub(crate) fn downloaded(
    what: &str,
    folder: &str,
    list: (&str, &str),
    command: impl FnOnce() -> Result<Command, ClusterError>,
) -> Result<PathBuf, ClusterError> {
    let root = cache_root();
    let folder = root.join(folder);
    let complete = || fs::read_to_string(folder.join(list.0)).is_ok_and(|fetched| fetched == list.1);
    if complete() {
        return Ok(folder);
    }
    let command = command()?;
    let _lock = lock(&root)?;
    if !complete() {
        report(&format!("downloading {what} into {}", folder.display()));
        fetch(command, list, &folder)?;
    }
    Ok(folder)
}

/// Makes sure that `java` can run a source file; the JRE alone cannot.
pub(crate) fn ensure_compiler() -> Result<(), ClusterError> {
    debian_program("javac", JDK)
}

/// Locks the cache against other processes.
fn lock(root: &Path) -> Result<File, ClusterError> {
    fs::create_dir_all(root).map_err(ClusterError::io(format!("create {}", root.display())))?;
    queue(root)
}

/// Downloads the release into a temporary folder and renames it, so that an existing folder is always complete.
fn fetch(mut command: Command, (name, list): (&str, &str), folder: &Path) -> Result<(), ClusterError> {
    let mut work = folder.as_os_str().to_owned();
    work.push(".fetching");
    let work = PathBuf::from(work);
    for old in [folder, work.as_path()] {
        if old.exists() {
            fs::remove_dir_all(old).map_err(ClusterError::io(format!("remove {}", old.display())))?;
        }
    }
    let failed = |what: &'static str| ClusterError::io(format!("{what} {}", work.display()));
    fs::create_dir_all(&work).map_err(failed("create"))?;
    fs::write(work.join(name), list).map_err(failed("write a file in"))?;
    run(command.current_dir(&work))?;
    fs::rename(&work, folder).map_err(failed("rename"))
}

/// A project that only depends on the artifacts (`group:artifact:version`).
fn pom(artifacts: &[&str]) -> String {
    let dependencies: String = artifacts
        .iter()
        .filter_map(|coordinates| {
            let (group, rest) = coordinates.split_once(':')?;
            let (artifact, version) = rest.split_once(':')?;
            Some(format!(
                "<dependency><groupId>{group}</groupId><artifactId>{artifact}</artifactId>\
                 <version>{version}</version></dependency>"
            ))
        })
        .collect();
    format!(
        "<project xmlns=\"http://maven.apache.org/POM/4.0.0\"><modelVersion>4.0.0</modelVersion>\
         <groupId>troupe</groupId><artifactId>cluster-jars</artifactId><version>1</version>\
         <packaging>pom</packaging><dependencies>{dependencies}</dependencies></project>\n"
    )
}
