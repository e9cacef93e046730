//! The types that registries know without a reference.

use std::sync::LazyLock;

use prost_reflect::DescriptorPool;

use super::Catalog;
use crate::protobuf::File;

/// The types of `google/protobuf`, `google/type` and `confluent/type`.
pub(super) static BUILT_IN: LazyLock<Catalog> = LazyLock::new(|| {
    let pool = DescriptorPool::global();
    let of_protobuf = pool.file_descriptor_protos().cloned().map(File::from);

    let texts = [include_str!("google_type.proto"), include_str!("confluent_type.proto")];
    let others = texts.map(|text| File::parse(text).expect("the built-in files are valid"));

    Catalog::new(of_protobuf.chain(others))
});
