"""Fingerprints and recorded reads as plain data, and the special values in them."""

import hashlib
import os
import zlib
from collections.abc import Iterable

import msgspec

from mapreduce.engine.plan.specs import StepSpec

MAX_FILES_READ = 5000
TOO_MANY = f"the code opens more than {MAX_FILES_READ:,} files, which are not compared"
COPIED = "copied"
"""A key of `Reads.context` that means the task's context was copied to another process."""
SEED = "seed"
"""The first word of the keys of `Reads.context` that come from `seeds_of`."""
ARGUMENTS = "arguments"
"""A key of `Reads.context` that means the job's code has read the program's `sys.argv`."""
CURRENT = "current"
"""A value in `Reads.definitions` that stands for the definition's digest in the current run."""
ANY = "*"
"""A key of `Reads.definitions` that means a child process may have unpickled any of the code."""
SIDE_FILE = "side-file"
"""Follows a path's versions in the answer to a `Query` if the path leads to a side file."""

ANSWERS_SUFFIX = ".answers"
"""The end of the name of each folder with remembered answers, which fingerprints ignore."""

# The labels of the ingredients that are not code, which `reuse_despite_changes` must not ignore.
VARIABLE = "the variable "
"""Followed by the name of an environment variable."""
DECLARED = " of depends_on"
"""Preceded by a path."""


def seeds_of(step: StepSpec, generators: Iterable[str]) -> dict[str, str]:
    """Return the entries of `Reads.context` for a task that has drawn from these generators."""
    place = checksum(step.seed_name)
    return {f"{SEED} {key} {place}": str(step.seeds.get(key, "")) for key in generators}


def checksum(variable: str) -> int:
    """Return the number that stands for a variable's name in `StepPrints.variables`."""
    return zlib.crc32(os.fsencode(variable))


class Reads(msgspec.Struct, frozen=True, omit_defaults=True):
    """What a task has read besides its input (`mapreduce.features.reuse.reads`)."""

    files: dict[str, str] = {}
    """The version of each file read, by path. Relative paths start in the tasks' folder."""
    written: tuple[str, ...] = ()
    libraries: str = ""
    """The libraries that were loaded in the task's process, as in "numpy=2.1/six.py=1.17".

    A master holds the results of all tasks, and one string needs far less memory than a dict.
    """
    definitions: dict[str, str] = {}
    """The digests of the user's code that the task loaded by name, such as "shapes:Circle".

    These are unpickled classes and functions, and modules that were sent with the job, such as
    "shapes:". If a task has imported the module itself, the module's file takes the place of its
    classes, as in "shapes:/models/shapes.py". A task reports only the names. The digests are added
    when its result is saved.
    """
    definition_data: dict[str, str] = {}
    """For each of `definitions` that mentions environment variables or data files, their digest.

    It is separate because `reuse_despite_changes` ignores only the code.
    """
    changed: str = ""
    """A file or library that has changed since it was read. The result is then not saved."""
    context: dict[str, str] = {}
    """The values of the context fields `job`, `run` and `task`, if the task read them.

    So are the program's arguments if the task read them, the program's seeds if it drew random
    numbers, and the job's time and memory limits if it skipped records.
    """
    never: str = ""
    """Why the task can't be reused, for example because its reads are not all known."""
    has_rejects: bool = False
    """True if items were rejected or skipped, so that a run with `max_rejects` repeats the task."""
    max_skipped: int = 0
    """The most bad records that one task skipped, among this task and those that it depends on."""


class CodePrint(msgspec.Struct, frozen=True, omit_defaults=True):
    """The fingerprint of all code and values that a step's map or reduce tasks can reach.

    >>> old = CodePrint({"`tokenize` in text.py": "1f", "`STOP` in text.py": "a0"})
    >>> new = CodePrint({"`tokenize` in text.py": "c3", "the library numpy": "77"})
    >>> new.changes(old)
    ['`tokenize` in text.py changed', 'the library numpy is new', '`STOP` in text.py is gone']
    """

    ingredients: dict[str, str] = {}
    """The digest or version of each function, value and library, by its display name."""
    never: str = ""
    """Why these tasks can't be reused; "" if they can."""
    sees_task: bool = False
    """True if the code may read the number of its task, which then is part of the task's input."""
    files: tuple[str, ...] = ()
    """The local modules and side files read while fingerprinting; not part of the digest."""
    named: dict[str, str] = {}
    """The version of each file whose path appears in the code.

    Files that no task writes are later added to `ingredients`.
    """
    mentions: dict[str, tuple[str, ...]] = {}
    """The keys of `named` that each path-like string leads to, by the string's digest."""
    may_read: tuple[str, ...] = ()
    """The keys of `Reads.context` that occur in the code."""
    definitions: tuple[str, ...] = ()
    """The keys of `Reads.definitions` that `ingredients` already covers."""

    @property
    def digest(self) -> str:
        """A hash of `ingredients` that does not depend on their order."""
        encoded = msgspec.json.encode(self.ingredients, order="sorted")
        return hashlib.sha256(encoded).hexdigest()

    def changes(self, earlier: "CodePrint") -> list[str]:
        """Describe the differences from an earlier fingerprint, likeliest causes first."""
        new = self.ingredients
        old = earlier.ingredients
        return [
            *(f"{name} changed" for name in new if name in old and new[name] != old[name]),
            *(f"{name} is new" for name in new if name not in old),
            *(f"{name} is gone" for name in old if name not in new),
        ]


class StepPrints(msgspec.Struct, frozen=True):
    """The fingerprints of one step's code."""

    maps: dict[int, CodePrint]
    """The fingerprint of each mapper, by `InputSpec.mapper`; 0 is the step's own mapper."""
    reduce: CodePrint = CodePrint()
    variables: tuple[int, ...] = ()
    """The checksums of the names of all environment variables that were set."""
    folder: str = ""
    """The tasks' working folder, in which relative paths start."""
    loadable: tuple[str, ...] = ()
    """The keys of `Reads.definitions` that count for a task which has started a process pool."""

    @property
    def all(self) -> tuple[CodePrint, ...]:
        return *self.maps.values(), self.reduce
