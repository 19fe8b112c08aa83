"""A run of one job whose files are on this machine or at URLs: its checks, plans, commits and
summary. Drivers inherit from it and add how tasks are scheduled."""

import time
from collections.abc import Sequence
from pathlib import Path
from typing import Self

from dynamo.store import Store
from mapreduce.data import outputs
from mapreduce.errors import JobError
from mapreduce.jobs import checks, schemas, store_keys
from mapreduce.jobs.run import Run
from mapreduce.jobs.specs import JobSpec, TaskResult
from mapreduce.runners.output_decoder import OutputDecoder
from mapreduce.runners.result import RunResult
from mapreduce.scheduling.status import JobStatus
from mapreduce.usercode.shipping import modules, sidefiles


class LocalRun:
    """One run.

    The constructor checks the job, its inputs and its output. It raises all errors before anything
    is changed. `scratch` is a local folder for zipped modules, `between` a folder or URL for the
    data between steps; the default is `scratch`.
    """

    def __init__(
        self,
        spec: JobSpec,
        code: bytes,
        store: Store,
        scratch: Path,
        *,
        between: str = "",
        limit: int | None = None,
    ) -> None:
        checks.check(spec)
        sidefiles.check_files(spec)
        self.spec = modules.zipped(spec, scratch)
        self._store = store
        self._run = Run(spec.name, self.spec, "local", between or str(scratch), limit)
        self._first = self._run.plan(store)
        self._output = outputs.open_output("local", spec.output, store)
        self._output.check_absent()
        self._began = time.monotonic()
        self._summary: dict[str, object] = {}
        self._parts: list[str] = []
        self._records = 0
        store.put(store_keys.code(spec.name), code)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, *error: object) -> None:
        """Delete leftovers of attempts; none may be running. If the job was interrupted during the
        commit, also retract its output."""
        if kind is not None and self._summary:
            self._output.retract()
        self._output.abandon()

    def result(self) -> RunResult:
        """The result of the job, which has succeeded."""
        digests = self._run.digests(self._run.visible)
        return RunResult(
            self.spec.output,
            self.spec.output_format,
            self._summary,
            self._parts,
            self._output.read,
            self._records,
            OutputDecoder(self.spec.output, self.spec.output_format, digests),
        )

    def _commit(self, status: JobStatus, results: Sequence[TaskResult]) -> str:
        """Publish the output of the current subjob. Returns the error if that fails, else ""."""
        self._summary = self._run.job_summary(status, results, time.monotonic() - self._began)
        self._parts = self._run.names(results)
        parts = (part for result in results for part in result.parts)
        self._records = sum(part.records for part in parts if outputs.is_main(part.name))
        try:
            written = self._run.output_parts(results)
            self._run.rewritten = schemas.unify(self.spec, self._output, written)
            self._run.commit(self._store, results, self._summary)
        except (OSError, JobError) as error:
            return str(error)
        return ""
