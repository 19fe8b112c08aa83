"""A fixture that speeds up the many inline runs in the dataset tests."""

from collections.abc import Iterator

import pytest

from mapreduce.engine.usercode.isolation import installed


@pytest.fixture(scope="module", autouse=True)
def index_library_objects() -> Iterator[None]:
    """List the objects of all imported libraries once, as a template process does.

    Otherwise each inline run would list the objects again, which is slow because pytest has
    imported the libraries of all tests.
    """
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(installed, "_noted_modules", set())
        patch.setattr(installed, "_noted_objects", {})
        installed.note_for_forks()
        yield
