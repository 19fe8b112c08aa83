"""Compares a streaming job of one map and one reduce task with `cat | map | sort | reduce`.

    words    a word count, with 17 million short intermediate lines and few keys
    python   the same word count with a Python mapper, whose own cost dominates
    pages    a count of page views in a log, whose lines are nearly all distinct and must be sorted

All programs except the Python mapper are written in awk (mawk). The shell uses GNU sort with
LC_ALL=C and its default number of threads. The job and the shell take turns for three rounds, and
their outputs are compared. Finally, the word count runs with 8 MiB splits, in one slot and in all
slots.
"""

import random
import resource
import shlex
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import NamedTuple

from benchmarks.data import zipf
from benchmarks.support import cache
from benchmarks.support.contest import PROCESSES
from benchmarks.support.measured import ROOT

SIZE_BYTES = 100_000_000
ROUNDS = 3
AIM = 1.3
_EXAMPLES = ROOT / "examples" / "streaming"
_PAGES = r"""awk '{print $3 "\t" $1 " " $5}'"""
_COUNT = r"""awk -F'\t' 'function finish(k) { for (k in n) { print k "\t" n[k]; delete n[k] } }
!($1 in n) { finish() } { n[$1]++ } END { finish() }'"""


class Load(NamedTuple):
    """An input file, with the mapper and reducer commands that process it."""

    name: str
    text: Path
    mapper: str
    reducer: str


class Timing(NamedTuple):
    """The wall time and the CPU time of a command."""

    wall_s: float
    processor_s: float


def main() -> None:
    text, log = zipf.text(SIZE_BYTES), log_of(SIZE_BYTES)
    add_up = str(_EXAMPLES / "sum.awk")
    loads = (
        Load("words", text, str(_EXAMPLES / "words.awk"), add_up),
        Load("python", text, f"python3 {_EXAMPLES / 'words.py'}", add_up),
        Load("pages", log, _PAGES, _COUNT),
    )
    print("| | shell, s | job, s | ratio | shell, CPU s | job, CPU s | ratio |")
    print("|---|---:|---:|---:|---:|---:|---:|", flush=True)
    for load in loads:
        _report(load, [_round(load) for _ in range(ROUNDS)])
    print(f"\naim: at most {AIM} times the shell's time\n")
    _report_slots(loads[0])


def log_of(size_bytes: int) -> Path:
    """Generate a request log in which almost all lines are distinct."""

    def write(path: Path) -> None:
        draw, written = random.Random(3), 0
        with path.open("w") as file:
            while written < size_bytes:
                host = f"10.{draw.randrange(256)}.{draw.randrange(256)}"
                page = f"/page/{draw.randrange(10**6)}"
                written += file.write(f"{host} GET {page} 200 {draw.randrange(9999)} {'x' * 20}\n")

    return cache.made(f"log-{size_bytes}.txt", write)


def _round(load: Load) -> tuple[Timing, Timing]:
    with tempfile.TemporaryDirectory(prefix="benchmark-") as folder:
        by_shell, by_job = Path(folder, "shell"), Path(folder, "job")
        programs = f"cat {load.text} | {load.mapper} | LC_ALL=C sort | {load.reducer} > {by_shell}"
        shell = _timed(["bash", "-c", f"export mapreduce_map_input_file=; {programs}"])
        job = _timed(_job(load, by_job, 1000))
        if by_shell.read_bytes() != (by_job / "part-00000").read_bytes():
            sys.exit(f"{load.name}: the job gave something else than the shell")
    return shell, job


def _job(load: Load, output: Path, split_mib: int) -> list[str]:
    command = [
        sys.executable,
        "-m",
        "dynamo.cli.mapreduce",
        "run",
        str(load.text),
        "-o",
        str(output),
    ]
    programs = ["--mapper", load.mapper, "--reducer", load.reducer]
    return [*command, *programs, "--split-mib", str(split_mib), "--processes", str(PROCESSES)]


def _timed(command: list[str]) -> Timing:
    before, began = resource.getrusage(resource.RUSAGE_CHILDREN), time.perf_counter()
    done = subprocess.run(command, capture_output=True, text=True)
    wall_s = time.perf_counter() - began
    if done.returncode:
        sys.exit(f"{shlex.join(command)} failed:\n{done.stderr}")
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    spent = after.ru_utime - before.ru_utime + after.ru_stime - before.ru_stime
    return Timing(wall_s, spent)


def _report(load: Load, rounds: list[tuple[Timing, Timing]]) -> None:
    columns = []
    for field in Timing._fields:
        shell = [getattr(took, field) for took, _ in rounds]
        job = [getattr(took, field) for _, took in rounds]
        ratio = statistics.median(ours / theirs for theirs, ours in zip(shell, job))
        columns.append(
            f"{statistics.median(shell):.1f} | {statistics.median(job):.1f} | {ratio:.2f}"
        )
    print(f"| {load.name} | {' | '.join(columns)} |", flush=True)


def _report_slots(load: Load) -> None:
    """Print a job's time in one slot and in all slots. The speedup should be proportional."""
    with tempfile.TemporaryDirectory(prefix="benchmark-") as folder:
        one = [*_job(load, Path(folder, "one"), 8), "--processes", "1"]
        every = [*_job(load, Path(folder, "all"), 8), "--reducers", str(PROCESSES)]
        alone, together = _timed(one), _timed(every)
    used = [f"{took.processor_s / took.wall_s:.2f}" for took in (alone, together)]
    print(
        f"{load.name} in splits of 8 MiB: {alone.wall_s:.1f} s in 1 slot, {together.wall_s:.1f} s "
        f"in {PROCESSES}; processors in use: {' and '.join(used)}"
    )


if __name__ == "__main__":
    main()
