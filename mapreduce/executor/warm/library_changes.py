"""Tells whether a job's code may have changed a library, as `numpy.seterr(...)` does.

Isolation does not undo that, and the next job must not find it. `library_state` can't compare what
is in C, in Python's own modules or in the largest libraries. So the user's code is read too.
"""

import gc
from collections.abc import Iterator, Set
from types import CodeType, FunctionType
from typing import Any

from mapreduce.executor.warm.name_use import inner, joined, use_of, with_inner
from mapreduce.executor.warm.suspects import containers_of_classes, suspects, values_of
from mapreduce.reuse.code import watching
from mapreduce.usercode.shipping.ownership import is_own_file


class LibraryChanges:
    """Notes the user's modules that run in this process, from its creation on."""

    def __init__(self) -> None:
        self._bodies: set[CodeType] = set()
        watching.listen("exec", self._note)

    def _note(self, _caller: object, code: Any) -> None:
        if (file := getattr(code, "co_filename", "")).endswith(".py") and is_own_file(file):
            self._bodies.add(code)

    def end_run(self) -> None:
        self._bodies.clear()

    def suspect(self, pickled: bytes, exempt: Set[CodeType]) -> str:
        """What the loaded job may have changed, or "". `pickled` is all its code, and `exempt`
        the part to leave out."""
        bodies = self._bodies.copy()
        sent = [one for one in gc.get_objects() if type(one) is FunctionType and _is_sent(one)]
        sent = [one for one in sent if one.__code__ not in exempt]
        codes = [code for function in sent for code in with_inner(function.__code__)]
        used = joined(map(use_of, {*codes, *bodies, *_called(bodies, codes, pickled)} - exempt))
        if "__enter__" in used.loads and "__exit__" not in used.loads:
            return "a setting with __enter__()"
        given = [pair for function in sent for pair in values_of(function)]
        paths = (path for path, _ in suspects(used, given))
        return next(paths, "") or next(containers_of_classes(used), "")


def _is_sent(function: FunctionType) -> bool:
    """True for a function that has come in the job's pickle."""
    return function.__globals__.get("__name__") == "__main__"


def _called(bodies: Set[CodeType], sent: list[CodeType], pickled: bytes) -> Iterator[CodeType]:
    """The functions and classes of the user's modules that the job names, directly or not."""
    names = set[str]().union(*(use_of(code).loads for code in (*bodies, *sent)))
    rest = {code for body in bodies for code in inner(body)}
    named = {code for code in rest if code.co_name[0] == "<" or code.co_name.encode() in pickled}
    while named := named | {code for code in rest if code.co_name in names}:
        for code in (one for top in named for one in with_inner(top)):
            names |= use_of(code).loads
            yield code
        rest, named = rest - named, set()
