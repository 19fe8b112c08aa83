"""Writes the project for one cell of the table, and runs its job as a user would."""

import contextlib
import json
import re
import shlex
import shutil
import sqlite3
import subprocess
import sys
from typing import NamedTuple

from tests.mapreduce.features.reuse.here import read
from tests.mapreduce.features.reuse.rows import hidden_path

KERNEL = """
import json, os, sys, IPython
replies = os.fdopen(os.dup(1), "w", buffering=1)
os.dup2(2, 1)
sys.path.insert(0, "")
shell = IPython.InteractiveShell.instance()
for cell in sys.stdin:
    print(shell.run_cell(json.loads(cell), store_history=True).success, file=replies)
"""
"""A notebook's kernel, which runs each line of its input as a cell."""


class Output(NamedTuple):
    values: list[str]
    tokens: set[str]
    """The random tokens that the map tasks wrote. A token can recur only through reuse."""
    notes: str


class Project:
    """A `Kind` of dependency in a `Place`, on a `machine.Machine`."""

    def __init__(self, folder, kind, place, runner, machine):
        self._folder = folder
        self._root = folder / "home/user/project"
        self._kind = kind
        self._place = place
        self._runner = runner
        self._machine = machine
        self._kernel = None
        self._is_changed = False
        self._create_files()

    def change(self):
        """Apply all the changes that `«old|new»` marks."""
        self._is_changed = True
        self._create_files()

    def run(self, mode=""):
        """Run the job. `mode` is "", or a `Job` option such as "reuse"."""
        output = self._folder / "out"
        shutil.rmtree(output, ignore_errors=True)
        target = self._machine.new_output() if self._runner == "cluster" else str(output)
        inputs = self._filled(self._kind.inputs).split()
        arguments = {mode: True} if mode else {}, inputs, {"output": target, "runner": self._runner}
        if self._place.arguments:
            self._run_command(mode, inputs, target)
        elif "notebook" in self._place.files:
            self._run_cell(f"mode, inputs, where = {arguments!r}")
            for cell in self._place.files.values():
                self._run_cell(self._filled(cell))
        else:
            self._run_python(["main.py"], json.dumps(arguments))
        if self._runner == "cluster":
            self._machine.fetch(target, output)
        result = read(output)
        lines = b"".join(result.files.values()).decode().splitlines()
        values, tokens = zip(*(line.split("\t") for line in lines))
        return Output(sorted(values), set(tokens), result.notes)

    def stop_kernel(self):
        if self._kernel:
            self._kernel.communicate()
            self._kernel = None

    def _run_command(self, mode, inputs, output):
        words = shlex.split(self._filled(f"{self._place.arguments} {self._kind.flags}"))
        words += [*inputs, "-o", output, *[f"--{mode}".replace("_", "-")] * bool(mode)]
        if self._runner == "cluster":
            command = ["submit", *words, "--name", "table", "--replace"]
        else:
            command = ["run", *words, "--runner", self._runner]
        self._run_python(["-P", "-m", "dynamo.cli.mapreduce", *command])

    def _run_python(self, words, text=""):
        subprocess.run([sys.executable, *words], cwd=self._root, input=text, text=True, check=True)

    def _run_cell(self, cell):
        self._kernel = self._kernel or subprocess.Popen(
            [sys.executable, "-P", "-c", KERNEL],
            cwd=self._root,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        )
        print(json.dumps(cell), file=self._kernel.stdin, flush=True)
        assert self._kernel.stdout.readline() == "True\n", f"this cell failed: {cell}"

    def _filled(self, text):
        """Replace the words in angle brackets, and choose the old or new version of each change."""
        kind = self._kind
        replacements = {
            "<code>": kind.code,
            "<value>": kind.value,
            "<shell>": kind.shell,
            "<options>": "" if self._place.arguments and kind.flags else kind.options,
            "<reducers>": "1" if "reducer=" in kind.options else "0",
            "<python>": sys.executable,
            "<root>": str(self._root),
        }
        for word, replacement in replacements.items():
            text = text.replace(word, replacement)
        text = re.sub(r"<hidden (.*?)>", lambda match: hidden_path(self._root / match[1]), text)
        return re.sub(r"(?s)«(.*?)\|(.*?)»", r"\2" if self._is_changed else r"\1", text)

    def _create_files(self):
        self._machine.set_variables(
            {name: self._filled(value) for name, value in self._kind.variables.items()}
        )
        for name, text in {"in/a.txt": "a", **self._kind.files}.items():
            if not self._is_changed or "«" in name + text:
                self._create(self._filled(name), self._filled(text))
        for name, text in self._place.files.items():
            if name.endswith((".py", ".sh")):
                self._create(name, self._filled(text))

    def _create(self, name, text):
        """Create a file, or what the name's prefix or suffix asks for.

        "pip:NAME VERSION REQUIREMENT" is a library, "store:NAME" is in the cluster's store,
        "bin/NAME" is a program on the `PATH`, and "NAME.db" is an SQLite database.
        """
        if name.startswith("pip:"):
            # A fork is older than the library, so inline tasks would doubt the library's version.
            self._machine.fork_servers.are_used = self._runner != "inline"
            self._machine.install(text, *name.removeprefix("pip:").split())
        elif name.startswith("store:"):
            self._machine.store(name.removeprefix("store:"), text)
        else:
            _write((self._machine.folder if name.startswith("bin/") else self._root) / name, text)


def _write(path, text):
    path.parent.mkdir(parents=True, exist_ok=True)
    if path.suffix == ".db":
        with contextlib.closing(sqlite3.connect(path)) as database:
            database.executescript(
                f"drop table if exists words; create table words as select '{text}' as word"
            )
    else:
        path.write_text(text, encoding="utf-8")
        path.chmod(0o755 if text.startswith("#!") else 0o644)
    # Python would trust the bytecode of a file that has the same size and time in seconds.
    shutil.rmtree(path.with_name("__pycache__"), ignore_errors=True)
