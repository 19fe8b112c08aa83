"""Saves and restores the names of modules, classes and functions."""

from collections.abc import Callable, Iterator, Mapping, Set
from operator import is_
from types import CodeType, FunctionType
from typing import Any

MISSING = object()
"""Stands for the object of a name that is not bound."""


class Names:
    """Names in one namespace, with the objects that they referred to when they were added.

    `write` and `remove` change the namespace `space`.
    """

    __slots__ = ("_all", "_known", "_remove", "_space", "_wanted", "_write", "names", "objects")

    def __init__(
        self,
        space: Mapping[str, Any],
        write: Callable[[str, Any], None],
        remove: Callable[[str], None],
    ) -> None:
        self._space = space
        self._write = write
        self._remove = remove
        self._known = frozenset(space)
        self._wanted: set[str] = set()
        self._all = False
        self.names: list[str] = []
        self.objects: list[Any] = []

    def add(self, wanted: Set[str] | None) -> range:
        """Save the `wanted` names, or all if None, and return their new indexes in `names`.

        If a wanted name does not exist yet and a task creates it, `restore` removes it.
        """
        self._all = self._all or wanted is None
        before = len(self.names)
        new = (self._known if wanted is None else wanted & self._known) - self._wanted
        self.names += (name for name in self._space if name in new) if new else ()
        self.objects += (self._space[name] for name in self.names[before:])
        self._wanted.update(self._known if wanted is None else wanted)
        return range(before, len(self.names))

    def current(self) -> Iterator[Any]:
        """Return the objects to which the saved names refer now."""
        return map(self._space.get, self.names)

    def restore(self) -> None:
        """Rebind each name to its saved object, and remove tracked names that tasks added."""
        for name, old, _ in list(self.rebound()):
            if old is MISSING:
                self._remove(name)
            else:
                self._write(name, old)

    def rebound(self) -> Iterator[tuple[str, Any, Any]]:
        """Yield each name that `restore` would change, with its saved and its current object."""
        if len(self._space) == len(self._known) and all(map(is_, self.current(), self.objects)):
            return
        saved = dict(zip(self.names, self.objects, strict=True))
        added = (
            name for name in self._space.keys() - self._known if self._all or name in self._wanted
        )
        for name in (*saved, *added):
            if (old := saved.get(name, MISSING)) is not (new := self._space.get(name, MISSING)):
                yield name, old, new

    def put(self, place: int, value: Any) -> None:
        """Bind the name at index `place` to `value`, which also becomes its saved object."""
        self.objects[place] = value
        self._write(self.names[place], value)


class Parts(Mapping[str, Any]):
    """The closure and the default arguments of a function, as a namespace."""

    def __init__(self, function: FunctionType) -> None:
        self._function = function
        free = function.__code__.co_freevars
        self._cells = dict(zip(free, function.__closure__ or (), strict=True))

    def __getitem__(self, name: str) -> Any:
        if name == "__defaults__":
            return self._function.__defaults__
        try:
            return self._cells[name].cell_contents
        except ValueError:
            raise KeyError(name) from None

    def __iter__(self) -> Iterator[str]:
        yield "__defaults__"
        yield from (name for name in self._cells if name in self)

    def __len__(self) -> int:
        return sum(1 for _ in self)

    def write(self, name: str, value: Any) -> None:
        if name == "__defaults__":
            self._function.__defaults__ = value
        else:
            self._cells[name].cell_contents = value

    def remove(self, name: str) -> None:
        """Empty the cell of a closure."""
        del self._cells[name].cell_contents


def names_in(code: CodeType) -> frozenset[str]:
    """Return the global, attribute and module names in a code object and its nested functions."""
    inner = (names_in(part) for part in code.co_consts if isinstance(part, CodeType))
    return frozenset(code.co_names).union(*inner)
