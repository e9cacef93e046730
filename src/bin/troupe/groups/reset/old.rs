//! A reset as `kafka-consumer-groups.sh --reset-offsets` and `UpdateOffsetsInZK` print it.

use super::plan::Plan;
use crate::output::old::{Columns, OldFormat, Release};
use crate::output::or_dash;

/// The lines for all groups. Scripts take a row as proof of success, so a group whose reset failed has none.
pub fn lines(plans: &[Plan], format: OldFormat) -> Vec<String> {
    let rows: Vec<_> = plans.iter().filter(|plan| plan.is_ok()).flat_map(|plan| &plan.rows).collect();
    let mut lines = Vec::new();
    let OldFormat::Groups { release, .. } = format else {
        for row in &rows {
            lines.push(format!(
                "updating partition {} with new offset: {}",
                row.partition,
                or_dash(row.new_offset)
            ));
        }
        lines.extend((!rows.is_empty()).then(|| format!("updated the offset for {} partitions", rows.len())));
        return lines;
    };
    for Plan { group, found, .. } in plans.iter().filter(|plan| !plan.found.busy.is_empty()) {
        let state = found.state.as_deref().unwrap_or("Active");
        lines.extend(release.error(&format!(
            "Assignments can only be reset if the group '{group}' is inactive, but the current state is {state}."
        )));
    }
    let mut table = Columns::of(&rows);
    if release == Release::V3 {
        table.fixed("GROUP", 30, |row| row.group.clone());
    }
    table.fixed("TOPIC", 30, |row| row.topic.clone());
    table.fixed("PARTITION", 10, |row| row.partition.to_string());
    table.fixed("NEW-OFFSET", 15, |row| or_dash(row.new_offset));
    lines.extend(table.paragraph());
    lines
}
