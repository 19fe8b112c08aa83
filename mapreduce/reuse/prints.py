"""The fingerprints of a job's code, as plain data. `mapreduce.reuse.code` takes them."""

import hashlib

import msgspec

from mapreduce.jobs.specs import Task

MOST_READ = 5000
TOO_MANY = f"the code opens more than {MOST_READ:,} files, which are not compared"
COPIED = "copied"
"""In `Reads.context`: another process has got the context."""


class FingerprintTask(Task, frozen=True, kw_only=True):
    """Read no input, and only return the fingerprints of the job's code."""


class LookTask(Task, frozen=True, kw_only=True):
    """Return the versions of these files as the job's tasks see them, in `Reads.files`."""

    paths: tuple[str, ...]


class Reads(msgspec.Struct, frozen=True, omit_defaults=True):
    """What a task has read besides its input (`mapreduce.reuse.reads`)."""

    files: dict[str, str] = {}
    """A path -> its version. A relative path begins in the folder of the job's tasks."""
    written: tuple[str, ...] = ()
    context: dict[str, str] = {}
    """The fields `job`, `run` and `task` of its context, if it has read them."""
    never: str = ""
    """Why they are not all known."""


class CodePrint(msgspec.Struct, frozen=True, omit_defaults=True):
    """All code and values that the tasks of one kind can reach.

    >>> old = CodePrint({"`tokenize` in text.py": "1f", "`STOP` in text.py": "a0"})
    >>> new = CodePrint({"`tokenize` in text.py": "c3", "the library numpy": "77"})
    >>> new.changes(old)
    ['`tokenize` in text.py changed', 'the library numpy is new', '`STOP` in text.py is gone']
    """

    ingredients: dict[str, str] = {}
    """A name for people -> a digest, or a version."""
    never: str = ""
    """Why these tasks can't be reused; "" if they can."""
    sees_task: bool = False
    """True if the code may read the number of its task, which then is part of the task's input."""
    files: tuple[str, ...] = ()
    """The local modules and side files that were read for it. They are not part of the digest."""
    named: dict[str, str] = {}
    """The files that the code names -> their versions. Those that no task writes become
    ingredients."""
    may_read: tuple[str, ...] = ()
    """The keys of `Reads.context` that occur in the code."""

    @property
    def digest(self) -> str:
        """Equal for equal ingredients."""
        encoded = msgspec.json.encode(self.ingredients, order="sorted")
        return hashlib.sha256(encoded).hexdigest()

    def changes(self, earlier: "CodePrint") -> list[str]:
        """How this differs from an earlier fingerprint, the likely causes first."""
        new, old = self.ingredients, earlier.ingredients
        return [
            *(f"{name} changed" for name in new if name in old and new[name] != old[name]),
            *(f"{name} is new" for name in new if name not in old),
            *(f"{name} is gone" for name in old if name not in new),
        ]


class StepPrints(msgspec.Struct, frozen=True):
    """The fingerprints of one step's code."""

    maps: dict[int, CodePrint]
    """For each `InputSpec.mapper` among the step's inputs; 0 is the step's own mapper."""
    reduce: CodePrint = CodePrint()

    @property
    def all(self) -> tuple[CodePrint, ...]:
        return *self.maps.values(), self.reduce
