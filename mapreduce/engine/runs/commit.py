"""The commit: the output of a subjob becomes visible, complete or not at all.

Attempts write parts without a name. When all tasks are done, the masters *decide* which attempts
have won, and the leader *publishes* their parts. A later leader finds the decision, and publishes
the same parts. If that fails, the leader *retracts* what has become visible. Either way, the
masters *conclude* the commit before users learn of the run's end. Other jobs may then change the
folder, so no later leader publishes or retracts again.

These are procedures of a run's `Lifecycle`, so each `yield from requests...` is one piece of I/O.
`mapreduce.data.outputs` changes the files.
"""

from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from dynamo.errors import DynamoError
from mapreduce.columns import kind_conflicts
from mapreduce.columns.sightings import UNKNOWN_FIELDS, heavy_loss, merge_all
from mapreduce.data.formats import partition_types
from mapreduce.data.locations import KEYS
from mapreduce.data.outputs import Part, is_main, partition_checks
from mapreduce.engine.plan import plan_version
from mapreduce.engine.plan.notes import LOSS, Note
from mapreduce.engine.plan.reject_limit import rejects_in
from mapreduce.engine.runs import requests, schemas, tables
from mapreduce.engine.runs.procedures import Procedure, Steps
from mapreduce.engine.runs.requests import Commit, Conclusion, Decision
from mapreduce.engine.runs.run import End, Run, digests_of
from mapreduce.engine.runs.subjob import Subjob
from mapreduce.engine.scheduling.events import JobState
from mapreduce.errors import JobError, JobFailed, OutputExists

_SPELLINGS = "partition_spellings"
"""The field of a commit's summary from which a later leader restores `Run.spellings`."""


class Committer:
    """Commits the subjobs of one run.

    `summarize` returns the contents of `_SUCCESS`. `end_run` is called when an aborted commit
    determines how the run ends.
    """

    def __init__(
        self, run: Run, summarize: Callable[[], Mapping[str, Any]], end_run: Callable[[End], None]
    ) -> None:
        self.decided: dict[str, Decision] = {}
        """What this leader and earlier leaders have decided about commits, by subjob."""
        self.is_concluded = False
        """True if an earlier leader has concluded the commit of the job's output."""
        self._run = run
        self._summarize = summarize
        self._end_run = end_run

    @property
    def is_output_decided(self) -> bool:
        """True once the masters have decided to commit the job's output."""
        return isinstance(self.decided.get(self._run.last.name), Commit)

    def commit(self, subjob: Subjob) -> Procedure:
        """Publish the output of a subjob whose tasks are done, for users or for later steps."""
        decision = self.decided.get(subjob.name) or (yield from self._decide(subjob))
        self.decided[subjob.name] = decision
        if not isinstance(decision, Commit):
            raise DynamoError("an earlier master has ended the job")
        if subjob is self._run.last and self._run.spec.output.startswith(KEYS):
            yield from self._write_keys()
        elif subjob is self._run.last:
            yield from self._publish_output(decision)
        elif not subjob.sampling:
            parts = [part for part in subjob.parts() if is_main(part.name)]
            subjob.digests = digests_of(parts, "")
            if self._run.reads_in_place:
                subjob.places = {part.name: part.token.decode() for part in parts}
            yield from requests.Publish(subjob, parts, decision.summary)

    def conclude(self, end: End) -> Procedure:
        """Make the run's end final, if the decision to commit its output has left that open."""
        if self.is_output_decided and not self.is_concluded:
            run = self._run
            yield from requests.Conclude(Conclusion(end, run.keep_parts, tuple(run.driver_notes)))

    def restore_conclusion(self, conclusion: Conclusion) -> Procedure:
        """Load what an earlier leader knew when it concluded the commit."""
        run = self._run
        self.is_concluded = True
        run.keep_parts = conclusion.keep_parts
        run.driver_notes = list(conclusion.notes)
        commit = self.decided[run.last.name]
        if conclusion.end.state is JobState.SUCCEEDED and isinstance(commit, Commit):
            # A former leader's late journal entry can name a winner that was not published. So
            # only the collector can tell for certain which chunks the output's files use.
            run.keep_parts = not run.spec.output.startswith(KEYS)
            yield from self._read_rewritten(commit)

    def restore_output(self) -> None:
        """Describe the output that an earlier leader has published, without accessing it."""
        run = self._run
        run.visible = tuple(run.output_parts())
        if run.spec.output.startswith(KEYS):
            count = sum(part.records for part in run.visible)
            run.written_keys = count, count

    def _decide(self, subjob: Subjob) -> Steps[Decision]:
        """Propose the commit to the masters and return their decision."""
        run = self._run
        entries = yield from requests.LastEntries(subjob)
        proposal = Commit({"job": run.spec.name}, entries)
        if subjob is run.last:
            parts = run.output_parts()
            try:
                yield from self._check_sightings(parts)
            except JobError as error:  # the fault is in the pipeline, not in this step's commit
                self._end_run(End(JobState.FAILED, str(error)))
                raise
            yield from self._check_losses(parts)
            record = self._partition_record(parts) | tables.delimiter_record(run.spec)
            rewritten = b""
            if run.writes_files:
                yield from requests.CheckNames([part.name for part in parts])
            yield from self._look_at_old_output(parts)
            if run.update or schemas.differing(parts):
                rewritten = yield from self._unify_schemas(parts)
            if rewritten and any(part.string_columns for part in parts):  # columns may have moved
                replaced = yield from requests.ReadRewritten(rewritten)
                parts = [replaced.get(part.name, part) for part in run.output_parts()]
            record |= tables.strings_record(run.spec, parts)
            if run.spellings:
                record[_SPELLINGS] = run.spellings
            proposal = Commit({**self._summarize(), **record}, entries, rewritten)
        return (yield from requests.Decide(subjob, proposal))

    def _partition_record(self, parts: Sequence[Part]) -> dict[str, Any]:
        """Return the field of `_SUCCESS` that records the types of the partition columns."""
        spec = self._run.spec
        if not spec.partition_by or plan_version.of(spec.code.pipeline) < 5:
            return {}
        columns = spec.partition_by.split(",")
        return {partition_types.FIELD: partition_checks.record_for(columns, parts)}

    def _check_sightings(self, parts: Sequence[Part]) -> Procedure:
        """Fail or warn if no task saw a field or an operation's result that the job expects."""
        subjobs = self._run.subjobs.values()
        sightings = merge_all(subjob.sightings() for subjob in subjobs)
        for sighting in sightings.values():
            is_excused = sighting.is_tentative and UNKNOWN_FIELDS in sightings
            if sighting.is_ruled_out and not is_excused and all(map(self._has_read_all, subjobs)):
                raise JobError(sighting.complaint)
            if conflict := kind_conflicts.conflict(sighting.kinds):
                raise JobError(f"{sighting.name} {conflict}: {sighting.remedy}")
            if sighting.complaint:
                # A limit stopped the search for the field. Jobs before version 5 always only warn.
                may_fail = plan_version.of(self._run.spec.code.pipeline) >= 5 and not is_excused
                if may_fail and (yield from self._would_replace(parts)):
                    raise JobError(sighting.complaint)
                self._run.driver_notes.append(Note(topic="warning", text=sighting.complaint))

    def _check_losses(self, parts: Sequence[Part]) -> Procedure:
        """Refuse to replace an output if the job has dropped most of some items."""
        run = self._run
        spec = run.spec
        sightings = merge_all(subjob.sightings() for subjob in run.subjobs.values())
        loss = heavy_loss(sightings.values()) or spec.earlier_loss
        rejects = Counter(rejects_in(run.counters())) + Counter(spec.earlier_rejects)
        dropped = sum(sighting.dropped for sighting in sightings.values())
        reason = loss or self._empty_output_message(parts, rejects.total(), dropped)
        if reason and spec.max_rejects is None and (yield from self._would_replace(parts)):
            raise JobError(
                f"{reason}, so {spec.output} keeps its old content. The commonest reason is "
                f"{rejects.most_common(1)[0][0]!r}: fix its cause, or accept the loss with "
                f"max_rejects={rejects.total()}"
            )
        if loss:
            run.driver_notes.append(Note(topic=LOSS, text=loss))

    def _empty_output_message(self, parts: Sequence[Part], rejected: int, dropped: int) -> str:
        """Describe a run whose rejects may be the reason for its empty output, or return "".

        `dropped` is how many of the rejects are due to `on_error="reject"`.
        """
        run = self._run
        if not rejected or any(part.records for part in parts if not part.name.startswith("_")):
            return ""
        readers = (subjob for subjob in run.subjobs.values() if run.plan.files(subjob.step))
        items = sum(subjob.counters()["map_input_records"] for subjob in readers)
        # A function that calls `reject` may have received only a small share of the job's items.
        is_share_unknown = rejected > dropped and plan_version.of(run.spec.code.pipeline) >= 6
        if not is_share_unknown and 2 * rejected <= items + sum(run.spec.earlier_rejects.values()):
            return ""
        return f"the job has rejected {rejected:,} items and has no output"

    def _would_replace(self, parts: Sequence[Part]) -> Steps[bool]:
        # A stored job that runs again replaces its own output, even without `overwrite`.
        may_replace = self._run.spec.may_replace or self._run.replaces_output
        return may_replace and (yield from requests.WouldReplace(parts))

    def _has_read_all(self, subjob: Subjob) -> bool:
        """Return False if `max_splits` may have cut the subjob's input short, as for `take`."""
        # A finished subjob no longer has its splits, so with a limit it is treated as cut short.
        limit = self._run.spec.steps[subjob.step].max_splits
        return not limit or 0 < len(subjob.layout.splits) < limit

    def _look_at_old_output(self, parts: Sequence[Part]) -> Procedure:
        """Wait for the turn to update a table, or warn of partitions that an overwrite drops."""
        if self._run.update:
            yield from requests.AwaitTurn()
        elif self._run.replaces_output and self._run.spec.partition_by:
            self._run.driver_notes += yield from requests.FindDropped(parts)

    def _unify_schemas(self, parts: Sequence[Part]) -> Steps[bytes]:
        """Rewrite parts to one schema. This waits for tasks, so the user can still kill the run."""
        try:
            return (yield from requests.UnifySchemas(parts))
        except Exception:
            if self._run.kill_wanted:
                self._end_run(End(JobState.KILLED))
            raise

    def _read_rewritten(self, commit: Commit) -> Procedure:
        self._run.spellings = dict(commit.summary.get(_SPELLINGS, {}))
        if commit.rewritten:
            self._run.rewritten = yield from requests.ReadRewritten(commit.rewritten)

    def _publish_output(self, commit: Commit) -> Procedure:
        run = self._run
        try:
            yield from self._read_rewritten(commit)
            run.visible = tuple(run.output_parts())
            run.last.digests = digests_of(run.visible, run.merged_name)
            yield from requests.Publish(run.last, run.visible, commit.summary, run.merged_name)
        except OutputExists:
            # Don't retract, because the folder belongs to another job. That job's output may
            # include files that an earlier try of this commit has published.
            run.keep_parts = True
            raise
        except Exception as error:
            yield from requests.DecideRetraction()
            raise DynamoError((yield from self.retract(str(error)))) from error

    def _write_keys(self) -> Procedure:
        """Write a `keys:PREFIX` output. A kill or a failure does not undo the written keys."""
        run = self._run
        run.visible = tuple(run.output_parts())
        try:
            while not (yield from requests.WriteKeys()):
                if run.kill_wanted:
                    raise JobError("the job was killed")
        except Exception as error:
            written = yield from requests.StopKeys()
            if run.kill_wanted:
                end = End(JobState.KILLED, written)
            else:
                end = End(JobState.FAILED, f"the output could not be committed: {error}\n{written}")
            yield from requests.DecideRetraction(end)
            self._end_run(end)
            raise

    def retract(self, reason: str) -> Steps[str]:
        """Remove the visible output of a commit that failed for `reason`.

        Returns the reason, with an added remark if some files could not be removed.
        """
        try:
            yield from requests.Retract(reason)
        except JobFailed as failed:
            self._run.keep_parts = True
            return str(failed)
        return reason
