"""No source file uses a lookup that takes an error for a missing file, unless that is harmless.

The replacements are in `dynamo.system.lookup` and `mapreduce.data.remote.lookups`.
"""

import ast
import re

import pytest

from tests.support.paths import ROOT

HIDING = re.compile(
    r"""
    (?!lookups?\.|entry\.|member\.).*\.(exists|is_file|is_dir|is_symlink|is_fifo)\(\)
    | Path\.(exists|is_file|is_dir|is_symlink|is_fifo)
    | os\.path\.(exists|lexists|isfile|isdir|islink)
    | (self\._)?fs\.(exists|isfile|isdir)
    """,
    re.VERBOSE,
)
"""Matches the lookups of pathlib, os.path and fsspec that return False after an error.

By convention, `entry` is an `os.DirEntry`, which raises, and `member` belongs to an archive.
"""

HARMLESS = {
    "cli/dynamo.py": "tells paths from keys and values; reading the file reports any error",
    "cli/store/file_commands.py": "uses dynamo://, whose lookups raise",
    "mapreduce/cluster/allocation/rendezvous.py": "polls until a file appears",
    "mapreduce/data/locations.py": "prefers a local file that is named like a URL or a key",
    "mapreduce/engine/processes/killing.py": "looks at /proc",
    "mapreduce/engine/processes/sandbox.py": "looks at /proc and the system's folders",
    "mapreduce/engine/processes/scratch.py": "checks whether its own folder is left over",
    "mapreduce/executor/process.py": "replaces a process whose folders are gone",
    "mapreduce/features/environments/installers.py": "looks for the settings of pip and uv",
    "mapreduce/engine/usercode/fingerprints/named.py": "guesses which strings are paths",
}
"""The files in which the answer does not decide what is read, kept or deleted, and why not."""


def hiding_lookups(source):
    nodes = (
        node for node in ast.walk(ast.parse(source)) if isinstance(node, ast.Attribute | ast.Call)
    )
    names = "exists", "lexists", "is"
    for node in nodes:
        attribute = node.func if isinstance(node, ast.Call) else node
        is_candidate = isinstance(attribute, ast.Attribute) and attribute.attr.startswith(names)
        if is_candidate and HIDING.fullmatch(text := ast.unparse(node)):
            yield f"line {node.lineno}: {text}"


def test_source_uses_no_lookup_that_hides_errors():
    paths = (path for top in ("cli", "dynamo", "mapreduce") for path in (ROOT / top).rglob("*.py"))
    sources = {str(path.relative_to(ROOT)): path.read_text("utf-8") for path in paths}
    uses = {
        name: lookups
        for name, source in sources.items()
        if re.search(r"exists|\.is_?(file|dir|symlink|link|fifo)", source)
        and (lookups := list(hiding_lookups(source)))
    }
    assert {name: uses[name] for name in uses.keys() - HARMLESS.keys()} == {}
    assert HARMLESS.keys() - uses.keys() == set(), "remove these files from HARMLESS"


@pytest.mark.parametrize(
    ("source", "is_hiding"),
    [
        ("(folder / name).exists()", True),
        ("filter(Path.is_file, paths)", True),
        ("os.path.isdir(path)", True),
        ("self._fs.isfile(path)", True),
        ("lookup.exists(folder / name)", False),
        ("output.exists(SUCCESS)", False),
    ],
)
def test_check_tells_hiding_lookups_from_others(source, is_hiding):
    assert any(hiding_lookups(source)) == is_hiding
