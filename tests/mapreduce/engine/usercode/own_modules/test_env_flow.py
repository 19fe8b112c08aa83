"""Values from `env` are followed through the imports of many modules, in linear time."""

from unittest import mock

import pytest

from mapreduce.engine.usercode.own_modules import env_flow

pytestmark = pytest.mark.slow


@pytest.fixture
def derived(notebook):
    """Return a function that imports modules into the package `app`, and analyses them."""

    def analyse(**sources):
        (package := notebook.home / "app").mkdir()
        cfg = "import os\nURL, ROUTES = os.getenv('APP_URL', ''), {}\nLIMIT = 1"
        modules = {"__init__": "from .cfg import URL", "cfg": cfg, **sources}
        for name, source in modules.items():
            notebook.write(package / f"{name}.py", source)
        notebook.cell(f"from app import {', '.join(sources)}")
        return env_flow.derived(["APP_URL"], {})

    return analyse


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize(
    "source",
    [
        "import app.cfg\nHOME = app.cfg.URL",
        "import app.cfg as options\nHOME = options.URL",
        "from . import URL as HOME",
        "from app.cfg import *\nHOME = URL",
        "def home():\n from app import cfg as options\n return options.URL\nHOME = home()",
    ],
)
def test_value_is_followed_through_each_kind_of_import(derived, source):
    assert "app.user:HOME" in derived(user=source)


def test_variable_with_the_same_name_in_another_module_is_not_derived(derived):
    places = derived(docs="URL = 'a'", user="from . import cfg, docs\nHOME = docs.URL, cfg.LIMIT")
    assert "app.user:HOME" not in places


def test_each_module_is_parsed_and_scanned_only_once(derived, monkeypatch):
    for name in "syntax_tree", "own_modules":
        monkeypatch.setattr(env_flow, name, mock.Mock(wraps=getattr(env_flow, name)))
    text = "from . import cfg, {0}\nURL = {0}.URL + '/'\ncfg.ROUTES[URL] = 1"
    chain = {f"m{n}": text.format(f"m{n - 1}" if n else "cfg") for n in range(50)}
    assert "app.m49:URL" in derived(**chain)
    parsed = [call.args[0] for call in env_flow.syntax_tree.call_args_list]
    assert len(parsed) == len(set(parsed))
    env_flow.own_modules.assert_called_once()


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize(
    ("source", "place"),
    [
        (" HOME = HOST + '/'", "Base.HOME"),
        ("class Live(Base): pass\nHOME = Live.HOST", "HOME"),
    ],
)
def test_value_is_followed_through_classes(derived, source, place):
    places = derived(user=f"from . import cfg\nclass Base:\n HOST = cfg.URL\n LIMIT = 1\n{source}")
    assert env_flow.includes(places, f"app.user:{place}")
    assert not env_flow.includes(places, "app.user:Base.LIMIT")
