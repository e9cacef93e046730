//! The links between the pages of the manual.

use std::path::{Path, PathBuf};

use super::{in_repository, read};

pub(super) fn pages() -> Vec<PathBuf> {
    let docs = in_repository("docs").read_dir().unwrap().map(|file| file.unwrap().path());
    let others = ["README.md", "CHANGELOG.md", "benches/RESULTS.md"].map(in_repository);
    docs.filter(|path| path.extension().is_some_and(|it| it == "md")).chain(others).collect()
}

/// The targets of a page's inline links and link definitions.
fn targets(page: &str) -> Vec<&str> {
    let inline = page.split("](").skip(1).filter_map(|rest| rest.split(')').next());
    let defined = page.lines().filter_map(|line| Some(line.strip_prefix('[')?.split_once("]: ")?.1));
    inline.chain(defined).collect()
}

/// Whether a page has a heading for which GitHub generates this anchor.
fn has_anchor(page: &Path, anchor: &str) -> bool {
    read(page).lines().filter_map(|line| Some(line.strip_prefix('#')?.split_once(' ')?.1)).any(|heading| {
        let kept = heading.replace(|it: char| !it.is_alphanumeric() && !"-_ ".contains(it), "");
        kept.to_lowercase().replace(' ', "-") == anchor
    })
}

#[test]
fn each_link_leads_to_a_file_and_its_heading() {
    let mut broken = Vec::new();
    for page in pages() {
        for target in targets(&read(&page)) {
            let (file, anchor) = target.split_once('#').unwrap_or((target, ""));
            let file = if file.is_empty() { page.clone() } else { page.with_file_name(file) };
            if !file.exists() || !(anchor.is_empty() || has_anchor(&file, anchor)) {
                broken.push(format!("{}: {target}", page.display()));
            }
        }
    }
    assert!(broken.is_empty(), "{broken:#?}");
}

#[test]
fn the_readme_links_to_each_page() {
    let readme = read("README.md");
    let linked = Vec::from_iter(targets(&readme).into_iter().chain(["README.md"]).map(in_repository));
    let missing = Vec::from_iter(pages().into_iter().filter(|page| !linked.contains(page)));
    assert!(missing.is_empty(), "{missing:#?}");
}
