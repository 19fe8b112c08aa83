"""Fresh imports of the user's modules for the inline runner, separate from the program's copies."""

import contextlib
import functools
import io
import pickle
import sys
from collections.abc import Iterator
from types import FunctionType, ModuleType
from typing import Any

from mapreduce.engine.plan.specs import Compared
from mapreduce.engine.usercode.isolation.sharing import is_mock
from mapreduce.engine.usercode.own_modules.value_file import entries_at
from mapreduce.engine.usercode.shipping.ownership import is_own, unload

_MOCK_DEPTH = 4
"""How many attribute levels below a module are searched for mocks."""


def has_mock(used: Compared) -> bool:
    """Return whether a module that the job uses contains a mock.

    A second import would undo the mock, so the user's test would call the real service.
    """
    if "unittest.mock" not in sys.modules:
        return False
    level = [
        module
        for name, module in _own_modules().items()
        if name in used.modules or name.partition(".")[0] in used.locations
    ]
    for _ in range(_MOCK_DEPTH):
        parts = {id(part): part for owner in level for part in entries_at(owner, ()).values()}
        level = [part for part in parts.values() if not issubclass(type(part), ModuleType)]
        if any(map(is_mock, level)):
            return True
    return False


@contextlib.contextmanager
def imported_anew() -> Iterator[None]:
    """Make `import` run the user's modules again during the block, and restore them afterwards.

    An exception from the block is converted to the program's original classes, so that the
    program's `except` clauses catch it.
    """
    of_program = _own_modules()
    unload(of_program)
    try:
        try:
            yield
        finally:
            unload(_own_modules())
            sys.modules.update(of_program)
    except BaseException as error:
        _adopt(error, set())
        raise


def _own_modules() -> dict[str, ModuleType]:
    main = sys.modules["__main__"]
    modules = {name: module for name, module in sys.modules.copy().items() if module is not main}
    return {name: module for name, module in modules.items() if module and is_own(name)}


def _adopt(error: BaseException | None, done: set[int]) -> None:
    """Convert an exception, its attributes and its causes to the program's original classes."""
    if error is None or id(error) in done:
        return
    done.add(id(error))
    if (kind := _of_program(type(error))) is not type(error):
        with contextlib.suppress(TypeError):  # An edit may have changed the class's bases.
            object.__setattr__(error, "__class__", kind)
            object.__setattr__(error, "args", tuple(map(_adopted, error.args)))
            vars(error).update({name: _adopted(value) for name, value in vars(error).items()})
    members = error.exceptions if isinstance(error, BaseExceptionGroup) else ()
    for other in (error.__cause__, error.__context__, *members):
        _adopt(other, done)


def _adopted(value: Any) -> Any:
    """Copy a value using the program's original classes, or return it as is if that fails."""
    code: list[Any] = []

    class Pickler(pickle.Pickler):
        def persistent_id(self, part: Any) -> int | None:
            if not isinstance(part, type | FunctionType):
                return None
            code.append(part)
            return len(code) - 1

    class Unpickler(pickle.Unpickler):
        def persistent_load(self, number: int) -> Any:
            return _of_program(code[number])

    with contextlib.suppress(Exception):  # An object's pickling methods may raise anything.
        Pickler(file := io.BytesIO()).dump(value)
        if any(_of_program(part) is not part for part in code):
            return Unpickler(io.BytesIO(file.getvalue())).load()
    return value


def _of_program(code: Any) -> Any:
    """Return the program's class or function with the same name as `code`, or else `code`."""
    with contextlib.suppress(KeyError, AttributeError):
        if is_own(code.__module__):
            module = sys.modules[code.__module__]
            return functools.reduce(getattr, code.__qualname__.split("."), module)
    return code
