"""What a source file needs of the modules beside it: as Python would find them, without running."""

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
        ("import bare, bare.none", set()),  # a folder of that name is no module
        ("import pytest.part", set()),  # an installed package comes before such a folder
        ("import statistics", {"statistics.py"}),  # Python's own module comes after a file
        ("import statistics as s\ns.mean(s.__name__)", {"statistics.py"}),
        ("from statistics import mean, median", set()),  # unless that is plainly meant
        ("def map():\n    import statistics as s\n    s.median([])", set()),
        ("import queue\nqueue.Queue()", {"queue.py", "later.py"}),
        ("import random", set()),
        ("import broken", {"broken.py"}),
        ("import sys, os, mapreduce", set()),  # these can't be others
        ("import back", {"back.py", "job.py"}),
        ("import job", set()),  # itself: who writes that means another
        ("import json, click, nowhere.part", set()),
        ("from . import plain", set()),  # a program is in no package
        ("import compiled", {"compiled.so"}),
    ],
)
def test_the_modules_that_are_found(folder: Path, source: str, needed: set[str]) -> None:
    found = modules_beside(source.encode(), folder / "job.py")
    assert {path.name for path in found} == needed
    assert all(path.parent == folder for path in found)


def test_a_link_to_a_source_file_finds_what_is_beside_the_file(folder: Path) -> None:
    link = folder / "bare" / "link.py"
    link.symlink_to(folder / "job.py")
    assert modules_beside(b"import later", link) == [folder / "later.py"]


def test_python_finds_the_same(folder: Path) -> None:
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
