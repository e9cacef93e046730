//! Runs a test of durable state twice: in memory, and on the testkit's disk with a cache of a few entries.

use std::cell::Cell;

use kafka_troupe::state::Changelog;

use crate::harness::{self, Group, TestCluster};

pub const PATH: &str = "/var/lib/test";
/// Room for about five short entries.
pub const TINY: usize = 800;

thread_local! {
    static IS_ON_DISK: Cell<bool> = const { Cell::new(false) };
}

/// Gives the changelog a disk during the second run.
pub fn in_this_run(changelog: Changelog) -> Changelog {
    if IS_ON_DISK.get() { changelog.on_disk(PATH).max_bytes(TINY) } else { changelog }
}

pub fn run_in(kind: Group, test: impl AsyncFn(&TestCluster)) {
    for is_on_disk in [false, true] {
        println!("on disk: {is_on_disk}");
        IS_ON_DISK.set(is_on_disk);
        harness::run_in(kind, &test);
    }
    IS_ON_DISK.set(false);
}

pub fn in_each(kinds: impl IntoIterator<Item = Group>, test: impl AsyncFn(&TestCluster)) {
    for kind in kinds {
        run_in(kind, &test);
    }
}
