"""Finds the tests in a folder of Rust files, and removes the items that the compiler rejects.

A test program of one file takes the place of a folder.

The files must be formatted by rustfmt, because indentation tells where an item starts. No edit adds or
removes a line, so the line numbers in failures are those of the release.
"""

import re
from dataclasses import dataclass
from pathlib import Path
from typing import Any

# A condition that is never true.
DISABLED = "#[cfg(any())] "
TEST = re.compile(r"^#\[test\]\n(?:#\[.*\n|//.*\n)*fn (\w+)", re.MULTILINE)
# A call of a macro of tests/stories, whose first argument names the tests that it declares.
STORY = re.compile(r"^(?:recipe|mistake)! ?[({]\s*(?://.*\s*)*(\w+)", re.MULTILINE)
FUNCTION = re.compile(r"\s*(?:pub\S* )?(?:const |async )*fn (\w+)")
IMPORT = re.compile(r"(?:pub\S* )?use ")
INHERENT_IMPL = re.compile(r"impl\b(?!.* for )")
# The first line of an item of a module, other than its attributes and comments.
ITEM = re.compile(r"(?!where\b)[a-z]")


@dataclass(frozen=True)
class Removal:
    """An item, or one name of an import, that was removed because of a compiler error."""

    place: str
    error: str
    # The path of the removed item within its test program, if it is a function or a story.
    path: str | None


def path_of(function: str, file: Path, folder: Path) -> str:
    """For example, `f` in FOLDER/a/b.rs is `a::b::f`, and in FOLDER/a/mod.rs it is `a::f`."""
    if file == folder:
        return function

    modules = list(file.relative_to(folder).with_suffix("").parts)
    if modules[-1] in ("main", "mod"):
        modules.pop()
    return "::".join([*modules, function])


def tests_in(folder: Path) -> set[str]:
    """The names of all tests and stories, as their test program reports them."""
    files = list(folder.rglob("*.rs")) if folder.is_dir() else [folder]

    tests = set()
    for file in files:
        source = file.read_text()
        for name in TEST.findall(source) + STORY.findall(source):
            tests.add(path_of(name, file, folder))
    return tests


def span_in(folder: Path, error: Any) -> Any:
    """The place of an error, or of the macro call that caused it. None if that is outside the folder."""
    span = next((span for span in error["spans"] if span["is_primary"]), None)
    while span and span["expansion"]:
        span = span["expansion"]["span"]

    if span and Path(span["file_name"]).is_relative_to(folder):
        return span
    return None


def start_of_item(lines: list[str], index: int) -> int:
    """The first line of the smallest item around a line that can be removed alone."""
    # an attribute, such as a derive, belongs to the item below it
    while lines[index].startswith("#["):
        index += 1

    start = index
    while not ITEM.match(lines[start].removeprefix(DISABLED)):
        start -= 1

    if INHERENT_IMPL.match(lines[start]):
        for method in range(index, start, -1):
            line = lines[method].removeprefix(DISABLED)
            is_nested = line.startswith(" " * 8)
            if FUNCTION.match(line) and not is_nested:
                return method

    return start


def remove_cause(error: Any, span: Any, folder: Path) -> Removal | None:
    """Removes what one error points at. Returns None if that is already gone."""
    file = Path(span["file_name"])
    lines = file.read_text().split("\n")
    index = span["line_start"] - 1
    start = start_of_item(lines, index)
    if lines[start].startswith(DISABLED):
        return None

    before = lines[index][: span["column_start"] - 1]
    after = lines[index][span["column_end"] - 1 :]
    is_imported_name = IMPORT.match(lines[start]) and after.startswith((",", "}"))
    named = FUNCTION.match(lines[start]) or STORY.match("\n".join(lines[start:]))

    if is_imported_name:
        # `use a::{Gone, Kept};` becomes `use a::{{}, Kept};`
        lines[index] = before + "{}" + after
    else:
        lines[start] = DISABLED + lines[start]
    file.write_text("\n".join(lines))

    path = path_of(named[1], file, folder) if named else None
    return Removal(place=f"{file}:{start + 1}", error=error["rendered"], path=path)


def remove_causes(errors: list[Any], folder: Path) -> list[Removal]:
    """Removes the items at which the errors of one compilation point.

    The users of a removed helper fail in the next compilation, and are removed then.
    """
    located = [(span, error) for error in errors if (span := span_in(folder, error))]
    # from right to left, so that an edit does not move the columns of the next
    located.sort(key=lambda pair: -pair[0]["column_start"])

    removals = [remove_cause(error, span, folder) for span, error in located]
    return [removal for removal in removals if removal]
