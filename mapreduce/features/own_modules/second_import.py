"""The runner "inline" imports the user's modules a second time, beside those of the program."""

import contextlib
import functools
import io
import pickle
import sys
from collections.abc import Iterable, Iterator
from types import FunctionType, ModuleType
from typing import Any

from mapreduce.engine.plan.specs import Compared
from mapreduce.engine.usercode.isolation.sharing import is_mock
from mapreduce.engine.usercode.shipping.ownership import is_own, unload
from mapreduce.features.own_modules.checksums import attributes_of

_MOCK_DEPTH = 4
"""How many attributes below a module a mock is found: `mail.client.session.post` has three."""


def has_mock(used: Compared) -> bool:
    """True if a module that the job uses contains a mock. A second import would bring back what the
    mock replaces, so the user's test would call the real service."""
    if "unittest.mock" not in sys.modules:
        return False
    named = {place.partition(":")[0] for place in used.checksums}
    level = [
        module
        for name, module in _own_modules().items()
        if name in named or name.partition(".")[0] in used.locations
    ]
    for _ in range(_MOCK_DEPTH):
        parts = {id(part): part for owner in level for part in _parts_of(owner)}
        level = [part for part in parts.values() if not issubclass(type(part), ModuleType)]
        if any(map(is_mock, level)):
            return True
    return False


def _parts_of(owner: Any) -> Iterable[Any]:
    """The places that `mock.patch` can change. Runs no code of the owner's class."""
    if issubclass(type(owner), dict):
        return list(dict.values(owner))
    return attributes_of(owner).values() if type(owner).__dictoffset__ else ()


@contextlib.contextmanager
def imported_anew() -> Iterator[None]:
    """During the block, `import` runs the user's modules again. Then the program has its own, and
    an error of the block has the program's classes, so that `except` catches it."""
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
    modules = {name: one for name, one in sys.modules.copy().items() if one is not main}
    return {name: one for name, one in modules.items() if one and is_own(name)}


def _adopt(error: BaseException | None, done: set[int]) -> None:
    """Give an error, its attributes and its causes the classes of the program."""
    if error is None or id(error) in done:
        return
    done.add(id(error))
    if (kind := _of_program(type(error))) is not type(error):
        with contextlib.suppress(TypeError):  # the file was edited, and the class has other bases
            object.__setattr__(error, "__class__", kind)
            object.__setattr__(error, "args", tuple(map(_adopted, error.args)))
            vars(error).update({name: _adopted(one) for name, one in vars(error).items()})
    members = error.exceptions if isinstance(error, BaseExceptionGroup) else ()
    for other in (error.__cause__, error.__context__, *members):
        _adopt(other, done)


def _adopted(value: Any) -> Any:
    """A copy with the classes of the program; the value itself if it can't be pickled."""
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

    with contextlib.suppress(Exception):  # an object's own methods may raise any error
        Pickler(file := io.BytesIO()).dump(value)
        if any(_of_program(part) is not part for part in code):
            return Unpickler(io.BytesIO(file.getvalue())).load()
    return value


def _of_program(code: Any) -> Any:
    """The program's class or function of the same name, or else this one."""
    with contextlib.suppress(KeyError, AttributeError):
        if is_own(code.__module__):
            module = sys.modules[code.__module__]
            return functools.reduce(getattr, code.__qualname__.split("."), module)
    return code
