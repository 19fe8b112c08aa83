"""The demo: runs a job on a cluster that it starts, and checks the output.

    python demo.py

`make demo` runs it in a checkout. Three store nodes (N=3, R=2, W=2, with fsync), a master and three
workers run on loopback, in a temporary folder. The source files of Python's standard library are
put into the store, the example wordcount counts their words, and the output is compared with a
sequential count. With the extra `ui`, a dashboard shows all this in a browser. Everything is
stopped at the end, also after an error or Ctrl-C.
"""

import contextlib
import signal
import sys
import sysconfig
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

import click

from dynamo import files, keyfiles
from dynamo.cli import options
from dynamo.cli.jobs import job_creation, waiting
from dynamo.cli.jobs.examples import EXAMPLES
from dynamo.cli.options import open_store
from dynamo.cli.ui import command as ui_command
from dynamo.cli.views import job_view, show
from dynamo.config import ClusterConfig
from dynamo.ending import held_back
from dynamo.errors import DynamoError
from dynamo.store import Store
from mapreduce.cluster.launch.cluster_keys import SETTING
from mapreduce.cluster.launch.cluster_processes import ClusterProcesses
from mapreduce.cluster.launch.loopback import write_config
from mapreduce.cluster.launch.ports import free_ports
from mapreduce.features.report.record import JobRecord
from mapreduce.runners.cluster import polling, transfers

WORDCOUNT = EXAMPLES / "wordcount.py"
FILES = 600
NOT_READ = {"site-packages", "dist-packages", "test", "tests", "idle_test"}
JOB, INPUT, OUTPUT = "wordcount", "/python", "/out/wordcount"


def main() -> int:
    """Run the demo; 0 if the output is right, 1 if not or if something failed."""
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # clean up after SIGTERM too
    began = time.monotonic()
    try:
        with tempfile.TemporaryDirectory(prefix="dynamo-demo-") as folder:
            config = write_config(Path(folder), slots=1, settings=SETTING + dashboard_setting())
            assert config.keys
            with running(config), keyfiles.used(config.keys / keyfiles.SERVER_KEY):
                show_link(config, "watch it in a browser")
                right = count_words(config)
                if sys.stdin.isatty() and show_link(config, "it runs until you press Enter"):
                    with contextlib.suppress(KeyboardInterrupt, EOFError):
                        input()
    except KeyboardInterrupt:
        return _failed("stopped by Ctrl-C")
    except (DynamoError, OSError, click.ClickException) as error:
        return _failed(error.message if isinstance(error, click.ClickException) else str(error))
    print(f"\n{time.monotonic() - began:.1f} s in total; all processes are stopped")
    return 0 if right else 1


@contextmanager
def running(config: ClusterConfig) -> Iterator[ClusterProcesses]:
    """Run all servers of `config` during the block."""
    cluster = ClusterProcesses(config)
    try:
        cluster.up(lambda line: print(f"  {line}"))
        yield cluster
    finally:
        with held_back():
            cluster.down(lambda line: None)


def dashboard_setting() -> str:
    """The line of cluster.ini for a dashboard; "" if its packages are not installed."""
    return f"\nui = 127.0.0.1:{free_ports(1)[0]}" if ui_command.is_installed() else ""


def show_link(config: ClusterConfig, what: str) -> bool:
    """Print the address of the job's page; False if no dashboard runs."""
    link = ui_command.running_link(config, config.ui) if config.ui else ""
    if link:
        print(f"\n{what}: {link.replace('/?', f'/jobs/{JOB}?')}\n", flush=True)
    return bool(link)


def count_words(config: ClusterConfig) -> bool:
    """Put the files into the store, run the job and check its output; True if it is right."""
    uploads = library_uploads()
    size_mib = sum(one.size_bytes for one in uploads) / (1 << 20)
    with open_store(config) as store:
        _timed(
            f"put {len(uploads)} files of Python's library, {size_mib:.1f} MiB, into the store",
            lambda: transfers.upload(store, uploads),
        )
        record = run_job(config)
        show.echo(job_view.details(record))
        if record.state != "succeeded":
            return False
        expected = sequential_count(one.source for one in uploads)
        return compare(output_lines(store), expected)


def library_uploads() -> list[transfers.Upload]:
    """About 600 source files of Python's own library, and their paths in the store."""
    library = Path(sysconfig.get_path("stdlib"))
    found = sorted(
        path
        for path in library.rglob("*.py")
        if not any(
            part in NOT_READ or part.startswith("_")  # hidden files, which jobs leave out
            for part in path.relative_to(library).parts
        )
    )
    return [
        transfers.Upload(
            path, f"{INPUT}/{path.relative_to(library).as_posix()}", path.stat().st_size
        )
        for path in found[:FILES]
    ]


def run_job(config: ClusterConfig, during: Callable[[], None] = lambda: None) -> JobRecord:
    """Create and start the job, and wait for its end. Calls `during` while it is running."""
    to = options.open_cluster(config)
    sizes = {"reducers": 4, "split_mib": 1}  # many tasks from little data
    job_creation.described(to, JOB, WORDCOUNT, (INPUT,), OUTPUT, sizes).create()
    with waiting.ctrl_c() as pressed:
        to.master.run_job(JOB)
        during()
        record = polling.wait(to, JOB, progress=True, printed=True, detached=lambda: pressed() > 0)
    if pressed():
        raise KeyboardInterrupt
    return record


def sequential_count(paths: Iterable[Path]) -> Counter[str]:
    """The expected counts."""
    counts: Counter[str] = Counter()
    for path in paths:
        counts.update(path.read_bytes().decode().split())
    return counts


def output_lines(store: Store) -> list[str]:
    """All lines of the job's output."""
    paths = [path for path in files.paths_under(store, OUTPUT) if not path.endswith("/_SUCCESS")]
    data = b"".join(block for path in paths for block in files.read(store, path))
    return data.decode().split("\n")[:-1]


def compare(lines: Sequence[str], expected: Counter[str]) -> bool:
    """Compare the output with the sequential count, and print the result."""
    wanted = sorted(f"{word}\t{count}" for word, count in expected.items())
    right = sorted(lines) == wanted
    total = sum(expected.values())
    if not right:
        differing = set(lines) ^ set(wanted)
        print(f"\nWRONG: {len(differing):,} lines differ from the sequential count, such as:")
        print("".join(f"  {line!r}\n" for line in sorted(differing)[:5]), end="")
        return False
    print(f"\nRIGHT: all {len(wanted):,} words and their {total:,} occurrences are as in a")
    print("sequential count. The ten most frequent:")
    for word, count in expected.most_common(10):
        print(f"  {count:>8,}  {word}")
    return True


def _timed(what: str, action: Callable[[], object]) -> None:
    began = time.monotonic()
    action()
    print(f"{what}: {time.monotonic() - began:.1f} s")


def _failed(reason: str) -> int:
    print(f"demo: {reason}", file=sys.stderr)
    return 1


if __name__ == "__main__":
    sys.exit(main())
