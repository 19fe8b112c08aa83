"""Submits a job to a cluster: first its local inputs, then its side files, then the job itself.

A lost reply does no harm. The job carries a random `JobSpec.submission`. A master that gets it
again answers as it did the first time, so the call can be repeated until there is an answer.
"""

import contextlib
import secrets
import tempfile
from collections.abc import Callable, Collection, Sequence
from pathlib import Path

import msgspec

from dynamo.errors import DynamoError, RequestError, Unreachable
from mapreduce.cluster import records
from mapreduce.cluster.connection import Unanswered
from mapreduce.cluster.master.calls import replacement
from mapreduce.engine.plan.specs import JobSpec
from mapreduce.engine.usercode.shipping import modules, sidefiles
from mapreduce.errors import JobError
from mapreduce.runners.cluster import input_copies, outages
from mapreduce.runners.cluster.connections import Connections


class Submission:
    """A job that is about to be submitted. `local` lists its input paths on this machine.

    With `replace` it may replace a job of the same name that is not running. `shown` shows progress
    bars; `first_bytes` is as for `Cluster.submit`.
    """

    def __init__(
        self,
        to: Connections,
        spec: JobSpec,
        code: bytes,
        local: Collection[str],
        *,
        replace: bool = False,
        shown: bool = True,
        first_bytes: int = 0,
    ) -> None:
        self._store = to.store
        self._master = to.master
        self._code = code
        self._replace = replace
        self._shown = shown and bool(local)
        self.spec, self.local = input_copies.plan_copies(
            to.store, spec, local, self._shown, first_bytes
        )

    def check(self) -> None:
        """Run those of the master's checks that are possible before the inputs are uploaded."""
        spec = records.complete(self.spec, self._code)
        old = None
        with contextlib.suppress(JobError):  # there is no job of that name
            old = msgspec.convert(self._master.job_status(spec.name), records.JobRecord)
        if old:
            replacement.check_replaceable(old, self._replace)
        may_be_restored = old and old.replaces_output and old.output == spec.output
        if not may_be_restored:
            records.check_output(self._store, spec, old)

    def upload(self) -> list[input_copies.Copy]:
        """Check the job, upload its local inputs, and return the files that had to be sent."""
        if not self.local.paths:
            return []
        self.check()
        return input_copies.upload(self._store, self.local, self._shown)

    def preview(self) -> list[str]:
        """Describe what the job would reuse. Its side files are uploaded only for this call."""
        sent = self._with_side_files()
        try:
            return self._master.preview_job(sent, self._code)
        finally:
            sidefiles.remove(self._store, sent)

    def create(self, gives_up: outages.GivesUp = outages.never) -> None:
        """Create the job without starting it."""
        master = self._master
        self._send(lambda sent: master.new_job(sent, self._code, replace=self._replace), gives_up)

    def start(
        self, gives_up: outages.GivesUp = outages.never, reuse_options: Sequence[str] = ()
    ) -> None:
        """Create the job and start it. `reuse_options` are for a job that replaces another."""
        name = self.spec.name
        if self._replace:
            self.create(gives_up)
            self._master.run_job(name, reuse_options)
        else:  # A single call creates and starts the job atomically.
            self._send(lambda sent: self._master.submit_job(sent, self._code), gives_up)
        if not outages.about_job(
            name, lambda: input_copies.are_stored(self._store, self.local), gives_up
        ):
            with contextlib.suppress(RequestError):  # it has ended already
                self._master.kill_job(name)  # it may have been planned with a part of its input
            raise RequestError(
                f"uploaded inputs of job {name} were deleted while it started; submit it again"
                + (" with --replace" if self.spec.arguments else "")
            )

    def _send(self, create: Callable[[JobSpec], object], gives_up: outages.GivesUp) -> None:
        """Upload the side files and call `create`, repeating the call if it is not answered.

        The side files are deleted only if it is certain that the job was not created.
        """
        sent = msgspec.structs.replace(self._with_side_files(), submission=secrets.token_hex(16))
        try:
            create(sent)
        except Unanswered:
            _repeat(sent, create, gives_up)
        except DynamoError:
            with contextlib.suppress(DynamoError):  # A failed cleanup must not hide the error.
                sidefiles.remove(self._store, sent)
            raise

    def _with_side_files(self) -> JobSpec:
        """Upload the side files and modules. Returns `spec` with their paths in the store."""
        if not (self.spec.files or self.spec.modules):
            return self.spec
        sidefiles.check_files(self.spec)
        with tempfile.TemporaryDirectory() as folder:
            return sidefiles.uploaded(modules.zipped(self.spec, Path(folder)), self._store)


def _repeat(spec: JobSpec, create: Callable[[JobSpec], object], gives_up: outages.GivesUp) -> None:
    """Repeat an unanswered submission until the master answers.

    The side files are kept even after an error, because the first call may still arrive.
    """
    doubt = f"job {spec.name} may have been accepted"
    try:
        outages.outlasted(lambda: create(spec), doubt, gives_up)
    except (Unreachable, KeyboardInterrupt) as error:
        error.add_note(f"{doubt}: see `mapreduce status {spec.name}` before you submit it again")
        raise
