"""A task fails if it would silently miss an environment variable that its program has set."""

import contextlib
import os

import pytest

from mapreduce.engine.plan.task_errors import FinalError
from mapreduce.engine.usercode import lookups, stopping
from mapreduce.features.environments import variables

NAME = "SHOP_CURRENCY"


@contextlib.contextmanager
def task():
    try:
        with stopping.checked(), lookups.required([NAME]):
            yield
    finally:
        os.environ.pop(NAME, None)


@pytest.mark.parametrize(
    "look_up",
    [
        lambda: os.getenv(NAME, "USD"),
        lambda: os.environ.get(NAME),
        lambda: os.environ[NAME],
        lambda: NAME in os.environ,
    ],
)
def test_lookup_fails_even_if_the_code_catches_everything(look_up):
    refusal = pytest.raises(FinalError, match=rf"test_lookups.py reads .* env=\['{NAME}'\]")
    with refusal, task(), contextlib.suppress(BaseException):
        look_up()


def test_libraries_defaults_and_other_variables_are_not_refused():
    with task():
        assert os.path.expandvars(f"${NAME}") == f"${NAME}"
        assert os.getenv("SHOP_OTHER") is None
        assert os.environ.setdefault(NAME, "USD") == os.getenv(NAME) == "USD"


def test_code_may_set_a_default_itself_but_not_continue_without_the_variable():
    with task():
        if NAME not in os.environ:
            os.environ[NAME] = "USD"
    labels = []
    with pytest.raises(FinalError), task():
        labels += (os.getenv(NAME, "USD") for _ in range(100))
    assert labels == ["USD"]


def test_program_sends_only_names_that_env_accepts(monkeypatch):
    for name in (NAME, "PYTHONPATH", "shop-name"):
        monkeypatch.setenv(name, "set here")
    assert {NAME, "PYTHONPATH", "shop-name"}.intersection(variables.set_by_program()) == {NAME}
