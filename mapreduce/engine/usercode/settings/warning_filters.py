"""Reads and writes the filters of `warnings`, and sends them without their libraries' classes."""

import builtins
import copyreg
import functools
import pickle
import sys
import traceback
import warnings
from typing import Any, cast

from mapreduce.engine.usercode import frames

_DEFAULTS = [
    ("default", None, DeprecationWarning, "__main__", 0),
    ("ignore", None, DeprecationWarning, None, 0),
    ("ignore", None, PendingDeprecationWarning, None, 0),
    ("ignore", None, ImportWarning, None, 0),
    ("ignore", None, ResourceWarning, None, 0),
]


def current() -> list[Any]:
    return cast("list[Any]", warnings.filters)


def replace(filters: list[Any]) -> None:
    warnings.resetwarnings()  # also forgets which warnings have been shown
    current()[:] = filters


def merged(old: list[Any], new: list[Any]) -> list[Any]:
    """Apply the change from the warning filters `old` to `new` on top of the current filters."""
    others = [rule for rule in current() if rule not in old and rule not in new]
    place = next((index for index, rule in enumerate(new) if rule in old), len(new))
    rest = [rule for rule in new[place:] if rule in current() or rule not in old]
    return [*new[:place], *others, *rest]


def of_program() -> dict[str, bytes]:
    """Return all filters if any differs from Python's defaults, because their order matters."""
    if current() == _DEFAULTS:
        return {}
    # cloudpickle would copy the `stand_in` classes, instead of calling that function.
    return {"filters": pickle.dumps([*map(_portable, current())])}


def apply(changes: dict[str, bytes]) -> None:
    """Put the filters of `of_program` before those that only this process has."""
    sent = pickle.loads(changes["filters"])
    own = [rule for rule in current() if _portable(rule) not in sent]
    if any(action == "error" for action, *_ in sent):
        sent.insert(0, ("ignore", None, _NotOfUser, None, 0))
    replace(sent + own)


def raising() -> str:
    """Describe the filters that turn warnings into errors."""
    return ascii(sorted({ascii(rule) for rule in current() if rule[0] == "error"}))


def _portable(rule: tuple[Any, ...]) -> tuple[Any, ...]:
    action, message, category, *place = rule
    return action, message, _by_name(category), *place


def _by_name(category: Any) -> Any:
    if isinstance(category, tuple):  # `simplefilter` accepts whatever `issubclass` does.
        return tuple(map(_by_name, category))
    if not isinstance(category, type) or vars(builtins).get(category.__name__) is category:
        return category
    return stand_in(category.__module__, category.__name__)


class _MatchedByStack(type):
    def __subclasscheck__(cls, category: type) -> bool:
        files = (frame.f_code.co_filename for frame, _ in traceback.walk_stack(sys._getframe()))
        return "<frozen importlib._bootstrap>" in files or not frames.is_for_user(sys._getframe(1))


class _NotOfUser(Warning, metaclass=_MatchedByStack):
    """A filter's category that matches the warnings of the engine's own work, and of imports.

    The program may have imported a module before it set its filters, but tasks do so later.
    """


class _MatchedByName(type):
    def __subclasscheck__(cls, category: type) -> bool:
        names = ((base.__module__, base.__name__) for base in category.__mro__)
        return (cls.__module__, cls.__name__) in names


@functools.cache
def stand_in(module: str, name: str) -> _MatchedByName:
    """Return a filter's category that matches a warning class and its subclasses by name.

    A task may lack the class, or import it later. Stored jobs refer to this function by name.
    """
    return _MatchedByName(name, (Warning,), {"__module__": module})


copyreg.pickle(_MatchedByName, lambda kind: (stand_in, (kind.__module__, kind.__name__)))
