"""Explains the errors of code that expects the environment variables or files of its program."""

import os
import traceback
from pathlib import PurePath

_READS_VARIABLE = os._Environ.__getitem__.__code__
_OF_GETTEXT = "_", "gettext", "ngettext", "pgettext", "npgettext"


def variable_remedy(error: Exception) -> str:
    """Return advice if the error is due to a missing environment variable, and otherwise ""."""
    frames = [frame for frame, _ in traceback.walk_tb(error.__traceback__)]
    if not (isinstance(error, KeyError) and frames and frames[-1].f_code is _READS_VARIABLE):
        return ""
    name = error.args[0]
    return (
        f"the task has no environment variable {name}: to pass on your own, give the job "
        f"env=[{name!r}], or --env {name}"
    )


def file_remedy(error: Exception) -> str:
    """Return advice if the error is due to a missing relative path, and otherwise ""."""
    path = error.filename if isinstance(error, FileNotFoundError) else None
    if not isinstance(path, str) or PurePath(path).is_absolute():
        return ""
    frames = (frame for frame, _ in traceback.walk_tb(error.__traceback__))
    if any(frame.f_globals.get("__name__") == "subprocess" for frame in frames):
        return ""  # a program is missing
    name = PurePath(path).name
    return (
        f"if {path!r} exists in your folder but the task runs elsewhere, send the file with "
        f"files=[{path!r}], or --file, and open mapreduce.context().file({name!r})"
    )


def gettext_remedy(error: Exception) -> str:
    """Return advice if a name is missing that `gettext.install` creates, and otherwise ""."""
    if not (isinstance(error, NameError) and error.name in _OF_GETTEXT):
        return ""
    return (
        f"if your program has created {error.name} with gettext.install, tasks lack that name: "
        "define it in each module that uses it, as in `_ = gettext.translation(...).gettext`"
    )
