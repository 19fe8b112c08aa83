"""Whose work a stack frame does."""

import sys
from pathlib import Path

import pytest

from mapreduce.engine.usercode import awaiting, frames


def frame_under(*files):
    """A frame with callers in these files, the outermost first."""
    call = sys._getframe
    for file in reversed(files):
        call = eval(compile("lambda: call()", file, "eval"), {"call": call})
    return call()


def test_the_places_that_it_names_exist():
    folders = *frames.PACKAGES, *frames.CALLERS, *frames.PLUMBING, *frames.DATA_PATH
    assert [one for one in folders if not Path(one).is_dir()] == []
    assert Path(frames.PER_PROCESS).is_file()


def test_the_functions_that_wait_for_async_code_exist():
    classes = [one for one in vars(awaiting).values() if isinstance(one, type)]
    names = {name for one in classes for name in vars(one)}
    waits = {name for name in names if frames.awaits_user(awaiting.__file__, name)}
    assert waits == {"start", "take"}


USER, LIBRARY = "/home/ada/job.py", pytest.__file__
READER, CALLER, LOADER = (
    f"{one[0]}module.py" for one in (frames.DATA_PATH, frames.CALLERS, frames.PLUMBING)
)


@pytest.mark.parametrize(
    ("files", "is_for_user"),
    [
        ((READER, USER, LIBRARY), True),
        ((READER, CALLER, LIBRARY), True),
        ((USER, READER, LIBRARY), False),
        ((USER, LOADER), False),
        ((USER, "<frozen importlib._bootstrap>"), False),
    ],
)
def test_a_library_works_for_its_nearest_caller(files, is_for_user):
    assert frames.is_for_user(frame_under(*files)) == is_for_user
