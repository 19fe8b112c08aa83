"""Digests of a job's side files, and of the data files of the modules that it sends."""

import functools
import sys
from collections.abc import Callable, Collection, Iterable
from pathlib import Path
from typing import Any

import mapreduce.moved_names as moved_names
from dynamo.system import lookup
from mapreduce.api.items import seek_block
from mapreduce.data.inputs import numbers
from mapreduce.engine.plan.specs import ITEMS_FILE, OUR_FILES, SideFile
from mapreduce.engine.usercode.executables.streaming import Executable
from mapreduce.engine.usercode.file_use.files import file_digest
from mapreduce.engine.usercode.fingerprints import scripts


class SentFiles:
    """The side files of a job that has these `executables`. `find` gives a file's local path."""

    def __init__(
        self,
        files: Iterable[SideFile],
        find: Callable[[str], Path],
        executables: Iterable[Executable],
    ) -> None:
        self._files = {file.name: file for file in files if not file.name.startswith(OUR_FILES)}
        self._find = find
        commands = " ".join(command.__name__ for command in executables)
        self._scripts = scripts.named_in(commands, self._files)
        """The side files that commands name. Only stages that may use them depend on them."""
        self._digest = functools.cache(self._digest_of)

    def ingredients(self, text: str, opens_files: bool) -> dict[str, str]:
        """Return the digests of the side files that a stage may use.

        `text` is the stage's `Scripts.text`. `opens_files` says whether the stage's Python code
        may open any side file.
        """
        unused = set() if opens_files else self._scripts - scripts.mentioned_in(text, self._files)
        files = (name for name in sorted(self._files) if name not in unused)
        return {f"the side file {name}": self._digest(name) for name in files}

    def scripts_of(self, executables: Collection[Executable]) -> scripts.Scripts:
        return scripts.Scripts(executables, self._files, self._find)

    def paths(self, names: Collection[str]) -> list[Path]:
        """Return the local paths of the side files whose names are among `names`."""
        return [self._find(name) for name in self._files if name in names]

    def code_in_items(self, path: str) -> list[Any]:
        """Return the classes and functions that the pickled `Items` at `path` refer to by name."""
        referenced: dict[tuple[str, str], Any] = {}

        class Unpickler(moved_names.Unpickler):
            def find_class(self, module: str, name: str) -> Any:
                return referenced.setdefault((module, name), super().find_class(module, name))

        with self._find(ITEMS_FILE + numbers.parsed(path).digest).open("rb") as file:
            seek_block(file, 0)
            while file.peek(1):
                Unpickler(file).load()
        return [referenced[name] for name in sorted(referenced)]

    def _digest_of(self, name: str) -> str:
        if name in self._scripts and name.endswith(".py"):
            return scripts.digest_of(self._find(name))
        return self._files[name].digest or file_digest(self._find(name))


def _module_folders() -> list[Path]:
    return [Path(folder) for folder in sys.path if Path(folder).parent.name == ".modules"]


def module_names() -> list[str]:
    """Return the full names of the Python modules that were sent with the job."""
    return [
        ".".join(file.relative_to(folder).with_suffix("").parts).removesuffix(".__init__")
        for folder in _module_folders()
        for file in lookup.tree(folder)
        if file.suffix == ".py"
    ]


def module_data() -> dict[str, str]:
    """Digest the data files sent with the job's modules, which code finds through `__file__`."""
    return {
        f"the file {file.relative_to(folder)}": file_digest(file)
        for folder in _module_folders()
        for file in lookup.tree(folder)
        if file.suffix not in (".py", ".pyc") and lookup.is_file(file)
    }
