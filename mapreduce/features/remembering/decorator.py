"""The decorator `remembered`."""

import contextlib
import copy
import functools
import inspect
import os
import time
from collections.abc import Callable, Iterator
from types import FunctionType
from typing import Any, ParamSpec, TypeVar, cast

from dynamo import passwords
from mapreduce.engine.plan.call_counters import ANSWERS_FOUND, CALLS_MADE
from mapreduce.engine.plan.task_errors import TaskError
from mapreduce.engine.usercode import awaiting, current
from mapreduce.errors import JobError, place_of
from mapreduce.features.remembering import answer_files, places
from mapreduce.features.remembering.answer_files import Keywords

P = ParamSpec("P")
T = TypeVar("T")

SAVE_DELAYS_S: tuple[float, ...] = (0.1, 0.5, 1, 2, 4, 8, 15, 30)
"""The pauses between the tries to save an answer. They are long because the answer is paid for."""


def remembered(place: str | os.PathLike[str]) -> Callable[[Callable[P, T]], Callable[P, T]]:
    """Store a function's answers in a folder, so that each call is made only once.

    An answer depends only on the place, the function's qualified name and its arguments. No
    code is examined, and nothing expires. To make the calls again, delete the folder or name
    another. So pass everything that should change the answer, such as a model's name and the
    whole prompt, as arguments.

    The function may be `async`, and works inside and outside of jobs. Its arguments and results
    must be plain data, or NumPy scalars and arrays. Arguments may also be paths and UUIDs.
    Exceptions are not remembered. If two calls with the same new arguments overlap, both are
    made. docs/guides/models.md is the tutorial, and docs/reference/remembered.md has the rules.

    Args:
        place: The folder. As for a job's output, a plain path is in the store if the job runs on
            a cluster, and local otherwise. A URL such as "dynamo:///answers" means the same
            folder everywhere. A relative path starts in the current folder at this moment.

    Raises:
        JobError: The function is a lambda, a generator or a closure, or the place can't keep its
            answers.

    Examples:
        >>> import tempfile
        >>> folder = tempfile.TemporaryDirectory()
        >>> @remembered(f"{folder.name}/shouting-v1")
        ... def shout(text, marks=1):
        ...     print("paying")
        ...     return text.upper() + "!" * marks
        >>> shout("hello")
        paying
        'HELLO!'
        >>> shout("hello", marks=1)
        'HELLO!'
        >>> folder.cleanup()
    """
    if not isinstance(place, str | os.PathLike):
        raise JobError('remembered needs a folder for the answers: write @remembered("answers")')

    def decorate(decorated: Callable[P, T]) -> Callable[P, T]:
        function = _checked(decorated)
        resolved = places.resolve(os.fsdecode(place), function)

        # These wrappers are pickled by value with the user's code, and stored jobs contain them.
        def call(*args: Any, **kwargs: Any) -> Any:
            return _answer(function, resolved, args, kwargs)

        async def awaited(*args: Any, **kwargs: Any) -> Any:
            return await _awaited_answer(function, resolved, args, kwargs)

        wrapper = awaited if inspect.iscoroutinefunction(function) else call
        places.register(functools.update_wrapper(wrapper, function, updated=()), resolved)
        return cast(Callable[P, T], wrapper)

    return decorate


def _checked(function: object) -> FunctionType:
    if inspect.ismethod(function):
        problem = "is bound to an object: call it in a function that takes only plain data"
    elif not isinstance(function, FunctionType) or function.__code__.co_name == "<lambda>":
        problem = "has no name of its own: call it in a function that you define with `def`"
    elif inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
        problem = "has a yield: return a list instead"
    elif function.__closure__ and hasattr(function, "__wrapped__"):
        problem = "is wrapped by another decorator: write @remembered directly above the `def`"
    elif function.__closure__:
        variables = ", ".join(function.__code__.co_freevars)
        problem = f"is a closure, so its name does not identify it: pass {variables} as arguments"
    else:
        return function
    raise JobError(f"{place_of(function)} can't be remembered, because it {problem}")


def _answer(
    function: FunctionType, place: places.Place, args: tuple[Any, ...], kwargs: dict[str, Any]
) -> Any:
    call = _Call(function, place, args, kwargs)
    content = call.look_up()
    if content is None:
        content = call.encode(function(*args, **kwargs))
        call.save(content)
    return call.decode(content)


async def _awaited_answer(
    function: FunctionType, place: places.Place, args: tuple[Any, ...], kwargs: dict[str, Any]
) -> Any:
    import asyncio  # most jobs never need it

    call = _Call(function, place, args, kwargs)
    # Other coroutines may modify the arguments during the lookup, but the file is already named.
    args, kwargs = copy.deepcopy((args, kwargs))
    content = await asyncio.to_thread(call.look_up)
    if content is None:
        with awaiting.finishing():
            content = call.encode(await function(*args, **kwargs))
            saving = asyncio.get_running_loop().run_in_executor(None, call.save, content)
            try:
                await asyncio.shield(saving)
            except asyncio.CancelledError:
                await saving  # The process may end right afterwards, and lose the answer.
                raise
    return call.decode(content)


class _Call:
    """One call of a remembered function, and the file of its answer."""

    def __init__(
        self,
        function: FunctionType,
        place: places.Place,
        args: tuple[Any, ...],
        kwargs: dict[str, Any],
    ) -> None:
        self._place = place
        self._site = places.current_site()
        arguments = _bound(function, args, kwargs)
        self._name, self._name_in_format_1 = (
            answer_files.name_for(place.function, arguments, self._site.scratch, version)
            for version in (2, 1)
        )

    @property
    def _path(self) -> str:
        return f"{self._place.folder}/{self._name}"

    def look_up(self) -> bytes | None:
        """Return the content of the answer's file, or None if the function must be called."""
        with self._storage_errors("can't be looked up"):
            self._folder = self._site.open(self._place)
            content = self._folder.read(self._name)
            if content is None and self._name_in_format_1 != self._name:
                content = self._folder.read(self._name_in_format_1)
                self._name = self._name if content is None else self._name_in_format_1
        if content is None:
            with self._storage_errors("could not be saved, so the function was not called"):
                self._folder.prepare(self._name)
        current.count_in_task(CALLS_MADE if content is None else ANSWERS_FOUND)
        return content

    def save(self, content: bytes) -> None:
        for delay_s in SAVE_DELAYS_S:
            with contextlib.suppress(Exception):  # the last try reports the error
                return self._folder.write(self._name, content)
            time.sleep(delay_s)
        with self._storage_errors("can't be saved"):
            return self._folder.write(self._name, content)

    def encode(self, result: Any) -> bytes:
        return answer_files.encode(self._place.function, self._name, result)

    def decode(self, content: bytes) -> Any:
        return answer_files.decode(self._path, self._name, content)

    @contextlib.contextmanager
    def _storage_errors(self, failure: str) -> Iterator[None]:
        try:
            yield
        except TaskError:
            raise
        except Exception as error:  # each storage's library has its own errors
            reason = str(error) or type(error).__name__
            cause = None if passwords.is_in(self._path) else error  # its message may show the URL
            raise TaskError(f"the answer {self._path!r} {failure}: {reason}") from cause


def _bound(function: FunctionType, args: tuple[Any, ...], kwargs: dict[str, Any]) -> dict[str, Any]:
    """Return the value of each parameter in a call, including the defaults."""
    # The copy has no annotations, which `signature` would evaluate since Python 3.14.
    bare = FunctionType(function.__code__, {}, argdefs=function.__defaults__)
    bare.__kwdefaults__ = function.__kwdefaults__
    try:
        bound = inspect.signature(bare).bind(*args, **kwargs)
    except TypeError as error:
        raise TypeError(f"{function.__qualname__}() {error}") from None
    bound.apply_defaults()
    kinds = {name: parameter.kind for name, parameter in bound.signature.parameters.items()}
    return {
        name: Keywords(value) if kinds[name] is inspect.Parameter.VAR_KEYWORD else value
        for name, value in bound.arguments.items()
    }
