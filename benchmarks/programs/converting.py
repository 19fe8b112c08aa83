"""Converts each file of a folder: `converting.py SIDE SOURCE TARGET MILLISECONDS [CLUSTER]`.

SIDE is "joblib", "per_file" for one task per file, or "combined" for the default splits.
"""

import shutil
import sys
import time
from functools import partial
from pathlib import Path

PROCESSES = 2


def copied(source: Path, target: Path, milliseconds: int) -> Path:
    """Use `milliseconds` of CPU time, and then copy a file."""
    end = time.thread_time() + milliseconds / 1000
    while time.thread_time() < end:
        sum(range(1000))
    target.parent.mkdir(parents=True, exist_ok=True)
    return shutil.copyfile(source, target)


def of_item(item: tuple[str, Path], milliseconds: int) -> tuple[str, Path]:
    name, path = item
    return name, copied(path, path.with_suffix(".out"), milliseconds)


def main(side: str, source: str, target: str, milliseconds: str, cluster: str = "") -> int:
    """Convert the folder, and return the number of output files."""
    if side == "joblib":
        import joblib

        paths = ((one, target / one.relative_to(source)) for one in Path(source).rglob("*.in"))
        calls = (joblib.delayed(copied)(*pair, int(milliseconds)) for pair in paths)
        return len(joblib.Parallel(PROCESSES)(calls))
    from mapreduce import Dataset

    items = Dataset.read(source, format="files").map(
        partial(of_item, milliseconds=int(milliseconds))
    )
    how = {"cluster": cluster} if cluster else {"processes": PROCESSES}
    options = {"overwrite": True, "reuse": True, "task_per_file": side == "per_file"}
    return len(items.write(target, format="files", **options, **how))


if __name__ == "__main__":
    print(main(*sys.argv[1:]))
