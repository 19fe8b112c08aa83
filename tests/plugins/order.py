"""A pytest plugin: `--shuffle SEED` runs the modules in a random order.

The tests of a module stay together and in their order, because they may share a cluster.
"""

import hashlib

import pytest


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--shuffle", metavar="SEED", help="run the modules in a random order")


def pytest_configure(config: pytest.Config) -> None:
    if config.getoption("shuffle"):
        config.option.loadscopereorder = False  # pytest-xdist would sort the modules by their size


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    def rank(item: pytest.Item) -> bytes:
        module = item.nodeid.partition("::")[0]
        return hashlib.sha256(f"{seed} {module}".encode()).digest()

    if seed := config.getoption("shuffle"):
        items.sort(key=rank)
