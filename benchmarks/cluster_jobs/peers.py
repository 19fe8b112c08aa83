"""Compares a word count and a sort on our cluster with Dask and PySpark, all with two slots.

`python -m benchmarks.cluster_jobs.peers --help` lists the options.

Each run is a separate program, which starts its cluster, warms it up with the same job on a smaller
input, and then times the job. So only one cluster is running at a time.
"""

import argparse
import os
import statistics
import sys
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import NamedTuple

from benchmarks.baselines.warm import not_installed
from benchmarks.cluster_jobs import real_sorts
from benchmarks.data import zipf
from benchmarks.programs import handwritten_words
from benchmarks.support import cache
from benchmarks.support.contest import (
    Answer,
    Check,
    Contestant,
    any_order,
    in_order,
    one_round,
    python,
    seconds_since_ready,
    warm_page_cache,
)

MB = 10**6
WARM_UP_SHARE = 1 / 20
"""The size of the warm-up input, as a share of the real input."""


class Work(NamedTuple):
    """A workload. `expected` returns what `check` must return for the output of a given input."""

    title: str
    default_mb: float
    make: Callable[..., Path]
    check: Check
    expected: Callable[[Path], Answer]


def counted_by_hand(text: Path) -> Answer:
    """Summarize the handwritten word count's output, which is cached beside the input."""

    def write(folder: Path) -> None:
        handwritten_words.run(folder, text)

    return any_order(cache.made(f"counts-of-{text.stem}", write, text.parent))


def input_lines(records: Path) -> Answer:
    """Count and hash a file's lines in the same way as `any_order`, in constant memory."""
    count = total = 0
    with records.open("rb") as file:
        for line in file:
            count += 1
            total += hash(line.removesuffix(b"\n"))
    return count, total


WORKS = {
    "words": Work("word count", 256, zipf.text, any_order, counted_by_hand),
    "sort": Work("sort", 1000, real_sorts.unsorted, in_order, input_lines),
}


def contestants(work: str) -> dict[str, Contestant]:
    """Return the programs for a workload, by their names on the command line."""
    dask, spark = ("dask", "distributed", "pandas", "pyarrow"), ("pyspark", "java")
    return {
        "ours-3": Contestant("ours, three replicas", python("ours_on_cluster", "3", work)),
        "ours-1": Contestant("ours, one replica", python("ours_on_cluster", "1", work)),
        "dask": Contestant("Dask, distributed", python("dask_on_cluster", work), dask),
        "rdd": Contestant("PySpark, RDD", python("pyspark_on_cluster", work), spark),
        "frame": Contestant(
            "PySpark, DataFrame", python("pyspark_on_cluster", f"{work}-frame"), spark
        ),
    }


PROGRAMS = contestants("words")
"""The contestants, for their names and requirements, which are the same in all workloads."""
BASELINE = "ours-3"
Times = dict[str, list[float]]
"""The duration of each round in seconds, by the contestant's name on the command line."""


def run_work(name: str, size_mb: float, chosen: Sequence[str], rounds: int, folder: Path) -> Times:
    """Run the chosen contestants in turns, and print each time. Exit if an output is wrong."""
    work, programs = WORKS[name], contestants(name)
    inputs = [work.make(round(size_mb * MB * share), folder=folder) for share in (1, WARM_UP_SHARE)]
    expected = work.expected(inputs[0])
    times: Times = {key: [] for key in chosen if not programs[key].missing}
    for number in range(1, rounds + 1):
        for key, durations in times.items():
            program = programs[key]
            warm_page_cache(inputs)
            measured, answer = one_round(program, inputs, work.check)
            if answer != expected:
                raise SystemExit(
                    f"the {work.title} of {program.name} is wrong: its {answer[0]:,} lines differ "
                    f"from the expected {expected[0]:,} lines"
                )
            seconds = seconds_since_ready(measured.stdout)
            assert seconds is not None
            durations.append(seconds)
            print(
                f"{work.title}, round {number}, {program.name}: {seconds:.1f} s "
                f"({measured.seconds:.0f} s with startup and warm-up)",
                flush=True,
            )
    return times


def table(results: dict[str, Times], chosen: Sequence[str]) -> str:
    """Return a Markdown table of the results, which are keyed by the heading of their column."""
    heads = [head for title in results for head in (f"{title}, s", "ours ÷ this")]
    rows = [f"| | {' | '.join(heads)} |", "|---|" + "---:|" * len(heads)]
    for key in chosen:
        program = PROGRAMS[key]
        if program.missing:
            rows.append(not_installed(program, len(heads) + 1))
        else:
            cells = [cell for times in results.values() for cell in _cells(times, key)]
            rows.append(f"| {program.name} | {' | '.join(cells)} |")
    return "\n".join(rows)


def _cells(times: Times, key: str) -> tuple[str, str]:
    """Return a contestant's median time, and the median ratio if the baseline ran too."""
    ratios = [ours / theirs for ours, theirs in zip(times.get(BASELINE, ()), times[key])]
    ratio = f"{statistics.median(ratios):.2f}" if ratios else ""
    return f"{statistics.median(times[key]):.1f}", ratio


def main(arguments: Sequence[str] = ()) -> None:
    options = _parser().parse_args(arguments)
    results = {}
    for name in options.only:
        size_mb = getattr(options, f"{name}_mb")
        times = run_work(name, size_mb, options.contestants, options.rounds, options.inputs)
        results[f"{WORKS[name].title} of {size_mb:,g} MB"] = times
    if options.contestants:
        print(f"\n{table(results, options.contestants)}")


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="python -m benchmarks.cluster_jobs.peers", description=__doc__.splitlines()[0]
    )
    parser.add_argument("--only", nargs="+", choices=WORKS, default=tuple(WORKS))
    for name, work in WORKS.items():
        help_text = f"the input size of the {work.title} (default: %(default)s)"
        parser.add_argument(f"--{name}-mb", type=float, default=work.default_mb, help=help_text)
    parser.add_argument("--rounds", type=int, default=1)
    parser.add_argument(
        "--contestants",
        nargs="*",
        choices=PROGRAMS,
        default=tuple(PROGRAMS),
        help="with an empty list, the benchmark only generates the inputs",
    )
    parser.add_argument(
        "--inputs",
        type=lambda path: Path(path).resolve(),
        default=cache.FOLDER,
        help="the folder that keeps the generated inputs (default: %(default)s)",
    )
    return parser


if __name__ == "__main__":
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)  # cache bytecode, like installed packages
    main(sys.argv[1:])
