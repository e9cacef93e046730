//! Each slip on the page of compiler errors gets the message that the page quotes, and its fix compiles.

use std::cmp::Reverse;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

use super::{Table, in_repository, read};

/// What the page's examples use.
const SURROUNDINGS: &str = "
    use kafka_troupe::decoder::Utf8;
    use kafka_troupe::*;

    async fn insert(_row: &str) -> std::io::Result<u64> { Ok(1) }
    async fn store(_order: Record) -> std::io::Result<()> { Ok(()) }
    async fn flush() -> std::io::Result<()> { Ok(()) }

    struct Ledger;

    impl actix::Actor for Ledger {
        type Context = actix::Context<Self>;
    }

    impl actix::Handler<Record<String>> for Ledger {
        type Result = HandlerResult;

        fn handle(&mut self, _: Record<String>, _: &mut Self::Context) -> HandlerResult { Ok(()) }
    }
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
    actix: PathBuf,
}

impl Compiler {
    fn new() -> Self {
        // Cargo writes each build into `build/PACKAGE/HASH/out`, this program too.
        let test_program = std::env::current_exe().unwrap();
        let packages = test_program.ancestors().nth(4).unwrap();

        let with_actix = |actix| Self {
            dependencies: entries(packages).flat_map(|package| outputs(&package)).collect(),
            troupe: libraries(&packages.join("kafka-troupe"), "testkit").remove(0),
            anyhow: libraries(&packages.join("anyhow"), "lib.rs").remove(0),
            actix,
        };

        // Only the build of actix that Troupe was compiled with has the traits that Troupe asks for.
        let mut messages = String::new();
        for compiler in libraries(&packages.join("actix"), "lib.rs").into_iter().map(with_actix) {
            let output = compiler.check("orders.decoder(Utf8).handle(|| Ledger)");
            if output.status.success() {
                return compiler;
            }
            messages += &String::from_utf8_lossy(&output.stderr);
        }
        panic!("no build of actix fits Troupe:\n{messages}");
    }

    /// Checks a function that evaluates `expression`.
    fn check(&self, expression: &str) -> Output {
        let program = format!(
            "{SURROUNDINGS}
            async fn example(orders: Subscription, offsets: Offsets) -> anyhow::Result<()> {{
                let ledger = SharedActor::start(async |_| anyhow::Ok(Ledger));
                let address = ledger.address();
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
            .arg(format!("--extern=actix={}", self.actix.display()))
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

/// The metadata of the builds of a package's library that have `source` in the path of one of their files.
/// There is at least one, and the newest is the first.
///
/// A package can have builds with other features and of older code. Cargo has just brought one of them up to
/// date, so the newest one has the current code.
fn libraries(package: &Path, source: &str) -> Vec<PathBuf> {
    let has_source = |library: &PathBuf| {
        let file_name = library.file_name().unwrap().to_str().unwrap();
        let name = file_name.strip_prefix("lib").and_then(|rest| rest.strip_suffix(".rlib"));

        name.is_some_and(|name| read(library.with_file_name(format!("{name}.d"))).contains(source))
    };

    let mut builds = Vec::from_iter(outputs(package).flat_map(|output| entries(&output)).filter(has_source));
    assert!(!builds.is_empty(), "no library in {}", package.display());

    builds.sort_by_key(|library| Reverse(library.metadata().unwrap().modified().unwrap()));
    builds.iter().map(|library| library.with_extension("rmeta")).collect()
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
