//! Code in the manual that no doctest runs, because it needs sqlx or a cluster. It must be that of a tested
//! example.

use super::{in_repository, read};

/// The words of a text, whatever its indentation.
fn words(text: &str) -> String {
    Vec::from_iter(text.split_whitespace()).join(" ")
}

#[test]
fn each_block_of_the_page_on_databases_is_part_of_the_example() {
    let sources = in_repository("examples/postgres/src").read_dir().unwrap();
    let mut example = String::from_iter(sources.map(|file| read(file.unwrap().path())));
    example += &read("examples/postgres/schema.sql");
    let example = words(&example);

    let page = read("docs/database.md");
    let blocks = Vec::from_iter(page.split("```").skip(1).step_by(2));
    assert!(blocks.len() >= 5);

    for block in blocks {
        let (_language, code) = block.split_once('\n').unwrap();
        assert!(example.contains(&words(code)), "the example lacks:\n{code}");
    }
}

#[test]
fn the_ledger_and_the_route_of_the_page_on_actors_are_those_of_the_example() {
    let page = read("docs/actors.md");
    let from_ledger = &page[page.find("struct Ledger").unwrap()..];
    let (code, _) = from_ledger.split_once("#[actix::main]").unwrap();

    assert!(code.contains("async fn total"));
    assert!(read("examples/actors.rs").contains(code), "the example lacks:\n{code}");
}
