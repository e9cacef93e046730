//! Finds leaked threads and sockets.

use std::collections::BTreeSet;
use std::fs;
use std::time::{Duration, Instant};

/// A thread stays listed for a moment after its function has returned, and for seconds on a loaded machine.
const GONE_WITHIN: Duration = Duration::from_secs(10);

/// Lists Troupe's threads and counts the process's TCP sockets, after giving them time to close.
pub fn describe() -> String {
    let begun = Instant::now();
    loop {
        let (threads, sockets) = (threads(), sockets());
        if (threads.is_empty() && sockets == 0) || begun.elapsed() > GONE_WITHIN {
            return format!("left threads {threads:?} sockets {sockets}");
        }
        std::thread::sleep(Duration::from_millis(5));
    }
}

/// Counts all threads and all file descriptors of the process, including those of runtimes.
pub fn in_use() -> String {
    std::thread::sleep(Duration::from_millis(200));

    let count = |folder| fs::read_dir(folder).expect("it can be read").count();
    format!("{} {}", count("/proc/self/task"), count("/proc/self/fd"))
}

fn threads() -> Vec<String> {
    let tasks = fs::read_dir("/proc/self/task").expect("it can be read").flatten();
    let names = tasks.filter_map(|task| fs::read_to_string(task.path().join("comm")).ok());
    let ours = names.map(|name| name.trim().to_owned());

    // keepers run the runtimes of former handlers until the process ends
    ours.filter(|name| name.starts_with("troupe-") && name != "troupe-keeper").collect()
}

/// Counts only TCP sockets, because tokio keeps a socket pair for signals.
fn sockets() -> usize {
    let tables = ["/proc/self/net/tcp", "/proc/self/net/tcp6"].map(|table| fs::read_to_string(table).ok());
    let lines = tables.iter().flatten().flat_map(|table| table.lines().skip(1));
    let tcp: BTreeSet<String> =
        lines.filter_map(|line| Some(format!("socket:[{}]", line.split_whitespace().nth(9)?))).collect();
    let open = fs::read_dir("/proc/self/fd").expect("it can be read").flatten();
    let targets = open.filter_map(|fd| fs::read_link(fd.path()).ok());
    targets.filter(|target| tcp.contains(&*target.to_string_lossy())).count()
}
