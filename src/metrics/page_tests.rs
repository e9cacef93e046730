//! Generates the rows of `docs/metrics.md` from the catalog. The page itself decides where each row stands.

use std::collections::BTreeSet;
use std::path::Path;

use super::catalog::{self, Series};

const TABLE_HEAD: &str = "| Series | Type | Labels | Help |\n|---|---|---|---|\n";

/// The name of the series whose row this line is.
fn name_in(line: &str) -> Option<&str> {
    let name = line.strip_prefix("| `")?.split('`').next()?;
    name.starts_with("troupe_").then_some(name)
}

fn row(series: &Series) -> String {
    let kind = format!("{:?}", series.kind).to_lowercase();
    let labels = Vec::from_iter(series.labels.iter().map(|label| format!("`{label}`"))).join(", ");

    format!("| `{}` | {kind} | {labels} | {} |", series.name, series.help)
}

/// Returns the page with the catalog's text in each row of a series.
fn with_current_rows(page: &str) -> String {
    let mut current = String::new();

    for line in page.lines() {
        match name_in(line) {
            Some(name) => {
                let series = catalog::all().find(|series| series.name == name);
                current += &row(series.unwrap_or_else(|| panic!("the catalog has no series {name}")));
            }
            None => current += line,
        }
        current.push('\n');
    }

    current
}

#[test]
fn the_metrics_page_lists_the_catalog() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/metrics.md");
    let page = with_current_rows(&std::fs::read_to_string(&path).unwrap());

    for table in catalog::TABLES {
        for series in table.series {
            let rows = page.lines().filter(|line| name_in(line) == Some(series.name)).count();
            assert_eq!(rows, 1, "docs/metrics.md needs this {} series once:\n{}", table.name, row(series));
        }
    }

    for paragraph in page.split("\n\n") {
        if let Some(name) = paragraph.lines().find_map(name_in) {
            assert!(paragraph.starts_with(TABLE_HEAD), "the row of {name} is not in a table of series");
        }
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
