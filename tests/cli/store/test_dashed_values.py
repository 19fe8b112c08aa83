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


def test_options_stand_anywhere_beside_such_values(dynamo: Dynamo, store: MemoryStore) -> None:
    done(dynamo("put", "balance", "-12", "--if-absent", "--timeout=2s", "--w", "1"))
    failed(dynamo("put", "balance", "-13", "--if-absent"), 2, "its condition does not hold")
    assert done(dynamo("get", "balance", "--r", "1")).stdout == "-12"


def test_a_key_may_begin_with_a_dash(dynamo: Dynamo, store: MemoryStore) -> None:
    done(dynamo("put", "-1", "minus one"))
    assert done(dynamo("get", "-1")).stdout == "minus one"
    assert done(dynamo("ls", "-1")).stdout == "-1\n"
    done(dynamo("delete", "-1"))
    assert store.get("-1").value is None


def test_behind_two_dashes_all_are_arguments(dynamo: Dynamo, store: MemoryStore) -> None:
    done(dynamo("put", "flags", "--", "--ttl"))
    assert store.get("flags").value == b"--ttl"


@pytest.mark.parametrize("typo", [["--ttll", "5s"], ["--ttll=5s"], ["-x"], ["-w3"]])
def test_a_typo_of_an_option_is_no_value(
    dynamo: Dynamo, store: MemoryStore, typo: list[str]
) -> None:
    for arguments in (["a", "b", *typo], ["a", *typo]):
        failed(dynamo("put", *arguments), 2, "o such option")
    assert list(store.list("")) == []


def test_what_looks_like_options_and_may_be_a_value_is_told_the_way(dynamo: Dynamo) -> None:
    failed(dynamo("put", "mood", "-happy"), 2, "If this is a value, write -- before it.")


def test_an_option_keeps_its_own_value(dynamo: Dynamo) -> None:
    failed(dynamo("put", "a", "b", "--ttl", "-5"), 2, "'-5' is not a duration")
    failed(dynamo("put", "a", "b", "--ttl"), 2, "requires an argument")
