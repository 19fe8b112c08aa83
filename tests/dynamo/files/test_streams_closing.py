"""Tests that closing a file publishes it, unless an exception escapes its `with` block.

The same must hold when the file is wrapped for text or compression.
"""

import sys
from contextlib import ExitStack, contextmanager, nullcontext, suppress

import pytest
from fsspec.core import OpenFile

from dynamo.errors import IsAFolder
from tests.dynamo.file_system.file_systems import in_memory


def fail():
    with nullcontext():
        raise KeyError


def exits_with_zero(file):
    with file:
        sys.exit(0)


def closes_in_except(file):
    try:
        fail()
    except KeyError:
        file.close()


def closes_in_finally(file):
    try:
        raise KeyboardInterrupt
    finally:
        file.close()


def has_its_block_in_except(file):
    try:
        fail()
    except KeyError:
        with file:
            pass


def closes_a_generator(file):
    def sink():
        with file:
            yield

    generator = sink()
    next(generator)
    generator.close()


def exits_with_one(file):
    with file:
        sys.exit(1)


def fails_in_the_block(file):
    with (
        nullcontext(),
        file,
    ):
        fail()


def fails_on_the_line_of_the_block(file):
    with file, fail():
        pass


def fails_in_an_exit_stack(file):
    with ExitStack() as stack:
        stack.callback(file.close)
        raise KeyboardInterrupt


def fails_in_its_own_context_manager(file):
    @contextmanager
    def managed():
        try:
            yield
        finally:
            file.close()

    with managed():
        fail()


PUBLISHING = [
    exits_with_zero,
    closes_in_except,
    closes_in_finally,
    has_its_block_in_except,
    closes_a_generator,
]
DISCARDING = [
    exits_with_one,
    fails_in_the_block,
    fails_on_the_line_of_the_block,
    fails_in_an_exit_stack,
    fails_in_its_own_context_manager,
]


@pytest.mark.max_cases(slow=54)
@pytest.mark.slow
@pytest.mark.parametrize("end", PUBLISHING + DISCARDING)
@pytest.mark.parametrize(("mode", "new"), [("wb", b"new"), ("wt", "new")])
@pytest.mark.parametrize("compression", [None, "gzip", "bz2", "xz", "zip"])
def test_closed_file_is_published_unless_its_with_block_raises(end, mode, new, compression):
    fs = in_memory()
    fs.pipe("/a", b"old", compression=compression)
    file = fs.open("/a", mode, compression=compression)
    file.write(new)
    with suppress(KeyError, KeyboardInterrupt, SystemExit):
        end(file)
    assert fs.cat_file("/a", compression=compression) == (b"new" if end in PUBLISHING else b"old")


def test_an_error_in_the_block_of_fsspec_open_writes_nothing():
    fs = in_memory()
    with pytest.raises(KeyError), OpenFile(fs, "/a", "w", compression="gzip") as file:
        file.write("half")
        fail()
    assert not fs.exists("/a")


def test_publish_error_propagates_through_a_compression_wrapper():
    fs = in_memory()
    with pytest.raises(IsAFolder), fs.open("/a", "w", compression="gzip"):
        fs.touch("/a/b")


@pytest.mark.parametrize("option", ["encoding", "newline", "compression"])
def test_open_with_an_invalid_option_keeps_the_old_file(option):
    fs = in_memory()
    fs.pipe("/a", b"old")
    with suppress(LookupError, ValueError):
        fs.open("/a", "w", **{option: "unknown"})
    assert fs.cat("/a") == b"old"
