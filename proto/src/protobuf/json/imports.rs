//! Which files can use each other's types.

use std::collections::{BTreeSet, HashMap};

use prost_types::FileDescriptorProto;

/// The imports of several files. A file is known by its position among them.
#[derive(Debug)]
pub(super) struct Imports {
    /// For each file: itself, its imports, and whatever those import publicly.
    visible: Vec<BTreeSet<usize>>,
}

impl Imports {
    pub(super) fn new(files: &[&FileDescriptorProto]) -> Self {
        let positions: HashMap<&str, usize> =
            files.iter().enumerate().map(|(position, file)| (file.name(), position)).collect();

        let visible_to = |own_position: usize| {
            let mut visible = BTreeSet::from([own_position]);

            let mut pending: Vec<&String> = files[own_position].dependency.iter().collect();
            while let Some(path) = pending.pop() {
                if let Some(&position) = positions.get(path.as_str())
                    && visible.insert(position)
                {
                    pending.extend(public_imports(files[position]));
                }
            }
            visible
        };
        Self { visible: (0..files.len()).map(visible_to).collect() }
    }

    pub(super) fn can_see(&self, file: usize, other: usize) -> bool {
        self.visible[file].contains(&other)
    }
}

fn public_imports(file: &FileDescriptorProto) -> impl Iterator<Item = &String> {
    file.public_dependency.iter().filter_map(|index| file.dependency.get(usize::try_from(*index).ok()?))
}
