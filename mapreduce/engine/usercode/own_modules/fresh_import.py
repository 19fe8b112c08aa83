"""Imports the user's modules in a new process, with the program's environment variables.

This shows what variables and cached results were before the program changed them. The import can't
run in a task's process, where it might configure libraries with the wrong variables. It repeats the
side effects of the program's own import, so only the first task that needs an answer starts it.
"""

import contextlib
import fcntl
import importlib
import os
import pickle
import signal
import subprocess
import sys
import tempfile
import threading
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from typing import Any, TypeVar

from mapreduce.engine.usercode.own_modules import beside
from mapreduce.engine.usercode.own_modules.search import namespace
from mapreduce.engine.usercode.own_modules.trees import Tree, tree_of
from mapreduce.engine.usercode.own_modules.value_file import Contents, Variable
from mapreduce.engine.usercode.shipping import loading
from mapreduce.engine.usercode.shipping.pickling import own_modules
from mapreduce.engine.usercode.walk import attributes_of

T = TypeVar("T")

TIMEOUT_S = 300
"""How long the import may take. It may be waiting for a lock that the program holds."""
_asking = threading.Lock()


def trees(
    contents: Contents, describe: Callable[..., dict[Any, T]], *arguments: Any
) -> dict[Any, T]:
    """Return `describe(*arguments)` after a fresh import, or an empty dict if that fails.

    The tasks of a run share the answers through a file.
    """
    question = describe.__name__, arguments
    with _asking, Path(contents.answers).open("r+b", buffering=0) as file:
        with contextlib.suppress(OSError):  # a shared file system may have no locks
            fcntl.lockf(file, fcntl.LOCK_EX)
        answers = _loaded(file.read())
        if question not in answers:
            answers[question] = _run(describe, arguments, contents.env)
            file.seek(0)
            file.write(pickle.dumps(answers))
        return dict(answers[question])


def of_variables(variables: Iterable[Variable]) -> dict[Variable, Tree]:
    """Describe variables, except those of the modules that could not be imported."""
    return {
        (prefix, name): tree_of(attributes_of(owner).get(name))
        for prefix, name in variables
        if (owner := namespace(prefix)) is not None
    }


def _loaded(pickled: bytes) -> dict[Any, Any]:
    try:
        return dict(pickle.loads(pickled))
    except (pickle.UnpicklingError, EOFError):
        return {}


def _run(describe: object, arguments: object, env: Mapping[str, str | None]) -> dict[Any, Tree]:
    # In a pool's process, importing `loading.MODULE` would set the values and so start this again.
    modules = [m.__name__ for m in own_modules(False, ()) if m.__name__ != loading.MODULE]
    environ = {**os.environ, **env, "PYTHONPATH": os.pathsep.join(map(str, sys.path))}
    with tempfile.TemporaryFile() as answer:
        subprocess.run(
            [sys.executable, "-P", "-m", __name__],
            input=pickle.dumps((modules, beside.entered_path, TIMEOUT_S, describe, arguments)),
            env={name: value for name, value in environ.items() if value is not None},
            stdout=answer,
            stderr=subprocess.DEVNULL,
            check=False,
        )
        answer.seek(0)
        return _loaded(answer.read())


def _main() -> None:
    modules, beside_path, timeout_s, describe, arguments = pickle.load(sys.stdin.buffer)
    signal.alarm(timeout_s)  # ends this process even if the task has been killed
    with os.fdopen(os.dup(1), "wb") as answer, beside.entered(beside_path):
        os.dup2(2, 1)  # the modules may print
        for name in modules:
            with contextlib.suppress(Exception):  # its variables are then missing from the answer
                importlib.import_module(name)
        pickle.dump(describe(*arguments), answer)
    os._exit(0)  # the modules may have started threads


if __name__ == "__main__":
    _main()
