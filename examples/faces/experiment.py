"""The experiment of "An Implementation of MapReduce based on Dynamo", section 3, and its figure 5.

    python -m examples.faces.experiment --figure docs/_pictures/faces.svg

Compares jobs with 1, 2 and 4 mappers, on a cluster of three store nodes, with a single process
without a store. All recognize faces (recognize.py) in the same photos (photos.py), on this machine.
The times are medians of several rounds, and all results must be equal.
"""

import argparse
import os
import signal
import statistics
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import partial
from pathlib import Path

from dynamo.config import ClusterConfig
from dynamo.errors import DynamoError
from dynamo.system.shutdown import held_back
from examples.faces import photos, recognize
from mapreduce import Cluster
from mapreduce.cluster.launch.cluster_processes import ClusterProcesses
from mapreduce.cluster.launch.loopback import write_config

MAPPERS = (1, 2, 4)
SINGLE = "single process"


def main() -> int:
    args = arguments()
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # clean up after SIGTERM too
    with tempfile.TemporaryDirectory(prefix="faces-") as folder:
        try:
            seconds = measured(Path(folder), args.count, args.rounds)
        except KeyboardInterrupt:
            return failed("stopped by Ctrl-C")
        except (DynamoError, OSError) as error:
            return failed(str(error))
    medians = {name: statistics.median(times) for name, times in seconds.items()}
    print(table(medians))
    if args.figure:
        args.figure.write_text(figure(medians, f"{args.count} photos, {os.cpu_count()} cores"))
        print(f"\ndrawn: {args.figure}")
    return 0


def failed(reason: str) -> int:
    print(f"experiment: {reason}", file=sys.stderr)
    return 1


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description="Recognize faces with 1, 2 and 4 mappers.")
    parser.add_argument("--count", type=int, default=96, help="How many photos (default: 96).")
    parser.add_argument("--rounds", type=int, default=5, help="How often (default: 5).")
    parser.add_argument("--figure", type=Path, help="An SVG file to draw.")
    return parser.parse_args()


def measured(folder: Path, count: int, rounds: int) -> dict[str, list[float]]:
    """Run the experiment, and return each configuration's time in every round, in seconds."""
    photos.write(folder, count)
    files = sorted(folder.glob("photo-*.jpg"))
    portrait = folder / "portrait.jpg"
    config = write_config(folder, nodes=3, workers=2, slots=2, settings="keys = keys")
    with running(config), Cluster(config.path) as cluster:
        cluster.store.multi_put({file.name: file.read_bytes() for file in files})
        on_the_cluster(cluster, portrait, max(MAPPERS))  # a warm-up that loads OpenCV everywhere
        runs = {SINGLE: partial(alone, files, portrait)}
        for mappers in MAPPERS:
            name = f"{mappers} mapper{'s' if mappers > 1 else ''}"
            runs[name] = partial(on_the_cluster, cluster, portrait, mappers)
        times = [a_round(runs, f"round {number}") for number in range(1, rounds + 1)]
    return {name: [seconds[name] for seconds in times] for name in runs}


def a_round(runs: Mapping[str, Callable[[], list[str]]], title: str) -> dict[str, float]:
    """Time each configuration once. Raises `DynamoError` if their results differ."""
    seconds = {}
    results = {}
    for name, run in runs.items():
        began = time.perf_counter()
        results[name] = run()
        seconds[name] = time.perf_counter() - began
        if results[name] != results[SINGLE]:
            raise DynamoError(f"{name} found {results[name]}, and {SINGLE} {results[SINGLE]}")
    print(f"{title}:", ", ".join(f"{name} {took:.2f} s" for name, took in seconds.items()))
    return seconds


def alone(files: Sequence[Path], portrait: Path) -> list[str]:
    """Find the photos that show the person in this process, without a cluster."""
    finder = recognize.FaceFinder()
    target = recognize.the_face(portrait.read_bytes(), portrait.name)
    return [
        file.name
        for file in files
        if any(
            recognize.similarity(target, face) > recognize.THRESHOLD
            for face in finder.faces(recognize.decoded(file.read_bytes()))
        )
    ]


@contextmanager
def running(config: ClusterConfig) -> Iterator[None]:
    """Run all servers of `config` during the block."""
    cluster = ClusterProcesses(config)
    try:
        cluster.up(lambda line: print(f"  {line}"))
        yield
    finally:
        with held_back():
            cluster.down(lambda line: None)


def on_the_cluster(cluster: Cluster, portrait: Path, mappers: int) -> list[str]:
    """Find the photos that show the person with a job that runs `mappers` tasks at a time."""
    result = cluster.run(recognize.job(str(portrait), mappers=mappers), "keys:photo-")
    return [name for name, _ in result]


# Output -------------------------------------------------------------------------------------------


def table(medians: Mapping[str, float]) -> str:
    lines = [f"{'':16}{'seconds':>10}{'÷ single':>10}"]
    for name, seconds in medians.items():
        lines.append(f"{name:16}{seconds:>10.2f}{seconds / medians[SINGLE]:>10.2f}")
    return "\n".join(lines)


# The figure's size, the y coordinate of the bars' baseline, and the bars' width and spacing.
WIDTH = 560
HEIGHT = 320
BASE = 270
BAR = 70
GAP = 50


def figure(medians: Mapping[str, float], title: str) -> str:
    """Return an SVG bar chart of the times, labelled with their ratio to the single process."""
    scale = (BASE - 60) / max(medians.values())
    drawn = [
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {HEIGHT}" '
        'font-family="sans-serif" font-size="14" text-anchor="middle">',
        f'<rect width="{WIDTH}" height="{HEIGHT}" fill="white"/>',
        f'<text x="{WIDTH // 2}" y="24">Face recognition: {title}</text>',
        f'<path d="M30 {BASE}H{WIDTH - 30}" stroke="black"/>',
    ]
    for number, (name, seconds) in enumerate(medians.items()):
        left = 60 + number * (BAR + GAP)
        top = BASE - seconds * scale
        middle = left + BAR // 2
        colour = "#999999" if name == SINGLE else "#4477aa"
        drawn += [
            f'<rect x="{left}" y="{top:.1f}" width="{BAR}" height="{BASE - top:.1f}" '
            f'fill="{colour}"/>',
            f'<text x="{middle}" y="{top - 22:.1f}">{seconds:.2f} s</text>',
            f'<text x="{middle}" y="{top - 6:.1f}" font-size="12">'
            f"{seconds / medians[SINGLE]:.2f} of single</text>",
            f'<text x="{middle}" y="{BASE + 20}">{name}</text>',
        ]
    return "\n".join([*drawn, "</svg>", ""])


if __name__ == "__main__":
    sys.exit(main())
