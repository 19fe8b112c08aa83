"""Runs code around the import of chosen modules, without importing them in advance."""

import contextlib
import sys
from collections.abc import Iterator, Sequence
from importlib.machinery import ModuleSpec
from types import ModuleType
from typing import Any, Self


class ImportHook:
    """A finder that, during its `with` block, lets a subclass act when a module's code runs."""

    def __enter__(self) -> Self:
        sys.meta_path.insert(0, self)
        return self

    def __exit__(self, *error: object) -> None:
        sys.meta_path.remove(self)

    def wants(self, name: str) -> bool:
        """Return whether this hook may concern the module with this name."""
        raise NotImplementedError

    def wraps(self, spec: ModuleSpec) -> bool:
        """Return whether a wanted module needs `running`, now that it has been found."""
        return True

    def running(self, module: ModuleType) -> contextlib.AbstractContextManager[object]:
        """Return the context in which a module's top-level code runs."""
        raise NotImplementedError

    def located(self, name: str, spec: ModuleSpec | None) -> ModuleSpec | None:
        """Return the spec to import, given the result of the other finders."""
        return spec

    def find_spec(
        self, name: str, path: Sequence[str] | None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        """Wrap the loader that the later finders choose. See `importlib.abc.MetaPathFinder`."""
        if not self.wants(name):
            return None
        later = sys.meta_path[sys.meta_path.index(self) + 1 :]
        finders = (finder for finder in later if hasattr(finder, "find_spec"))
        specs = (finder.find_spec(name, path, target) for finder in finders)
        spec = self.located(name, next(filter(None, specs), None))
        if spec is not None and hasattr(spec.loader, "exec_module") and self.wraps(spec):
            vars(spec)["loader"] = _Loader(spec.loader, self)
        return spec


class AfterImport(ImportHook):
    """Calls `imported` when the module `name` has been imported."""

    name: str

    def wants(self, name: str) -> bool:
        return name == self.name

    @contextlib.contextmanager
    def running(self, module: ModuleType) -> Iterator[None]:
        yield
        self.imported(module)

    def imported(self, module: ModuleType) -> None:
        raise NotImplementedError


class _Loader:
    """Stands in for a module's loader until the module's code runs."""

    def __init__(self, loader: Any, hook: ImportHook) -> None:
        self._loader = loader
        self._hook = hook

    def __getattr__(self, name: str) -> Any:
        return getattr(self._loader, name)

    def exec_module(self, module: Any) -> None:
        module.__loader__ = module.__spec__.loader = self._loader
        with self._hook.running(module):
            self._loader.exec_module(module)
