"""`Advised`, the base class that adds advice to the errors for a wrong use of a dataset."""

import abc
import functools
import inspect
import sys
from collections.abc import Callable
from types import ModuleType
from typing import TYPE_CHECKING, Any, NoReturn

from mapreduce.errors import JobError


def _messages() -> ModuleType:
    from mapreduce.dataset.advice import messages

    return messages


def _no_attribute(name: str, advise: Callable[[], str]) -> NoReturn:
    # Libraries probe for private and special names all the time, so those need no advice.
    message = f"a Dataset has no attribute {name!r}" if name.startswith("_") else advise()
    raise AttributeError(message, name=name)  # with `name`, Python appends no guess of its own


class _AdvisedClass(abc.ABCMeta):
    """The metaclass that gives advice for names such as `Dataset.read_csv`."""

    if not TYPE_CHECKING:  # type checkers would accept every attribute

        def __getattr__(cls, name):
            _no_attribute(name, lambda: _messages().for_class_attribute(name, dir(cls)))


class Advised(metaclass=_AdvisedClass):
    """A base class whose special methods only raise errors with advice."""

    def __init_subclass__(cls) -> None:
        super().__init_subclass__()
        is_ours = cls.__module__.startswith("mapreduce.")
        for name, member in list(vars(cls).items()):
            if name.startswith("_") or not is_ours:
                continue
            if isinstance(member, staticmethod):
                setattr(cls, name, staticmethod(_advising(member.__func__)))
            elif inspect.isfunction(member):
                setattr(cls, name, _advising(member))

    def _group_fields(self) -> tuple[str, ...] | None:
        """Return the key's field names if the last operation is `group_by`, otherwise None."""
        raise NotImplementedError

    if not TYPE_CHECKING:  # type checkers must go on reporting these uses

        def __getattr__(self, name):
            if name in dir(type(self)):  # a subclass's property has raised an AttributeError
                return object.__getattribute__(self, name)
            _no_attribute(
                name, lambda: _messages().for_attribute(name, dir(self), self._group_fields())
            )

        def __setattr__(self, name, value):
            if name == "columns":  # a user of pandas would believe that the fields are renamed
                raise AttributeError(_messages().for_syntax("assignment to columns"))
            super().__setattr__(name, value)

        def __getitem__(self, key):
            raise TypeError(_messages().for_subscript(key, self._group_fields()))

        def __setitem__(self, key, value):
            raise TypeError(_messages().for_syntax("item assignment"))

        def __delitem__(self, key):
            raise TypeError(_messages().for_syntax("item deletion"))

        def __arrow_array__(self, type=None):
            # pyarrow takes an object with `__getitem__` for a sequence, and would call `len`.
            return sys.modules["pyarrow"].array(list(self), type)


def _advising(method: Callable[..., Any]) -> Callable[..., Any]:
    """Wrap a method, so that an error about its arguments shows the right call."""

    @functools.wraps(method)
    def call(*arguments: Any, **keywords: Any) -> Any:
        __tracebackhide__ = True  # IPython and pytest leave this frame out
        try:
            return method(*arguments, **keywords)
        except (TypeError, JobError) as error:
            if message := _messages().for_call(method, keywords, error):
                kind = TypeError if isinstance(error, TypeError) else JobError
                raise kind(message) from None
            if usage := _messages().usage_of(method):
                error.add_note(usage)
            raise

    return call
