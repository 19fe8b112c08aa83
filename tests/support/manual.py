"""List the repository's files, and read the manual's Markdown pages."""

import functools
import os
import re
from pathlib import Path

from tests.support.paths import ROOT

FOLDERS = ("benchmarks", "cli", "docs", "dynamo", "examples", "mapreduce", "tests")
FILES = sorted(
    [path for path in ROOT.iterdir() if path.is_file()]
    + [
        Path(parent, name)
        for folder in (*FOLDERS, ".ci")
        for parent, _, names in os.walk(ROOT / folder)  # os.walk does not follow symlinks
        for name in names
        if "__pycache__" not in parent and not Path(parent, name).is_symlink()
    ]
)
SOURCES = [
    path
    for path in FILES
    if path.suffix == ".py" and path.relative_to(ROOT).parts[0] in ("cli", "dynamo", "mapreduce")
]


@functools.cache
def text_of(path: Path) -> str:
    return path.read_text("utf-8")


def prose(page: Path) -> str:
    """Return a page's text without its code blocks."""
    return re.sub(r"(?ms)^ *```.*?^ *```", "", text_of(page))


def anchor_of(heading: str) -> str:
    """The anchor that GitHub gives a heading."""
    shown = re.sub(r"\]\(.*?\)", "", heading)
    return re.sub(r"[^\w\- ]", "", shown.lower()).replace(" ", "-")
