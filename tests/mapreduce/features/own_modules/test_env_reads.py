"""A module that travels by value is warned of if it has read another value than `env` gives."""

import pytest

from mapreduce import Job


@pytest.fixture
def said(notebook, monkeypatch, capsys):
    """Imports a module while REGION is "here", and returns what pickling a job says."""
    monkeypatch.setenv("REGION", "here")

    def pickle(text, cell="", value="there", same_machine=False, **options):
        notebook.write(notebook.home / "cfg.py", f"import os\n{text}")
        notebook.cell(f"import cfg\n{cell}\ndef mapper(key, value): yield cfg.__name__, 1")
        job = Job("job", mapper=notebook.names["mapper"], env={"REGION": value}, **options)
        job.pickled("range:1", output="out", as_objects=True, same_machine=same_machine)
        return capsys.readouterr().err

    return pickle


READ = "REGION = os.environ['REGION']"


@pytest.mark.slow
@pytest.mark.parametrize(
    "text",
    [
        READ,
        "URL = 'https://' + os.getenv('REGION', 'test')",
        "def setting(name): return os.environ[name]\nREGION = setting('REGION')",
        "class Config:\n region = os.environ.get('REGION')",
        "def ask(region=os.environ['REGION']): ...",
        "def read(): return os.environ['REGION']\ndef load(): return [read()]\nCONFIG = load()",
    ],
)
def test_the_warning_names_module_and_variable_but_no_value(said, text):
    warning = said(text)
    assert warning.count("warning: the module cfg has read REGION") == 1
    assert "there" not in warning


def test_also_if_the_program_has_set_the_variable_after_the_import(said):
    assert "cfg has read REGION" in said(READ, cell="os.environ['REGION'] = 'there'")


def test_also_with_the_option_on_one_machine(said):
    assert "cfg has read REGION" in said(READ, same_machine=True, modules_by_value=True)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("text", "options"),
    [
        (READ, {"value": "here"}),
        (READ, {"modules": ["cfg.py"]}),
        (READ, {"same_machine": True}),
        ("def region(): return os.environ['REGION']", {}),
        ("ENV = {'REGION': 'there'}", {}),
    ],
    ids=["the same value", "sent as a file", "imported", "read by tasks", "only named"],
)
def test_there_is_none_if_tasks_get_the_value_of_env(said, text, options):
    assert said(text, **options) == ""


@pytest.mark.slow
@pytest.mark.parametrize("cell", ["from os import environ; get = environ.get", "get = os.getenv"])
def test_the_environment_itself_does_not_travel(notebook, monkeypatch, cell):
    monkeypatch.setenv("REGION", "here")
    monkeypatch.setenv("PASSWORD", "open sesame")
    notebook.cell(cell)
    assert notebook.run("get('REGION')", env={"REGION": "there"})[1] == "there"
    job = Job("job", mapper=notebook.names["mapper"])
    assert b"open sesame" not in job.pickled("range:1", output="out", as_objects=True)[1]
