//! Tells the status and a job what a store holds.

use kafka_troupe_proto::state::format::Key;

use super::Changelog;
use super::disk::Reuse;
use super::stores::Store;
use super::timer::is_value;
use crate::data::registry::{CommittedTimers, DiskReport, NextTimer, OwnedPartition, StateReport};

/// Updates the claim's report. `committed_seal` is the claim's last seal that the store's base has.
pub(super) fn report_store(
    claim: &OwnedPartition,
    store: &Store,
    changelog: &Changelog,
    committed_seal: u64,
) {
    let fires_at = |due: i64| due.saturating_add(changelog.timer_delay());

    let next_timer = store.layers.first_successful_due().map(|(due, key)| NextTimer {
        name: String::from_utf8_lossy(Key::parse(key).map_or(&[], |parts| parts.name)).into_owned(),
        is_expiry: is_value(key),
        fires_at: fires_at(due),
    });

    let mut report = claim.state_report();
    report_size(&mut report, store);
    report.next_timer = next_timer;
    report.committed =
        Some(CommittedTimers { seal: committed_seal, first_fires_at: store.committed_due.map(fires_at) });
}

pub(super) fn report_size(report: &mut StateReport, store: &Store) {
    report.entries = store.entries();
    report.bytes = store.bytes();

    // Between two copies, the partition still has a disk. A full disk closes its copy, whose files stay.
    if let Some(disk) = &mut report.disk {
        let bytes = if store.reuse == Reuse::Newest { disk.bytes } else { 0 };
        *disk =
            store.copy.as_ref().map_or(DiskReport { bytes, ..DiskReport::default() }, |copy| copy.report());
    }
}
