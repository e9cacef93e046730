//! A reset as `kafka-consumer-groups.sh --reset-offsets` and `UpdateOffsetsInZK` print it.

use super::plan::Plan;
use crate::offset_row::OffsetRow;
use crate::output::old::{Columns, OldFormat, Release};
use crate::output::or_dash;

/// The lines for all groups. Scripts take a row as proof of success, so a group whose reset failed has none.
pub fn lines(plans: &[Plan], format: OldFormat) -> Vec<String> {
    let rows: Vec<_> = plans.iter().filter(|plan| plan.is_ok()).flat_map(|plan| &plan.rows).collect();
    match format {
        OldFormat::Groups { release, .. } => reset_offsets(plans, &rows, release),
        _ => update_offsets(&rows),
    }
}

/// The lines of `UpdateOffsetsInZK`.
fn update_offsets(rows: &[&OffsetRow]) -> Vec<String> {
    let mut lines = Vec::new();
    for row in rows {
        let offset = or_dash(row.new_offset);
        lines.push(format!("updating partition {} with new offset: {offset}", row.partition));
    }

    if !rows.is_empty() {
        lines.push(format!("updated the offset for {} partitions", rows.len()));
    }
    lines
}

/// The lines of `kafka-consumer-groups.sh --reset-offsets`: an error for each group in use, then the table.
fn reset_offsets(plans: &[Plan], rows: &[&OffsetRow], release: Release) -> Vec<String> {
    let mut lines = Vec::new();
    for Plan { group, found, .. } in plans.iter().filter(|plan| !plan.found.obstacles.is_empty()) {
        let state = found.state.as_deref().unwrap_or("Active");
        lines.extend(release.error(&format!(
            "Assignments can only be reset if the group '{group}' is inactive, but the current state is \
             {state}."
        )));
    }

    let mut table = Columns::of(rows);
    if release == Release::V3 {
        table.fixed("GROUP", 30, |row| row.group.clone());
    }
    table.fixed("TOPIC", 30, |row| row.topic.clone());
    table.fixed("PARTITION", 10, |row| row.partition.to_string());
    table.fixed("NEW-OFFSET", 15, |row| or_dash(row.new_offset));
    lines.extend(table.paragraph());

    lines
}
