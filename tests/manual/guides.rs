//! Generates the link definitions with which a page of the manual works both as a file and in the API reference.
//!
//! A page writes `[text][failures.md#retry-topics]`. Its own definitions lead to that file. In the API reference, those
//! of `src/guide/links.md` come first, and lead to `crate::guide::failures#retry-topics`.

use std::collections::BTreeSet;

use base64::prelude::*;

use super::{assert_generated, in_repository, read};

const MARK: &str = "<!-- generated link definitions -->";

/// The pages for those who work on Troupe itself, which the API reference leaves out.
const FOR_CONTRIBUTORS: [&str; 2] = ["architecture.md", "contributing.md"];

/// The file names of the pages that are guides.
fn guides() -> BTreeSet<String> {
    let files = in_repository("docs").read_dir().unwrap();
    let names = files.map(|file| file.unwrap().file_name().into_string().unwrap());

    names.filter(|name| name.ends_with(".md") && !FOR_CONTRIBUTORS.contains(&name.as_str())).collect()
}

/// Rewrites each inline link to another file, such as `[text](page.md)`, as `[text][page.md]`.
fn with_reference_links(text: &str) -> String {
    let mut pieces = text.split("](");
    let mut rewritten = pieces.next().unwrap().to_owned();

    for piece in pieces {
        match piece.split_once(')') {
            Some((target, rest)) if !target.starts_with('#') => rewritten += &format!("][{target}]{rest}"),
            _ => rewritten += &format!("]({piece}"),
        }
    }

    rewritten
}

/// The labels of the reference links outside code blocks, which are also their targets.
fn labels(text: &str) -> BTreeSet<String> {
    let prose = text.split("```").step_by(2);
    let after_texts = prose.flat_map(|part| part.split("][").skip(1));

    after_texts.map(|rest| rest.split_once(']').unwrap().0.to_owned()).collect()
}

/// Where a link to a file, perhaps with a heading, leads in the API reference.
fn path_in_reference(target: &str, guides: &BTreeSet<String>) -> String {
    let (file, heading) = target.split_at(target.find('#').unwrap_or(target.len()));
    if !guides.contains(file) {
        return "crate::guide#only-in-the-repository".to_owned();
    }

    let module = file.trim_end_matches(".md").replace('-', "_");
    format!("crate::guide::{module}{heading}")
}

#[test]
fn each_guide_and_the_api_reference_define_its_links() {
    let guides = guides();
    let mut targets = BTreeSet::new();

    for guide in &guides {
        let path = format!("docs/{guide}");
        let page = read(&path);
        let text = with_reference_links(page.split(MARK).next().unwrap().trim_end());
        let labels = labels(&text);

        let mut expected = format!("{text}\n");
        if !labels.is_empty() {
            expected += &format!("\n{MARK}\n\n");
            expected.extend(labels.iter().map(|label| format!("[{label}]: {label}\n")));
        }
        assert_generated(&path, &expected);

        targets.extend(labels);
    }

    let mut links = format!("{MARK}\n\n");
    let mut images = links.clone();
    for target in targets {
        if target.ends_with(".png") {
            // rustdoc copies no files
            let bytes = std::fs::read(in_repository("docs").join(&target)).unwrap();
            images += &format!("[{target}]: data:image/png;base64,{}\n", BASE64_STANDARD.encode(bytes));
        } else {
            links += &format!("[{target}]: {}\n", path_in_reference(&target, &guides));
        }
    }

    assert_generated("src/guide/links.md", &format!("{links}\n"));
    assert_generated("src/guide/images.md", &format!("{images}\n"));
}

#[test]
fn each_guide_is_a_module_that_the_index_lists() {
    let source = read("src/guide/mod.rs");

    for guide in guides() {
        let module = guide.trim_end_matches(".md").replace('-', "_");
        assert!(source.contains(&format!(" {module}: \"{guide}\",")), "add {guide} to src/guide/mod.rs");
        assert!(
            source.contains(&format!("](self::{module})")),
            "add {guide} to the index of src/guide/mod.rs"
        );
    }
}
