"""Where functions and classes come from: the user or a library, which module, and which file."""

import linecache
import sys
from pathlib import Path
from types import BuiltinFunctionType, FunctionType
from typing import Any

from mapreduce.usercode.shipping.loading import MODULE
from mapreduce.usercode.shipping.ownership import is_own

Namespace = dict[str, Any]
"""The global names of a module."""

_HEAP_TYPE = 1 << 9
"""The flag of classes that were created at run time."""


def is_users(space: Namespace) -> bool:
    """False for the namespace of an installed module."""
    name = space.get("__name__") or ""
    return is_own(name) or vars(sys.modules[name]) is not space


def is_of_library(code: Any) -> bool:
    """True if a library has this function or class under its name."""
    if isinstance(code, type) and not code.__flags__ & _HEAP_TYPE:
        return code.__module__ not in sys.modules or not is_own(code.__module__)
    if is_own(str(code.__module__)):
        return False
    found: Any = sys.modules[code.__module__]
    for name in code.__qualname__.split("."):
        found = getattr(found, name, None)
    is_replaced = isinstance(code, FunctionType) and is_users(code.__globals__)
    return getattr(found, "__func__", found) is code and not is_replaced


def is_function_of_python(value: Any) -> bool:
    """True for a function of the standard library."""
    is_function = type(value) in (FunctionType, BuiltinFunctionType)
    return is_function and value.__module__ in sys.stdlib_module_names


def space_of(kind: type) -> Namespace:
    """The module of a class. If both came in a pickle, only its methods know that module."""
    spaces = (one.__globals__ for one in vars(kind).values() if isinstance(one, FunctionType))
    own = (space for space in spaces if space.get("__name__") == kind.__module__)
    module = sys.modules.get(kind.__module__)
    return next(own, vars(module) if module else {"__name__": kind.__module__})


def place(space: Namespace) -> str:
    """A module for people, the same in every folder and run."""
    name = str(space.get("__name__"))
    if name == "__main__":
        return "the main program"
    if name == MODULE:
        return Path(space.get("__file__", "job.py")).name
    return name.replace(".", "/") + ("/__init__.py" if "__path__" in space else ".py")


def file_of(space: Namespace) -> str:
    """The file that has run as this module in this process, or ""."""
    module = sys.modules.get(space.get("__name__") or "")
    has_run = module is not None and vars(module) is space and space["__name__"] != "__main__"
    return str(space.get("__file__") or "") if has_run and space.get("__spec__") else ""


def source_of(space: Namespace, file: str) -> bytes:
    """The text of the module's `file_of`; empty if it has none."""
    if not file:
        return b""
    if space["__spec__"].loader is None:  # the job's source, which has no file here
        return ("#\n#\n" + "".join(linecache.getlines(file))).encode()  # hides a coding line
    return Path(file).read_bytes() if file.endswith(".py") else b""
