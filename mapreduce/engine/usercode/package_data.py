"""Explains the errors of code that looks for the data files of a package that was sent by value."""

import sys
import traceback
from pathlib import Path

from mapreduce.engine.usercode.shipping.loading import SentModule

_FINDERS = "importlib.resources", "importlib_resources", "pkgutil", "pkg_resources"


def remedy(error: Exception) -> str:
    """Return advice if the error is due to package data that was not sent, and otherwise ""."""
    sent = {name: mod for name, mod in list(sys.modules.items()) if isinstance(mod, SentModule)}
    frames = (frame for frame, _ in traceback.walk_tb(error.__traceback__))
    finders = (f for f in frames if str(f.f_globals.get("__name__")).startswith(_FINDERS))
    values = [value for frame in finders for value in frame.f_locals.values()]
    missing = Path(str(error.filename)) if isinstance(error, FileNotFoundError) else Path()
    for name, module in sorted(sent.items()):
        file = Path(vars(module).get("__file__") or "")
        is_asked = any(v is module or (type(v) is str and v == name) for v in values)
        if is_asked or (file.name == "__init__.py" and missing.is_relative_to(file.parent)):
            return (
                f"only the code of {name!r} was sent with the job: to send its data files too, "
                "name the package's folder in modules=[...]"
            )
    return ""
