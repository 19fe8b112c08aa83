"""Reading an object leaves its digest as it is; changing it does not."""

import ctypes
import hashlib
import io
import threading
import zlib
from types import SimpleNamespace

import numpy as np
import pytest

from mapreduce.executor.warm.contents import Uncheckable, digest
from tests.mapreduce.executor.warm.notebook import Notebook

FRAME = "DataFrame({'a': [1, 2], 'b': ['x', 'y']})"
CASES = [
    ("builtins", "list([-1])", "x[0]", "x[0] = -2"),
    ("builtins", "list([1])", "x[0]", "x[0] = 1.0"),
    ("builtins", "list([[1], []])", "x[0]", "x[1].append(x[0].pop())"),
    ("builtins", "bytearray(9)", "x[0]", "x[0] = 1"),
    ("array", "array('d', [1])", "x[0]", "x[0] = 2"),
    ("collections", "OrderedDict(a=1, b=2)", "x['a']", "x.move_to_end('a')"),
    ("collections", "defaultdict(list)", "x.get(1)", "x[1]"),
    ("configparser", "ConfigParser()", "x.sections()", "x.add_section('a')"),
    ("datetime", "date.min, [lib.date.min]", "str(x)", "x[1][0] = lib.date.max"),
    ("ctypes", "c_int(1)", "x.value", "x.value = 2"),
    ("functools", "singledispatch(str)", "x.registry", "x.register(int, repr)"),
    ("functools", "partial(max)", "x.cache = 1", "x.keywords['key'] = len"),
    ("mmap", "mmap(-1, 9)", "x[0]", "x[0] = 1"),
    ("threading", "Lock()", "x.acquire(), x.release()", "x.acquire()"),
    ("types", "MappingProxyType({1: []})", "x[1]", "x[1].append(2)"),
    ("uuid", "UUID(int=1), [lib.UUID(int=2)]", "str(x)", "x[1][0] = lib.UUID(int=3)"),
    ("pathlib", "Path('a'), [lib.Path('b')]", "str(x), hash(x[0]), x[0].parts", "x[1][0] /= 'c'"),
    ("queue", "Queue()", "x.empty()", "x.put(1)"),
    ("re", "compile('a'), [lib.compile('b')]", "x[0].match('')", "x[1][0] = lib.compile('c')"),
    ("xml.etree.ElementTree", "XML('<a><b/></a>')", "x.find('b').text", "x[0].text = 'c'"),
    ("numpy", "zeros(9 << 20)", "x[0]", "x[-1] = 1"),
    ("numpy", "eye(4)[::2, ::2]", "x.sum()", "x[1, 0] = 1"),
    ("numpy", "array([{}])", "x[0]", "x[0][1] = 2"),
    ("numpy", "zeros(2, 'M8[s]')", "x.max()", "x[0] = '2020'"),
    ("pandas", FRAME, "x.merge(x).groupby('b').a.sum(), x.loc[0]", "x['a'] *= 2"),
    ("pandas", FRAME, "x.to_dict()", "x.loc[0, 'b'] = 'z'"),
    ("pandas", f"{FRAME}.set_index('b')", "x.loc['x']", "x.columns = ['c']"),
    ("polars", FRAME, "x.sort('b')", "x[0, 'a'] = 5"),
]
OF_MODELS = [  # too large to be dependencies of the tests
    ("PIL.Image", "new('L', (2, 2))", "x.getpixel((0, 0))", "x.putpixel((0, 0), 1)"),
    ("faiss", "index_factory(4, 'IVF2,Flat')", "x.ntotal", "x.nprobe = 2"),
    (
        "lightgbm",
        "train({}, lib.Dataset(X, X[0]), 1)",
        "x.predict(X)",
        "x.set_leaf_output(0, 0, 5)",
    ),
    ("xgboost", "train({}, (D := lib.DMatrix(X, X[0])), 1)", "x.predict(D)", "x.update(D, 1)"),
    ("torch", "nn.Linear(64, 64)", "x(lib.ones(64))", "x.weight.data *= 2"),
    ("torch", "nn.Linear(2, 1)", "x(lib.ones(2))", "x(lib.ones(2)).backward()"),
    ("torch", "ones(9999, dtype=lib.bfloat16)[1:]", "x + 1", "x.data[7] = 0"),
    ("torch", "Generator()", "x.initial_seed()", "lib.rand(1, generator=x)"),
]
CASES += [pytest.param(*case, marks=pytest.mark.long) for case in OF_MODELS]


@pytest.mark.parametrize(("library", "make", "read", "change"), CASES)
def test_only_a_change_counts(library, make, read, change):
    names = {"lib": pytest.importorskip(library), "X": np.eye(4)}
    value = names["x"] = eval(f"lib.{make}", names)
    before = digest(value, ())
    exec(read, names)
    assert digest(value, ()) == before
    exec(change, names)
    assert digest(value, ()) != before


class Handle:
    def __del__(self):
        pass  # a real one frees what a number stands for


@pytest.mark.parametrize(
    "make", [hashlib.md5, zlib.compressobj, threading.local, ctypes.c_void_p, io.StringIO, Handle]
)
def test_state_that_is_not_shown_makes_the_whole_result_uncheckable(make):
    hidden = make()
    with pytest.raises(Uncheckable, match=f"{type(hidden).__name__} in its result"):
        digest({"deep": [SimpleNamespace(part=hidden)]}, ())


@pytest.mark.parametrize(("mode", "is_read"), [("r+", False), ("c", True)])
def test_a_mapped_array_is_read_only_if_its_changes_stay_in_memory(tmp_path, mode, is_read):
    (tmp_path / "a").write_bytes(bytes(8))
    array = np.asarray(np.memmap(tmp_path / "a", mode=mode))[2:]
    before = digest(array, ())
    array[0] = 1
    assert (digest(array, ()) != before) is is_read


def test_only_a_large_result_is_given_up_when_the_time_is_over():
    assert digest([0] * 1000, (), limit_s=-1) != digest([0] * 300_000, ())
    with pytest.raises(Uncheckable, match="too long"):
        digest([0] * 300_000, (), limit_s=-1)


@pytest.mark.slow
@pytest.mark.parametrize("change", ["insert into t values (1)", "create table u(a)"])
def test_an_action_does_not_see_what_another_has_put_into_a_database(notebook: Notebook, change):
    notebook.cell("""
        import sqlite3, time
        @per_process
        def load():
            database = sqlite3.connect(":memory:", isolation_level=None)
            database.execute("create table t(a)")
            return time.monotonic_ns(), database
    """)
    first = notebook.run(ask := "load()[0], list(load()[1].iterdump())")
    assert notebook.run(ask) == first
    notebook.run(f"load()[1].execute({change!r}).rowcount")
    assert notebook.run(ask)[1][1] == first[1][1]


def test_bytes_that_are_too_long_to_be_read_fail_no_task():
    with pytest.raises(Uncheckable, match="too large"):
        digest([bytes(1 << 31)], ())  # its pages are never touched
