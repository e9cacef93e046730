"""Runs the tests of releases against the library of another commit. `.ci/release behaviour` calls this.

    check.py TREE RELEASE...

TREE is a disposable checkout of that commit, with the git history. The check passes if the tests that fail,
or no longer compile, are exactly those that TREE's differences.toml lists. That file may name the releases
in the environment variable TESTED_RELEASES.

The tests are built as a package of their own, package.toml, so today's tests can move. Tests that read the
manual get their own release's. The ignored tests of tests/in_memory run too, and the other ignored tests are
only compiled. If an item no longer compiles, the check leaves out that item and its users, and runs the other
tests.
"""

import json
import os
import shutil
import subprocess
import sys
import tomllib
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import rust_source

DIFFERENCES = Path(".ci/behaviour/differences.toml")
PACKAGE = Path(".ci/behaviour/package.toml")
RELEASED = Path("released")
STORIES_LIBRARY = "tests/stories/src/lib.rs"
KINDS = (
    "corrected result",
    "wording",
    "hidden internal",
    "prevents a loss",
    "releases conflict",
    "agreed change",
)
SUITE_TIMEOUT_SECONDS = 3600

PASSES = "passes"
FAILS = "fails"
DOES_NOT_COMPILE = "does not compile"
LONG_RUN = "is left to the long run"


@dataclass(frozen=True)
class Suite:
    """A test program of a release."""

    name: str
    # The folder of the program's main.rs, or its only file.
    sources: Path
    # Whether the tests that the release has left to its long run are run too.
    includes_ignored: bool = False

    def target(self) -> str:
        """The name of its target for Cargo, which differs from those of today's tests.

        It begins with the released name, because some tests enable their own spans by that prefix.
        """
        return f"{self.name}_released"


@dataclass(frozen=True)
class Outcome:
    """What became of one test, with the output of its failure or the compiler's error."""

    verdict: str
    details: str

    def differs(self) -> bool:
        return self.verdict in (FAILS, DOES_NOT_COMPILE)


@dataclass(frozen=True)
class TestProgram:
    """A compiled suite."""

    executable: str
    # The compiler's error for each function or story that was left out.
    errors: dict[str, str]


def read_differences(file: Path, known_releases: set[str]) -> dict[str, set[str]]:
    """Returns the listed tests of each release. Ends the program if an entry is invalid."""
    listed: dict[str, set[str]] = {release: set() for release in known_releases}
    entries = tomllib.loads(file.read_text()).get("difference", [])

    for number, entry in enumerate(entries, start=1):
        place = f"{DIFFERENCES}, entry {number}"
        if set(entry) != {"releases", "tests", "kind", "reason"} or not all(entry.values()):
            sys.exit(f"{place}: give it exactly the keys releases, tests, kind and reason, none empty")
        if entry["kind"] not in KINDS:
            sys.exit(f"{place}: unknown kind {entry['kind']!r}; choose from: {', '.join(KINDS)}")

        for release in entry["releases"]:
            if release not in known_releases:
                choices = ", ".join(sorted(known_releases))
                sys.exit(f"{place}: unknown release {release!r}; choose from: {choices}")
            listed[release].update(entry["tests"])

    return listed


def declare_package() -> None:
    """Adds the package of a release's tests to the workspace, whose lock file and profiles then apply."""
    manifest = Path("Cargo.toml")
    manifest.write_text(manifest.read_text().replace("members = [", f'members = ["{RELEASED}",', 1))


def unpack(release: str) -> None:
    """Unpacks a whole release, because some of its tests read its manual, manifests or source."""
    shutil.rmtree(RELEASED, ignore_errors=True)
    RELEASED.mkdir()

    archive = subprocess.check_output(["git", "archive", release])
    # --touch, because Cargo only compiles files that are newer than its last build
    subprocess.run(["tar", "--extract", "--touch", "--directory", RELEASED], input=archive, check=True)


def find_suites() -> list[Suite]:
    """Returns the suites of the unpacked release. Releases before 11e32412 have no stories."""
    in_memory = Suite("in_memory", RELEASED / "tests/in_memory", includes_ignored=True)
    stories = [Suite(sources.stem, sources) for sources in sorted(RELEASED.glob("tests/stories/tests/*"))]
    ended = Suite("ended", RELEASED / "tests/ended/tests/ends")

    return [in_memory, *stories, ended]


def write_manifest(suites: list[Suite]) -> None:
    """Replaces the release's manifest by one that builds only its suites, against the tree's library."""
    manifest = PACKAGE.read_text()

    if (RELEASED / STORIES_LIBRARY).exists():
        manifest += f'\n[lib]\nname = "troupe_stories"\npath = "{STORIES_LIBRARY}"\n'

    for suite in suites:
        root = suite.sources / "main.rs" if suite.sources.is_dir() else suite.sources
        manifest += f'\n[[test]]\nname = "{suite.target()}"\npath = "{root.relative_to(RELEASED)}"\n'

    (RELEASED / "Cargo.toml").write_text(manifest)


def compile_suite(suite: Suite) -> TestProgram:
    """Compiles a suite without the items that no longer compile."""
    # --workspace gives the library the features that it has in today's tests
    command = ["cargo", "test", "--workspace", "--no-run", "--message-format=json", "--test", suite.target()]
    errors_by_test: dict[str, str] = {}

    while True:
        build = subprocess.run(command, stdout=subprocess.PIPE, text=True, check=False)
        messages = [json.loads(line) for line in build.stdout.splitlines()]
        if build.returncode == 0:
            return TestProgram(executable_of(suite, messages), errors_by_test)

        diagnostics = [message["message"] for message in messages if message["reason"] == "compiler-message"]
        errors = [diagnostic for diagnostic in diagnostics if diagnostic["level"] == "error"]
        removals = rust_source.remove_causes(errors, suite.sources)
        if not removals:
            rendered = "".join(error["rendered"] for error in errors)
            sys.exit(f"{rendered}{suite.name} does not compile, and leaving out tests cannot change that")

        for removal in removals:
            print(f"left out {removal.place}:\n{removal.error}")
            if removal.path:
                errors_by_test[removal.path] = removal.error


def executable_of(suite: Suite, messages: list[Any]) -> str:
    for message in messages:
        if message.get("executable") and message["target"]["name"] == suite.target():
            return str(message["executable"])
    sys.exit(f"Cargo built no program for the test target {suite.target()}")


def run_program(suite: Suite, executable: str) -> dict[str, Outcome]:
    """Runs a test program, and returns the outcome of each test that has ended."""
    # RUSTC_BOOTSTRAP unlocks the JSON format
    command = ["timeout", str(SUITE_TIMEOUT_SECONDS), executable, "-Zunstable-options", "--format=json"]
    if suite.includes_ignored:
        command.append("--include-ignored")

    # many tests panic on purpose, and those backtraces would bury the failures
    environment = {**os.environ, "RUSTC_BOOTSTRAP": "1", "RUST_BACKTRACE": "0"}
    run = subprocess.run(command, env=environment, stdout=subprocess.PIPE, text=True, check=False)

    events = [json.loads(line) for line in run.stdout.splitlines() if line.startswith('{ "type": "test"')]
    verdicts = {"ok": PASSES, "failed": FAILS, "ignored": LONG_RUN}
    outcomes = {}
    for event in events:
        if event["event"] in verdicts:
            outcomes[event["name"]] = Outcome(verdicts[event["event"]], event.get("stdout", ""))

    unfinished = {event["name"] for event in events} - set(outcomes)
    if unfinished:
        sys.exit(f"the tests hung or crashed with exit code {run.returncode} in: {', '.join(unfinished)}")
    return outcomes


def run_suite(suite: Suite) -> dict[str, Outcome]:
    """Returns the outcome of each test in a suite's source, by a name such as `in_memory::lag::NAME`."""
    tests = rust_source.tests_in(suite.sources)
    program = compile_suite(suite)

    outcomes = run_program(suite, program.executable)
    # a story is a test, or a module of tests
    modules = {test.rpartition("::")[0] for test in outcomes}
    for test in tests - set(outcomes) - modules:
        if test not in program.errors:
            sys.exit(f"{suite.name}::{test} is in the source, but the test program did not run it")
        outcomes[test] = Outcome(DOES_NOT_COMPILE, program.errors[test])

    return {f"{suite.name}::{test}": outcome for test, outcome in outcomes.items()}


def print_unlisted_failures(outcomes: dict[str, Outcome], listed: set[str]) -> None:
    for test, outcome in sorted(outcomes.items()):
        if outcome.differs() and test not in listed:
            print(f"\n---- {test}\n{outcome.details}")


def compare(outcomes: dict[str, Outcome], listed: set[str]) -> list[str]:
    """Describes each test whose outcome contradicts the list of differences."""
    problems = []

    for test in sorted(listed - set(outcomes)):
        problems.append(f"{test} is listed, but does not exist: correct or remove its name")

    for test, outcome in sorted(outcomes.items()):
        if outcome.differs() and test not in listed:
            problems.append(f"{test} {outcome.verdict}: restore the behaviour, or list it with its reason")
        elif test in listed and not outcome.differs():
            problems.append(f"{test} is listed, but {outcome.verdict}: remove it from the list")

    return problems


def main() -> None:
    tree, *releases = sys.argv[1:]
    os.chdir(tree)
    listed = read_differences(DIFFERENCES, set(os.environ["TESTED_RELEASES"].split()))
    declare_package()

    summary = []
    problems = []
    for release in releases:
        unpack(release)
        suites = find_suites()
        write_manifest(suites)

        outcomes: dict[str, Outcome] = {}
        for suite in suites:
            print(f"\n== {suite.name} of {release}")
            of_suite = run_suite(suite)
            print_unlisted_failures(of_suite, listed[release])
            outcomes.update(of_suite)

        verdicts = [outcome.verdict for outcome in outcomes.values()]
        counts = [f"{verdict}: {verdicts.count(verdict)}" for verdict in sorted(set(verdicts))]
        summary.append(f"{release}: {len(verdicts)} tests ({', '.join(counts)})")
        problems += [f"{release}: {problem}" for problem in compare(outcomes, listed[release])]

    print("", *summary, *problems, sep="\n")
    if problems:
        sys.exit(f"{len(problems)} tests contradict {DIFFERENCES}")


if __name__ == "__main__":
    main()
