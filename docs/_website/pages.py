"""Collects the site's files, and rewrites the links between them.

A code host such as GitHub shows a folder's README.md, and any source file that a page links to. To
make the same links work on the site, README.md becomes index.md, and a page is generated for each
linked file or folder.
"""

import posixpath
import re
from collections.abc import Iterable, Mapping
from pathlib import Path

from pygments.lexers import find_lexer_class_for_filename

PATTERNS = ("*.md", "benchmarks/**/*.md", "docs/**/*.md", "examples/**/*.md")
PICTURES = (".jpg", ".png", ".svg")

_CODE_OR_LINK = re.compile(
    r"(?ms)^ *```.*?^ *```|`[^`]+`|(?<=\]\()(?!\w+:)(?P<target>[^)#\s]+)(?=(?:#[^)\s]*)?\))"
)


def read(root: Path) -> dict[str, str]:
    """Return the text of each Markdown page in a checkout, by relative path."""
    paths = sorted(path for pattern in PATTERNS for path in root.glob(pattern))
    return {path.relative_to(root).as_posix(): path.read_text("utf-8") for path in paths}


def linked_from(page: str, text: str) -> list[str]:
    """Return the files and folders that a page links to, in order of appearance."""
    targets = [found["target"] for found in _CODE_OR_LINK.finditer(text) if found["target"]]
    return [_resolved(page, target) for target in targets]


def name_on_site(page: str) -> str:
    return re.sub(r"(?<![^/])README\.md$", "index.md", page)


def for_sphinx(
    root: Path, pages: Mapping[str, str], sources: Iterable[str] = ()
) -> dict[str, bytes]:
    """Return the contents of the pages, their link targets and `sources`, by name on the site.

    A dead link is left unchanged, so that Sphinx reports it with its line number.
    """
    files: dict[str, bytes] = {}
    names = {page: name_on_site(page) for page in pages}
    linked = {name for page, text in pages.items() for name in linked_from(page, text)}
    for name in linked.union(sources) - set(pages):
        if (readme := f"{name}/README.md") in pages:
            names[name] = name_on_site(readme)
        elif name.endswith(PICTURES) and (root / name).exists():
            files[name] = (root / name).read_bytes()
        elif (root / name).exists():
            names[name] = f"{name}.md"
            files[names[name]] = _listing(root, name).encode()
    for page, text in pages.items():
        files[names[page]] = _relinked(page, text, names).encode()
    return files


def _resolved(page: str, target: str) -> str:
    return posixpath.normpath(posixpath.join(posixpath.dirname(page), target))


def _relinked(page: str, text: str, names: Mapping[str, str]) -> str:
    def replacement(found: re.Match[str]) -> str:
        name = found["target"] and names.get(_resolved(page, found["target"]))
        return f"/{name}" if name else found[0]

    return _CODE_OR_LINK.sub(replacement, text)


def _listing(root: Path, name: str) -> str:
    """Return a page that shows a file or a folder's files, hidden from the sidebar and search."""
    path = root / name
    parts = ["---\norphan: true\nnosearch: true\n---", f"# `{name}`"]
    if path.is_file():
        parts.append(_code_block(path))
    else:
        for file in sorted(filter(Path.is_file, path.iterdir())):
            parts += [f"## `{file.name}`", _code_block(file)]
    return "\n\n".join(parts) + "\n"


def _code_block(path: Path) -> str:
    text = path.read_text("utf-8").rstrip()
    lexer = find_lexer_class_for_filename(path.name)
    fence = "```" + max(re.findall("`+", text), key=len, default="")
    return f"{fence}{lexer.aliases[0] if lexer else 'text'}\n{text}\n{fence}"
