"""Code that uses libraries keeps its process; code that changes them does not."""

import psutil
import pytest

from tests.mapreduce.executor.warm.notebook import Notebook

USES = """
import collections, copy, datetime, hashlib, heapq, io, json, logging, math, random, re, time
from pathlib import Path
from typing import Optional, Tuple
from mapreduce import context
import numpy as np, pandas as pd, pyarrow.compute as pc

class Point:
    def __init__(self):
        self.name = self.path = 1

def act():
    Point().label = Optional[Tuple[int]], Tuple
    logging.getLogger("a").info(re.sub("a", "b", json.dumps(Point().name)))
    random.seed(1); np.random.seed(1); os.environ["A"] = "b"
    counts = collections.Counter(); counts.update("ab"); [].append(hashlib.md5(b"").digest())
    heapq.heappush([], math.floor(1)); json.dump(copy.deepcopy([]), io.StringIO()); time.sleep(0)
    print(re.escape("a"), file=sys.stderr); np.save(io.BytesIO(), 1); logging.info("a")
    Path("b").write_text("a"); os.remove("b"); context().count("a")
    frame = pd.DataFrame({"a": np.arange(3)}).set_index("a").reset_index()
    frame["b"] = pd.to_datetime([datetime.date.today()] * 3)
    return math.sqrt(pc.sum([1]).as_py()), time.time(), Path("a").exists(), os.path.join("a")

def never_called():
    np.seterr(all="raise")
"""
LIBRARY = """
import sys
class Options:
    level, words = 0, set()
class set_mode:
    def __init__(self, level): Options.level = level
class Module(type(sys)):
    fast = property(fset=lambda _, level: set_mode(level))
sys.modules[__name__].__class__ = Module
options, KNOWN = Options(), {}
def load(name="", **given):
    if name in KNOWN:
        given["name"] = name
    return Options()
def note(name):
    known = KNOWN
    known[name] = 1
def note_inside(name):
    inner = KNOWN.get('inner', {})
    inner[name] = 1
"""


@pytest.mark.parametrize("is_module", [False, True])
def test_the_usual_use_of_libraries_keeps_the_process(notebook: Notebook, is_module: bool) -> None:
    notebook.write(notebook.home / "uses.py", f"import os, sys{USES}")
    notebook.cell("from uses import act" if is_module else USES)
    assert notebook.run("act()")[0] == notebook.run("act()")[0]


def test_a_library_keeps_the_variables_that_it_has_set_when_it_was_imported(
    notebook: Notebook,
) -> None:
    notebook.install("library", "import os; os.environ['OF_LIBRARY'] = '1'")
    notebook.write(notebook.home / "own.py", "import os, library; os.environ['OWN'] = '2'")
    notebook.cell("import own; del os.environ['OF_LIBRARY'], os.environ['OWN']")
    ask = "own.__name__, os.environ['OF_LIBRARY']"
    process, value = notebook.run(ask)
    assert notebook.run(ask) == (process, value)
    assert notebook.run("'OWN' in os.environ") == (process, False)


def test_but_not_those_that_it_has_removed_again(notebook: Notebook) -> None:
    text = "import os; os.environ['BRIEF'] = '1'; del os.environ['BRIEF']"
    notebook.install("library", text)
    notebook.cell("def ask(): import library; return 'BRIEF' in os.environ")
    process, _ = notebook.run("ask()")
    assert notebook.run("ask()") == (process, False)


@pytest.mark.parametrize(
    "statement",
    [
        "import json; json.JSONEncoder.default = str",
        "import string as s; setattr(s, 'digits', '')",
        "from mimetypes import types_map; types_map['.a'] = 'b'",
        "import site; site.removeduppaths()",
        "import site as s; (s\n.addsitedir(max('a', 'b') if s else '', set()))",
        "from site import removeduppaths; removeduppaths(*[])",
        "import threading; return threading.stack_size(1 << 20)",
        "import gettext; return gettext.textdomain('own')",
        "import calendar; getattr(calendar, 'setfirstweekday')(6)",
        "import site; getattr(site, 'abs_paths', int)()",
        "import site; return site.abs_paths()",
        "from collections.abc import Sequence; Sequence.register(set)",
        "import contextlib; contextlib.nullcontext().__enter__()",
        "import library; library.options.level += 1",
        "import library; library.load().words.add('a')",
        "import library; library.load().words |= {'a'}",
        "import library; library.set_mode(1)",
        "import library; library.fast = True",
        "import library; library.note('a')",
        "import library; library.note_inside('a')",
        pytest.param("import cv2, numpy; cv2.randu(numpy.zeros(1), 0, 1)", marks=pytest.mark.slow),
        "import fsspec; fsspec.filesystem('memory').pipe('a', b'')",
    ],
)
def test_a_change_by_a_module_of_the_user_ends_it(notebook: Notebook, statement: str) -> None:
    notebook.install("library", LIBRARY)
    text = f"def inner(): {statement}\ndef act(): inner()"
    notebook.write(notebook.home / "changes.py", text)
    notebook.cell("from changes import act")
    assert not psutil.pid_exists(notebook.run("act()")[0])


def test_a_function_that_only_reads_a_table_of_its_library_keeps_it(notebook: Notebook) -> None:
    notebook.install("library", LIBRARY)
    notebook.cell("from library import load")
    assert notebook.run("len(load().words)") == notebook.run("0")
