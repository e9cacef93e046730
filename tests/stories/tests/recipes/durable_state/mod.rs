//! The recipes of durable-state.md.

mod downtime;
mod maps_and_timers;
mod timed_jobs;
mod value_types;

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use kafka_troupe::state::Changelog;

/// Lets the processes of a story take turns: one keeps its state in memory, and the next two on a disk with a
/// cache of a few entries.
#[derive(Default)]
struct Storage {
    processes: AtomicUsize,
}

impl Storage {
    fn for_next_process(&self, changelog: Changelog) -> Changelog {
        let is_in_memory = self.processes.fetch_add(1, Relaxed).is_multiple_of(3);
        if is_in_memory { changelog } else { changelog.on_disk("/var/lib/state").max_bytes(800) }
    }
}
