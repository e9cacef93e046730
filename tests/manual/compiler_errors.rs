//! Each slip on the page of compiler errors gets the message that the page quotes, and its fix compiles.

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

use super::{Table, in_repository, read};

/// What the page's examples use.
const SURROUNDINGS: &str = "
    use kafka_troupe::*;

    async fn insert(_row: &str) -> std::io::Result<u64> { Ok(1) }
    async fn store(_order: Record) -> std::io::Result<()> { Ok(()) }
    async fn flush() -> std::io::Result<()> { Ok(()) }
";

/// A row of the page's table.
struct Slip {
    wrong: String,
    /// Parts of the compiler's message.
    phrases: Vec<String>,
    fixed: String,
}

fn slips() -> Vec<Slip> {
    let table = Table::of("docs/compiler-errors.md", "Compiler errors");
    assert!(!table.rows.is_empty());

    let slip_of = |row: &Vec<String>| Slip {
        wrong: code_spans(&row[table.position("Example")]).concat(),
        phrases: code_spans(&row[table.position("The compiler says")]),
        fixed: code_spans(&row[table.position("Write instead")]).concat(),
    };
    table.rows.iter().map(slip_of).collect()
}

fn code_spans(cell: &str) -> Vec<String> {
    cell.split('`').skip(1).step_by(2).map(str::to_owned).collect()
}

/// Runs `rustc` on the libraries that Cargo has built for this test. `cargo check` would check them all
/// again.
struct Compiler {
    /// The output folder of each build.
    dependencies: Vec<PathBuf>,
    troupe: PathBuf,
    anyhow: PathBuf,
}

impl Compiler {
    fn new() -> Self {
        // Cargo writes each build into `build/PACKAGE/HASH/out`, this program too.
        let test_program = std::env::current_exe().unwrap();
        let packages = test_program.ancestors().nth(4).unwrap();

        Self {
            dependencies: entries(packages).flat_map(|package| outputs(&package)).collect(),
            troupe: newest_library(&packages.join("kafka-troupe"), "testkit"),
            anyhow: newest_library(&packages.join("anyhow"), "lib.rs"),
        }
    }

    /// Checks a function that evaluates `expression`.
    fn check(&self, expression: &str) -> Output {
        let program = format!(
            "{SURROUNDINGS}
            async fn example(orders: Subscription, offsets: Offsets) -> anyhow::Result<()> {{
                let _ = {expression};
                Ok(())
            }}"
        );

        let mut rustc = Command::new(std::env::var_os("RUSTC").unwrap_or("rustc".into()))
            .current_dir(in_repository(""))
            .args(["-", "--edition=2024", "--crate-type=lib", "--emit=metadata", "--allow=unused"])
            .args(["--out-dir", env!("CARGO_TARGET_TMPDIR")])
            .args(self.dependencies.iter().map(|folder| format!("-Ldependency={}", folder.display())))
            .arg(format!("--extern=kafka_troupe={}", self.troupe.display()))
            .arg(format!("--extern=anyhow={}", self.anyhow.display()))
            .stdin(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();

        rustc.stdin.take().unwrap().write_all(program.as_bytes()).unwrap();
        rustc.wait_with_output().unwrap()
    }
}

fn entries(folder: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    folder.read_dir().into_iter().flatten().map(|entry| entry.unwrap().path())
}

/// The output folders of a package's builds.
fn outputs(package: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    entries(package).map(|build| build.join("out"))
}

/// The metadata of the newest build of a package's library that has `source` in the path of one of its files.
///
/// A package can have builds with other features and of older code. Cargo has just brought one of them up to
/// date, so the newest one has the current code.
fn newest_library(package: &Path, source: &str) -> PathBuf {
    let has_source = |library: &PathBuf| {
        let file_name = library.file_name().unwrap().to_str().unwrap();
        let name = file_name.strip_prefix("lib").and_then(|rest| rest.strip_suffix(".rlib"));

        name.is_some_and(|name| read(library.with_file_name(format!("{name}.d"))).contains(source))
    };

    let libraries = outputs(package).flat_map(|output| entries(&output)).filter(has_source);
    let newest = libraries.max_by_key(|library| library.metadata().unwrap().modified().unwrap());
    newest.unwrap_or_else(|| panic!("no library in {}", package.display())).with_extension("rmeta")
}

#[test]
fn each_slip_gets_its_message() {
    let compiler = Compiler::new();

    for Slip { wrong, phrases, .. } in slips() {
        let output = compiler.check(&wrong);
        let message = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success(), "{wrong} compiles");

        for phrase in phrases {
            assert!(message.contains(&phrase), "the message for {wrong} lacks \"{phrase}\":\n{message}");
        }
    }
}

#[test]
fn each_fix_compiles() {
    let compiler = Compiler::new();

    for Slip { fixed, .. } in slips() {
        let output = compiler.check(&fixed);
        assert!(output.status.success(), "{fixed}:\n{}", String::from_utf8_lossy(&output.stderr));
    }
}
