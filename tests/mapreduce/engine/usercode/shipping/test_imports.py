"""Tests of finding the sibling modules that a source file imports, without running the file."""

import subprocess
import sys
from pathlib import Path

import pytest

from mapreduce.engine.usercode.shipping.imports import modules_beside

FILES = {
    "plain.py": "import deeper, json\n",
    "deeper.py": "from plain import *\n",
    "later.py": "",
    "job.py": "",
    "back.py": "import job",
    "package/__init__.py": "",
    "package/part.py": "from . import other\nfrom .inner.most import x\nfrom ... import beyond\n",
    "package/other.py": "import by_other\n",
    "package/inner/most.py": "import by_most\n",
    "package/unused.py": "import by_unused\n",
    "by_other.py": "",
    "by_most.py": "",
    "by_unused.py": "",
    "bare/part.py": "",
    "bare/deep/part.py": "",
    "pytest/notes.txt": "",
    "pytest/part.py": "",
    "statistics.py": "def mean(line): return line\n",
    "queue.py": "from later import *\n",
    "random.py": "import plain (",
    "broken.py": "import plain (\n",
    "sys.py": "",
    "os.py": "",
    "mapreduce.py": "",
    "compiled.so": "",
}


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    for name, text in FILES.items():
        path = tmp_path / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
    return tmp_path


@pytest.mark.parametrize(
    ("source", "needed"),
    [
        ("import plain", {"plain.py", "deeper.py"}),
        ("from later import x as y", {"later.py"}),
        ("def map():\n    try:\n        import later\n    except ImportError: ...", {"later.py"}),
        ("import package", {"package"}),
        ("import package.part as p", {"package", "by_other.py", "by_most.py"}),
        ("from package import part", {"package", "by_other.py", "by_most.py"}),
        ("from package import unknown", {"package"}),
        ("import bare.deep.part", {"bare"}),
        ("from bare import part", {"bare"}),
        ("import bare, bare.none", set()),  # A folder alone is not a module.
        # An installed package takes precedence over a folder without `__init__.py`.
        ("import pytest.part", set()),
        ("import statistics", {"statistics.py"}),  # A sibling file shadows the standard library.
        ("import statistics as s\ns.mean(s.__name__)", {"statistics.py"}),
        # The sibling file has no `median`, so the standard library's module must be meant.
        ("from statistics import mean, median", set()),
        ("def map():\n    import statistics as s\n    s.median([])", set()),
        ("import queue\nqueue.Queue()", {"queue.py", "later.py"}),
        ("import random", set()),
        ("import broken", {"broken.py"}),
        ("import sys, os, mapreduce", set()),  # Sibling files cannot shadow these modules.
        ("import back", {"back.py", "job.py"}),
        ("import job", set()),  # A file that imports its own name means a different module.
        ("import json, click, nowhere.part", set()),
        ("from . import plain", set()),  # Relative imports do not work in a script.
        ("import compiled", {"compiled.so"}),
    ],
)
def test_imported_sibling_modules_are_found(folder: Path, source: str, needed: set[str]) -> None:
    found = modules_beside(source.encode(), folder / "job.py")
    assert {path.name for path in found} == needed
    assert all(path.parent == folder for path in found)


def test_sibling_modules_of_a_symlink_are_found_beside_its_target(folder: Path) -> None:
    link = folder / "bare" / "link.py"
    link.symlink_to(folder / "job.py")
    assert modules_beside(b"import later", link) == [folder / "later.py"]


def test_sibling_module_lookup_agrees_with_pythons_import_system(folder: Path) -> None:
    names = ["plain", "package.part", "bare.part", "statistics", "os", "json"]
    script = folder / "script.py"
    script.write_text(
        f"import sys\nfrom importlib.util import find_spec\nfor name in {names}:\n"
        "    print(find_spec(name).origin.startswith(sys.path[0]))\n"
    )
    (folder / "package" / "part.py").write_text("")
    told = subprocess.run([sys.executable, script], capture_output=True, text=True, check=True)
    ours = [bool(modules_beside(f"import {name}".encode(), script)) for name in names]
    assert [line == "True" for line in told.stdout.split()] == ours
