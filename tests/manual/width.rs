//! The product's source and the manual keep to the width of the code. rustfmt wraps neither comments,
//! strings nor log calls.

use std::path::{Path, PathBuf};

use super::links::pages;
use super::{in_repository, read};

const WIDTH: usize = 110;

/// The Rust files below `folder`, without tests, their models and generated code.
fn sources(folder: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();

    for entry in folder.read_dir().unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_stem().unwrap().to_str().unwrap();

        let is_test = name.ends_with("tests") || name.starts_with("test_");
        if is_test || ["model", "golden", "generated"].contains(&name) {
            continue;
        }

        if path.is_dir() {
            found.extend(sources(&path));
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            found.push(path);
        }
    }

    found
}

/// The places of the lines that are too wide, and that could be wrapped.
fn wide_lines(path: &Path) -> Vec<String> {
    let text = read(path);
    let lines = text.lines().take_while(|line| !line.ends_with("mod tests {"));

    let is_source = path.extension().is_some_and(|extension| extension == "rs");

    let mut wide = Vec::new();
    let mut is_in_code_block = false;
    for (number, line) in (1..).zip(lines) {
        let content = line.trim_start().trim_start_matches(['/', '!']).trim_start();
        is_in_code_block ^= content.starts_with("```");

        let is_table_row = content.starts_with('|');
        let is_link_definition = content.starts_with('[') && content.contains("]: ");
        // A raw string, or a line of a help text, is printed as it stands.
        let is_verbatim = is_source && (content.starts_with("r#\"") || !line.starts_with([' ', '/']));
        let is_indented_code = !is_source && line.starts_with("    ");

        let can_wrap =
            !(is_in_code_block || is_table_row || is_link_definition || is_verbatim || is_indented_code);
        if can_wrap && line.chars().count() > WIDTH {
            wide.push(format!("{}:{number}", path.display()));
        }
    }

    wide
}

#[test]
fn no_line_of_the_product_or_the_manual_is_wider_than_the_code() {
    let mut files = pages();
    for folder in ["src", "actors/src", "proto/src"] {
        files.extend(sources(&in_repository(folder)));
    }

    let wide = Vec::from_iter(files.iter().flat_map(|file| wide_lines(file)));
    assert!(wide.is_empty(), "wrap these lines at {WIDTH} columns: {wide:#?}");
}
