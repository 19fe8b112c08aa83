"""A pytest plugin: `--shuffle SEED` and `--reverse` find tests that depend on those before them.

The tests of a module stay together, because they may share a cluster. With `--dist loadfile`,
`--reverse` tries each pair of them in the order that a plain run does not.
"""

import hashlib

import pytest


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--shuffle", metavar="SEED", help="run modules and their tests in random order"
    )
    parser.addoption("--reverse", action="store_true", help="run the last test first")


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    def rank(name: str) -> bytes:
        return hashlib.sha256(f"{seed} {name}".encode()).digest()

    if seed := config.getoption("shuffle"):
        items.sort(key=lambda item: (rank(item.nodeid.partition("::")[0]), rank(item.nodeid)))
    if config.getoption("reverse"):
        items.reverse()
