"""Compares the CPU time of ten pipelines with that of handwritten programs, at two sizes.

Each pipeline runs as a script, through `mapreduce run`, and on a cluster.
`python -m benchmarks.local_jobs.untuned --help` lists the options.
"""

import argparse
import contextlib
import functools
import importlib
import os
import statistics
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path

import psutil

from benchmarks.data import untuned_data
from benchmarks.support import cache
from benchmarks.support.cluster import Running, cluster
from benchmarks.support.contest import PROCESSES, Answer, Contestant, one_round, warm_page_cache
from benchmarks.support.measured import ROOT, measure
from dynamo import files

FOLDER = ROOT / "benchmarks/programs/untuned"
FORMATS = {
    "clean_customers": "csv",
    "click_sessions": "jsonlines",
    "country_revenue": "csv",
    "daily_visitors": "text",
    "depot_sites": "",
    "error_report": "csv",
    "order_lines": "jsonlines",
    "payment_ledger": "csv",
    "search_index": "text",
    "zone_fares": "parquet",
}
"""The output format of each pipeline, or "" if the pipeline can't be a job file."""
WAYS = "script", "command", "cluster"


def inputs_of(name: str, scale: float, folder: Path = cache.FOLDER) -> list[Path]:
    """Return a pipeline's input folders, which are generated if they are missing."""
    return [
        cache.made(
            f"untuned-{source}-{scale:g}".replace(".", "_"),
            functools.partial(untuned_data.INPUTS[source], scale=scale),
            folder,
        )
        for source in importlib.import_module(f"benchmarks.programs.untuned.{name}").INPUTS
    ]


def same_rows(folder: Path) -> Answer:
    """Count and hash a folder's lines or Parquet rows, ignoring their order and CSV headers."""
    hashes: list[int] = []
    for part in folder.glob("part-*"):
        if part.suffix == ".parquet":
            import pyarrow.parquet

            rows = pyarrow.parquet.read_table(part).to_pylist()
            hashes += (hash(tuple(row.items())) for row in rows)
        else:
            hashes += map(hash, part.read_bytes().splitlines()[part.suffix == ".csv" :])
    return len(hashes), sum(hashes)


def script(name: str, side: str) -> Contestant:
    return Contestant(side, (sys.executable, str(FOLDER / f"{name}.py"), side))


def command(name: str, inputs: Sequence[Path]) -> Contestant:
    """Return the command that runs a pipeline on its first input. A second input is a parameter."""
    run = sys.executable, "-m", "mapreduce", "run", f"{FOLDER}/jobs.py"
    parameters = f"--set=pipeline={name}", *(f"--set=customers={path}" for path in inputs[1:])
    options = f"--processes={PROCESSES}", f"--output-format={FORMATS[name]}"
    return Contestant(
        "command", (*run, f"--module={FOLDER}/{name}.py", *parameters, *options, "-o")
    )


def _on_cluster(running: Running, name: str, inputs: Sequence[Path]) -> tuple[float, Answer]:
    """Return the CPU time of the program and all servers, and a summary of the output."""
    store = running.client
    for folder in inputs:
        for path in () if files.paths_under(store, f"/{folder.name}") else folder.iterdir():
            with path.open("rb") as file:
                files.write(store, f"/{folder.name}/{path.name}", file)
    output = f"/out/{os.urandom(8).hex()}"
    program = sys.executable, str(FOLDER / "on_cluster.py"), name, str(running.config.path), output
    before_s = _servers_cpu_s(running)
    cpu_s = measure([*program, *(f"/{folder.name}" for folder in inputs)]).cpu_s
    cpu_s += _servers_cpu_s(running) - before_s
    with tempfile.TemporaryDirectory() as copy:
        for path in files.paths_under(store, output):
            Path(copy, Path(path).name).write_bytes(b"".join(files.read(store, path)))
        return cpu_s, same_rows(Path(copy))


def _servers_cpu_s(running: Running) -> float:
    """Return the CPU time of the cluster's servers and of their living and ended descendants."""
    total_s = 0.0
    for launched in running.processes.running().values():
        for process in (server := psutil.Process(launched.pid), *server.children(recursive=True)):
            with contextlib.suppress(psutil.NoSuchProcess):
                total_s += sum(process.cpu_times()[:4])
    return total_s


def _ratios(name: str, scale: float, ways: Sequence[str], running: Running | None) -> list[float]:
    """Return the twin's CPU time, followed by each way's ratio to it, or 0 if it does not apply."""
    inputs = inputs_of(name, scale)
    warm_page_cache(inputs)
    by_hand, expected = one_round(script(name, "by_hand"), inputs, same_rows)
    figures = [by_hand.cpu_s]
    for way in ways:
        if way == "cluster" and running:
            cpu_s, answer = _on_cluster(running, name, inputs)
        elif way == "script":
            measured, answer = one_round(script(name, "ours"), inputs, same_rows)
            cpu_s = measured.cpu_s
        elif FORMATS[name]:
            measured, answer = one_round(command(name, inputs), inputs[:1], same_rows)
            cpu_s = measured.cpu_s
        else:
            cpu_s, answer = 0.0, expected
        if answer != expected:
            raise SystemExit(f"{name} has another result as a {way} than by hand")
        figures.append(cpu_s / by_hand.cpu_s)
    return figures


def main(
    names: Sequence[str] = tuple(FORMATS),
    scales: Sequence[float] = (1, 10),
    ways: Sequence[str] = WAYS,
) -> None:
    servers = cluster(masters=1, workers=1, slots=PROCESSES)
    with servers if "cluster" in ways else contextlib.nullcontext() as running:
        if running:  # Let the worker start its template process.
            _on_cluster(running, names[0], inputs_of(names[0], 0.01))
        for scale in scales:
            print(f"\n| scale {scale:g} | by hand, CPU s | {' | '.join(ways)} |")
            print("|---|" + "---:|" * (1 + len(ways)))
            rows = []
            for name in names:
                rows.append(_ratios(name, scale, ways, running))
                _print_row(f"`{name}`", rows[-1])
            columns = (list(filter(None, column)) or [0] for column in zip(*rows))
            _print_row("median", list(map(statistics.median, columns)))


def _print_row(title: str, figures: Sequence[float]) -> None:
    print(f"| {title} |", *(f"{figure:.1f} |" if figure else "|" for figure in figures), flush=True)


def _arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog=f"python -m {__spec__.name}", description=__doc__)
    parser.add_argument("--only", dest="names", nargs="+", choices=FORMATS, default=list(FORMATS))
    parser.add_argument("--scales", nargs="+", type=float, default=(1, 10))
    parser.add_argument("--ways", nargs="+", choices=WAYS, default=WAYS)
    return parser.parse_args()


if __name__ == "__main__":
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)  # cache bytecode, like installed packages
    main(**vars(_arguments()))
