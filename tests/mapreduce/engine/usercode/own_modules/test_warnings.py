"""Tasks on a cluster warn if a module in `modules=` has other values than in the program."""

import sys

import pytest

import mapreduce
from mapreduce import Dataset, Job
from mapreduce.engine.usercode.own_modules import checksums
from tests.mapreduce.engine.usercode.own_modules.settings_module import CHANGES, ORDINARY, set_up

IMPORTING = {"runner": "inline", "modules": ["cfg.py"]}
"""Options that make inline tasks import `cfg` afresh, as tasks in other processes do."""


@pytest.fixture
def action(notebook, capsys, monkeypatch):
    """Return a function that runs a notebook cell and a dataset action, and returns stderr."""
    set_up(notebook)
    pickled = Job._pickled

    def without_values(job, *inputs, _run_ends=None, **options):
        return pickled(job, *inputs, **options)

    monkeypatch.setattr(Job, "_pickled", without_values)  # as for a cluster

    def run(cell, value, options=IMPORTING):
        notebook.cell(f"{cell}\nfunction = lambda _: bool([{value}])")
        Dataset.range(2, per_task=1).map(notebook.names["function"]).count(**options)
        return " ".join(capsys.readouterr().err.split())

    return run


@pytest.mark.max_cases(quick=1, slow=10)
@pytest.mark.parametrize(
    ("cell", "value", "name"),
    CHANGES,
)
def test_changed_module_variable_is_named_in_one_warning(action, cell, value, name):
    said = action(cell, value)
    assert said.count("warning: ") == 1
    assert f"value of {name}. Give modules_by_value=True, and leave cfg out of modules=" in said
    assert "secret" not in said


@pytest.mark.max_cases(slow=2)
@pytest.mark.slow
@pytest.mark.parametrize(
    ("cell", "value"),
    [
        (ORDINARY, ORDINARY),
        ("cfg.UNUSED = 2", "ask()"),
        ("cfg.remembering('a')", "cfg.remembering('b')"),
        ("cfg.LIMIT = 2; value = cfg.LIMIT", "value"),
        ("cfg.WEIGHTS['a'] = cfg.WEIGHTS.pop('a')", "cfg.WEIGHTS"),
        ("cfg.LARGE[0] = 7", "cfg.LARGE"),
        ("", "late()"),
    ],
    ids=["ordinary", "unused", "caches", "a copy", "order", "too large", "changed by the task"],
)
def test_harmless_or_undetectable_module_changes_cause_no_warning(action, cell, value):
    assert action(cell, value) == ""


@pytest.mark.long
def test_cluster_warns_and_receives_no_value(notebook, common_cluster, capsys):
    set_up(notebook)
    notebook.cell("cfg.LIMIT = 2")
    with mapreduce.Cluster(common_cluster.path) as cluster:  # imports zerorpc only now
        limits = Dataset.range(1).map(sys.modules["cfg"].limit)
        assert limits.collect(cluster=cluster, modules=["cfg.py"]) == [1]
    assert "the program's value of cfg.LIMIT" in capsys.readouterr().err


def test_inline_tasks_share_the_programs_modules_by_default(action):
    assert action("cfg.LIMIT = 2", "ask()", {"runner": "inline"}) == ""


@pytest.mark.slow
def test_module_variable_derived_from_the_env_option_causes_no_warning(action):
    assert action("", "cfg.URL", {**IMPORTING, "env": {"CFG_REGION": "europe"}}) == ""


def test_comparing_module_variables_imports_no_extra_module(action, notebook):
    notebook.write(notebook.home / "noisy.py", "import sys; print('ran', file=sys.stderr); N = 1")
    cell = "import noisy\ndef never():\n import noisy\n return noisy.N"
    assert action(cell, "cfg.LIMIT or never()") == "ran"


@pytest.mark.max_cases(quick=1, slow=2)
@pytest.mark.parametrize(
    "act",
    [
        lambda rows: rows.write("out", **IMPORTING),
        lambda rows: rows.persist(**IMPORTING),
        lambda rows: rows.filter(lambda _: False).take(1, **IMPORTING),
        lambda rows: rows.sort().sum(**IMPORTING),
        lambda rows: rows.to_job(modules=["cfg.py"]).run(runner="inline"),
    ],
    ids=["write", "persist", "take in several runs", "two steps", "a job"],
)
def test_every_action_warns_once_about_a_changed_module_variable(action, notebook, capsys, act):
    notebook.cell("cfg.LIMIT = 2")
    act(Dataset.range(3, per_task=1).map(sys.modules["cfg"].limit))
    assert capsys.readouterr().err.count("the program's value of cfg.LIMIT") == 1


@pytest.mark.max_cases(slow=1)
@pytest.mark.slow
@pytest.mark.parametrize("value", ["ask()", "late()"])
def test_reuse_neither_hides_a_warning_nor_repeats_a_stale_warning(
    action, monkeypatch, tmp_path, value
):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    reusing = {**IMPORTING, "reuse": True}
    said = [action(f"cfg.LIMIT = {limit}", value, reusing) for limit in (1, 2, 2, 1)]
    warning = "don't see the program's value of cfg.LIMIT"
    assert [warning in one for one in said] == [False, True, True, False]


@pytest.mark.slow
def test_module_variable_checksum_does_not_depend_on_secrets_in_env(action, notebook):
    def compared(token):
        notebook.cell(f"cfg.TOKEN = 'Bearer {token}'; mapper = lambda key, value: cfg.TOKEN")
        job = Job(
            "job", mapper=notebook.names["mapper"], modules=["cfg.py"], env={"CFG_KEY": token}
        )
        return job._pickled("range:1", output="out", as_objects=True)[0].code.compared.checksums

    assert compared("sesame") == compared("open up") != {}


def test_checksum_of_a_large_value_uses_only_its_type_and_length():
    def differ(one, other):
        return checksums.checksum(one, {}) != checksums.checksum(other, {})

    most, size = checksums.MAX_ITEMS, checksums.MAX_BYTES
    assert differ([0] * most, [1] * most)
    assert not differ([0] * (most + 1), [1] * (most + 1))
    assert differ([0] * (most + 1), (0,) * (most + 1))
    assert differ(b"a" * size, b"b" * size)
    assert not differ(b"a" * (size + 1), b"b" * (size + 1))
