"""Tests of which `per_process` results are kept for later actions."""

import functools

import pytest

from mapreduce import per_process
from mapreduce.errors import JobError
from tests.mapreduce.executor.warm.notebook import Notebook

pytestmark = pytest.mark.slow

MODELS = """
    import dataclasses, enum, hashlib, logging, os, random, sqlite3, time
    MISSING = object()
    @dataclasses.dataclass(frozen=True)
    class Row:
        name: str
    class Colour(enum.Enum):
        RED = 1
    class Model:
        def __init__(self):
            self.rows = [Row("a")]
    def remember():
        global LAST
        LAST = 1
    def count(path):
        return sqlite3.connect(path).execute("select count(*) from t").fetchone()[0]
    LAST = 0
    UNKNOWN = {'name': '?'}
"""


def define(notebook: Notebook, value: str, keep: bool | None = True) -> None:
    notebook.cell(f"@per_process({keep=})\ndef load(*given): return time.monotonic_ns(), ({value})")


@pytest.mark.long
@pytest.mark.parametrize("keep", [None, False])
def test_per_process_without_keep_is_recomputed_for_each_action(notebook, keep):
    notebook.cell("import email.utils, tempfile, time, uuid")
    define(notebook, "uuid.uuid4(), tempfile.mkdtemp(dir='.'), email.utils.localtime()", keep)
    processes, values = zip(*(notebook.run("load()[1]") for _ in range(3)))
    assert len(set(processes)) == 3
    assert [len(set(part)) for part in zip(*values)] == [3, 3, 3]


@pytest.mark.long
def test_per_process_result_is_kept_unless_tied_to_the_state_of_one_action(
    notebook: Notebook,
) -> None:
    notebook.cell(MODELS)
    for value, check, is_kept in [
        ("{'a': [1]}", "True", True),
        ("Model()", "type(load()[1]) is Model and type(load()[1].rows[0]) is Row", True),
        ("type('Base', (), {'__module__': 'pybind11_builtins'})", "True", True),
        ("Model", "load()[1] is Model", False),
        ("[Model(), Model]", "load()[1][1] is Model", False),
        ("Colour.RED", "load()[1] is Colour.RED", False),
        ("{'a': MISSING}", "load()[1]['a'] is MISSING", False),
        ("{'a': UNKNOWN}", "load()[1]['a'] is UNKNOWN", False),
        ("random.Random(2), random.SystemRandom()", "True", True),
        ("os.environ.update(MODE='fast')", "os.environ['MODE'] == 'fast'", True),
        ("logging.basicConfig(level=20)", "logging.getLogger().level == 20", True),
        ("lambda: Model()", "type(load()[1]()) is Model", False),
        ("remember(), LAST", "LAST == 1", False),
        ("context().params", "True", False),
    ]:
        define(notebook, value)
        runs = [notebook.run(f"load()[0], {check}, {n}") for n in range(3)]
        assert all(is_right for _, (_, is_right, _) in runs), value
        assert len({made for _, (made, _, _) in runs}) == (1 if is_kept else 3), value


@pytest.mark.long
def test_kept_result_is_invalidated_only_by_its_function_and_files(notebook: Notebook) -> None:
    notebook.cell(MODELS)
    value = "open('table').read(), time.time(), os.system('true'), hashlib.md5()"
    define(notebook, value)
    for content in ("old", "new"):
        notebook.write(notebook.home / "table", content)
        first = notebook.run("load()[1][:2]")
        assert first[1][0] == content
        assert notebook.run("load()[1][:2]") == first
    define(notebook, value, keep=None)
    assert notebook.run("load()[1][:2]")[1] != first[1]


@pytest.mark.long
def test_instances_in_a_kept_result_use_the_classes_of_the_current_action(
    notebook: Notebook,
) -> None:
    notebook.cell(MODELS)
    define(notebook, "Model()")
    answers = {notebook.run("load()[0], load()[1].rows == [Row('a')]")[1] for _ in range(3)}
    assert [is_equal for _, is_equal in answers] == [True]


@pytest.mark.long
def test_warning_filters_set_by_a_kept_function_apply_in_later_tasks(notebook: Notebook) -> None:
    notebook.cell("""
        import time, warnings
        def ask(text):
            warnings.filterwarnings("always", text)
            return load()[0], repr(warnings.filters)
    """)
    define(notebook, "warnings.filterwarnings('ignore', 'of the model')")
    made, _ = notebook.run("ask('first')")[1]
    _, filters = notebook.run("ask('second')", is_warm=False)[1]
    assert notebook.run("ask('second')")[1] == (made, filters)


@pytest.mark.long
@pytest.mark.parametrize("keep", [None, False])
def test_result_derived_from_a_result_without_keep_is_not_kept(notebook: Notebook, keep) -> None:
    notebook.cell("import time; derived = per_process(lambda: load()[0], keep=True)")
    define(notebook, "0", keep)
    for calls in ("load()[0], derived()", "derived(), load()[0]"):
        first, second = (notebook.run(calls)[1] for _ in range(2))
        assert first[0] == first[1] != second[0] == second[1]


@pytest.mark.long
@pytest.mark.parametrize(
    ("base", "derived"),
    [
        ("[context().params['n']]", "base()[0]"),
        ("[random.random()]", "base()[0]"),
    ],
)
def test_kept_result_is_invalidated_with_the_result_it_depends_on(
    notebook: Notebook, base, derived
):
    notebook.cell(f"import random; base = per_process(lambda: {base}, keep=True)")
    notebook.cell(f"@per_process(keep=True)\ndef derived(): return {derived}")
    ask = functools.partial(notebook.run, "base(), derived()")
    ask(params={"n": 1})
    assert ask(params={"n": 2})[1] == ask(params={"n": 2}, is_warm=False)[1]


@pytest.mark.long
def test_kept_result_survives_recomputation_of_unrelated_results(notebook: Notebook) -> None:
    notebook.cell("import time; base, fresh = per_process(list, keep=True), per_process(dict)")
    define(notebook, "base()")
    first = notebook.run("fresh(), load()")
    assert notebook.run("fresh(), load()") == first
    assert notebook.run("load()[0], load()[1] is base()")[1] == (first[1][1][0], True)


def test_per_process_refuses_a_string_for_keep() -> None:
    with pytest.raises(JobError, match="True, False or None, not 'no'"):
        per_process(keep="no")


def test_a_model_in_a_module_is_kept_until_its_class_is_edited(notebook: Notebook) -> None:
    text = """
        import time
        from mapreduce import per_process
        class Model:
            def __init__(self): self.made = time.monotonic_ns()
            def answer(self): return {}
        load = per_process(lambda: Model(), keep=True)
        def ask(): return load().made, load().answer(), isinstance(load(), Model)
    """
    notebook.write(notebook.home / "models.py", text.format(1))
    notebook.cell("import models")
    first = notebook.run("models.ask()")
    notebook.run("'another action'")
    assert notebook.run("models.ask()") == first
    notebook.write(notebook.home / "models.py", text.format(2))
    _, (made, *rest) = notebook.run("models.ask()")
    assert rest == [2, True]
    assert made != first[1][0]


@pytest.mark.long
def test_map_batches_class_is_instantiated_per_action_but_reuses_kept_results(notebook) -> None:
    define(notebook, "0")
    notebook.cell("""
        import mapreduce, time
        class Embed:
            def __init__(self): self.made, self.model = time.monotonic_ns(), load()
            def __call__(self, batch): return [(self.made, self.model)]
        made = [mapreduce.Dataset.range(1).map_batches(Embed).collect()[0] for _ in range(2)]
    """)
    assert [len(set(part)) for part in zip(*notebook.names["made"])] == [2, 1]


@pytest.mark.long
def test_large_process_evicts_unused_results_only_for_a_new_kept_result(notebook) -> None:
    notebook.cell("""
        import time, mapreduce.executor.warm.resting
        def count_as_large(): exec("resting.LARGE_BYTES = 0", vars(mapreduce.executor.warm))
        passing, other = per_process(dict), per_process(list, keep=True)
    """)
    define(notebook, "0")
    first = notebook.run("count_as_large() or load()")
    assert notebook.run("passing() or load()") == first
    process, result = notebook.run("other() or load()")
    assert (process, result != first[1]) == (first[0], True)


@pytest.mark.long
def test_new_depends_on_value_invalidates_a_kept_result(notebook: Notebook) -> None:
    notebook.cell("import time")
    define(notebook, "0")
    made = [notebook.run("load()", depends_on=given)[1] for given in (1, 1, (), 2, 2)]
    assert [made.index(one) for one in made] == [0, 0, 0, 3, 3]


@pytest.mark.long
def test_environment_variable_changed_by_a_task_invalidates_a_kept_result(
    notebook: Notebook,
) -> None:
    notebook.cell("import time")
    define(notebook, "os.environ['MODE']")
    for mode in "ab":
        assert notebook.run(f"os.environ.update(MODE={mode!r}) or load()[1]")[1] == mode


@pytest.mark.long
def test_change_to_file_named_in_an_argument_invalidates_a_kept_result(notebook: Notebook) -> None:
    notebook.cell(MODELS)
    notebook.cell(
        "db = sqlite3.connect('a.db', isolation_level=None); db.execute('create table t(a)')"
    )
    define(notebook, "count(*given)")
    first = notebook.run("load('a.db')")
    assert notebook.run("load('a.db')") == first
    notebook.cell("db.execute('insert into t values (1)'); db.close()")
    assert notebook.run("load('a.db')[1]")[1] == 1


@pytest.mark.long
@pytest.mark.parametrize("path", ["data/rates_{}.parquet", "rates_{}", "{}.parquet"])
def test_change_to_file_with_a_computed_name_invalidates_a_kept_result(
    notebook: Notebook, path: str
) -> None:
    notebook.cell("import os, time, pyarrow, pyarrow.parquet as pq; os.mkdir('data')")
    define(notebook, f"pq.read_table(f{path.format('{given[0]}')!r})['v'].to_pylist()")
    for value in (1, 2):
        notebook.cell(f"pq.write_table(pyarrow.table({{'v': [{value}]}}), {path.format(2024)!r})")
        first = notebook.run("load(2024)")
        assert first[1][1] == [value]
        assert notebook.run("load(2024)") == first


@pytest.mark.long
@pytest.mark.parametrize("end", ["'7.parquet'", "f'{given[0]}.parquet'", "''"])
def test_change_to_file_outside_the_current_folder_invalidates_a_kept_result(
    notebook: Notebook, end: str
) -> None:
    notebook.cell("import pathlib, time, pyarrow, pyarrow.parquet as pq")
    (notebook.home.parent / "data/rates").mkdir(parents=True)
    path = f"pathlib.Path.cwd().parent / 'data' / 'rates' / {end}"
    define(notebook, f"pq.read_table({path})['v'].to_pylist()")
    for value in (1, 2):
        notebook.cell(
            f"pq.write_table(pyarrow.table({{'v': [{value}]}}), '../data/rates/7.parquet')"
        )
        first = notebook.run("load(7)")
        assert first[1][1] == [value]
        assert notebook.run("load(7)") == first


@pytest.mark.long
def test_job_reuse_tracks_files_that_a_kept_result_read_in_an_earlier_action(
    notebook: Notebook, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("XDG_CACHE_HOME", str(notebook.home.with_name("cache")))
    notebook.cell("import time")
    # The file name "table" is hex-encoded, so that no string in the code names the file.
    define(notebook, "open(bytes.fromhex('7461626c65').decode()).read()")
    notebook.write(notebook.home / "table", "old")
    first = notebook.run("load()")
    assert notebook.run("load()", reuse=True) == first
    notebook.write(notebook.home / "table", "new")
    assert notebook.run("load()", reuse=True)[1][1] == "new"


def test_two_kept_results_may_share_an_instance(notebook: Notebook) -> None:
    notebook.cell(MODELS)
    notebook.cell("@per_process(keep=True)\ndef model(): return Model()")
    define(notebook, "model()")
    check = "load()[0], load()[1] is model() and type(model()) is Model"
    process, (loaded_at, _) = notebook.run(check)

    assert notebook.run(check) == (process, (loaded_at, True))
    assert notebook.run("type(model()) is Model") == (process, True)
    assert notebook.run(check) == (process, (loaded_at, True))
