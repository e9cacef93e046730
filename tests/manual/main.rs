//! The parts of the manual that must agree with the code, or with other pages.

mod chart;
mod compiler_errors;
mod configuration;
mod environment;
mod excerpts;
mod guides;
mod links;
mod risky_calls;
mod ways;
mod width;

use std::path::{Path, PathBuf};

fn in_repository(path: impl AsRef<Path>) -> PathBuf {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).unwrap();
    root.join(path)
}

fn read(path: impl AsRef<Path>) -> String {
    let path = in_repository(path);
    std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// Asserts that a generated file is current. With `TROUPE_UPDATE_DOCS`, writes it first.
fn assert_generated(path: &str, expected: &str) {
    if std::env::var_os("TROUPE_UPDATE_DOCS").is_some() {
        std::fs::write(in_repository(path), expected).unwrap();
    }
    assert!(read(path) == expected, "{path} is outdated; rerun with TROUPE_UPDATE_DOCS=1");
}

/// The first table below a heading.
struct Table {
    columns: Vec<String>,
    rows: Vec<Vec<String>>,
}

impl Table {
    fn of(path: &str, heading: &str) -> Self {
        let page = read(path);
        let (_, section) = page.split_once(&format!("# {heading}\n")).expect(heading);
        let lines =
            section.lines().skip_while(|it| !it.starts_with('|')).take_while(|it| it.starts_with('|'));
        let mut rows = lines.map(cells);
        Self { columns: rows.next().expect(heading), rows: rows.skip(1).collect() }
    }

    fn of_benchmark(heading: &str) -> Self {
        Self::of("benches/RESULTS.md", heading)
    }

    fn position(&self, column: &str) -> usize {
        self.columns.iter().position(|it| it == column).expect(column)
    }

    /// The first cell of each row, with its cell in the column.
    fn column(&self, name: &str) -> Vec<(&str, &str)> {
        self.rows.iter().map(|row| (&*row[0], &*row[self.position(name)])).collect()
    }

    /// The name of each column but the first, with its cell in the row.
    fn row(&self, name: &str) -> Vec<(&str, &str)> {
        let row = self.rows.iter().find(|row| row[0] == name).expect(name);
        self.columns.iter().zip(row).skip(1).map(|(column, cell)| (&**column, &**cell)).collect()
    }
}

/// The cells of a table's line, in which `\|` stands for a bar.
fn cells(line: &str) -> Vec<String> {
    const ESCAPED_BAR: &str = "\0";

    let line = line[1..].replace("\\|", ESCAPED_BAR);
    line.split_terminator('|').map(|cell| cell.trim().replace(ESCAPED_BAR, "|")).collect()
}

/// The median with which a benchmark's cell begins; `None` for an empty cell.
fn median(cell: &str) -> Option<f64> {
    cell.split_whitespace().next().map(|median| median.parse().expect(cell))
}
