"""`Advised`, the base class that adds advice to the errors for a wrong use of a dataset."""

import functools
import inspect
from collections.abc import Callable
from types import ModuleType
from typing import TYPE_CHECKING, Any, NoReturn

from mapreduce.errors import JobError


class Unsupported(TypeError, AttributeError):
    """A dataset doesn't support `len` or subscripts.

    `list(dataset)` ignores a `TypeError` from `len`, and `hasattr` an `AttributeError`.
    """


def _messages() -> ModuleType:
    from mapreduce.dataset.advice import messages

    return messages


def _no_attribute(name: str, advise: Callable[[], str]) -> NoReturn:
    # Libraries probe for private and special names all the time, so those need no advice.
    message = f"a Dataset has no attribute {name!r}" if name.startswith("_") else advise()
    raise AttributeError(message, name=name)  # with `name`, Python appends no guess of its own


class _AdvisedClass(type):
    """The metaclass that gives advice for names such as `Dataset.read_csv`."""

    if not TYPE_CHECKING:  # type checkers would accept every attribute

        def __getattr__(cls, name):
            _no_attribute(name, lambda: _messages().for_class_attribute(name, dir(cls)))

        @property
        def __mro__(cls):
            # `isinstance(dataset, Sized)` searches these classes for `__len__`. The answer must
            # be False, or `polars.DataFrame` and `pandas.Series` would not iterate over a dataset.
            return tuple(base for base in cls.mro() if base is not Advised)


class Advised(metaclass=_AdvisedClass):
    """A base class whose special methods only raise errors with advice."""

    def __init_subclass__(cls) -> None:
        super().__init_subclass__()
        for name, member in list(vars(cls).items()):
            if name.startswith("_"):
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
            _no_attribute(
                name, lambda: _messages().for_attribute(name, dir(self), self._group_fields())
            )

        def __setattr__(self, name, value):
            if name == "columns":  # a user of pandas would believe that the fields are renamed
                raise AttributeError(_messages().for_syntax("assignment to columns"))
            super().__setattr__(name, value)

        def __getitem__(self, key):
            raise Unsupported(_messages().for_subscript(key, self._group_fields()))

        def __setitem__(self, key, value):
            raise Unsupported(_messages().for_syntax("item assignment"))

        def __delitem__(self, key):
            raise Unsupported(_messages().for_syntax("item deletion"))

        @property
        def __len__(self):
            # This is a property so that `hasattr(dataset, "__len__")` is False.
            raise Unsupported(_messages().for_syntax("len()"))

        def __bool__(self):
            return True  # otherwise Python would call `__len__`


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
