"""Checks the rendered API reference: its links, the paths in its examples, and its feature badges.

rustdoc checks that a link names an item. It checks neither a link to a file nor the heading after a `#`, and a doctest
compiles even if a reader cannot paste it.
"""

import html
import re
import sys
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from urllib.parse import unquote, urlsplit

FACADE = "kafka_troupe"
INNER_CRATES = ("kafka_troupe_actors", "kafka_troupe_proto")

# The feature that each of these pages must name.
BADGES = {
    "avro/index.html": "avro",
    "decoder/struct.Json.html": "json",
    "metrics/index.html": "metrics",
    "schema_registry/index.html": "registry",
    "testkit/index.html": "testkit",
    "web/fn.router.html": "axum",
    "web/fn.scope.html": "web",
}

# The names of other projects in doc comments. They get no link, because their crates are not documented.
FOREIGN_NAMES = ("Bytes", "MailboxError", "Router")

# From here on, a page repeats the documentation of other crates' traits.
FOREIGN_PART = re.compile(r'<h2 id="(trait|synthetic|blanket)-implementations"')


@cache
def text_of(page: Path) -> str:
    return page.read_text(encoding="utf-8")


def own_part(page: Path) -> str:
    return FOREIGN_PART.split(text_of(page), maxsplit=1)[0]


def redirect_of(page: Path) -> Path | None:
    """The page to which this one forwards, as rustdoc's pages at the private path of a re-exported item do."""
    redirect = re.search(r'<meta http-equiv="refresh" content="0;URL=([^"]*)"', text_of(page))
    return (page.parent / redirect[1]).resolve() if redirect else None


def has_anchor(page: Path, anchor: str) -> bool:
    is_line_range = page.name.endswith(".rs.html")
    return is_line_range or f'id="{anchor}"' in text_of(redirect_of(page) or page)


def links(page: Path) -> list[str]:
    """The links in the page's own part, and those to a type or a trait in any signature."""
    own = re.findall(r'<(?:a|img) [^>]*?(?:href|src)="([^"]*)"', own_part(page))
    in_signatures = re.findall(r'<a class="(?:struct|enum|trait|type)" href="([^"]*)"', text_of(page))
    return own + in_signatures


def dead_links(page: Path) -> Iterator[str]:
    for link in links(page):
        url = urlsplit(html.unescape(link))
        if url.scheme in ("http", "https", "data"):
            continue

        target = (page.parent / unquote(url.path)).resolve() if url.path else page
        if url.scheme or not target.is_file():
            yield f"the link {link} leads to no file"
        elif url.fragment and not has_anchor(target, url.fragment):
            yield f"the link {link} leads to no heading"


def unexported_targets(page: Path) -> Iterator[str]:
    """The links of a facade's page to items that the facade does not export."""
    for link in links(page):
        folders = urlsplit(link).path.split("/")
        if "src" not in folders and any(crate in folders for crate in INNER_CRATES):
            yield f"the link {link} leads into an inner crate; export the item, or hide what names it"

    # rustdoc leaves a link to a private or hidden item in its brackets
    for name in re.findall(r"\[<code>([^<]*)</code>\]", own_part(page)):
        if not name.startswith(FOREIGN_NAMES):
            yield f"the link to {name} leads to an item that the reference does not show"


def examples(page: Path) -> Iterator[str]:
    """The visible code of each example."""
    for block in re.findall(
        r'<pre class="rust rust-example-rendered">(.*?)</pre>', own_part(page), re.DOTALL
    ):
        yield html.unescape(re.sub(r"<[^>]*>", "", block))


def paths_in(code: str) -> Iterator[list[str]]:
    """The segments of each path into the facade. `kafka_troupe::{A, b::C}` has the paths `A` and `b::C`."""
    # a path that begins a string is the target of a log line or a span
    for prefix, group in re.findall(rf"(?<!\")\b{FACADE}((?:::\w+)*)(?:::\{{([^{{}}]*)\}})?", code):
        for member in group.split(","):
            name = member.split(" as ")[0].strip()
            yield [segment for segment in f"{prefix}::{name}".split("::") if segment not in ("", "self")]


def is_documented(module: Path, path: list[str]) -> bool:
    """Whether a reader finds the item at this path, starting from the module's page."""
    if not path:
        return True

    name, *rest = path
    if (module / name / "index.html").is_file():
        return is_documented(module / name, rest)

    return any(module.glob(f"*.{name}.html")) or f'id="reexport.{name}"' in text_of(module / "index.html")


def wrong_paths(page: Path, facade: Path) -> Iterator[str]:
    for code in examples(page):
        for crate in INNER_CRATES:
            if crate in code:
                yield f"an example names {crate}, on which no application depends"

        for path in paths_in(code):
            if not is_documented(facade, path):
                yield f"an example names {FACADE}::{'::'.join(path)}, which the reference does not show"


def problems(doc: Path) -> Iterator[str]:
    facade = doc / FACADE

    for crate in (FACADE, *INNER_CRATES):
        for page in sorted((doc / crate).rglob("*.html")):
            if redirect_of(page):
                continue

            unexported = unexported_targets(page) if crate == FACADE else ()
            for problem in (*dead_links(page), *unexported, *wrong_paths(page, facade)):
                yield f"{page.relative_to(doc)}: {problem}"

    for name, feature in BADGES.items():
        if not re.search(rf'class="stab portability">[^\n]*?<code>{feature}</code>', text_of(facade / name)):
            yield f"{FACADE}/{name}: no badge names the feature {feature}"


def main() -> int:
    found = list(dict.fromkeys(problems(Path(sys.argv[1]))))
    for problem in found:
        print(problem, file=sys.stderr)

    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main())
