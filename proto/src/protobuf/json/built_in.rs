//! The definitions of the types that registries know without a reference.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use prost_reflect::DescriptorPool;

use super::Catalog;
use crate::protobuf::File;

/// A text with all types of a folder.
const FOLDERS: [(&str, &str); 2] = [
    ("google/type/", include_str!("google_type.proto")),
    ("confluent/type/", include_str!("confluent_type.proto")),
];

/// All built-in types. An `Any` can hold one that no file imports.
pub(super) static BUILT_IN: LazyLock<Catalog> = LazyLock::new(|| Catalog::new(files(|_| true)));

/// Returns the built-in files among these imports.
pub(super) fn imported(imports: &BTreeSet<String>) -> Vec<File> {
    files(|file_or_folder| imports.iter().any(|import| import.starts_with(file_or_folder)))
}

fn files(is_wanted: impl Fn(&str) -> bool) -> Vec<File> {
    let pool = DescriptorPool::global();
    let of_protobuf = pool.file_descriptor_protos().filter(|file| is_wanted(file.name()));

    let folders = FOLDERS.iter().filter(|(folder, _)| is_wanted(folder));
    let others = folders.map(|(_, text)| File::parse(text).expect("the built-in files are valid"));

    of_protobuf.cloned().map(File::from).chain(others).collect()
}
