//! The real engine in real folders.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::ops::{Bound, ControlFlow};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use fastrand::Rng;
use kafka_troupe_proto::state::disk::{Cache, DiskError, Header, MemoryRows, Rows, Source};
use kafka_troupe_proto::state::{Entry, Layers, ShortBytes, View};
use tempfile::{TempDir, tempdir};

use super::long_keys::HEAD_BYTES;
use super::port::{Disk, Tree};
use super::{Copies, Files, Reuse};

type AllRows = Vec<(Vec<u8>, Vec<u8>)>;

fn rows_between(rows: &dyn Rows, from: &[u8], to: &[u8]) -> Result<AllRows, DiskError> {
    let mut found = Vec::new();
    rows.scan(from, to, &mut |key, value| {
        found.push((key.to_vec(), value.to_vec()));
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(found)
}

fn all_rows(rows: &dyn Rows) -> Result<AllRows, DiskError> {
    rows_between(rows, &[0], &[0xff])
}

fn files_in(folder: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    paths.flat_map(|path| if path.is_dir() { files_in(&path) } else { vec![path] }).collect()
}

/// A tree, and a map that gets the same checkpoints.
struct Twins {
    parent: TempDir,
    /// `None` while the folder is closed.
    tree: Option<Box<dyn Tree>>,
    map: MemoryRows,
    cache: Cache,
    layers: Layers,
}

impl Twins {
    fn new() -> Self {
        let parent = tempdir().unwrap();
        let tree = Some(Files::new(1 << 20).create(&parent.path().join("copy")).unwrap());
        Self { parent, tree, map: MemoryRows::default(), cache: Cache::default(), layers: Layers::default() }
    }

    fn folder(&self) -> PathBuf {
        self.parent.path().join("copy")
    }

    fn tree(&self) -> &dyn Tree {
        self.tree.as_deref().unwrap()
    }

    fn open(&self) -> Result<Box<dyn Tree>, DiskError> {
        Ok(Files::new(1 << 20).open(&self.folder())?.expect("the folder is not locked"))
    }

    fn reopen(&mut self) {
        self.tree = None;
        self.tree = Some(self.open().unwrap());
    }

    fn write(&mut self, key: &[u8], entry: Option<Entry>) {
        let key = ShortBytes::from(&[&[1], key].concat()[..]);
        let source = Source { rows: self.tree.as_deref().unwrap(), page_bytes: 1_000 };

        self.cache.prepare_write(&mut self.layers, source, &key, entry.as_ref()).unwrap();
        self.layers.restore(&key, entry);
    }

    fn checkpoint(&mut self) {
        let checkpoint = self.cache.begin_checkpoint(&mut self.layers, Header::default());
        self.map.write(&checkpoint).unwrap();
        self.tree().write(&checkpoint).unwrap();
        self.tree().compact(checkpoint.header()).unwrap();

        self.cache.finish_checkpoint();
        self.cache.evict(&mut self.layers, usize::MAX, 1_000);
    }

    #[track_caller]
    fn assert_equal(&self) {
        let expected = all_rows(&self.map).unwrap();
        assert!(all_rows(self.tree()).unwrap() == expected, "a scan differs");

        for (key, value) in expected {
            assert!(self.tree().get(&key).unwrap().as_deref() == Some(&value), "a read differs");
        }
    }

    fn file_bytes(&self) -> u64 {
        files_in(&self.folder()).iter().map(|file| file.metadata().unwrap().len()).sum()
    }
}

#[test]
fn the_engine_agrees_with_a_map_through_compactions_and_reopenings() {
    let mut random = Rng::with_seed(troupe_cluster::seed(1));
    let mut twins = Twins::new();
    let mut plain = BTreeMap::new();

    for _ in 0..120 {
        // Narrow spans give tables whose keys overlap only in part.
        let first = random.u16(..900);
        let span = random.choice([3, 30, 100]).unwrap();

        for _ in 0..random.usize(..60) {
            let key = random.u16(first..first + span).to_be_bytes();
            let value = vec![random.u8(..); random.choice([0, 8, 40, 3_000]).unwrap()];
            let entry = Entry::new(&value, random.bool().then(|| random.i64(0..50)));

            let entry = (random.u8(..4) > 0).then_some(entry);
            plain.insert(key, entry.clone());
            twins.write(&key, entry);
        }

        twins.checkpoint();
        if random.u8(..5) == 0 {
            twins.reopen();
        }
        twins.assert_equal();
    }

    let source = Source { rows: twins.tree.as_deref().unwrap(), page_bytes: 1_000 };
    for (key, entry) in plain {
        let key = ShortBytes::from(&[1, key[0], key[1]][..]);
        twins.cache.load(&mut twins.layers, source, &key).unwrap();
        assert_eq!(twins.layers.get(&key, View::OfCall), entry.as_ref());
    }
}

/// lsm-tree 3.1.8 returns the old row here: it moves a new table behind an older one if the oldest leaves
/// room. Each checkpoint has the header, so only one that needs a second table leaves such room.
#[test]
fn a_checkpoint_of_several_tables_hides_the_older_rows() {
    let mut twins = Twins::new();
    let write_uncompacted = |twins: &mut Twins, key: &[u8], value: &[u8]| {
        twins.write(key, Some(Entry::new(value, None)));
        let checkpoint = twins.cache.begin_checkpoint(&mut twins.layers, Header::default());
        twins.tree().write(&checkpoint).unwrap();
    };

    write_uncompacted(&mut twins, b"a", b"low");
    write_uncompacted(&mut twins, b"z", b"old");
    (0..66).for_each(|number| twins.write(&[b'm', number], Some(Entry::new(&vec![0; 1 << 20], None))));
    write_uncompacted(&mut twins, b"z", b"new");

    assert_eq!(files_in(&twins.folder().join("tables")).len(), 4);
    assert_eq!(twins.tree().get(b"\x01z").unwrap().as_deref(), Some(&b"\0new"[..]));
}

#[test]
fn keys_beyond_the_engines_limit_are_stored_and_keep_their_order() {
    let mut random = Rng::with_seed(troupe_cluster::seed(1));
    let mut twins = Twins::new();

    // The lengths lie around the limit, both for an entry's row and for that of the index.
    let any_key = |random: &mut Rng| {
        let mut key = vec![b'k'; HEAD_BYTES - random.choice([1, 2, 10, 11]).unwrap()];
        key.extend((0..random.usize(..3)).map(|_| random.u8(..2)));
        key
    };

    for _ in 0..10 {
        for _ in 0..8 {
            let entry = Entry::new(&[random.u8(..)], random.bool().then_some(7));
            twins.write(&any_key(&mut random), (random.u8(..3) > 0).then_some(entry));
        }
        twins.checkpoint();
        twins.assert_equal();

        let mut bounds = [(); 2].map(|()| [&[1], &any_key(&mut random)[..]].concat());
        bounds.sort();
        let [from, to] = bounds;
        assert!(from == to || rows_between(twins.tree(), &from, &to) == rows_between(&twins.map, &from, &to));
    }
}

#[test]
fn deleted_entries_free_their_space_and_are_not_scanned_again() {
    for (count, value_bytes, kept) in [(8_000_u16, 8, 10), (8_000, 8, 3_000), (100, 50_000, 10)] {
        let mut twins = Twins::new();
        for number in 0..count {
            twins.write(&number.to_be_bytes(), Some(Entry::new(&vec![0; value_bytes], Some(number.into()))));
        }
        // So many small entries hide the deletions of the large ones.
        let small = if count == 100 { 2_000_u32 } else { 0 };
        (0..small).for_each(|number| twins.write(&(!number).to_be_bytes(), Some(Entry::new(&[], None))));
        twins.checkpoint();

        (kept..count).for_each(|number| twins.write(&number.to_be_bytes(), None));
        twins.checkpoint();

        twins.assert_equal();
        assert!(
            twins.file_bytes() < 2 * twins.map.bytes() + 10_000,
            "{count}, {kept}: {}",
            twins.file_bytes()
        );
        assert!(twins.tree().bytes() <= twins.file_bytes());
    }
}

#[test]
fn a_trickle_of_writes_seldom_rewrites_the_other_entries_and_its_files_do_not_add_up() {
    let mut twins = Twins::new();
    (0..100_u8).for_each(|number| twins.write(&[number], Some(Entry::new(&[0; 10_000], None))));
    twins.checkpoint();

    let tables = |twins: &Twins| files_in(&twins.folder().join("tables"));
    let largest = |twins: &Twins| tables(twins).into_iter().max_by_key(|file| file.metadata().unwrap().len());
    let mut rewrites = 0;

    for round in 0..40 {
        let before = largest(&twins);
        twins.write(b"trickle", Some(Entry::new(&[round], None)));
        twins.checkpoint();

        rewrites += usize::from(largest(&twins) != before);
        assert!(tables(&twins).len() <= 16);
    }
    assert_eq!(rewrites, 2);
}

#[test]
fn no_changed_byte_and_no_missing_or_truncated_file_gives_a_wrong_row() {
    let mut twins = Twins::new();
    for round in 0..3_u8 {
        twins.write(b"changed", Some(Entry::new(&[round], Some(round.into()))));
        twins.write(b"deleted", (round == 0).then(|| Entry::new(b"old", None)));
        twins.checkpoint();
    }
    twins.reopen();
    twins.tree = None;

    let expected = all_rows(&twins.map).unwrap();
    let mut files = files_in(&twins.folder());
    files.sort();
    let originals = Vec::from_iter(files.iter().map(|file| fs::read(file).unwrap()));

    let read = || {
        let tree = twins.open()?;
        // Without a header, the copy counts as empty, and is replaced.
        if Header::read(&*tree)?.is_some() {
            assert_eq!(all_rows(&*tree)?, expected);
            assert_eq!(tree.get(b"\x01deleted")?, None);
            assert_eq!(tree.get(b"\x01changed")?, twins.map.get(b"\x01changed")?);
        }
        Ok::<_, DiskError>(())
    };
    read().unwrap();

    let mut noticed = 0;
    for (file, original) in files.iter().zip(&originals) {
        for index in 0..original.len() {
            let mut changed = original.clone();
            changed[index] ^= 1 << (index % 8);
            fs::write(file, changed).unwrap();
            noticed += usize::from(matches!(read(), Err(DiskError::Damaged(_))));
        }

        fs::write(file, &original[..original.len() / 2]).unwrap();
        assert!(original.is_empty() || read().is_err(), "{file:?}");
        fs::remove_file(file).unwrap();
        let _ = read();

        files.iter().zip(&originals).for_each(|(file, original)| fs::write(file, original).unwrap());
    }
    assert!(noticed > 1_000, "{noticed}");
}

#[test]
fn tables_with_swapped_names_are_refused() {
    let mut twins = Twins::new();
    for round in 0..2 {
        twins.write(b"changed", Some(Entry::new(&[round], None)));
        let checkpoint = twins.cache.begin_checkpoint(&mut twins.layers, Header::default());
        twins.tree().write(&checkpoint).unwrap();
    }
    twins.tree = None;

    let [one, other] = &files_in(&twins.folder().join("tables"))[..] else { panic!("two tables") };
    let spare = twins.parent.path().join("spare");
    for (from, to) in [(one, &spare), (other, one), (&spare, other)] {
        fs::rename(from, to).unwrap();
    }

    assert!(matches!(twins.open(), Err(DiskError::Damaged(_))));
}

#[test]
#[cfg(unix)]
fn a_lack_of_open_files_or_memory_is_no_damage() {
    let error_of = |code| super::engine::disk_error(std::io::Error::from_raw_os_error(code));

    for (name, code) in [("ENOMEM", 12), ("ENFILE", 23), ("EMFILE", 24)] {
        assert!(matches!(error_of(code), DiskError::Exhausted(_)), "{name}");
    }
    assert!(matches!(error_of(5), DiskError::Damaged(_)), "EIO");
}

#[test]
#[cfg(target_os = "linux")]
fn a_write_that_fills_the_disk_leaves_no_file() {
    let mut twins = Twins::new();
    twins.write(b"kept", Some(Entry::new(b"1", None)));
    twins.checkpoint();
    let tables = twins.folder().join("tables");
    let before = files_in(&tables);

    // The next checkpoint writes its table, and finds no room for the next version's list of tables.
    let versions = (0..10).map(|number| twins.folder().join(format!("v{number}")));
    for version in versions.filter(|version| !version.exists()) {
        std::os::unix::fs::symlink("/dev/full", version).unwrap();
    }
    twins.write(b"refused", Some(Entry::new(b"2", None)));
    let checkpoint = twins.cache.begin_checkpoint(&mut twins.layers, Header::default());
    assert!(matches!(twins.tree().write(&checkpoint), Err(DiskError::Unwritable(_))));
    assert_eq!(files_in(&tables), before);

    twins.reopen();
    twins.assert_equal();
}

#[test]
fn a_deleted_folder_fails_the_next_checkpoint_and_is_not_created_again() {
    let mut twins = Twins::new();
    fs::remove_dir_all(twins.folder()).unwrap();

    let checkpoint = twins.cache.begin_checkpoint(&mut twins.layers, Header::default());
    assert!(matches!(twins.tree().write(&checkpoint), Err(DiskError::Damaged(_))));
    assert!(!twins.folder().exists());
}

#[test]
fn a_scan_of_a_reopened_copy_yields_its_entries() {
    let mut twins = Twins::new();
    (0..200_u8).for_each(|number| twins.write(&[number], Some(Entry::new(&[number], None))));
    twins.checkpoint();
    twins.reopen();

    let mut layers = Layers::default();
    let source = Source { rows: twins.tree(), page_bytes: 1_000 };
    let mut cache = Cache::open(&mut layers, source, &Header::read(twins.tree()).unwrap().unwrap()).unwrap();

    let from = ShortBytes::from(&[1, 150][..]);
    let bounds = (Bound::Excluded(&from), Bound::Unbounded);
    cache.load_first(&mut layers, source, bounds, &[1], View::OfCall).unwrap();

    assert_eq!(*layers.first(bounds.0, View::OfCall).unwrap().1.value, [151]);
    assert_eq!(layers.size().entries + cache.entries_only_on_disk(), 200);
    assert!(layers.size().entries < 20, "a scan loads one page");
}

fn copies_in(folder: &Path) -> Copies {
    let (copies, mut jobs) = Copies::new(Arc::new(Files::new(1 << 20)), folder.to_owned());
    actix::spawn(async move { jobs.run().await });
    copies
}

fn names_in(folder: &Path) -> Vec<String> {
    let entries = fs::read_dir(folder).unwrap();
    let mut names = Vec::from_iter(entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()));
    names.sort();
    names
}

#[actix::test]
async fn a_locked_copy_is_neither_opened_nor_deleted_and_other_files_are_never_touched() {
    let parent = tempdir().unwrap();
    let folder = parent.path().join("state");
    let copies = copies_in(&folder);

    let first = copies.open(0, Reuse::Newest).await.unwrap();
    first.tree.write(&Cache::default().begin_checkpoint(&mut Layers::default(), Header::default())).unwrap();
    let second = copies.open(0, Reuse::Newest).await.unwrap();
    assert!(second.header.is_none());

    let foreign = ["0-backup", "lost+found", "7"];
    foreign.iter().for_each(|name| fs::create_dir(folder.join(name)).unwrap());
    drop(second);
    copies.delete_unused(Duration::ZERO, BTreeSet::new());
    let _other = copies.open(1, Reuse::Newest).await.unwrap();
    assert_eq!(names_in(&folder).len(), 2 + foreign.len());

    drop(first);
    assert!(copies.open(0, Reuse::Newest).await.unwrap().header.is_some());
    assert!(copies.open(0, Reuse::Nothing).await.unwrap().header.is_none());
    assert_eq!(names_in(&folder).len(), 2 + foreign.len());

    #[cfg(unix)]
    assert_eq!(
        std::os::unix::fs::PermissionsExt::mode(&folder.metadata().unwrap().permissions()) & 0o777,
        0o700
    );
}

#[actix::test]
async fn a_path_that_is_a_file_or_a_broken_link_cannot_be_written() {
    let parent = tempdir().unwrap();
    let paths = [
        "file",
        #[cfg(unix)]
        "link",
    ]
    .map(|name| parent.path().join(name));
    fs::write(&paths[0], "").unwrap();
    #[cfg(unix)]
    std::os::unix::fs::symlink("nowhere", &paths[1]).unwrap();

    for path in paths {
        let opened = copies_in(&path.join("state")).open(0, Reuse::Newest).await;
        assert!(matches!(opened, Err(DiskError::Unwritable(_))), "{path:?}");
    }
}
