"""Run the mutants of each project, and print every stale result and needless rerun.

Each run has its own process, forked from a parent that has already imported the libraries.
"""

import argparse
import contextlib
import importlib
import os
import random
import re
import runpy
import shutil
import sys
import tempfile
import textwrap
import traceback
import types
import warnings
from collections import Counter
from collections.abc import Iterator, Mapping
from pathlib import Path

from dynamo.cli.mapreduce import main as command
from mapreduce.engine.usercode.fingerprints import libraries
from tests.mapreduce.features.reuse.here import LocalPlace, read
from tests.mapreduce.features.reuse.mutation import mutants
from tests.mapreduce.features.reuse.mutation.projects import INPUT, LATER, PROJECTS
from tests.mapreduce.features.reuse.rows import RunResult


def run(*, reuse: bool) -> RunResult | None:
    """Run the project in the current folder, and return its result, or None if it fails."""
    shutil.rmtree("out", ignore_errors=True)
    sys.stdout.flush()
    if not (child := os.fork()):
        try:
            log = os.open("../log", os.O_WRONLY | os.O_CREAT | os.O_TRUNC)
            os.dup2(log, 1)
            os.dup2(log, 2)
            _run_here(reuse)
        except BaseException:
            traceback.print_exc()
        finally:
            os._exit(0)
    os.waitpid(child, 0)
    return read(Path("out")) if Path("out/_SUCCESS").exists() else None


def _run_here(reuse: bool) -> None:
    # Delete bytecode, because a mutant may have the original's size and modification time.
    for compiled in list(Path().rglob("*.pyc")):
        compiled.unlink()
    if Path("settings.env").exists():
        os.environ.update(line.split("=") for line in Path("settings.env").read_text().split())
    if Path("job.py").exists():
        arguments = ["run", "job.py", "in.txt", "-o", "out", "--runner", "inline"]
        command([*arguments, *["--reuse"] * reuse], standalone_mode=False)
    else:
        sys.path.insert(0, str(Path.cwd()))
        sys.modules["__main__"] = types.ModuleType("__main__")
        runpy.run_path("main.py", {"REUSE": reuse}, "__main__")


def reused(ran: RunResult) -> int:
    stages = (step.get(name, {}) for step in ran.summary["steps"] for name in ("map", "reduce"))
    return sum(stage.get("reused", 0) for stage in stages)


def write(files: Mapping[str, str]) -> None:
    for name, text in files.items():
        Path(name).parent.mkdir(exist_ok=True)
        Path(name).write_text(text)


def faults(
    files: Mapping[str, str], chosen: list[mutants.Mutant], counts: Counter[str]
) -> Iterator[str]:
    write({"in.txt": INPUT, **files})
    if (first := run(reuse=True)) is None:
        yield f"it fails: {Path('../log').read_text()}"
        return
    shutil.copytree("../cache", "../first", dirs_exist_ok=True)
    write({name: f"# New.\n\n{text}" for name, text in files.items() if name.endswith(".py")})
    if (again := run(reuse=True)) is None or any(again.tasks):
        yield f"NEEDLESS: tasks run after a new comment: {again and again.notes}"
    for mutant in chosen:
        shutil.rmtree("../cache")
        shutil.copytree("../first", "../cache")
        write({**files, mutant.file: mutant.text})
        ran = run(reuse=True)
        fresh = run(reuse=False) if ran is None or reused(ran) else ran
        counts["mutants"] += 1
        counts["with another output"] += bool(fresh and fresh.files != first.files)
        where = f"{mutant.file}: {mutant.change} in `{mutant.line}`"
        if fresh and (ran and ran.files) != fresh.files:
            yield f"STALE: {where}"
        elif ran and LATER in mutant.line and ran.tasks[0]:
            yield f"NEEDLESS: the first maps run after {where}: {ran.notes}"


def _import_libraries(files: Mapping[str, str]) -> None:
    names = re.findall(r"(?m)^(?:import|from) (\w[\w.]*)", "\n".join(files.values()))
    for name in names:
        if not any(file.startswith((f"{name}.py", f"{name.split('.')[0]}/")) for file in files):
            importlib.import_module(name)


def _warm_up() -> None:
    """Run one job, so that forked runs inherit its imports and cached values."""
    with tempfile.TemporaryDirectory() as folder, contextlib.chdir(folder):
        os.environ["XDG_CACHE_HOME"] = folder
        write({"in.txt": INPUT, "job.py": textwrap.dedent(PROJECTS["pipeline"]["job.py"])})
        LocalPlace("--runner", "inline").run(Path(folder, "job.py"), Path("in.txt"), ["--reuse"])
    libraries.ingredients(["click"])


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("projects", nargs="*", default=list(PROJECTS))
    parser.add_argument("--mutants", type=int, help="of each project; the default is all")
    parser.add_argument("--seed", type=int, default=0)
    arguments = parser.parse_args()
    counts: Counter[str] = Counter()
    # Forking is safe because the libraries' threads are idle.
    warnings.filterwarnings("ignore", ".*multi-threaded")
    _warm_up()
    for name in arguments.projects:
        files = {file: textwrap.dedent(text).lstrip() for file, text in PROJECTS[name].items()}
        _import_libraries(files)
        chosen = list(mutants.of_project(files))
        random.Random(f"{arguments.seed} {name}").shuffle(chosen)
        with tempfile.TemporaryDirectory() as folder:
            os.environ["XDG_CACHE_HOME"] = f"{folder}/cache"
            for inner in ("cache", "project"):
                Path(folder, inner).mkdir()
            with contextlib.chdir(f"{folder}/project"):
                for fault in faults(files, chosen[: arguments.mutants], counts):
                    counts["faults"] += 1
                    print(f"{name}: {fault}")
    print(f"Python {sys.version.split()[0]}, {len(arguments.projects)} projects: {dict(counts)}")
    return bool(counts["faults"])


if __name__ == "__main__":
    sys.exit(main())
