//! Command lines for JVMs that start cheaply. Most of the CPU time of the tests goes into JVM starts.
//!
//! Two kinds of files are cached beside a release's jars: the compiled programs of the `java` folder, and one
//! class-data-sharing archive per server. A server's first start lists the classes that it loads, and the next cluster
//! builds the archive from that list. A JVM runs without an archive that is missing or unusable.

use crate::{ClusterError, KafkaVersion, debian, jars, scratch::Scratch};
use rustix::fs::{FlockOperation, flock};
use std::{
    env,
    ffi::OsString,
    fs::{self, File},
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    process::Command,
};

/// The main class of a broker. Clients and tools use its archive too.
pub(crate) const BROKER: &str = "kafka.Kafka";
/// The main class of a ZooKeeper server.
pub(crate) const ZOOKEEPER: &str = "org.apache.zookeeper.server.quorum.QuorumPeerMain";

/// These flags favour a fast start and little memory over peak speed.
pub(crate) const FLAGS: &[&str] = &[
    "-XX:+UseSerialGC",
    "-XX:TieredStopAtLevel=1",
    "-XX:-UsePerfData",
    "-XX:+UnlockDiagnosticVMOptions",
    "-XX:-BytecodeVerificationRemote",
    "-Djava.awt.headless=true",
];

/// The jars of a release, and the archive of one of its servers.
#[derive(Debug, Clone)]
pub(crate) struct Jvm {
    jars: PathBuf,
    archive: PathBuf,
}

impl Jvm {
    /// Downloads the jars if needed. `server` is [`BROKER`] or [`ZOOKEEPER`].
    pub(crate) fn new(version: KafkaVersion, server: &str) -> Result<Self, ClusterError> {
        Ok(Self::with_jars(jars(version)?, server))
    }

    pub(crate) fn with_jars(jars: PathBuf, server: &str) -> Self {
        // an archive is valid only for the JDK that built it
        let path = env::var_os("PATH").unwrap_or_default();
        let java = env::split_paths(&path).find_map(|folder| folder.join("java").metadata().ok());
        let archive = jars.join(format!("{server}-{}.jsa", java.map_or(0, |java| java.mtime())));
        Self { jars, archive }
    }

    /// The command up to the main class. `classes` is appended to the class path.
    pub(crate) fn command(&self, scratch: &Scratch, classes: Option<&Path>) -> Vec<OsString> {
        let mut command = vec!["java".into(), flag("-Dlog4j.configuration=file:", &scratch.log4j())];
        command.extend(FLAGS.iter().map(OsString::from));
        if self.archive.exists() {
            // warnings about the archive would go to standard output, which callers parse
            command.extend(["-Xlog:disable".into(), flag("-XX:SharedArchiveFile=", &self.archive)]);
        }
        let mut class_path = self.jars.join("*").into_os_string();
        class_path.extend(classes.map(|classes| flag(":", classes)));
        command.extend(["-cp".into(), class_path]);
        command
    }

    /// The flag that makes a server write its class list, unless the cache has one.
    pub(crate) fn list_classes(&self, list: &Path) -> Option<OsString> {
        (!self.class_list().exists()).then(|| flag("-XX:DumpLoadedClassList=", list))
    }

    /// Caches the class list of a server that is up. A failure only makes later starts slower.
    pub(crate) fn keep_class_list(&self, list: &Path) {
        let Ok(text) = fs::read_to_string(list) else { return };
        let Ok(copy) = tempfile::NamedTempFile::new_in(&self.jars) else { return };
        // the server may be writing the last line
        if fs::write(&copy, &text[..text.rfind('\n').map_or(0, |end| end + 1)]).is_ok() {
            let _ = copy.persist_noclobber(self.class_list());
        }
    }

    /// Builds the archive if there is a class list. Concurrent callers continue without it. An interrupted build is
    /// repeated; a failed one leaves its output in a file and is not.
    pub(crate) fn build_archive(&self) {
        let Ok(list) = File::open(self.class_list()) else { return };
        let failed = self.archive.with_extension("failed");
        if flock(&list, FlockOperation::NonBlockingLockExclusive).is_err()
            || self.archive.exists()
            || failed.exists()
        {
            return;
        }
        let partial = self.archive.with_extension("partial");
        let mut java = Command::new("java");
        java.args(["-Xshare:dump", "-Xmx512m", "-XX:+UseSerialGC", "-cp"]).arg(self.jars.join("*"));
        java.arg(flag("-XX:SharedClassListFile=", &self.class_list()));
        java.arg(flag("-XX:SharedArchiveFile=", &partial));
        let Ok(output) = java.output() else { return };
        let _ = match output.status.code() {
            Some(0) => fs::rename(partial, &self.archive),
            Some(1) => fs::write(failed, [output.stdout, output.stderr].concat()),
            _ => fs::remove_file(partial),
        };
    }

    /// Compiles a program of the `java` folder unless it is cached, and returns the folder of its classes.
    pub(crate) fn compile(&self, program: &str) -> Result<PathBuf, ClusterError> {
        let source = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("java/{program}.java"));
        let failed = || ClusterError::io(format!("compile {}", source.display()));
        let hash = crc32fast::hash(&fs::read(&source).map_err(failed())?);
        let classes = self.archive.with_extension(format!("{program}-{hash:08x}"));
        if classes.exists() {
            return Ok(classes);
        }
        jars::ensure_compiler()?;
        let _lock = debian::queue(&self.jars)?;
        if !classes.exists() {
            let partial = tempfile::tempdir_in(&self.jars).map_err(failed())?;
            let mut javac = Command::new("javac");
            javac.args(FLAGS.iter().map(|flag| format!("-J{flag}"))).args(["-proc:none", "-cp"]);
            javac.arg(self.jars.join("*")).arg("-d").arg(partial.path()).arg(&source);
            let output = javac.output().map_err(failed())?;
            if !output.status.success() {
                return Err(failed()(std::io::Error::other(String::from_utf8_lossy(&output.stderr))));
            }
            fs::rename(partial.keep(), &classes).map_err(failed())?;
        }
        Ok(classes)
    }

    fn class_list(&self) -> PathBuf {
        self.archive.with_extension("classes")
    }
}

fn flag(prefix: &str, path: &Path) -> OsString {
    [prefix.as_ref(), path.as_os_str()].into_iter().collect()
}
