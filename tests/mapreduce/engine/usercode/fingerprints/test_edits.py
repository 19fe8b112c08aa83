"""Which edits change the fingerprint of map tasks, and how the change is explained.

In each case `«old|new»` marks the edit. The mapper calls `f(value)`, and the reducer `g(values)`.
"""

import re
import textwrap
from collections.abc import Mapping
from pathlib import Path

import pytest

from mapreduce.engine.usercode.fingerprints.prints import CodePrint, StepPrints
from tests.mapreduce.engine.usercode.fingerprints.taking import source_fingerprints

JOB = """
import mapreduce
def f(x): return x
def g(values): return sum(values)
{}
class MyMapper(mapreduce.Mapper):
    def map(self, key, value):
        yield f(value), 1
class MyReducer(mapreduce.Reducer):
    def reduce(self, key, values):
        yield key, g(values)
"""
Case = str | Mapping[str, str]
"""A test case: either lines for job.py, or a mapping from file names to their contents."""


def fingerprints_of(folder: Path, case: Case, version: int = 1) -> StepPrints:
    files = {"job.py": case} if isinstance(case, str) else dict(case)
    files["job.py"] = JOB.format(textwrap.dedent(files["job.py"]))
    edit = re.compile(r"«(.*?)\|(.*?)»", re.DOTALL)
    chosen = {name: edit.sub(lambda match: match[version], text) for name, text in files.items()}
    return source_fingerprints(folder / str(version), chosen)[0]


def before_and_after(folder: Path, case: Case) -> tuple[CodePrint, CodePrint]:
    old, new = (fingerprints_of(folder, case, version).maps[0] for version in (1, 2))
    assert (old.never, new.never) == ("", "")
    return old, new


TEXT = "def tokenize(x): return x.«lower|upper»()\ndef other(): ..."
DETECTED_EDITS: Mapping[str, tuple[str, Case]] = {
    "type of a constant": ("`f`", "def f(x): return x * «1|1.0»"),
    "sign of zero": ("`N`", "N = «0.0|-0.0»\ndef f(x): return N"),
    "recursion": ("`h`", "def h(x): return f(x) + «1|2»\ndef f(x): return h(x)"),
    "keyword default": ("`f`", "def f(x, *, n=«1|2»): return n"),
    "attribute of a function": ("`f`", "def h(f): f.n = «1|2»; return f\n@h\ndef f(x): ..."),
    "docstring": ("`f`", "def f(x):\n '«a|b»'\n return f.__doc__"),
    "second closure": (
        "`m.<lambda>` in job.py (number 2)",
        "def m(n): return lambda: n\na, b = m(1), m(«2|3»)\ndef f(x): return a() - b()",
    ),
    "swapped names": (
        "`a`",
        "def p(): return 1\ndef q(): return 2\n«a, b|b, a» = p, q\ndef f(x): return a() - b()",
    ),
    "shadowed builtin": ("`len`", "«|len = max»\ndef f(x): return len(x)"),
    "order of a dict": ("`D`", "D = dict.fromkeys(«'ab'|'ba'»)\ndef f(x): return list(D)"),
    "one list or two": ("`B`", "A = []\nB = «A|[]»\ndef f(x): return A, B"),
    "one row or many": ("`A`", "A = «[[0]] * 99|[[0] for _ in range(99)]»\ndef f(x): return A"),
    "large dict": (
        "`D`",
        "D = {str(n): [n, (n == 77) * «1|2»] for n in range(999)}\ndef f(x): return D",
    ),
    "function in a large list": ("`h`", "def h(): «1|2»+x\nL = [0] * 99 + [h]\nf = lambda x: L"),
    "type of an array": ("`A`", "import numpy\nA = numpy.zeros(4, '«i|f»4')\nf = lambda x: A"),
    "pattern": ("`R`", "import re\nR = re.compile('a', «re.I|re.M»)\ndef f(x): return R"),
    "method of a pattern": ("`f`", "import re\nf = re.compile('«a|b»').findall"),
    "function of a library": ("`f`", "from math import «floor|ceil» as f"),
    "module of a library": ("`m`", "import «math|cmath» as m\ndef f(x): return m.sqrt(x)"),
    "stream": ("`out`", "from sys import «stdout|stderr» as out\ndef f(x): return out"),
    "decorator": (
        "`d.<lambda>`",
        "def d(h): return lambda x: h(x) + «1|2»\n@d\ndef f(x): return x",
    ),
    "cached function": ("`f`", "import functools\n@functools.cache\ndef f(x): return «1|2»"),
    "context manager": (
        "`h`",
        "import contextlib\n@contextlib.contextmanager\ndef h(): yield «1|2»\nf = lambda x: h()",
    ),
    "single dispatch": (
        "`_`",
        "import functools\n@functools.singledispatch\ndef f(x): ...\n"
        "@f.register\ndef _(x: str): return «1|2»",
    ),
    "base class": ("`A.m`", "class A:\n def m(s): return «1|2»\nclass f(A): ..."),
    "order of bases": ("`f`", "class A: n = 1\nclass B: n = 2\nclass f(«A, B|B, A»): ..."),
    "metaclass": ("`M.__call__`", "class M(type):\n def __call__(c): «1|2»+c\nf = M('f', (), {})"),
    "property": ("`f.p`", "class f:\n @property\n def p(s): return «1|2»"),
    "class method": ("`f.p`", "class f:\n @classmethod\n def p(s): return «1|2»"),
    "static method": ("`f.p`", "class f:\n @staticmethod\n def p(): return «1|2»"),
    "named tuple": ("`f`", "import collections\nf = collections.namedtuple('f', '«a b|b a»')"),
    "instance": ("`o`", "class C:\n def __init__(s, n): s.n = n\no = C(«1|2»)\nf = lambda x: o"),
    "slots": (
        "`o`",
        "class C:\n __slots__ = 'n'\n def __init__(s): s.n = N\nN = 1\no = C()\nN = 2\n"
        "«|o = C()»\nf = lambda x: o",
    ),
    "attribute that a pickle leaves out": (
        "`o`",
        "class C:\n def __init__(s, n): s.n = n\n def __getstate__(s): return {}\n"
        "o = C(«1|2»)\nf = lambda x: o",
    ),
    "bound method": ("`f`", "class C(list):\n def m(s, x): return s\nf = C([«1|2»]).m"),
    "objects in a set": (
        "`S`",
        "class C:\n def __init__(s, n): s.n = n\nS = {C(0), C(«1|2»)}\nf = lambda x: S",
    ),
    "own generator": ("`R`", "import random\nR = random.Random(«1|2»)\nf = lambda x: R.random()"),
    "number drawn at the top": ("the seed", "import random\nSALT = «1|random.random()»"),
    "name of a module that is bound anew": (
        "`h` in text.py",
        {
            "job.py": "import text\nf = lambda x: text.h(x)",
            "text.py": "from json import «loads|dumps» as h",
        },
    ),
    "module as an argument": (
        "`tokenize` in text.py",
        {"job.py": "import text\nh = lambda m: m.tokenize\nf = lambda x: h(text)", "text.py": TEXT},
    ),
    "plug-in that a function imports": (
        "plugin.py changed",
        {
            "job.py": "from known import ALL\ndef h():\n import plugin\n"
            "load = lambda: h()\nf = lambda x: (ALL, load())",
            "known.py": "ALL = []",
            "plugin.py": "from known import ALL\n@ALL.append\ndef p(): return «1|2»",
        },
    ),
    "data file of a package": (
        "the file pack/stop.txt",
        {"job.py": "import pack", "pack/__init__.py": "", "pack/stop.txt": "«a|b»"},
    ),
    "getattr": (
        "`tokenize` in text.py",
        {"job.py": "import text\ndef f(x): return getattr(text, x)", "text.py": TEXT},
    ),
    "getattr in another module": (
        "`tokenize` in text.py",
        {
            "job.py": "import text, tool\ndef f(x): return tool.get(text, x)",
            "tool.py": "def get(module, name): return getattr(module, name)",
            "text.py": TEXT,
        },
    ),
    "globals": ("`h`", "def h(): return «1|2»\ndef f(x): return globals()[x]"),
    "eval": ("`N`", "N = «1|2»\ndef f(x): return eval(x)"),
    "eval as a value": ("`N`", "N = «1|2»\nh = eval\ndef f(x): return h(x)"),
    "class in a pickle": (
        "`C.m`",
        "import pickle\nclass C:\n m = lambda s: 1\n def m(s): «1|2»+s\nf = pickle.loads",
    ),
    "setting in a module that is only imported": (
        "`os.environ[",
        {"job.py": "import setup", "setup.py": "import os\nos.environ['TZ'] = '«UTC|CET»'"},
    ),
    "function that a statement at the top calls": (
        "`configure` in setup.py",
        {
            "job.py": "import setup\nsetup.configure()",
            "setup.py": "import os\ndef configure(): os.environ['TZ'] = '«UTC|CET»'",
        },
    ),
    "setting of a library in an assignment": (
        "`ZONE`",
        "import os\nZONE = os.environ.setdefault('A_ZONE', '«UTC|CET»')",
    ),
    "file that is read at the top": (
        "`STOP`",
        {
            "job.py": "STOP = []\nwith open('stop') as file:\n for line in file: STOP.append(line)",
            "stop": "«a|b»",
        },
    ),
    "docstring of an imported module": (
        "the docstring of text.py",
        {"job.py": "import text\nf = lambda x: text.__doc__", "text.py": "'«a|b»'"},
    ),
    "docstring of a module that a function imports": (
        "text.py changed",
        {"job.py": "def f(x):\n import text\n return text.__doc__", "text.py": "'«a|b»'"},
    ),
    "name of a method": ("`f`", "def f(x): return x.«lower|upper»()"),
    "names of parameters": ("`h`", "def h(«a, b|b, a»): return «a|b»\nf = lambda x: h(a=1, b=2)"),
    "docstring that is set later": (
        "`f`",
        "def d(f): f.__doc__ = N; return f\nN = '«a|b»'\n@d\ndef f(x): ...",
    ),
    "annotation": ("`f`", "def f(x: «int|str»): ..."),
    "annotation of a class": ("`f`", "class f: n: «int|str»"),
    "class of an object": ("`f`", "from functools import *\nf = «classmethod|staticmethod»(len)"),
    "items of a deque": ("`D`", "from collections import *\nD = deque([«1|2»])\nf = lambda x: D"),
    "items of a defaultdict": (
        "`D`",
        "from collections import *\nD = defaultdict(int, a=«1|2»)\nf = lambda x: D",
    ),
    "path": ("`P`", "import pathlib\nP = pathlib.Path('«a|b»')\nf = lambda x: P"),
    "module in a list": (
        "`tokenize` in text.py",
        {
            "job.py": "import text\nL = [text]\nf = lambda x: '{0.tokenize}'.format(*L)",
            "text.py": TEXT,
        },
    ),
    "hasattr": (
        "`N` in text.py",
        {"job.py": "import text\nf = lambda x: hasattr(text, 'N')", "text.py": "«M|N» = 1"},
    ),
    "__getattr__ of a module": (
        "`__getattr__` in text.py",
        {
            "job.py": "import text\nf = lambda x: text.N",
            "text.py": "def __getattr__(n): return «1|2»",
        },
    ),
    "sys.modules": ("`N`", "import sys\nN = «1|2»\nf = lambda x: sys.modules[__name__].N"),
    "setting in the package of a module": (
        "`print(",
        {
            "job.py": "def h():\n from pack.text import other\n return other\nf = h()",
            "pack/__init__.py": "print(end='' * «1|2»)",
            "pack/text.py": "def other(): ...",
        },
    ),
    "setting that is assigned to _": ("`_`", "_ = print(end='' * «1|2»)"),
    "definition that no stage uses": ("`h`", "def h(): return «1|2»"),
    "the reducer's constant in a text": (
        "`N`",
        "N = «1|2»\ng = lambda v: N\nf = lambda x: x('@N')",
    ),
    "setting in the reducer's value": (
        "`N`",
        {
            "job.py": "import setup\nN = setup.zone('«UTC|CET»')\ng = lambda v: N",
            "setup.py": "import os\ndef zone(name): os.environ['TZ'] = name",
        },
    ),
    "combiner": ("`MyCombiner`", "def MyCombiner(a, b): return a «+|*» b"),
    "do_hash": ("`do_hash`", "def do_hash(key): return «1|2»"),
}


@pytest.mark.max_cases(slow=2)
@pytest.mark.slow
@pytest.mark.parametrize("name", DETECTED_EDITS)
def test_map_fingerprint_reports_edits_but_ignores_the_folder_and_run(
    tmp_path: Path, name: str
) -> None:
    cause, case = DETECTED_EDITS[name]
    old, new = before_and_after(tmp_path, case)
    assert [change for change in new.changes(old) if change.startswith(cause)], new.changes(old)
    assert fingerprints_of(tmp_path / "other", case).maps[0].changes(old) == []


IRRELEVANT_EDITS: Mapping[str, Case] = {
    "moved functions": "«def h(): ...\n|»def f(x): return h()\n«|def h(): ...»",
    "the reducer's function": "def g(values): return «1|2»",
    "the reducer's constant": "import re\nR = re.compile('«a|b»')\ndef g(values): return R",
    "the reducer's computed value": "def h(): return sorted('«a|b»')\nN = h()\ng = lambda v: N",
    "the reducer's library": "«|import click»\ndef g(values): return «1|click»",
    "getattr in the reducer": "def g(values): return getattr(values, '«a|b»')",
    "the reducer's name in a docstring": "def f(x): 'For g.'\ndef g(values): return «1|2»",
    "a function of the main block": "def h(): «1|2»\nif __name__ == '__main__': h()",
    "an unused object without a digest": "G = (n for n in 'ab')",
    "the main block": "if __name__ == '__main__':\n print(«1|2»)",
    "a comment after a statement": "print(end='')«|  # why»",
    "a logger and a lock": "import logging, threading\n"
    "L = logging.getLogger(__name__), threading.Lock()\nf = lambda x: L",
    "the folder of a module": {
        "job.py": "from text import f",
        "text.py": "import pathlib\nHERE = pathlib.Path(__file__).parent\n"
        "def f(x): return HERE, __file__",
    },
    "a function as a default of a dataclass": "import dataclasses\n@dataclasses.dataclass\n"
    "class f: h: object = g",
    "annotations": "import typing as t\nT = t.TypeVar('T')\n"
    "class f(t.Generic[T]):\n def m(s, a: t.Optional['f'], b: list[T] | None) -> t.Any: ...",
    "a graph of sets": "class N:\n def __init__(s): s.to = {s}\nn = N()\nf = lambda x: n",
    "the global generators": "from random import random\nfrom numpy.random import rand\n"
    "f = lambda x: random() + rand()",
}


@pytest.mark.max_cases(slow=3)
@pytest.mark.slow
@pytest.mark.parametrize("name", IRRELEVANT_EDITS)
def test_edit_unreachable_from_the_mapper_keeps_the_map_fingerprint(
    tmp_path: Path, name: str
) -> None:
    old, new = before_and_after(tmp_path, IRRELEVANT_EDITS[name])
    assert new.changes(old) == []


@pytest.mark.slow
def test_reducer_edit_changes_the_reduce_fingerprint(tmp_path: Path) -> None:
    old, new = (
        fingerprints_of(tmp_path, "def g(values): return «1|2»", version) for version in (1, 2)
    )
    assert new.reduce.changes(old.reduce) == ["`g` in job.py changed"]


@pytest.mark.max_cases(quick=1)
@pytest.mark.parametrize(
    ("case", "reason"),
    [
        ("G = (n for n in 'ab')\nf = lambda x: G", "`G` in job.py can't be compared .*generator"),
        ("import importlib\nf = lambda x: importlib.import_module(x)", "import_module"),
        ("from importlib import import_module as load\nf = lambda x: load(x)", "import_module"),
        ("A = B = [(n for n in 'ab')]\nf = lambda x: B", "`B` in job.py can't be compared"),
    ],
)
def test_code_that_cannot_be_fingerprinted_is_never_reused(
    tmp_path: Path, case: Case, reason: str
) -> None:
    prints = fingerprints_of(tmp_path, case)
    assert re.search(reason, prints.maps[0].never)
    assert prints.reduce.never == ""


@pytest.mark.parametrize("reads", ["context.task", "context.get_task_attempt_id()"])
def test_fingerprint_records_that_code_reads_its_task_id(tmp_path: Path, reads: str) -> None:
    prints = fingerprints_of(tmp_path, f"f = lambda context: {reads}")
    assert (prints.maps[0].sees_task, prints.reduce.sees_task) == (True, False)


def test_fingerprinting_does_not_import_a_script_named_like_an_attribute(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "deploy.py").write_text("raise SystemExit")
    monkeypatch.syspath_prepend(tmp_path)
    assert fingerprints_of(tmp_path, "f = lambda x: x.deploy()").maps[0].never == ""
