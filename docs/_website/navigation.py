"""Builds the sidebar from the manual's index, docs/README.md.

Each list in the index becomes a group, and each list item an entry. A page that the index omits
is placed below the first entry in the same folder that links to it. Sphinx warns about any page
that is left over.
"""

import posixpath
import re
from collections.abc import Iterable, Mapping

from docs._website.pages import linked_from, name_on_site

FRONT_PAGE = "README.md"
INDEX = "docs/README.md"


def groups(index: str) -> dict[str, dict[str, str]]:
    """Return the pages and their titles for each section or subsection that lists pages."""
    found = {}
    section = ""
    for level, heading, text in re.findall(r"(?ms)^(###?) (.*?)$(.*?)(?=^###? |\Z)", index):
        if level == "##":
            section = heading
        caption = section if level == "##" else f"{section} · {heading}"
        if items := re.findall(r"(?m)^- (\[(.*?)\]\(.*?\))", text):
            found[caption] = {linked_from(INDEX, link)[0]: title for link, title in items}
    return found


def toctrees(pages: Mapping[str, str]) -> dict[str, str]:
    """Return the toctree directives to append to each page, so that Sphinx builds the sidebar."""
    appended = {FRONT_PAGE: toctree([f"Contents <{_document(INDEX)}>"])}
    entries: list[str] = []
    for heading, titles in groups(pages[INDEX]).items():
        lines = [f"{title} <{_document(page)}>" for page, title in titles.items()]
        appended[FRONT_PAGE] += toctree(lines, caption=heading)
        entries += titles

    unlisted = set(pages) - {FRONT_PAGE, INDEX, *entries}
    for entry in filter(pages.__contains__, entries):
        below = [
            page
            for page in dict.fromkeys(linked_from(entry, pages[entry]))
            if page in unlisted and posixpath.dirname(page) == posixpath.dirname(entry)
        ]
        if below:
            appended[entry] = toctree(map(_document, below))
            unlisted -= set(below)
    return appended


def toctree(entries: Iterable[str], caption: str = "") -> str:
    """Return a hidden toctree directive, whose entries appear only in the sidebar."""
    options = [":hidden:", f":caption: {caption}"] if caption else [":hidden:"]
    return "\n".join(["", "```{toctree}", *options, "", *entries, "```", ""])


def _document(page: str) -> str:
    return "/" + name_on_site(page).removesuffix(".md")
