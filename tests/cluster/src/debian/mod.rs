//! Installs missing programs from Debian packages, and reports the progress of downloads.

use std::env;
use std::ffi::{OsStr, OsString};
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use rustix::fs::{FlockOperation, flock};
use tempfile::NamedTempFile;

use crate::cache_root;
use crate::error::{ClusterError, tail};

#[cfg(test)]
mod tests;

/// How long to wait for another apt process, such as an unattended upgrade.
const PATIENCE: Duration = Duration::from_secs(600);

/// The packages that the default run installs. The README lists them for users who are not root.
const FOR_DEFAULT_RUN: &[&str] = &[
    "chromium",
    "chromium-driver",
    "curl",
    "default-jdk-headless",
    "kcat",
    "maven",
    "openssl",
    "prometheus",
    "python3-pip",
];

/// The packages that only the long run and the benchmarks install.
const FOR_OTHER_RUNS: &[&str] =
    &["g++", "golang-go", "krb5-admin-server", "krb5-kdc", "krb5-user", "make", "pkg-config"];

/// Whether a folder in `path` contains `program`.
fn has(path: &OsStr, program: &str) -> bool {
    env::split_paths(path).any(|folder| folder.join(program).is_file())
}

/// Installs the Debian package `package` unless `program` is on the `PATH`. Concurrent callers take turns.
///
/// # Errors
/// [`ClusterError::Fetch`] if the program is missing and the user is not root, or `apt-get` is missing or fails.
///
/// # Panics
/// If this module does not list the package, so that the README cannot miss one.
pub fn debian_program(program: &str, package: &str) -> Result<(), ClusterError> {
    let is_listed = FOR_DEFAULT_RUN.contains(&package) || FOR_OTHER_RUNS.contains(&package);
    assert!(is_listed, "add {package} to a list in {}", file!());

    Installer::here().ensure(program, package)
}

/// Installs the Debian package `package` unless `find` locates its files. The file `setting` exists with the given text
/// during the installation.
pub(crate) fn debian_file(
    find: impl Fn() -> Option<PathBuf>,
    package: &str,
    (setting, text): (&Path, &str),
) -> Result<PathBuf, ClusterError> {
    let installer = Installer::here();
    if find().is_none() && installer.can_install() {
        let _turn = queue(&installer.queue)?;
        let failed = || ClusterError::io(format!("change {}", setting.display()));
        setting
            .parent()
            .map_or(Ok(()), fs::create_dir_all)
            .and_then(|()| fs::write(setting, text))
            .map_err(failed())?;
        let installed = installer.install(package);
        fs::remove_file(setting).map_err(failed())?;
        installed?;
    }
    find().ok_or_else(|| ClusterError::Fetch { what: format!("install the Debian package {package}") })
}

/// Unpacks the Debian package `package` into the cache, and returns the folder that stands for `/`. Unlike an installation,
/// this starts no service, and brings no dependencies.
///
/// # Errors
/// [`ClusterError::Fetch`] if `apt-get` or `dpkg-deb` is missing or fails.
pub fn debian_unpacked(package: &str) -> Result<PathBuf, ClusterError> {
    let failed = || ClusterError::io(format!("unpack {package}"));
    let packages = cache_root().join("debian");
    fs::create_dir_all(&packages).map_err(failed())?;

    let _turn = queue(&packages)?;
    let unpacked = packages.join(package);
    if unpacked.exists() {
        return Ok(unpacked);
    }

    report(&format!("downloading {package} with apt-get"));
    let installer = Installer::here();
    if installer.can_install() {
        installer.apt(&["update", "-q"])?;
    }

    let download = tempfile::tempdir_in(&packages).map_err(failed())?;
    run(Command::new("apt-get").args(["download", package]).current_dir(&download))?;
    run(Command::new("sh").args(["-c", "dpkg-deb --extract ./*.deb root"]).current_dir(&download))?;

    fs::rename(download.path().join("root"), &unpacked).map_err(failed())?;
    Ok(unpacked)
}

/// The environment of an installation, which tests replace.
#[derive(Clone)]
struct Installer {
    path: OsString,
    is_root: bool,
    /// The folder whose lock serializes installations across all processes on the machine.
    queue: PathBuf,
    patience: Duration,
    pause: Duration,
}

impl Installer {
    fn here() -> Self {
        Self {
            path: env::var_os("PATH").unwrap_or_default(),
            is_root: rustix::process::geteuid().is_root(),
            queue: "/var/lib/apt".into(),
            patience: PATIENCE,
            pause: Duration::from_secs(1),
        }
    }

    fn ensure(&self, program: &str, package: &str) -> Result<(), ClusterError> {
        if has(&self.path, program) {
            return Ok(());
        }
        if !self.can_install() {
            let what = format!("{program} is not on the PATH; install it (Debian package {package})");
            return Err(ClusterError::Fetch { what });
        }
        let _turn = queue(&self.queue)?;
        // the previous holder of the lock may have installed it
        if has(&self.path, program) {
            return Ok(());
        }
        self.install(package)?;
        if has(&self.path, program) {
            return Ok(());
        }
        let what = format!("apt-get installed {package}, but {program} is still not on the PATH");
        Err(ClusterError::Fetch { what })
    }

    fn can_install(&self) -> bool {
        self.is_root && has(&self.path, "apt-get")
    }

    fn install(&self, package: &str) -> Result<(), ClusterError> {
        report(&format!("installing {package} with apt-get"));
        self.apt(&["update", "-q"])?;
        self.apt(&["install", "-q", "-y", "--no-install-recommends", package])
    }

    /// Runs apt-get, retrying while apt's lists or archives are locked: apt's own timeout covers only dpkg's lock.
    fn apt(&self, arguments: &[&str]) -> Result<(), ClusterError> {
        let began = Instant::now();
        loop {
            let mut apt = Command::new("apt-get");
            apt.env("PATH", &self.path).env("DEBIAN_FRONTEND", "noninteractive").env("LC_ALL", "C");
            apt.args(["-o", &format!("DPkg::Lock::Timeout={}", PATIENCE.as_secs())]).args(arguments);
            match run(&mut apt) {
                Err(ClusterError::Fetch { what }) if is_locked(&what) => {
                    if began.elapsed() >= self.patience {
                        let what = format!(
                            "another process has held apt's lock for {:?}; stop it, or install the package yourself: {what}",
                            self.patience
                        );
                        return Err(ClusterError::Fetch { what });
                    }
                    thread::sleep(self.pause);
                }
                ended => return ended,
            }
        }
    }
}

/// Whether apt's output reports a lock on its lists, its archives or dpkg.
fn is_locked(output: &str) -> bool {
    output.contains("Could not get lock") || output.contains("Unable to lock")
}

/// Waits for an exclusive lock on a folder or file. The lock is released when the handle is closed.
pub(crate) fn queue(at: &Path) -> Result<File, ClusterError> {
    let failed = || ClusterError::io(format!("lock {}", at.display()));
    let handle = File::open(at).map_err(failed())?;
    flock(&handle, FlockOperation::LockExclusive).map_err(|error| failed()(error.into()))?;
    Ok(handle)
}

/// Prints a progress line to standard error. The test harness would capture `eprintln!`.
pub(crate) fn report(what: &str) {
    // a closed standard error is no reason to stop
    let _ = writeln!(io::stderr(), "cluster: {what}");
}

/// Runs Maven or apt-get to completion, and reports its progress every three seconds.
pub(crate) fn run(command: &mut Command) -> Result<(), ClusterError> {
    run_with_progress(command, Duration::from_secs(3), report)
}

fn run_with_progress(
    command: &mut Command,
    interval: Duration,
    mut progress: impl FnMut(&str),
) -> Result<(), ClusterError> {
    let (program, began) = (command.get_program().display().to_string(), Instant::now());
    let failed = || ClusterError::io(format!("run {program}"));
    let log = NamedTempFile::new().map_err(failed())?;
    let writer = || log.as_file().try_clone().map_err(failed());
    let output = || String::from_utf8_lossy(&fs::read(log.path()).unwrap_or_default()).into_owned();
    let mut child =
        command.stdin(Stdio::null()).stdout(writer()?).stderr(writer()?).spawn().map_err(failed())?;
    let (sender, exited) = mpsc::channel();
    thread::spawn(move || sender.send(child.wait()));
    let status = loop {
        if let Ok(status) = exited.recv_timeout(interval) {
            break status.map_err(failed())?;
        }
        let is_download = |line: &&str| line.starts_with("Get:") || line.contains("Downloaded from ");
        let files = output().lines().filter(is_download).count();
        progress(&format!("{program}: {files} files downloaded, {} s elapsed", began.elapsed().as_secs()));
    };
    if status.success() {
        return Ok(());
    }
    Err(ClusterError::Fetch { what: format!("{command:?} failed ({status}):\n{}", tail(log.path())) })
}
