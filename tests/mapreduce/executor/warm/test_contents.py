"""Reading an object leaves its digest as it is; changing it does not."""

import numpy as np
import pytest

from mapreduce.executor.warm.contents import digest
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
    ("hashlib", "md5, [lib.md5()]", "x[1][0].digest()", "x[1][0] = lib.md5(b'a')"),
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
OF_TORCH = [  # too large to be a dependency of the tests
    ("torch", "nn.Linear(64, 64)", "x(lib.ones(64))", "x.weight.data *= 2"),
    ("torch", "nn.Linear(2, 1)", "x(lib.ones(2))", "x(lib.ones(2)).backward()"),
    ("torch", "ones(9999, dtype=lib.bfloat16)[1:]", "x + 1", "x.data[7] = 0"),
    ("torch", "Generator()", "x.initial_seed()", "lib.rand(1, generator=x)"),
]
CASES += [pytest.param(*case, marks=pytest.mark.long) for case in OF_TORCH]


@pytest.mark.parametrize(("library", "make", "read", "change"), CASES)
def test_only_a_change_counts(library, make, read, change):
    names = {"lib": pytest.importorskip(library)}
    value = names["x"] = eval(f"lib.{make}", names)
    before = digest(value, ())
    exec(read, names)
    assert digest(value, ()) == before is not None
    exec(change, names)
    assert digest(value, ()) != before


@pytest.mark.parametrize(("mode", "is_read"), [("r+", False), ("c", True)])
def test_a_mapped_array_is_read_only_if_its_changes_stay_in_memory(tmp_path, mode, is_read):
    (tmp_path / "a").write_bytes(bytes(8))
    array = np.asarray(np.memmap(tmp_path / "a", mode=mode))[2:]
    before = digest(array, ())
    array[0] = 1
    assert (digest(array, ()) != before) is is_read


def test_only_a_large_result_is_given_up_when_the_time_is_over():
    assert digest([0] * 1000, (), limit_s=-1) is not None
    assert digest([0] * 300_000, (), limit_s=-1) is None
    assert digest([0] * 300_000, ()) is not None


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
