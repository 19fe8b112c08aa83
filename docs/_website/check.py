"""Checks the links and reference pages of the built site. Reading the HTML covers the theme too."""

import json
import posixpath
import re
from collections.abc import Iterator, Mapping
from html.parser import HTMLParser
from pathlib import Path
from urllib.parse import unquote, urlsplit

from docs._website import api, commands


class Page(HTMLParser):
    """An HTML page's anchors, link targets and the resources that a browser loads for it."""

    def __init__(self, html: str) -> None:
        super().__init__()
        self.anchors: set[str] = set()
        self.links: set[str] = set()
        self.loads: set[str] = set()
        self.feed(html)

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        for name, value in attrs:
            if name == "id" and value:
                self.anchors.add(value)
            elif name in ("href", "src") and value:
                (self.links if tag == "a" else self.loads).add(value)


def problems(site: Path) -> list[str]:
    pages = {
        path.relative_to(site).as_posix(): Page(path.read_text("utf-8"))
        for path in sorted(site.rglob("*.html"))
    }
    return [*bad_addresses(site, pages), *wrong_in_references(site, pages)]


def bad_addresses(site: Path, pages: Mapping[str, Page]) -> Iterator[str]:
    """Yield a message for each dead link, and for each resource loaded from another host.

    Internal addresses must be relative, so that the site works in any folder.
    """
    files = {path.relative_to(site).as_posix() for path in site.rglob("*")}
    for name, page in pages.items():
        for address in sorted(page.links | page.loads):
            parts = urlsplit(address)
            if parts.scheme or parts.netloc:
                if address in page.loads:
                    yield f"{name} loads {address} from another host"
                continue
            path = posixpath.join(posixpath.dirname(name), unquote(parts.path))
            target = posixpath.normpath(path) if parts.path else name
            anchor = unquote(parts.fragment)
            if target not in files or (
                anchor and target in pages and anchor not in pages[target].anchors
            ):
                yield f"{name} has a dead link to {address}"


def wrong_in_references(site: Path, pages: Mapping[str, Page]) -> Iterator[str]:
    """Report commands and public names missing from the reference or the search index.

    Private names that appear in the reference are reported too.
    """
    anchors = {name: name for name in api.public_names()} | {
        name: name.replace(" ", "-")
        for program in commands.PROGRAMS
        for name in map(commands.name_of, commands.contexts(program))
    }
    shown = {
        anchor
        for name, page in pages.items()
        if name.startswith(("docs/reference/api/", "docs/reference/commands/"))
        for anchor in page.anchors
    }
    searchable = _searchable(site / "searchindex.js")
    for name, anchor in anchors.items():
        if anchor not in shown:
            yield f"the reference lacks `{name}`"
        if name not in searchable:
            yield f"the search does not find `{name}`"
    for anchor in sorted(shown - set(anchors)):
        if anchor.startswith(("dynamo.", "mapreduce.")):
            yield f"the reference shows `{anchor}`, which is not public"


def _searchable(script: Path) -> set[str]:
    """Return the headings and Python names in Sphinx's search index."""
    call = script.exists() and re.fullmatch(r"Search\.setIndex\((.*)\)", script.read_text("utf-8"))
    if not call:
        return set()
    index = json.loads(call[1])
    names = {f"{parent}.{row[-1]}" for parent, rows in index["objects"].items() for row in rows}
    return names | set(index["alltitles"])
