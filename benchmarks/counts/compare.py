"""Compares this checkout's counts with the last release's, and fails if a count has grown.

Run it with `make counts`. The release is taken from the git history, and its core is compiled.
"""

import argparse
import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import Mapping
from pathlib import Path

from benchmarks.counts import probes
from benchmarks.counts.accepted import ACCEPTED, Accepted
from benchmarks.support.measured import ROOT
from tests.integration import releases

MAX_RATIO = 1.03
"""A count fails when it reaches this multiple of the baseline's count."""
WORKLOADS = Path(__file__).with_name("workloads.py")

Counts = Mapping[str, float]


def build_release(commit: str, sources: Path) -> None:
    """Extract a release into the new folder `sources`, and compile its core there."""
    try:
        releases.extract(commit, sources)
    except subprocess.CalledProcessError as error:
        sys.exit(
            f"git can't extract the last release, {commit}: {error.stderr.decode().strip()}\n"
            "In a shallow clone, run `git fetch --unshallow`."
        )
    # Optimization would only take time, because machine instructions are not counted.
    command = [sys.executable, "setup.py", "--quiet", "build_ext", "--inplace"]
    environment = os.environ | {"CFLAGS": "-O0"}
    subprocess.run(command, cwd=sources, env=environment, stdout=sys.stderr, check=True)


def counting_environment(sources: Path, folder: Path) -> dict[str, str]:
    """Return the variables with which Python uses `sources`, and counts its work in `folder`."""
    site = folder / "site-packages"  # in any other folder, jobs would ship the probes as user code
    site.mkdir()
    shutil.copy(probes.__file__, site / "sitecustomize.py")
    (folder / "counts").mkdir()
    return os.environ | {
        "PYTHONPATH": os.pathsep.join([str(sources), str(site)]),
        "PYTHONHASHSEED": "0",
        "PYTHONDONTWRITEBYTECODE": "",
        probes.FOLDER_VARIABLE: str(folder / "counts"),
    }


def measure(sources: Path) -> Counts:
    """Run the workloads with the packages in `sources`, and return their counts."""
    with tempfile.TemporaryDirectory(prefix="counts-") as folder:
        environment = counting_environment(sources, Path(folder))
        command = [sys.executable, "-P", WORKLOADS, sources]
        # After Ctrl-C, `subprocess.run` would kill the program before it has stopped its cluster.
        with subprocess.Popen(
            command, cwd=folder, env=environment, stdout=subprocess.PIPE
        ) as child:
            try:
                output = child.stdout.read()
            except SystemExit:
                child.send_signal(signal.SIGINT)
                raise
            finally:
                child.wait()
    if child.returncode:
        sys.exit(f"the workloads have failed with the packages in {sources}")
    return json.loads(output)


def problems(baseline: Counts, current: Counts, accepted: Mapping[str, Accepted]) -> list[str]:
    """Return a message for each count that has grown too much, or that was not measured."""
    messages = [f"{name}: accepted.py names an unknown count" for name in accepted.keys() - current]
    for name, count in current.items():
        before = baseline[name]
        # Only imports can be avoided altogether. Any other zero means that a probe saw nothing.
        if min(before, count) <= 0 and not name.endswith("imports"):
            messages.append(f"{name}: nothing was counted; adapt probes.py to the code")
        elif name in accepted:
            if count > before * accepted[name].ratio:
                messages.append(f"{name}: over the accepted ratio of {accepted[name].ratio}")
        elif count > before and count >= before * MAX_RATIO:
            messages.append(
                f"{name}: grew from {before:,.1f} to {count:,.1f}; remove the added work, or give "
                "the reason in benchmarks/counts/accepted.py"
            )
    return messages


def print_table(title: str, baseline: Counts, current: Counts) -> None:
    print(f"| count | {title} | this checkout | ratio |")
    print("|---|---:|---:|---:|")
    for name, count in current.items():
        before = baseline[name]
        ratio = f"{count / before:.3f}" if before else ""
        print(f"| {name} | {before:,.1f} | {count:,.1f} | {ratio} |")


def main(arguments: list[str]) -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument(
        "--baseline",
        type=lambda name: Path(name).resolve(),
        metavar="FOLDER",
        help="compare with this checkout, whose core is compiled, and accept no growth",
    )
    other_checkout = parser.parse_args(arguments).baseline
    if other_checkout:
        title = other_checkout.name
        baseline = measure(other_checkout)
        accepted = {}
    else:
        title = releases.VERSIONS[releases.LATEST]
        with tempfile.TemporaryDirectory(prefix="release-") as folder:
            sources = Path(folder).resolve() / title
            build_release(releases.LATEST, sources)
            baseline = measure(sources)
        accepted = ACCEPTED.get(title, {})
    current = measure(ROOT)
    print_table(title, baseline, current)
    for name, entry in accepted.items():
        print(f"accepted up to a ratio of {entry.ratio}: {name}")
    messages = problems(baseline, current, accepted)
    for message in messages:
        print(f"error: {message}", file=sys.stderr)
    return 1 if messages else 0


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda number, frame: sys.exit(1))  # clean up on SIGTERM too
    sys.exit(main(sys.argv[1:]))
