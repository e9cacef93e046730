//! Which files can use each other's types.

use std::collections::{BTreeSet, HashMap};

use prost_types::FileDescriptorProto;

/// The imports of several files. A file is known by its position among them.
#[derive(Debug)]
pub(super) struct Imports {
    /// For each file, its own imports. Those of its imports are not copied here, because a chain of 20,000
    /// public imports would then have 200 million entries.
    direct: Vec<Vec<usize>>,
    /// For each file, the imports that its importers can use too.
    public: Vec<Vec<usize>>,
}

impl Imports {
    pub(super) fn new(files: &[&FileDescriptorProto]) -> Self {
        let positions: HashMap<&str, usize> =
            files.iter().enumerate().map(|(position, file)| (file.name(), position)).collect();
        let position_of = |path: &String| positions.get(path.as_str()).copied();

        let direct = files.iter().map(|file| file.dependency.iter().filter_map(position_of).collect());
        let public = files.iter().map(|file| public_imports(file).filter_map(position_of).collect());
        Self { direct: direct.collect(), public: public.collect() }
    }

    /// Whether `other` is the file itself, one of its imports, or whatever those import publicly.
    pub(super) fn can_see(&self, file: usize, other: usize) -> bool {
        if file == other || self.direct[file].contains(&other) {
            return true;
        }

        let mut visited = BTreeSet::new();
        let mut pending = self.direct[file].clone();
        while let Some(position) = pending.pop() {
            if visited.insert(position) {
                pending.extend(&self.public[position]);
            }
        }
        visited.contains(&other)
    }
}

fn public_imports(file: &FileDescriptorProto) -> impl Iterator<Item = &String> {
    file.public_dependency.iter().filter_map(|index| file.dependency.get(usize::try_from(*index).ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_chain_of_public_imports_is_visible_to_its_end() {
        const FILES: usize = 20_000;

        let files = Vec::from_iter((0..FILES).map(|number| FileDescriptorProto {
            name: Some(number.to_string()),
            dependency: vec![(number + 1).to_string()],
            public_dependency: vec![0],
            ..FileDescriptorProto::default()
        }));
        let imports = Imports::new(&Vec::from_iter(&files));

        assert!(imports.can_see(0, FILES - 1) && !imports.can_see(1, 0));
    }
}
