"""`python -m tests.soak --minutes 60 --seed 1`."""

import argparse
import shutil
import sys
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path

from dynamo.system import shutdown
from tests.soak import report
from tests.soak.cluster import SoakCluster
from tests.soak.soak import Soak


def main(arguments: Sequence[str] | None = None) -> int:
    """Return the exit code: 0 if no errors or leaks were found, otherwise 1."""
    parser = argparse.ArgumentParser(prog="python -m tests.soak", description=__doc__)
    parser.add_argument("--minutes", type=float, default=60.0)
    parser.add_argument("--seed", type=int, default=1, help="draws the same load and faults again")
    parser.add_argument(
        "--large-files", action="store_true", help="with killed uploads, and no node dead for good"
    )
    options = parser.parse_args(arguments)
    with shutdown.by_signal(), tempfile.TemporaryDirectory(prefix="dynamo-soak-") as folder:
        return run_soak(Path(folder), options.minutes * 60, options.seed, options.large_files)


def run_soak(folder: Path, seconds: float, seed: int, large_files: bool = False) -> int:
    """Run a soak test in `folder`, print its report, and return the exit code."""
    began = time.monotonic()
    interrupted = False
    with SoakCluster(folder, all_up=large_files) as cluster:
        soak = Soak(cluster, seed, _say, large_files)
        _say(f"soaking for {seconds / 60:g} minutes, seed {seed}")
        try:
            soak.run(seconds)
        except KeyboardInterrupt:
            interrupted = True
    wrong = soak.verdict()
    minutes = (time.monotonic() - began) / 60
    _say(
        f"\n{minutes:.0f} minutes, seed {seed}: {report.counted(soak.calls.counts)}; "
        f"faults: {report.counted(soak.faults)}\n"
    )
    _say(report.table(soak.growths()))
    _say("")
    for problem in wrong:
        _say(f"WRONG: {problem}")
    if wrong:
        kept = Path(tempfile.mkdtemp(prefix="dynamo-soak-logs-"))
        shutil.copytree(cluster.logs, kept, dirs_exist_ok=True)
        _say(f"the servers' logs are in {kept}")
    if interrupted:
        _say("interrupted")
    return 1 if wrong or interrupted else 0


def _say(line: str) -> None:
    print(line, flush=True)


if __name__ == "__main__":
    sys.exit(main())
