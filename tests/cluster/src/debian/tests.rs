use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;

use tempfile::TempDir;

use super::*;

/// Appends each invocation to `log`, fails if it runs concurrently, and installs `tool`.
const APT: &str = r#"
mkdir "$HERE/busy" || { echo "twice at a time"; exit 1; }
echo "$*" >> "$HERE/log"
sleep 0.05
case "$*" in *install*) printf '#!/bin/sh\n' > "$HERE/tool";; esac
rmdir "$HERE/busy"
"#;

/// An installer whose `apt-get` is the given script.
fn installer(apt: &str) -> (TempDir, Installer) {
    let folder = TempDir::new().unwrap();
    let program = folder.path().join("apt-get");
    let text = format!("#!/bin/sh\nHERE='{}'\n{apt}", folder.path().display());
    fs::write(&program, text).unwrap();
    fs::set_permissions(&program, Permissions::from_mode(0o755)).unwrap();
    let real = env::var_os("PATH").unwrap();
    let path =
        env::join_paths([folder.path().to_owned()].into_iter().chain(env::split_paths(&real))).unwrap();
    let queue = folder.path().to_owned();
    let patience = Duration::from_secs(10);
    (folder, Installer { path, is_root: true, queue, patience, pause: Duration::from_millis(1) })
}

fn runs(folder: &TempDir) -> Vec<String> {
    let log = fs::read_to_string(folder.path().join("log")).unwrap_or_default();
    log.lines().map(str::to_owned).collect()
}

#[test]
fn concurrent_callers_install_a_package_once() {
    let (folder, installer) = installer(APT);
    thread::scope(|scope| {
        let started: Vec<_> = (0..4).map(|_| scope.spawn(|| installer.ensure("tool", "tools"))).collect();
        started.into_iter().for_each(|it| it.join().unwrap().unwrap());
    });
    let timeout = "-o DPkg::Lock::Timeout=600";
    let install = format!("{timeout} install -q -y --no-install-recommends tools");
    assert_eq!(runs(&folder), [format!("{timeout} update -q"), install]);
}

#[test]
fn an_installation_waits_for_the_lock() {
    let (folder, installer) = installer(APT);
    let other = queue(folder.path()).unwrap();
    thread::scope(|scope| {
        let waiting = scope.spawn(|| {
            installer.ensure("tool", "tools").unwrap();
            folder.path().join("released").exists()
        });
        File::create(folder.path().join("released")).unwrap();
        drop(other);
        assert!(waiting.join().unwrap(), "it did not wait");
    });
}

#[test]
fn each_step_is_retried_while_apt_is_locked() {
    let locked = r#"
echo "$*" >> "$HERE/log"
lines=$(wc -l < "$HERE/log")
case $lines in
1|2) echo "E: Could not get lock /var/lib/apt/lists/lock. It is held by process 7 (apt-get)" >&2; exit 100;;
3) ;;
4) echo "E: Unable to lock directory /var/cache/apt/archives/" >&2; exit 100;;
*) printf '#!/bin/sh\n' > "$HERE/tool";;
esac
"#;
    let (folder, installer) = installer(locked);
    installer.ensure("tool", "tools").unwrap();
    let steps: Vec<_> = runs(&folder).iter().map(|run| run.contains("install")).collect();
    assert_eq!(steps, [false, false, false, true, true]);

    let hurried = Installer { patience: Duration::ZERO, ..installer };
    fs::remove_file(folder.path().join("tool")).unwrap();
    fs::remove_file(folder.path().join("log")).unwrap();
    let error = hurried.ensure("tool", "tools").unwrap_err().to_string();
    assert!(error.starts_with("another process has held apt's lock for 0ns; stop it"), "{error}");
    assert!(error.contains("held by process 7"), "{error}");
}

#[test]
fn other_apt_errors_are_reported_and_not_retried() {
    let (folder, installer) = installer("echo \"$*\" >> \"$HERE/log\"; echo 'E: no network' >&2; exit 100");
    let error = installer.ensure("tool", "tools").unwrap_err().to_string();
    assert!(error.contains("update") && error.contains("E: no network"), "{error}");
    assert_eq!(runs(&folder).len(), 1);
}

#[test]
fn without_root_the_error_names_the_package() {
    let (folder, installer) = installer(APT);
    let error = Installer { is_root: false, ..installer }.ensure("tool", "tools").unwrap_err();
    assert_eq!(error.to_string(), "tool is not on the PATH; install it (Debian package tools)");
    assert!(runs(&folder).is_empty());
}

#[test]
fn a_package_without_the_program_is_named() {
    let (_folder, installer) = installer("true");
    let error = installer.ensure("tool", "tools").unwrap_err();
    assert_eq!(error.to_string(), "apt-get installed tools, but tool is still not on the PATH");
}

#[test]
fn progress_is_reported_while_a_download_runs() {
    let folder = TempDir::new().unwrap();
    // succeeds only if both files are reported before it exits
    let script =
        "echo 'Get:1 a'; echo '[INFO] Downloading from central: b'; echo '[INFO] Downloaded from central: b'
        for _ in $(seq 600); do [ -e reported ] && exit; sleep 0.1; done; exit 1";
    let mut download = Command::new("sh");
    download.args(["-c", script]).current_dir(&folder);
    let progress = |line: &str| {
        if line.starts_with("sh: 2 files downloaded") {
            File::create(folder.path().join("reported")).unwrap();
        }
    };
    run_with_progress(&mut download, Duration::from_millis(10), progress).unwrap();
}

#[test]
fn the_readme_installs_each_package_of_the_default_run() {
    let readme = include_str!("../../../../README.md");
    let line = readme.lines().find(|line| line.contains("apt-get install")).expect("a line with apt-get");

    for package in FOR_DEFAULT_RUN {
        assert!(line.split([' ', '`']).any(|word| word == *package), "{package} is missing from: {line}");
    }
}
