"""Notes compiled code of which nothing is known, such as that of gmpy2 or RDKit.

Its variables are in C, so no comparison shows that a task has set a precision or drawn a number.
The known libraries are exempt, and so is the code that they load for themselves.
"""

import itertools
import traceback
from types import FrameType

from mapreduce.executor.warm.known_libraries import is_basic, is_known, is_library
from mapreduce.reuse.code import watching


class CompiledCode:
    """Create it before any code of the user runs."""

    def __init__(self) -> None:
        self.has_unknown = False
        watching.listen("import", self._note_import)
        watching.listen("ctypes.dlsym", self._note_function)

    def _note_import(self, frame: FrameType, module: str, file: str | None, *_: object) -> None:
        # Only the event of an extension module has a file.
        if file and not (is_basic(module) or is_known(module) or _is_for_known(_callers(frame))):
            self.has_unknown = True

    def _note_function(self, frame: FrameType, *_: object) -> None:
        callers = _callers(frame)
        nearest = next((name for name in callers if name != "ctypes"), "")
        if not (_is_neutral(nearest) or _is_for_known(callers)):
            self.has_unknown = True


def _callers(frame: FrameType) -> list[str]:
    """The modules on the stack, the innermost first."""
    return [str(one.f_globals.get("__name__")) for one, _ in traceback.walk_stack(frame)]


def _is_neutral(module: str) -> bool:
    """True for Python and the engine. The functions of a script come as those of `__main__`."""
    return module != "__main__" and is_basic(module)


def _is_for_known(callers: list[str]) -> bool:
    """True if a known library is at work, and has not called back the user's code."""
    inner = itertools.takewhile(lambda name: _is_neutral(name) or is_library(name), callers)
    return any(map(is_known, inner))
