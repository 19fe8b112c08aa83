"""Submits a job to a cluster: first its local inputs, then its side files, then the job itself.

A lost reply does no harm. The job carries a random `JobSpec.submission`. A master that gets it
again answers as it did the first time, so the call can be repeated until there is an answer.
"""

import contextlib
import secrets
import tempfile
from collections.abc import Callable, Collection, Iterator, Sequence
from pathlib import Path

import msgspec

from dynamo import users
from dynamo.errors import DynamoError, RequestError, Unreachable
from dynamo.files.catalog import folders
from mapreduce.cluster import records, side_file_uploads, uploaded_keys, url_passwords
from mapreduce.cluster.connection import Record, Unanswered
from mapreduce.cluster.master.calls import replacement
from mapreduce.data.locations import paths_in_store
from mapreduce.engine.plan.specs import JobSpec
from mapreduce.engine.usercode.shipping import item_index, modules, sidefiles
from mapreduce.errors import JobError
from mapreduce.features.rate_limits import sites
from mapreduce.features.remembering import places
from mapreduce.features.report.record import JobRecord, of_reply
from mapreduce.runners.cluster import input_copies, outages, polling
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
        url_passwords.check(spec)
        spec = sites.with_program(spec, is_local=False)
        if not spec.caller:
            spec = places.for_cluster(spec, code)
        self._store = to.store
        self._master = to.master
        self._code = code
        self._replace = replace
        self._shown = shown and bool(local)
        self.sent: JobSpec | None = None
        """The spec that was sent to the master, with the side files' paths in the store."""
        self._run = ""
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
            side_file_uploads.remove(self._store, sent)

    def create(self, gives_up: outages.GivesUp = outages.never) -> None:
        """Create the job without starting it."""
        master = self._master
        self._send(lambda sent: master.new_job(sent, self._code, replace=self._replace), gives_up)

    def start(
        self, gives_up: outages.GivesUp = outages.never, reuse_options: Sequence[str] = ()
    ) -> str:
        """Create the job and start it, in one atomic call. Return the id of its run.

        `reuse_options` are for a job that replaces another.
        """
        name = self.spec.name
        self._run = self._send(lambda sent: self._submit(sent, reuse_options), gives_up)["run"]
        if not outages.about_job(
            name, lambda: input_copies.are_stored(self._store, self.local), gives_up
        ):
            self.interrupt()  # the job may have been planned with a part of its input
            raise RequestError(
                f"uploaded inputs of job {name} were deleted while it started; submit it again"
                + (" with --replace" if self.spec.arguments else "")
            )
        return self._run

    def interrupt(self) -> JobRecord:
        """Kill the run that `start` began, unless it has ended. Return the job's current record.

        If `start` was interrupted before the master answered, its call may still arrive. So the
        call is first repeated, which returns when the master has started or refused the job.
        """
        assert self.sent
        if not self._run:
            with _noting_doubt(self.sent):
                self._run = self._submit(self.sent)["run"]
        record = of_reply(self._master.interrupt_run(self.sent.name, self._run))
        polling.check_run(record, self._run)
        return record

    def remove_side_files(self) -> None:
        """Delete the side files and modules that were sent with the job, ignoring errors."""
        assert self.sent
        with contextlib.suppress(DynamoError):
            side_file_uploads.remove(self._store, self.sent)

    def _submit(self, sent: JobSpec, reuse_options: Sequence[str] = ()) -> Record:
        if self._replace:
            return self._master.resubmit_job(sent, self._code, reuse_options)
        return self._master.submit_job(sent, self._code)

    def _send(self, create: Callable[[JobSpec], Record], gives_up: outages.GivesUp) -> Record:
        """Upload the side files and call `create`, repeating the call if it is not answered.

        The side files are deleted only if it is certain that the job was not created.
        """
        if users.acting_for():
            # A task submits with the servers' key, so the master does not know whose rules apply.
            folders.check(self._store, paths_in_store(self.spec.output))
        sent = msgspec.structs.replace(self._with_side_files(), submission=secrets.token_hex(16))
        self.sent = sent
        try:
            with _noting_doubt(sent):
                return create(sent)
        except Unanswered:
            with _noting_doubt(sent, Unreachable):
                return outages.outlasted(lambda: create(sent), _doubt(sent), gives_up)
        except DynamoError:
            self.remove_side_files()
            raise

    def _with_side_files(self) -> JobSpec:
        """Upload the side files and modules. Returns `spec` with their paths in the store."""
        if not (self.spec.files or self.spec.modules):
            return self.spec
        sidefiles.check_files(self.spec)
        with tempfile.TemporaryDirectory() as folder:
            spec = item_index.with_indexes(modules.zipped(self.spec, Path(folder)), Path(folder))
            uploaded_keys.check(Path(side.path) for side in spec.files + spec.modules)
            return side_file_uploads.uploaded(spec, self._store)


@contextlib.contextmanager
def _noting_doubt(spec: JobSpec, *errors: type[Exception]) -> Iterator[None]:
    """Add a note that the job may exist, if Ctrl-C or one of `errors` ends the block."""
    try:
        yield
    except BaseException as error:
        if isinstance(error, (KeyboardInterrupt, *errors)):
            remedy = f"see `mapreduce status {spec.name}` before you submit it again"
            error.add_note(f"{_doubt(spec)}: {remedy}")
        raise


def _doubt(spec: JobSpec) -> str:
    return f"job {spec.name} may have been accepted"
