//! Generates the tables of `docs/metrics.md` from the catalog.

use std::collections::BTreeSet;
use std::path::Path;

use super::catalog::{self, Table};

const END_MARK: &str = "<!-- end of the generated part -->";

fn markdown(table: &Table) -> String {
    let mut text = "| Series | Type | Labels | Help |\n|---|---|---|---|\n".to_owned();

    for series in table.series {
        let kind = format!("{:?}", series.kind).to_lowercase();
        let labels = Vec::from_iter(series.labels.iter().map(|label| format!("`{label}`"))).join(", ");
        text += &format!("| `{}` | {kind} | {labels} | {} |\n", series.name, series.help);
    }

    text
}

#[test]
fn the_metrics_page_lists_the_catalog() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/metrics.md");
    let mut page = std::fs::read_to_string(&path).unwrap();

    for table in catalog::TABLES {
        let mark = format!("<!-- generated from the catalog: {} -->\n", table.name);
        let start = page.find(&mark).expect(&mark) + mark.len();
        let end = start + page[start..].find(END_MARK).unwrap();
        page.replace_range(start..end, &format!("\n{}\n", markdown(table)));
    }

    if std::env::var_os("TROUPE_UPDATE_DOCS").is_some() {
        std::fs::write(&path, &page).unwrap();
    }

    let is_current = std::fs::read_to_string(&path).unwrap() == page;
    assert!(is_current, "docs/metrics.md is outdated; rerun with TROUPE_UPDATE_DOCS=1");
}

#[test]
fn no_two_series_share_a_name() {
    let mut names = BTreeSet::new();

    for series in catalog::all() {
        assert!(names.insert(series.name), "{} is declared twice", series.name);
    }
}
