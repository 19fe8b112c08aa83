"""Drives the commit of a run's `keys:PREFIX` output, and tells the user what it has done."""

from dynamo.store import Store
from mapreduce.data.outputs.keys import prefix_of
from mapreduce.data.outputs.keys_commit import KeysCommit
from mapreduce.engine.plan.notes import DELETED, Note
from mapreduce.engine.plan.reject_limit import REJECTED_COUNTER
from mapreduce.engine.runs.run import Run
from mapreduce.features.checks import overlapping_key_input


class KeyWriter:
    """Carries out the requests `WriteKeys` and `StopKeys` for a run whose commit is decided."""

    def __init__(self, store: Store, run: Run) -> None:
        self._run = run
        self._total = sum(part.records for part in run.visible)
        self._deletes_stale = run.spec.overwrite
        if self._deletes_stale and (reason := self._reason_to_keep_stale()):
            self._deletes_stale = False
            self._warn(f"overwrite has deleted no key of {run.spec.output}, because {reason}")
        prefix = prefix_of(run.spec.output)
        self._commit = KeysCommit(
            store, prefix, run.id, run.visible, deletes_stale=self._deletes_stale
        )

    def step(self) -> bool:
        """Write one batch, and return whether the commit is complete. This blocks on the store."""
        self._commit.step()
        progress = self._commit.progress
        if not self._commit.is_complete:
            self._run.written_keys = progress.written + progress.kept_newer, self._total
            return False
        self._run.written_keys = self._total, self._total
        if self._deletes_stale:
            # An earlier leader may have died before it stored the count of its last page.
            at_least = "at least " if self._run.takeovers else ""
            count = f"{at_least}{progress.deleted:,}"
            text = f"{count} of the keys in {self._run.spec.output}, which were not in the result"
            self._run.driver_notes.append(Note(topic=DELETED, text=text))
        if progress.kept_newer:
            self._warn(
                f"about {progress.kept_newer:,} of the keys in {self._run.spec.output} kept a "
                "newer value or delete instead of the job's result: they were changed after the "
                "job had begun to write keys"
            )
        return True

    def describe_unfinished(self) -> str:
        """Return a message that says what an abandoned commit leaves in the store."""
        at_least = "at least " if self._commit.has_doubtful_frame else ""
        stale = ", and deletes the remaining stale keys" if self._deletes_stale else ""
        if deleted := self._commit.progress.deleted:
            stale += f" (at least {deleted:,} were deleted)"
        return (
            f"the job wrote {at_least}{self._commit.progress.written:,} of {self._total:,} keys "
            f"to {self._run.spec.output}, and these keys are not removed; running the job again "
            f"writes all keys{stale}"
        )

    def _reason_to_keep_stale(self) -> str:
        """Return why a key without a result may still be wanted, or "" if it is certainly stale."""
        # Such a job can't start, but an earlier release may have begun its commit.
        if path := overlapping_key_input(self._run.spec):
            return f"it overlaps the input {path}"
        counters = self._run.counters()
        if any(count for name, count in counters.items() if name.startswith(REJECTED_COUNTER)):
            return "the job rejected some items"
        if counters.get("skipped_records"):
            return "the job skipped some records"
        return "" if self._total else "the result is empty"

    def _warn(self, text: str) -> None:
        self._run.driver_notes.append(Note(topic="warning", text=text))
