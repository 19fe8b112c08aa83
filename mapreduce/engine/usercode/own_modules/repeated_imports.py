"""Controls a task's import of the modules that its program has imported.

The import runs the source that the program has imported, even if the file was edited since. And it
can't change existing files (`file_guard`), because the program's import has done that work already.
"""

import contextlib
import importlib.util
from collections.abc import Iterator, Mapping
from importlib.machinery import ModuleSpec, SourceFileLoader
from types import CodeType, ModuleType
from typing import Any, NamedTuple, cast

from mapreduce.engine.usercode import surroundings
from mapreduce.engine.usercode.import_hook import ImportHook
from mapreduce.engine.usercode.own_modules import file_guard
from mapreduce.engine.usercode.shipping.loading import show_lines
from mapreduce.errors import JobError

_REPEATED = (
    "each task process imports your modules again, in the folder where your program is when the "
    "job starts: if a module uses a relative path, build that path from __file__; or pass "
    "modules_by_value=True, so that tasks don't import the modules"
)


class Source(NamedTuple):
    path: str
    text: bytes


class RepeatedImports(ImportHook):
    """Imports the program's `modules` during the `with` block, from their `Source` if known."""

    def __init__(self, modules: Mapping[str, Source | None]) -> None:
        self._modules = modules

    def wants(self, name: str) -> bool:
        return name in self._modules

    def located(self, name: str, spec: ModuleSpec | None) -> ModuleSpec | None:
        if spec is None and (source := self._modules[name]):  # The file has been deleted.
            return importlib.util.spec_from_file_location(name, source.path)
        return spec

    @contextlib.contextmanager
    def running(self, module: ModuleType) -> Iterator[None]:
        loader: Any = module.__loader__
        source = self._modules.get(module.__name__)
        if source and isinstance(loader, SourceFileLoader):
            vars(loader).update(imported_source=source.text, get_code=lambda _: _code(loader))
        try:
            with file_guard.guarded():
                yield
        except Exception as error:
            remedy = surroundings.gettext_remedy(error) or _REPEATED
            if not isinstance(error, JobError) and remedy not in getattr(error, "__notes__", ()):
                error.add_note(remedy)
            raise


def _code(loader: Any) -> CodeType:
    """Return the code of a loader's `imported_source`, from the cached bytecode if possible."""
    del loader.get_code
    with contextlib.suppress(OSError, SyntaxError, ValueError):
        code: CodeType = loader.get_code(loader.name)
        if loader.get_data(loader.path) == loader.imported_source:
            return code
    show_lines(loader.path, importlib.util.decode_source(loader.imported_source))
    return cast("CodeType", loader.source_to_code(loader.imported_source, loader.path))
