"""Creates cluster jobs from a user's files, and recreates them after the files have changed.

The arguments of the command are part of a job's specification, with the digests of its local files.
So `run_job` can report files that have changed, and can create the job again from them.
"""

import contextlib
from collections.abc import Collection, Iterator, Sequence
from pathlib import Path
from typing import Any

import click
import msgspec

from dynamo.cli.errors import CommandError
from dynamo.cli.jobs import stored_source
from dynamo.cli.jobs.job_description import describe
from dynamo.cli.jobs.stored_source import StoredSource
from dynamo.cli.jobs.waiting import Start, wait_and_tell
from dynamo.cli.views import show
from dynamo.errors import DynamoError, RequestError
from dynamo.system import lookup
from mapreduce.cluster import records
from mapreduce.data.inputs import uploads
from mapreduce.data.locations import is_uploaded
from mapreduce.engine.plan import store_keys
from mapreduce.engine.plan.specs import JobSpec
from mapreduce.engine.usercode.shipping.modules import package_files
from mapreduce.features.environments import variables
from mapreduce.features.report.record import JobRecord, of_reply
from mapreduce.runners.cluster import input_copies, outages, transfers
from mapreduce.runners.cluster.connections import Connections
from mapreduce.runners.cluster.submission import Submission
from mapreduce.terminal import safe_name


class Arguments(msgspec.Struct, frozen=True):
    """The command-line arguments that created a job, stored for `run_job --update`."""

    folder: str
    """The current folder of the command. Local paths in the arguments are relative to it."""
    source: str | None
    inputs: tuple[str, ...]
    output: str
    options: dict[str, Any]
    digests: dict[str, str]
    """Absolute path -> SHA-256, for the source, side files, programs and modules."""
    secrets: tuple[str, ...] = ()
    """Names from --env NAME=VALUE. The values are omitted, since all users can read this record."""
    stored_digest: str = ""
    """The SHA-256 of a source from the store; "" for a local one."""


def described(
    cluster: Connections,
    name: str,
    source: Path | StoredSource | None,
    inputs: tuple[str, ...],
    output: str,
    options: dict[str, Any],
    local: Collection[str] = (),
    replace: bool = False,
) -> Submission:
    """Build a job's submission from command-line arguments, and record the arguments in it.

    `options` come from a `JobCommand`. The inputs in `local` are marked for upload, as are
    relative input paths that the job file itself names.
    """
    own_inputs = options.get("own_inputs", ())
    from_command = {*inputs, *(path for _, path in own_inputs)}
    folder = Path.cwd()  # `describe` runs the job file, which may change the current folder
    named, code = describe(name, source, inputs, output, cluster.store, local, **options)
    from_file = (entry.path for entry in named.inputs if entry.path not in from_command)
    job = Submission(
        cluster, named, code, {*local, *filter(is_uploaded, from_file)}, replace=replace
    )
    spec = job.spec
    # Record the uploaded copies instead of the local paths, so that --update reuses them.
    copies = {old.path: new.path for old, new in zip(named.inputs, spec.inputs, strict=True)}
    inputs = tuple(copies.get(path, path) for path in inputs)
    own_inputs = tuple((mapper, copies.get(path, path)) for mapper, path in own_inputs)
    env = variables.parsed(options.get("env", ()))
    options = {**options, "env": tuple(name for name in env if env[name] is None)}
    options["own_inputs"] = own_inputs
    stored = source if isinstance(source, StoredSource) else None
    arguments = Arguments(
        folder=str(folder),
        source=None if source is None else str(stored.path if stored else source),
        inputs=inputs,
        output=output,
        options={key: value for key, value in options.items() if value not in (None, (), {})},
        digests={str(path): transfers.digest(path) for path in _local_files(spec, source, folder)},
        secrets=tuple(name for name in env if env[name] is not None),
        stored_digest=stored.digest if stored else "",
    )
    job.spec = msgspec.structs.replace(spec, arguments=msgspec.json.encode(arguments))
    return job


def _local_files(spec: JobSpec, source: Path | StoredSource | None, folder: Path) -> Iterator[Path]:
    if isinstance(source, Path):
        yield folder / source
    for path in (Path(side.path) for side in spec.files + spec.modules if side.content is None):
        if lookup.is_dir(path):
            yield from (
                file for file in package_files(path, code_only=False) if file.suffix == ".py"
            )
        else:
            yield path


def upload(job: Submission) -> None:
    """Upload the local inputs of a job, and say how many were new."""
    uploaded = job.upload()
    if copies := job.local.copies:
        click.echo(_upload_summary(uploaded, len(copies) - len(uploaded)), err=True)


def _upload_summary(uploaded: Sequence[input_copies.Copy], there: int) -> str:
    """Describe how many input files were uploaded, and how many were already in the store.

    >>> _upload_summary([input_copies.Copy(Path("a"), "/uploads/1/a", 812, (812, 0, 0))], 2)
    'uploaded 1 file of the input, 812 B; 2 files were in the store already'
    """
    parts = []
    if uploaded:
        size_bytes = sum(copy.size_bytes for copy in uploaded)
        number = show.number_of(len(uploaded), "file")
        parts.append(f"uploaded {number} of the input, {show.size(size_bytes)}")
    if there:
        were = "was" if there == 1 else "were"
        parts.append(f"{show.number_of(there, 'file')} {were} in the store already")
    return "; ".join(parts)


# Starting again ----------------------------------------------------------------------------------


def unchanged(cluster: Connections, name: str, reuse_options: Sequence[str]) -> Start:
    """Return a function that starts a job with its stored code, and warns of changed files."""
    arguments = _arguments(cluster, name)
    changed = (
        [safe_name(path.name) for path in _changed_files(cluster, arguments)] if arguments else []
    )

    def start(gives_up: outages.GivesUp) -> str:
        record = of_reply(cluster.master.run_job(name, reuse_options))
        if changed:
            click.echo(
                f"{', '.join(changed)} changed after job {name} was created; this run uses the old "
                f"version, `mapreduce run_job {name} --update` runs the new one",
                err=True,
            )
        return record.run

    return start


def _changed_files(cluster: Connections, arguments: Arguments) -> Iterator[Path]:
    if arguments.source and arguments.stored_digest:
        with contextlib.suppress(DynamoError):  # harmless: the job has its own copy of the source
            if (
                stored_source.read(cluster.store, Path(arguments.source)).digest
                != arguments.stored_digest
            ):
                yield Path(arguments.source)
    for path, digest in arguments.digests.items():
        if lookup.is_file(Path(path)) and transfers.digest(Path(path)) != digest:
            yield Path(path)


def check_local_source(cluster: Connections, name: str, what: str) -> None:
    """Raise if the job's source came from the store. `what` names the refused action."""
    arguments = _arguments(cluster, name)
    if arguments and arguments.source and arguments.stored_digest:
        raise stored_source.refusal(Path(arguments.source), what)


def updated(cluster: Connections, name: str, reuse_options: Sequence[str]) -> Start:
    """Prepare a job from its current files, and return a function that recreates and starts it."""
    job = described_again(cluster, name)
    upload(job)
    return lambda gives_up: job.start(gives_up, reuse_options)


def described_again(cluster: Connections, name: str) -> Submission:
    """Rebuild a job's submission from its stored arguments and the current state of its files.

    The source is read from its original place, local or in the store. --reuse-despite-changes
    becomes plain --reuse, because the user approved only the earlier changes.
    """
    cluster.master.job_status(name)  # raises if there is no such job
    arguments = _arguments(cluster, name)
    if arguments is None:
        raise RequestError(
            f"job {name!r} was not created by a command, so its files are not known; "
            f"`mapreduce new_job {name} --replace` creates it again"
        )
    if any(path.startswith(f"{uploads.FOLDER}/") for path in arguments.inputs):
        click.echo(
            f"job {name} keeps its local inputs as they were uploaded; "
            "`mapreduce submit --replace` uploads the current files",
            err=True,
        )
    path = None if arguments.source is None else Path(arguments.source)
    source = stored_source.take(cluster.store, path) if path and arguments.stored_digest else path
    # The stored `env` holds tokens in place of secret values, which the master keeps.
    stored = _stored(cluster, name)
    kept = [f"{secret}={stored.env[secret]}" for secret in arguments.secrets if stored]
    options = {**arguments.options, "env": (*arguments.options.get("env", ()), *kept)}
    if options.pop("reuse_despite_changes", False):
        options["reuse"] = True
    try:
        with contextlib.chdir(arguments.folder):
            job = described(
                cluster, name, source, arguments.inputs, arguments.output, options, replace=True
            )
    except FileNotFoundError:
        raise RequestError(
            f"job {name!r} was created in the folder {arguments.folder}, which is not on this "
            "machine: run the command on the machine that has this folder, or create the job "
            "with --replace"
        ) from None
    for secret in arguments.secrets if job.spec.code.pipeline.get("_inferred_types") else ():
        if any(f"${{{secret}}}" in entry.path for entry in job.spec.inputs):
            click.echo(
                f"warning: only the masters know {secret}, so the types of CSV fields can't be "
                f"inferred; for CSV input, create the job with --replace and --env {secret}",
                err=True,
            )
    roots = {old.path: old.local_root for old in stored.inputs} if stored else {}
    inputs = tuple(
        msgspec.structs.replace(new, local_root=roots.get(new.path, new.local_root))
        for new in job.spec.inputs
    )
    job.spec = msgspec.structs.replace(job.spec, inputs=inputs)
    return job


def run_and_wait(cluster: Connections, name: str, details: bool, start: Start) -> JobRecord:
    """Start a job and wait for it. If it fails, say how to rerun it with corrected files."""
    try:
        return wait_and_tell(cluster, name, details, start)
    except CommandError as error:
        if advice := _how_to_update(cluster, name):
            raise CommandError(f"job {name} failed; {advice}") from error
        raise


def _how_to_update(cluster: Connections, name: str) -> str:
    with contextlib.suppress(DynamoError):  # an error here must not hide the job's own failure
        record = of_reply(cluster.master.job_status(name))
        command = f"mapreduce run_job {name} --wait --update"
        if record.state != "failed" or not _arguments(cluster, name):
            return ""
        if record.has_kept_work:
            return f"its finished work is kept: `{command} --reuse` continues with corrected files"
        return f"`{command}` runs it again with corrected files"
    return ""


def _arguments(cluster: Connections, name: str) -> Arguments | None:
    """Return the arguments that created a job, or None if no command created it."""
    spec = _stored(cluster, name)
    return msgspec.json.decode(spec.arguments, type=Arguments) if spec and spec.arguments else None


def _stored(cluster: Connections, name: str) -> JobSpec | None:
    record = records.read(cluster.store, name)
    spec = cluster.store.get(store_keys.spec(name, record.revision if record else "")).value
    return None if spec is None else msgspec.msgpack.decode(spec, type=JobSpec)
