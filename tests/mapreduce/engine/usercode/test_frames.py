"""Tests of attributing a stack frame to user code or to the engine."""

import sys
from pathlib import Path

import pytest

from mapreduce.engine.usercode import awaiting, frames


def frame_under(*files):
    """Return a stack frame whose callers are in `files`, listed outermost first."""
    call = sys._getframe
    for file in reversed(files):
        call = eval(compile("lambda: call()", file, "eval"), {"call": call})
    return call()


def test_source_paths_listed_in_the_frames_module_exist():
    folders = *frames.PACKAGES, *frames.CALLERS, *frames.PLUMBING, *frames.DATA_PATH
    assert [one for one in folders if not Path(one).is_dir()] == []
    assert Path(frames.PER_PROCESS).is_file()


def test_awaits_user_recognises_the_methods_that_wait_for_async_code():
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
def test_library_frame_is_attributed_to_its_nearest_caller(files, is_for_user):
    assert frames.is_for_user(frame_under(*files)) == is_for_user
