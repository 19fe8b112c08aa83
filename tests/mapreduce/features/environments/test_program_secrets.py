"""Secrets from the program's environment are cut out of a job's code, and tasks fill them in."""

import pytest

from mapreduce import Job
from mapreduce.engine.usercode.shipping import loading

pytestmark = pytest.mark.slow

LONG = "0123456789ab"
URL = f"postgres://ann:{LONG}@db/shop"


def stored_with(held, **options):
    """Return the spec and stored code of a job that contains `held`, which tasks must see."""
    job = Job("holds", mapper=eval("lambda value: [(held, 1)]", {"held": held}), **options)
    spec, code = job._pickled("range:1", output="out", as_objects=True, same_machine=True)
    [mapper] = loading.load(spec, code, "run").mappers
    assert mapper(0) == [(held, 1)]
    return spec, code


@pytest.mark.parametrize(
    ("name", "value", "held", "secret"),
    [
        ("OPENAI_API_KEY", LONG, {"Authorization": f"Bearer {LONG}"}, LONG),
        ("shop_token", f"{LONG}\n", LONG.encode(), LONG),
        ("MYSQL_PWD", f"{LONG}é", f"{LONG}é" * 2, LONG),
        ("DATABASE", URL, URL, "@db/shop"),
        ("DATABASE", URL, {"password": LONG}, LONG),
        ("DATABASE", "postgres://ann:xyz@db", "postgresql+psycopg://ann:xyz@db", ":xyz@"),
        ("DATABASE", "postgres://ann:w%40xyz@db", {"password": "w@xyz"}, "w@xyz"),
        ("DATABASE", f"postgres://ann:%2F{LONG}@db", f"password=/{LONG}", LONG),
        ("PGPASSWORD", LONG, LONG, LONG),
    ],
)
def test_secret_is_cut_out_wherever_the_pickle_contains_it(monkeypatch, name, value, held, secret):
    monkeypatch.setenv(name, value)
    spec, code = stored_with(held)
    assert secret.encode() not in code
    assert spec.env == {}


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("SHOP_KEY", LONG[:-1]),
        ("SHOP_NAME", LONG),
        ("TOKENIZER_PATH", LONG),
        ("KEYBOARD", LONG),
        ("PWD", f"/{LONG}"),
        ("SHOP_URL", "https://ann@example.org:8080/a"),
        ("SHOP_KEY", f"{LONG}\udcff"),
    ],
)
def test_other_values_stay_in_the_code(monkeypatch, name, value):
    monkeypatch.setenv(name, value)
    spec, _ = stored_with(value)
    assert not any(secret.startswith(f"{name}:") for secret in spec.secrets)


def test_secret_that_the_code_lacks_is_not_sent(monkeypatch):
    monkeypatch.setenv("SHOP_KEY", LONG)
    assert "SHOP_KEY:value" not in stored_with("other")[0].secrets


def test_programs_value_is_cut_out_although_env_sets_another(monkeypatch):
    monkeypatch.setenv("SHOP_KEY", LONG)
    _, code = stored_with(LONG, env={"SHOP_KEY": "for the tasks"})
    assert LONG.encode() not in code
