"""Finding the scripts, modules and programs that a stage's executables use.

An executable runs in another process, whose reads can't be observed. So its command is searched
for scripts, and each script is searched in turn.
"""

import ast
import contextlib
import os
import re
import shutil
from collections.abc import Callable, Collection, Iterable
from pathlib import Path

from dynamo.system import lookup
from mapreduce.data.held_files import open_safely, read_safely
from mapreduce.engine.usercode.executables.streaming import Executable
from mapreduce.engine.usercode.file_use.files import (
    file_digest,
    is_data,
    is_visible_file,
    is_visible_folder,
)
from mapreduce.engine.usercode.fingerprints import statements
from mapreduce.engine.usercode.shipping.imports import named_by
from mapreduce.engine.usercode.shipping.modules import package_files, with_sibling_modules
from mapreduce.engine.usercode.shipping.source_check import parsed

_SCRIPT_BYTES = 1 << 20
"""The maximum size of a file that is searched as a script."""
_WORD = re.compile(r"[\w./+-]+")
_HOME = re.compile(r"(?:(?<![\w/])~|\$HOME\b|\$\{HOME\})\"?")
_RUN_MODULE = re.compile(r"python[\d.]*(?:\s+-\w+)*\s+-m\s*(\w+)")
"""Matches the top-level module in a command such as `python3 -u -m tools.count`."""
_SUFFIXES = (".py", ".sh", ".bash", ".awk", ".pl", ".rb", ".js", ".R")
"""The suffixes by which a script without a `#!` line is recognised."""


class Scripts:
    """What the executables of one stage use. `find` gives the path of one of the `side_files`."""

    def __init__(
        self,
        executables: Collection[Executable],
        side_files: Collection[str],
        find: Callable[[str], Path],
    ) -> None:
        commands = " ".join(command.__name__ for command in executables)
        self.text = commands
        """The commands, joined with the source of all scripts and modules that they reach."""
        self.ingredients: dict[str, str] = {}
        """The digests of the programs, scripts and modules, except those that are side files."""
        self.paths: list[str] = []
        """The local paths of all scripts and modules, and of the data files of their packages."""
        self.imports: set[str] = set()
        """The top-level modules that the scripts import from elsewhere, such as libraries."""
        self._side_files = side_files
        self._find = find
        self._searched: set[Path] = set()
        self._own_modules = {Path(name).stem for name in side_files}
        self._may_run = commands
        """The part of `text` in which any word may be the name of a program."""

        arguments = {word for command in executables for word in command.words}
        for word in sorted(arguments):
            if word.startswith("/") and _is_file(Path(word)):
                self._add_file(f"the file {word}", Path(word))
        self._follow(commands, _folders_in(commands))
        self._add_programs(arguments)
        self.imports.update(_RUN_MODULE.findall(self._may_run))
        self.imports -= self._own_modules

    def _follow(self, text: str, folders: Collection[Path]) -> None:
        """Search the scripts that `text` mentions. Their paths may start in any of `folders`."""
        for name in sorted(mentioned_in(text, self._side_files)):
            self._search(self._find(name))
        for word in _words_in(text):
            paths = [Path(word)] if word.startswith("/") else []
            for folder in folders if "/" in word or "." in word else ():
                # The word may follow the folder, as in `$(dirname $0)/a` or `$HERE/a`.
                paths += (folder / word.lstrip("/"), folder / word.partition("/")[2])
            for path in paths:
                if _is_script(path):
                    self._add_file(f"the file {path}", path)

    def _add_file(self, label: str, path: Path) -> None:
        is_side_file = path.name in self._side_files and self._find(path.name).samefile(path)
        if is_side_file:
            self._search(self._find(path.name))
        elif path not in self._searched:
            self._add_digest(label, path)
            self._search(path)

    def _add_digest(self, label: str, path: Path) -> None:
        # Scripts in two folders may have modules of the same name.
        self.ingredients[label] = self.ingredients.get(label, "") + digest_of(path)

    def _search(self, path: Path) -> None:
        if path in self._searched:
            return
        self._searched.add(path)
        script = _text_of(path)
        self.text += f"\n{script}"
        is_shell = path.name.endswith("sh") or _interpreter(script).endswith("sh")
        self._may_run += f" {script if is_shell else _interpreter(script)}"
        if script and not is_shell:
            self._follow_imports(path)
        if is_script := _is_script(path):  # Other files are data, which `named` finds.
            self.paths.append(str(path))
        self._follow(script, [path.parent, *_folders_in(script)] if is_script else [])

    def _follow_imports(self, script: Path) -> None:
        source = script.read_bytes()
        try:
            nodes = ast.walk(parsed(source))
        except (SyntaxError, ValueError):  # It is not Python.
            return
        self.imports |= {name.partition(".")[0] for node in nodes for name in named_by(node, "")}
        for module in sorted(with_sibling_modules((), source, script), key=lambda side: side.name):
            self._own_modules.add(module.name.partition(".")[0])
            top = Path(module.path)
            for file in package_files(top, module.code_only) if lookup.is_dir(top) else [top]:
                name = file.relative_to(top.parent)
                if file.suffix == ".py":
                    self._add_file(f"the module {name}", file)
                else:
                    self._add_digest(f"the file {name}", file)
                    self.paths.append(str(file))

    def _add_programs(self, arguments: Iterable[str]) -> None:
        for word in sorted({*_WORD.findall(self._may_run), *arguments}):
            path = shutil.which(word) if word.startswith("/") or "/" not in word else None
            if not path or not os.access(path, os.R_OK) or Path(path) in self._searched:
                continue
            self.ingredients[f"the program {word}"] = file_digest(path)
            # Shell scripts on the PATH are not searched. Most of them belong to the system, and
            # mention variables that differ between terminals.
            if "python" in _interpreter(_text_of(Path(path))):
                self._search(Path(path))


def named_in(text: str, side_files: Iterable[str]) -> set[str]:
    """Return the side files whose whole names occur in `text`."""
    return {Path(word).name for word in _WORD.findall(text)}.intersection(side_files)


def mentioned_in(text: str, side_files: Iterable[str]) -> set[str]:
    """Return the side files that `text` names, even without a suffix as in an import."""
    stems = {name: re.escape(Path(name).stem) for name in side_files}
    return {name for name, stem in stems.items() if re.search(rf"(?<!\w){stem}(?!\w)", text)}


def digest_of(path: Path) -> str:
    """Digest a Python script by its syntax tree and interpreter, and other files by their bytes."""
    if path.suffix == ".py":
        source = path.read_bytes()
        with contextlib.suppress(SyntaxError, ValueError):
            return f"{statements.digest_of_script(source)} {_interpreter(source.decode())}"
    return file_digest(path)


def _words_in(text: str) -> list[str]:
    """Return the words of a command or script, with the home folder filled in."""
    home = os.path.expanduser("~")  # noqa: PTH111 - it raises nothing
    return sorted(set(_WORD.findall(_HOME.sub(lambda _: home, text))))


def _folders_in(text: str) -> list[Path]:
    """Return the folders that `text` names by an absolute path, as in `cd /tools`."""
    paths = (word for word in _words_in(text) if word.startswith("/") and word.strip("/."))
    return [Path(path) for path in paths if is_visible_folder(path)]


def _text_of(path: Path) -> str:
    """Return a small text file's content without its comment lines, which may mention anything."""
    content = read_safely(path) if path.stat().st_size <= _SCRIPT_BYTES else b""
    text = "" if b"\0" in content else content.decode(errors="replace")
    return re.sub(r"(?m)^\s*#(?!!|\s*include).*", "", text)


def _is_file(path: Path) -> bool:
    return is_visible_file(path) and os.access(path, os.R_OK)


def _is_script(path: Path) -> bool:
    if not (_is_file(path) and is_data(str(path))):
        return False
    with open_safely(path) as file:
        return path.suffix in _SUFFIXES or file.read(2) == b"#!"


def _interpreter(script: str) -> str:
    return script[2:].partition("\n")[0].strip() if script.startswith("#!") else ""
