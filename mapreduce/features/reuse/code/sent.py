"""The ingredients that are files: side files, data files of sent modules, and executables."""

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
"""A larger file is not read as a script."""
_WORD = re.compile(r"[\w./+-]+")


class SentFiles:
    """The side files of a job that has these `executables`. `find` gives a file's local path."""

    def __init__(
        self,
        files: Iterable[SideFile],
        find: Callable[[str], Path],
        executables: Iterable[Executable],
    ) -> None:
        self._files = {one.name: one for one in files if not one.name.startswith(OUR_FILES)}
        self._find = find
        self._scripts = self._named(" ".join(one.__name__ for one in executables))
        """The files that a command names. They count only for the tasks that may use them."""
        self._digest = functools.cache(self._digest_of)

    def ingredients(self, executables: Collection[Executable], opens_files: bool) -> dict[str, str]:
        """For tasks that run these executables, and whose Python code may open side files."""
        text = self.text(executables)
        unused = set() if opens_files else self._scripts - self._mentioned(text)
        files = (name for name in sorted(self._files) if name not in unused)
        return {
            **{f"the side file {name}": self._digest(name) for name in files},
            **dict(self._programs(executables)),
        }

    def text(self, executables: Collection[Executable]) -> str:
        """The commands, with all scripts that they mention, and that those mention."""
        text = " ".join(one.__name__ for one in executables)
        read: set[str] = set()
        while new := self._mentioned(text) - read:
            text = "\n".join([text, *(self._script(name) for name in sorted(new))])
            read |= new
        return text

    def imports(self, executables: Collection[Executable]) -> set[str]:
        """The top-level modules that their Python scripts import, except other side files."""
        modules: set[str] = set()
        for name in self._mentioned(self.text(executables)):
            with contextlib.suppress(SyntaxError, ValueError):
                nodes = ast.walk(parsed(self._script(name).encode()))
                modules |= {one.partition(".")[0] for node in nodes for one in named_by(node, "")}
        return modules - {Path(name).stem for name in self._files}

    def code_in_items(self, path: str) -> list[Any]:
        """The classes and functions that the `Items` with this path have by name."""
        found: dict[tuple[str, str], Any] = {}

        class Unpickler(pickle.Unpickler):
            def find_class(self, module: str, name: str) -> Any:
                return found.setdefault((module, name), super().find_class(module, name))

        with self._find(ITEMS_FILE + numbers.parsed(path).digest).open("rb") as file:
            seek_block(file, 0)
            while file.peek(1):
                Unpickler(file).load()
        return [found[name] for name in sorted(found)]

    def _named(self, text: str) -> set[str]:
        return {Path(word).name for word in _WORD.findall(text)} & self._files.keys()

    def _mentioned(self, text: str) -> set[str]:
        """The files whose name is in a text, or without its extension, as in an import."""
        stems = {name: re.escape(Path(name).stem) for name in self._files}
        return {name for name, stem in stems.items() if re.search(rf"(?<!\w){stem}(?!\w)", text)}

    def _script(self, name: str) -> str:
        """The text of a side file without its comment lines, which may mention anything."""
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
        """The installed programs that commands and their scripts name, and the files that commands
        name by an absolute path."""
        text = " ".join(one.__name__ for one in executables)
        for name in sorted(self._named(text)):
            script = self._script(name)
            is_shell = name.endswith("sh") or _interpreter(script).endswith("sh")
            text += f" {script if is_shell else _interpreter(script)}"
        arguments = {word for one in executables for word in one.words}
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
    """The data files in the job's sent modules, which code finds by `__file__`."""
    folders = [Path(folder) for folder in sys.path if Path(folder).parent.name == ".modules"]
    return {
        f"the file {file.relative_to(folder)}": file_digest(file)
        for folder in folders
        for file in sorted(folder.rglob("*"))
        if file.is_file() and file.suffix not in (".py", ".pyc")
    }


def loaded_modules(except_files: Iterable[str]) -> dict[str, str]:
    """All modules of the user in this process: a pickle may have their classes. Those that a task
    imports count as files that it reads."""
    known = {Path(file).resolve() for file in except_files}
    main = "__main__", "__mp_main__"  # multiprocessing gives it a second name
    own = {name: one for name, one in list(sys.modules.items()) if name not in main}
    files = {name: Path(location_of(one) or "") for name, one in own.items() if is_own(name)}
    return {
        f"the module {name} (a pickle may need it)": file_digest(file)
        for name, file in sorted(files.items())
        if file.is_file() and file.resolve() not in known
    }
