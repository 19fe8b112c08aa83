"""Group page views by user, and divide each user's views into sessions."""

import json
import multiprocessing
import sys
from collections import defaultdict
from collections.abc import Iterable, Iterator
from functools import partial
from pathlib import Path
from typing import Any

INPUTS = ("clicks",)
MAX_IDLE_SECONDS = 1800

View = tuple[int, str]


def user_and_view(click: dict[str, Any]) -> tuple[str, View]:
    """Return a click's user, paired with its time and page."""
    return click["user"], (click["time"], click["page"])


def sessions(user: str, views: Iterable[View]) -> Iterator[dict[str, Any]]:
    """Yield a summary of each of a user's sessions."""
    runs: list[list[View]] = []
    for view in sorted(views):
        if not runs or view[0] - runs[-1][-1][0] > MAX_IDLE_SECONDS:
            runs.append([])
        runs[-1].append(view)
    for run in runs:
        start, landing_page = run[0]
        yield {
            "user": user,
            "start": start,
            "seconds": run[-1][0] - start,
            "views": len(run),
            "landing_page": landing_page,
        }


def ours(inputs: list[str], output: str, **options: Any) -> None:
    """Run the pipeline with the library."""
    from mapreduce import Dataset

    views = Dataset.read(inputs[0]).map(user_and_view)
    views.map_groups(sessions).write(output, format="jsonlines", **options)


def _group_file(path: Path) -> dict[str, list[View]]:
    views = defaultdict(list)
    with path.open() as file:
        for line in file:
            user, view = user_and_view(json.loads(line))
            views[user].append(view)
    return views


def _write_sessions(groups: list[tuple[str, list[View]]], target: Path) -> None:
    encode = json.JSONEncoder(separators=(",", ":")).encode
    with target.open("w") as file:
        for user, views in groups:
            file.writelines(encode(session) + "\n" for session in sessions(user, views))


def by_hand(inputs: list[str], output: str) -> None:
    """Group each file in a pool, merge the groups, and give each process half of the users."""
    Path(output).mkdir(parents=True)
    views = defaultdict(list)
    with multiprocessing.get_context("fork").Pool(2) as pool:
        for file_views in pool.imap(_group_file, sorted(Path(inputs[0]).iterdir())):
            for user, user_views in file_views.items():
                views[user].extend(user_views)
        groups = list(views.items())
        tasks = [(groups[n::2], Path(output, f"part-{n:05}.jsonl")) for n in range(2)]
        pool.starmap(_write_sessions, tasks)


if __name__ == "__main__":
    side = {"ours": partial(ours, processes=2), "by_hand": by_hand}[sys.argv[1]]
    side(sys.argv[3:], sys.argv[2])
