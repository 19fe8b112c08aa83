"""Runs several programs on the same workload, in turns, and prints a table of their times.

Each program receives an output folder that does not exist yet, followed by its inputs. It writes
text files named `part-*` to that folder. The benchmark stops if a program writes different lines
than the first program. All inputs are loaded into the page cache beforehand.
"""

import importlib.util
import shutil
import statistics
import sys
import tempfile
import zlib
from collections.abc import Callable, Sequence
from itertools import pairwise
from pathlib import Path
from typing import NamedTuple

from benchmarks.support.measured import Measure, measure

PROCESSES = 2
"""The number of processes per program. It is fixed so that machines can be compared."""
ROUNDS = 3
QUICK_S = 20.0
"""A program that takes longer than this runs only once."""
SINCE_READY = "seconds since ready:"
"""The prefix of the output line in which a program reports its time without startup."""


class Contestant(NamedTuple):
    """A program to benchmark.

    The output folder and the inputs are appended to `command`. The program is skipped if a Python
    module or an executable in `needs` is not installed.
    """

    name: str
    command: tuple[str, ...]
    needs: tuple[str, ...] = ()
    rounds: int | None = None
    """The maximum number of rounds, if this program should run less often than the rest."""

    @property
    def missing(self) -> list[str]:
        return [name for name in self.needs if not _installed(name)]


class Aim(NamedTuple):
    """A target: the program `one` takes at most `ratio` times as long as the program `other`."""

    one: str
    other: str
    ratio: float


Answer = tuple[int, int]
"""A summary of a program's output: the number of lines, and a hash of the lines."""
Check = Callable[[Path], Answer]
Results = dict[Contestant, list[Measure]]


def ours(job: str) -> tuple[str, ...]:
    """Return the command that runs one of our jobs on the `local` runner."""
    return python("our_jobs", job)


def python(program: str, *arguments: str) -> tuple[str, ...]:
    """Return the command that runs a module in `benchmarks/programs`."""
    return sys.executable, "-m", f"benchmarks.programs.{program}", *arguments


def on_ray(name: str, program: str, *arguments: str) -> Contestant:
    """Return a Ray program in its own network namespace, because Ray listens on all addresses."""
    alone = "unshare", "-rn", "sh", "-ec", 'ip link set lo up; exec "$@"', "sh", "env"
    variables = (
        "RAY_ENABLE_WINDOWS_OR_OSX_CLUSTER=0",  # makes Ray use loopback, also on Linux
        "RAY_USAGE_STATS_ENABLED=0",
        "RAY_worker_niceness=0",
    )
    command = *alone, *variables, *python(program, *arguments)
    return Contestant(name, command, ("ray", "unshare", "ip"), rounds=1)


def pipeline(script: str) -> tuple[str, ...]:
    """Return a command for a shell script, where $1 is the output folder and $2... are inputs."""
    return "sh", "-ec", f'mkdir "$1"; export LC_ALL=C; {script}', "sh"


def any_order(folder: Path) -> Answer:
    """Count and hash the lines of a folder's part files, ignoring their order."""
    count = total = 0
    for part in sorted(folder.glob("part-*")):
        hashes = list(map(hash, part.read_bytes().splitlines()))
        count += len(hashes)
        total += sum(hashes)
    return count, total


def in_order(folder: Path) -> Answer:
    """Count and hash the output lines, and exit unless they are sorted across all part files."""
    last = b""
    for part in sorted(folder.glob("part-*")):
        lines = [last, *part.read_bytes().splitlines()]
        if any(one > other for one, other in pairwise(lines)):
            raise SystemExit(f"{part} is not in order")
        last = lines[-1]
    return any_order(folder)


def same_bytes(folder: Path) -> Answer:
    """Return the line count and checksum of the concatenated part files, in constant memory."""
    return _checksum(sorted(folder.glob("part-*")))


def _checksum(paths: Sequence[Path]) -> Answer:
    count = checksum = 0
    for path in paths:
        with path.open("rb") as file:
            while block := file.read(1 << 20):
                count += block.count(b"\n")
                checksum = zlib.crc32(block, checksum)
    return count, checksum


def run_contest(
    contestants: Sequence[Contestant],
    inputs: Sequence[Path],
    aims: Sequence[Aim] = (),
    check: Check = any_order,
) -> None:
    """Run the installed contestants, and print a table of their times relative to the first."""
    warm_page_cache(inputs)
    results = run_rounds([each for each in contestants if not each.missing], inputs, check)
    print("| | seconds | ratio | CPU seconds | without its start | largest process |")
    print("|---|---:|---:|---:|---:|---:|")
    for each in contestants:
        print(_row(each, results.get(each, []), results[contestants[0]]))
    print()
    for aim in aims:
        _print_aim(aim, {each.name: measures for each, measures in results.items()})


def warm_page_cache(inputs: Sequence[Path]) -> None:
    """Load the input files and the contents of input folders into the page cache."""
    for path in inputs:
        _checksum(sorted(path.iterdir()) if path.is_dir() else [path])


def run_rounds(
    contestants: Sequence[Contestant], inputs: Sequence[Path], check: Check, rounds: int = 0
) -> Results:
    """Run the contestants in turns, and check that their outputs match.

    Slow contestants run only once.
    """
    results: Results = {each: [] for each in contestants}
    expected = None
    for number in range(rounds or ROUNDS):
        for each, measures in results.items():
            if number and (measures[0].seconds > QUICK_S or len(measures) == each.rounds):
                continue
            found, answer = one_round(each, inputs, check)
            expected = expected or answer
            if answer != expected:
                raise SystemExit(
                    f"{each.name} wrote {answer[0]:,} lines, {contestants[0].name} "
                    f"{expected[0]:,}, and they are not the same"
                )
            measures.append(found)
            print(f"  {number + 1}  {each.name:40} {found.seconds:6.2f} s", file=sys.stderr)
    return results


def one_round(program: Contestant, inputs: Sequence[Path], check: Check) -> tuple[Measure, Answer]:
    """Run a program once, and return the measurement and a summary of its output."""
    with tempfile.TemporaryDirectory(prefix="benchmark-") as folder:
        output = Path(folder, "output")
        found = measure([*program.command, str(output), *map(str, inputs)])
        return found, check(output)


def ratio(ones: Sequence[Measure], others: Sequence[Measure]) -> float:
    """Return the median ratio of two programs' times, over the rounds in which both ran.

    Times are compared within a round, because the machine's background load is similar there.
    """
    return statistics.median(one.seconds / other.seconds for one, other in zip(ones, others))


def _row(contestant: Contestant, measures: Sequence[Measure], by_hand: Sequence[Measure]) -> str:
    if not measures:
        lacks = " and ".join(contestant.missing)
        how = "pip install '.[bench]'"
        return f"| {contestant.name} | not installed: {lacks} ({how}) | | | | |"
    seconds = statistics.median(each.seconds for each in measures)
    times = ratio(measures, by_hand)
    ready = [since for each in measures if (since := seconds_since_ready(each.stdout)) is not None]
    without = f"{statistics.median(ready):.1f}" if ready else ""
    peak = max(each.peak_bytes for each in measures) >> 20
    memory = f"{peak} MiB" if peak else ""
    cpu_s = statistics.median(each.cpu_s for each in measures)
    return (
        f"| {contestant.name} | {seconds:.1f} | {times:.2f} | {cpu_s:.1f} | {without} | {memory} |"
    )


def seconds_since_ready(stdout: str) -> float | None:
    """Return the time without startup that a program printed, or None if it printed none."""
    _, found, rest = stdout.rpartition(SINCE_READY)
    return float(rest.split()[0]) if found else None


def _print_aim(aim: Aim, results: dict[str, list[Measure]]) -> None:
    if aim.one in results and aim.other in results:
        times = ratio(results[aim.one], results[aim.other])
        print(f"{aim.one}: {times:.2f} times {aim.other} (aim: at most {aim.ratio})")


def _installed(name: str) -> bool:
    return shutil.which(name) is not None or importlib.util.find_spec(name) is not None
