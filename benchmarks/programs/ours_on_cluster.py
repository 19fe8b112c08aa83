"""Times a word count or a sort on a new cluster, after a warm-up.

`python -m benchmarks.programs.ours_on_cluster REPLICAS sort OUTPUT INPUT WARM_UP_INPUT`

The cluster has one node for each replica. The upload of the input and the download of the output
are not timed.
"""

import sys
from pathlib import Path, PurePosixPath

from benchmarks.baselines.warm import PROCESSES, report_run
from benchmarks.cluster_jobs.real_sorts import SORT
from benchmarks.programs.our_jobs import Sum, Words
from benchmarks.support.cluster import cluster
from dynamo import files
from dynamo.net.client import Client
from mapreduce import Cluster, Job

JOBS = {
    "words": Job("words", mapper=Words, combiner=Sum, reducer=Sum, reducers="auto"),
    "sort": SORT,
}


def run(replicas: str, name: str, output: str, source: str, warm_up_source: str) -> None:
    with (
        cluster(int(replicas), masters=1, workers=1, slots=PROCESSES) as running,
        Cluster(running.config.path) as ours,
    ):
        _upload(running.client, Path(source), "/input")
        _upload(running.client, Path(warm_up_source), "/warm-up-input")
        ours.run(JOBS[name], "/warm-up-input", output="/warm-up-output", progress=False)
        report_run(lambda: ours.run(JOBS[name], "/input", output="/output", progress=False))
        _download(running.client, "/output", Path(output))


def _upload(store: Client, source: Path, path: str) -> None:
    with source.open("rb") as file:
        files.write(store, path, file)


def _download(store: Client, folder: str, target: Path) -> None:
    target.mkdir()
    for path in files.paths_under(store, folder):
        with (target / PurePosixPath(path).name).open("wb") as file:
            file.writelines(files.read(store, path))


if __name__ == "__main__":
    run(*sys.argv[1:])
