"""What the attempts that don't win have used.

Spark passes on nothing from a process that is killed, or that loses to a backup. So a running
attempt keeps a report in a file. The files are in the run's temporary folder in the output, which
all machines reach, and are deleted with it. A report that can't be written or read is left out: it
must never fail a task or a job.
"""

import contextlib
import functools
import threading
from collections.abc import Collection, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor

import msgspec

from dynamo.store import MemoryStore
from mapreduce.data.locations import is_url
from mapreduce.data.outputs import open_output
from mapreduce.data.outputs.tree import TreeOutput
from mapreduce.scheduling.events import AttemptId
from mapreduce.scheduling.usage import Usage, total
from mapreduce.tasks.metering import Meter

FIRST_S = 0.1
"""Shorter first attempts write no report, so that they stay cheap."""
EVERY_S = 1.0
"""The intervals double up to this."""
EVERY_AT_URL_S = 30.0
"""There a report takes several requests, and the store may keep each replaced file for a while."""
NOTED = 20
"""So many attempts of a stage get a sentence each."""
_READS_AT_ONCE = 16
_CREATED = "_created"
"""An empty file that stands for the folder, as object stores have none."""


class UsageReport(msgspec.Struct, frozen=True):
    """What an attempt has used. The figures are lower bounds unless it `has_failed` by an error."""

    attempt: AttemptId
    usage: Usage
    has_failed: bool = False

    def in_words(self) -> str:
        return _in_words(self.usage, is_exact=self.has_failed)


class UsageFolder:
    """The reports of one subjob, at a local path or a URL.

    Each is named by Spark's own id of the attempt (its TID). The number of an attempt is not
    unique, because Spark counts anew when it repeats a stage.
    """

    def __init__(self, path: str) -> None:
        self.path = path

    @functools.cached_property
    def _files(self) -> TreeOutput:
        files = open_output("local", self.path, MemoryStore())
        assert isinstance(files, TreeOutput)
        return files

    def open(self) -> None:
        """Import the file system now, rather than at its first use."""
        with contextlib.suppress(Exception):
            _ = self._files

    def create(self) -> None:
        with contextlib.suppress(Exception):
            self._files.create(_CREATED).close()

    def write(self, spark_id: int, report: UsageReport) -> None:
        """Replace a report. If the process is killed meanwhile, the earlier one stays."""
        with contextlib.suppress(Exception):
            # An attempt on a machine that Spark has given up may outlive the job and its folder.
            if self._files.exists(_CREATED):
                with self._files.create(f"unfinished/{spark_id}") as file:
                    file.write(msgspec.json.encode(report))
                self._files.move(f"unfinished/{spark_id}", str(spark_id))

    def read(self, spark_id: int) -> UsageReport | None:
        with contextlib.suppress(Exception):
            return msgspec.json.decode(b"".join(self._files.read(str(spark_id))), type=UsageReport)
        return None

    def read_all_but(self, spark_ids: Collection[int]) -> list[UsageReport]:
        with contextlib.suppress(Exception), ThreadPoolExecutor(_READS_AT_ONCE) as threads:
            written = {int(name) for name in self._files.files() if name.isdigit()}
            return list(filter(None, threads.map(self.read, sorted(written.difference(spark_ids)))))
        return []


class UsageReporter:
    """Writes the reports of one attempt, from `start` until `stop`."""

    def __init__(
        self, folder: UsageFolder, spark_id: int, attempt: AttemptId, meter: Meter
    ) -> None:
        self._folder = folder
        self._spark_id = spark_id
        self._attempt = attempt
        self._meter = meter
        self._stopped = threading.Event()
        self._thread = threading.Thread(target=self._keep_reporting, name="usage", daemon=True)

    def start(self) -> None:
        """Does nothing the second time."""
        if self._thread.is_alive():
            return
        self._folder.open()  # the thread must not import it while the job's code is loaded
        if self._attempt.number > 1:  # these are few, and may crash as quickly as the first
            self._write(has_failed=False)
        with contextlib.suppress(RuntimeError):  # the machine allows no more threads
            self._thread.start()

    def stop(self) -> None:
        """Afterwards nothing is written, so the driver can delete the folder."""
        self._stopped.set()
        if self._thread.is_alive():
            self._thread.join()

    def report_failure(self) -> None:
        """Stop, with the final figures."""
        self.stop()
        self._write(has_failed=True)

    def _keep_reporting(self) -> None:
        interval_s, longest_s = FIRST_S, EVERY_AT_URL_S if is_url(self._folder.path) else EVERY_S
        while not self._stopped.wait(interval_s):
            self._write(has_failed=False)
            interval_s = min(2 * interval_s, longest_s)

    def _write(self, *, has_failed: bool) -> None:
        report = UsageReport(self._attempt, self._meter.so_far(), has_failed)
        self._folder.write(self._spark_id, report)


def about_losers(folder: UsageFolder, winners: Mapping[int, AttemptId]) -> Iterator[str]:
    """Sentences about all attempts of a subjob but the `winners`, which are by Spark's ids."""
    reports = folder.read_all_but(winners)
    earlier = {AttemptId(won.task, n) for won in winners.values() for n in range(1, won.number)}
    silent = earlier.difference(report.attempt for report in reports)
    losers: list[tuple[AttemptId, UsageReport | None]] = [(one.attempt, one) for one in reports]
    losers += ((attempt, None) for attempt in silent)
    losers.sort(key=lambda loser: loser[0])
    for kind in ("map", "reduce"):
        of_stage = [loser for loser in losers if loser[0].task.kind == kind]
        for attempt, report in of_stage[:NOTED]:
            yield f"{attempt} {_ending(report)}"
        if others := of_stage[NOTED:]:
            used = _in_words(total(report.usage for _, report in others if report), is_exact=False)
            yield f"the other {kind} attempts that did not win, {len(others):,} in all, {used}"


def _ending(report: UsageReport | None) -> str:
    if report is None:
        return "ended before it could tell what it had used"
    how = "failed" if report.has_failed else "was killed or lost to another attempt"
    return f"{how}, and {report.in_words()}"


def _in_words(used: Usage, *, is_exact: bool) -> str:
    return (
        f"had used {'' if is_exact else 'at least '}{used.cpu_seconds:.2f} s of processor time and "
        f"{used.peak_memory_bytes >> 20:,} MiB of memory at its peak; records: {used.records:,}"
    )
