"""Digests of a job's side files, its executables, and the data files of the modules it sends."""

import ast
import contextlib
import functools
import os
import pickle
import re
import shutil
import sys
from collections.abc import Callable, Collection, Iterable, Iterator
from pathlib import Path
from typing import Any

from mapreduce.api.items import seek_block
from mapreduce.data.inputs import numbers
from mapreduce.engine.plan.specs import ITEMS_FILE, OUR_FILES, SideFile
from mapreduce.engine.usercode.executables.streaming import Executable
from mapreduce.engine.usercode.shipping.imports import named_by
from mapreduce.engine.usercode.shipping.ownership import is_own, location_of
from mapreduce.engine.usercode.shipping.source_check import parsed
from mapreduce.features.reuse.code import statements
from mapreduce.features.reuse.code.libraries import file_digest

_SCRIPT_BYTES = 1 << 20
"""The maximum size of a side file that is searched as a script."""
_WORD = re.compile(r"[\w./+-]+")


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
        self._scripts = self._named(" ".join(command.__name__ for command in executables))
        """The side files that commands name. Only stages that may use them depend on them."""
        self._digest = functools.cache(self._digest_of)

    def ingredients(self, executables: Collection[Executable], opens_files: bool) -> dict[str, str]:
        """Return the digests of the side files and programs that a stage may use.

        `opens_files` says whether the stage's Python code may open any side file.
        """
        text = self.text(executables)
        unused = set() if opens_files else self._scripts - self._mentioned(text)
        files = (name for name in sorted(self._files) if name not in unused)
        return {
            **{f"the side file {name}": self._digest(name) for name in files},
            **dict(self._programs(executables)),
        }

    def text(self, executables: Collection[Executable]) -> str:
        """Return the commands joined with the source of all scripts they mention, transitively."""
        text = " ".join(command.__name__ for command in executables)
        read: set[str] = set()
        while new := self._mentioned(text) - read:
            text = "\n".join([text, *(self._script(name) for name in sorted(new))])
            read |= new
        return text

    def paths(self, names: Collection[str]) -> list[Path]:
        """Return the local paths of the side files whose names are among `names`."""
        return [self._find(name) for name in self._files if name in names]

    def imports(self, executables: Collection[Executable]) -> set[str]:
        """Return the top-level modules that the commands' scripts import, except side files."""
        modules: set[str] = set()
        for name in self._mentioned(self.text(executables)):
            with contextlib.suppress(SyntaxError, ValueError):
                nodes = ast.walk(parsed(self._script(name).encode()))
                modules |= {full.partition(".")[0] for node in nodes for full in named_by(node, "")}
        return modules - {Path(name).stem for name in self._files}

    def code_in_items(self, path: str) -> list[Any]:
        """Return the classes and functions that the pickled `Items` at `path` refer to by name."""
        referenced: dict[tuple[str, str], Any] = {}

        class Unpickler(pickle.Unpickler):
            def find_class(self, module: str, name: str) -> Any:
                return referenced.setdefault((module, name), super().find_class(module, name))

        with self._find(ITEMS_FILE + numbers.parsed(path).digest).open("rb") as file:
            seek_block(file, 0)
            while file.peek(1):
                Unpickler(file).load()
        return [referenced[name] for name in sorted(referenced)]

    def _named(self, text: str) -> set[str]:
        return {Path(word).name for word in _WORD.findall(text)} & self._files.keys()

    def _mentioned(self, text: str) -> set[str]:
        """Return the side files that `text` names, even without a suffix as in an import."""
        stems = {name: re.escape(Path(name).stem) for name in self._files}
        return {name for name, stem in stems.items() if re.search(rf"(?<!\w){stem}(?!\w)", text)}

    def _script(self, name: str) -> str:
        """Return a side file's text without its comment lines, which may mention anything."""
        path = self._find(name)
        text = path.read_text(errors="replace") if path.stat().st_size <= _SCRIPT_BYTES else ""
        return re.sub(r"(?m)^\s*#(?!!|\s*include).*", "", text)

    def _digest_of(self, name: str) -> str:
        if name in self._scripts and name.endswith(".py"):
            source = self._find(name).read_bytes()
            with contextlib.suppress(SyntaxError, ValueError):
                return f"{statements.digest_of_script(source)} {_interpreter(source.decode())}"
        return self._files[name].digest or file_digest(self._find(name))

    def _programs(self, executables: Collection[Executable]) -> Iterator[tuple[str, str]]:
        """Yield a label and digest for each installed program that commands or scripts name.

        Files that are passed to a command by absolute path are included too.
        """
        text = " ".join(command.__name__ for command in executables)
        for name in sorted(self._named(text)):
            script = self._script(name)
            is_shell = name.endswith("sh") or _interpreter(script).endswith("sh")
            text += f" {script if is_shell else _interpreter(script)}"
        arguments = {word for command in executables for word in command.words}
        for word in sorted({*_WORD.findall(text), *arguments}):
            is_absolute = word.startswith("/")
            path = shutil.which(word) if is_absolute or "/" not in word else None
            if path and os.access(path, os.R_OK):
                yield f"the program {word}", file_digest(path)
            elif is_absolute and word in arguments and Path(word).is_file():
                yield f"the file {word}", file_digest(word)


def _interpreter(script: str) -> str:
    return script[2:].partition("\n")[0].strip() if script.startswith("#!") else ""


def module_data() -> dict[str, str]:
    """Digest the data files sent with the job's modules, which code finds through `__file__`."""
    folders = [Path(folder) for folder in sys.path if Path(folder).parent.name == ".modules"]
    return {
        f"the file {file.relative_to(folder)}": file_digest(file)
        for folder in folders
        for file in sorted(folder.rglob("*"))
        if file.is_file() and file.suffix not in (".py", ".pyc")
    }


def loaded_modules(except_files: Iterable[str]) -> dict[str, str]:
    """Digest all loaded user modules, because pickled data may use their classes.

    Modules that a task imports later are tracked as files that the task reads.
    """
    known = {Path(file).resolve() for file in except_files}
    main = "__main__", "__mp_main__"  # The second is multiprocessing's alias for the first.
    own = {name: mod for name, mod in list(sys.modules.items()) if name not in main}
    files = {name: Path(location_of(mod) or "") for name, mod in own.items() if is_own(name)}
    return {
        f"the module {name} (a pickle may need it)": file_digest(file)
        for name, file in sorted(files.items())
        if file.is_file() and file.resolve() not in known
    }
