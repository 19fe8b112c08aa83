"""A module pickled by value causes a warning if it read a variable that `env` overrides."""

import pytest

from mapreduce import Job


@pytest.fixture
def said(notebook, monkeypatch, capsys):
    """Return a function that pickles a job and returns the warnings printed meanwhile.

    The job uses a module that is imported while REGION is "here".
    """
    monkeypatch.setenv("REGION", "here")

    def pickle(text, cell="", value="there", same_machine=False, **options):
        notebook.write(notebook.home / "cfg.py", f"import os\n{text}")
        notebook.cell(f"import cfg\n{cell}\ndef mapper(key, value): yield cfg.__name__, 1")
        job = Job("job", mapper=notebook.names["mapper"], env={"REGION": value}, **options)
        job._pickled("range:1", output="out", as_objects=True, same_machine=same_machine)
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
def test_env_warning_names_the_module_and_variable_but_not_the_value(said, text):
    warning = said(text)
    assert warning.count("warning: the module cfg has read REGION") == 1
    assert "there" not in warning


def test_env_warning_appears_if_the_variable_is_set_after_the_import(said):
    assert "cfg has read REGION" in said(READ, cell="os.environ['REGION'] = 'there'")


def test_env_warning_appears_on_one_machine_with_modules_by_value(said):
    assert "cfg has read REGION" in said(READ, same_machine=True, modules_by_value=True)


@pytest.mark.max_cases(slow=2)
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
def test_no_env_warning_appears_if_tasks_see_the_jobs_value(said, text, options):
    assert said(text, **options) == ""


@pytest.mark.max_cases(slow=1)
@pytest.mark.slow
@pytest.mark.parametrize("cell", ["from os import environ; get = environ.get", "get = os.getenv"])
def test_os_environ_is_not_pickled_with_the_job(notebook, monkeypatch, cell):
    monkeypatch.setenv("REGION", "here")
    monkeypatch.setenv("PASSWORD", "open sesame")
    notebook.cell(cell)
    assert notebook.run("get('REGION')", env={"REGION": "there"})[1] == "there"
    job = Job("job", mapper=notebook.names["mapper"])
    assert b"open sesame" not in job._pickled("range:1", output="out", as_objects=True)[1]
