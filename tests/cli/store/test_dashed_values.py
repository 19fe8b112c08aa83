"""Keys and values that begin with a dash, beside options and their typos."""

from collections.abc import Callable

import pytest
from click.testing import Result

from dynamo.store import MemoryStore
from tests.cli.conftest import done, failed

Dynamo = Callable[..., Result]
PEM = "-----BEGIN PUBLIC KEY-----\nMFkw\n-----END PUBLIC KEY-----\n"


@pytest.mark.slow
@pytest.mark.parametrize(
    "value",
    ["-7", "-.25", "-1e-3", "-inf", "-3 °C", "-$5", "->", "--", "---\ntitle: x\n", "- milk\n", PEM],
)
def test_a_value_may_begin_with_a_dash(dynamo: Dynamo, store: MemoryStore, value: str) -> None:
    before = ["--"] if value == "--" else []
    done(dynamo("put", "--ttl", "1h", "depth", *before, value))
    assert store.get("depth").value == value.encode()


def test_options_may_follow_a_value_that_begins_with_a_dash(
    dynamo: Dynamo, store: MemoryStore
) -> None:
    done(dynamo("put", "balance", "-12", "--if-absent", "--timeout=2s", "--w", "1"))
    failed(dynamo("put", "balance", "-13", "--if-absent"), 2, "its condition does not hold")
    assert done(dynamo("get", "balance", "--r", "1")).stdout == "-12"


def test_a_key_may_begin_with_a_dash(dynamo: Dynamo, store: MemoryStore) -> None:
    done(dynamo("put", "-1", "minus one"))
    assert done(dynamo("get", "-1")).stdout == "minus one"
    assert done(dynamo("ls", "-1")).stdout == "-1\n"
    done(dynamo("delete", "-1"))
    assert store.get("-1").value is None


def test_words_after_a_double_dash_are_not_parsed_as_options(
    dynamo: Dynamo, store: MemoryStore
) -> None:
    done(dynamo("put", "flags", "--", "--ttl"))
    assert store.get("flags").value == b"--ttl"


@pytest.mark.parametrize("typo", [["--ttll", "5s"], ["--ttll=5s"], ["-x"], ["-w3"]])
def test_misspelled_option_is_refused_and_not_stored_as_a_value(
    dynamo: Dynamo, store: MemoryStore, typo: list[str]
) -> None:
    for arguments in (["a", "b", *typo], ["a", *typo]):
        failed(dynamo("put", *arguments), 2, "o such option")
    assert list(store.list("")) == []


def test_value_that_looks_like_an_option_gets_a_hint_to_use_a_double_dash(dynamo: Dynamo) -> None:
    failed(dynamo("put", "mood", "-happy"), 2, "If this is a value, write -- before it.")


def test_dashed_word_after_an_option_is_parsed_as_that_options_value(dynamo: Dynamo) -> None:
    failed(dynamo("put", "a", "b", "--ttl", "-5"), 2, "'-5' is not a duration")
    failed(dynamo("put", "a", "b", "--ttl"), 2, "requires an argument")
