"""Validation of a cached task's *reads*: what it depended on besides its input.

Reads are files, libraries, code that was loaded by name, and context values. They are known only
after a task has run, so they are stored in its result instead of its fingerprint. A result is
reused only if all its reads are unchanged. A reduce task's reads include the maps' reads, and a
subjob's reads include those of the subjobs that it depends on.

Files and libraries exist on the machines where tasks run. So the cache records the names that each
version of the code has used, and one task fetches all their versions before any lookup.

A task that has read `context.job` or `context.run` runs again if the job's name or the run's id has
changed. A task that has skipped records might skip other records with other limits. So it is reused
only with the same time and memory limits, `memory_bytes`, CPUs, reserved memory and concurrency.
"""

import os
from collections.abc import Iterable, Iterator, Mapping, Sequence, Set
from pathlib import Path

from msgspec.structs import replace

from mapreduce.engine.runs.run import Run
from mapreduce.engine.usercode.file_use.files import has_py_suffix
from mapreduce.engine.usercode.fingerprints.prints import (
    ANY,
    ARGUMENTS,
    COPIED,
    CURRENT,
    MAX_FILES_READ,
    SEED,
    SIDE_FILE,
    CodePrint,
    Reads,
    StepPrints,
    seeds_of,
)
from mapreduce.features.reuse import effects
from mapreduce.features.reuse.fingerprints import digest
from mapreduce.features.reuse.messages import Query
from mapreduce.features.reuse.requests import Resources
from mapreduce.features.reuse.totals import Paths, joined_digests, libraries_in, name_of
from mapreduce.features.skipping.selection import LIMITS, limits_of

MAX_PATHS = 100_000
"""The maximum number of read paths in a `Paths` record. Tasks that read others run again."""


class Checker:
    """Checks whether the reads of cached tasks are unchanged.

    `code` contains the code fingerprints of the run's steps.
    """

    def __init__(self, using: Resources, code: Sequence[StepPrints]) -> None:
        self._using = using
        self._code = code
        self._context = _context(using.run)
        self._records: dict[str, Paths] = {}
        self._keys = [[self._load(part) for part in step.all] for step in code]
        self._modules = {path for step in code for part in step.all for path in part.files}
        self._files: dict[str, str] = {}
        self._libraries: set[str] = set()
        self._definitions: dict[str, str] = {}
        self._definition_data: dict[str, str] = {}

    def query(self, files: Iterable[str], definitions: Iterable[str]) -> Query:
        """Return a query for the arguments, and for the libraries of this code's earlier tasks."""
        records = self._records.values()
        return Query(
            files=tuple(files),
            libraries=tuple(sorted({name for record in records for name in record.libraries})),
            definitions=tuple(definitions),
        )

    def learn(self, answer: Reads) -> None:
        """Remember the current versions in the answer to a query."""
        self._files |= answer.files
        self._libraries |= libraries_in(answer.libraries)
        self._definitions |= answer.definitions
        self._definition_data |= answer.definition_data

    def expanded(self, step: int, definitions: Mapping[str, str]) -> dict[str, str]:
        """Return `Reads.definitions`, with `ANY` replaced by the definitions that it stands for."""
        expanded = dict(definitions)
        if expanded.pop(ANY, None):
            for name in self._code[step].loadable:
                digests = {CURRENT, *expanded.get(name, CURRENT).split(" ")}
                expanded[name] = " ".join(sorted(digests))
        return expanded

    def unknown(self, definitions: Iterable[str]) -> tuple[str, ...]:
        """Return the definitions whose digests `settled` needs, but has not learnt."""
        return tuple(sorted(set(definitions) - self._definitions.keys()))

    def _load(self, code: CodePrint) -> str:
        key = digest("paths", code.digest, sorted(self._using.run.spec.params.items()))
        if key not in self._records:
            self._records[key] = effects.read_record(self._using, key, Paths) or Paths()
        return key

    @property
    def paths(self) -> set[str]:
        """The files that earlier tasks of this code have read."""
        return {path for record in self._records.values() for path in record.read}

    @property
    def definitions(self) -> set[str]:
        """The definitions that earlier tasks of this code have loaded by name."""
        return {name for record in self._records.values() for name in record.definitions}

    @property
    def written(self) -> set[str]:
        """The files that tasks of this code have written."""
        return {path for record in self._records.values() for path in record.written}

    def unwritten(self, paths: set[str]) -> set[str]:
        """Return the paths that no task of this code has written."""
        return paths.difference(self._same_files(paths, self.written))

    def _same_files(self, paths: Iterable[str], others: Iterable[str]) -> list[str]:
        """Return the `paths` that are among `others`, if both are made absolute."""

        def absolute(path: str) -> str:
            return os.path.normpath(Path(self._code[0].folder, path))

        wanted = set(map(absolute, others))
        return [path for path in paths if absolute(path) in wanted] if wanted else []

    def with_named_files(self, step: int) -> StepPrints:
        """Return a step's code fingerprints, extended with the files that the code names."""

        def completed(code: CodePrint) -> CodePrint:
            written = self._records[self._load(code)].written
            named = code.named | dict.fromkeys(self._same_files(code.named, written), "") | written
            existing = {path: version for path, version in named.items() if version}
            return replace(code, ingredients=code.ingredients | existing)

        code = self._code[step]
        maps = {mapper: completed(part) for mapper, part in code.maps.items()}
        reduce = completed(code.reduce) if code.reduce.ingredients else code.reduce
        return replace(code, maps=maps, reduce=reduce)

    def settled(self, step: int, reads: Reads, covered: Set[str]) -> Reads:
        """Return a task's reads in the form in which they are cached.

        Modules that the code's fingerprint covers are omitted, and so are the definitions in
        `covered`. If the context was copied to another process, every context attribute that the
        code mentions is assumed to be read.
        """
        context = dict(reads.context)
        if context.pop(COPIED, None) is not None:
            fields = (name for code in self._code[step].all for name in code.may_read)
            context |= {name: self._context[name] for name in fields}
        never = reads.never
        maps = self._code[step].maps.values()
        if context.pop("task", None) and not all(code.sees_task for code in maps):
            never = "the code reads `context.task` by a computed name"
        files = {path: stamp for path, stamp in reads.files.items() if path not in self._modules}
        definitions = {}
        data = {name: set(digests.split(" ")) for name, digests in reads.definition_data.items()}
        for name, digests in self.expanded(step, reads.definitions).items():
            # A reused map task may have run another version than the one that is covered.
            if name not in covered or digests != CURRENT:
                known = digests.replace(CURRENT, self._definitions.get(name, ""))
                definitions[name] = " ".join(sorted(set(known.split(" "))))
                if CURRENT in digests and name in self._definition_data:
                    data.setdefault(name, set()).add(self._definition_data[name])
        return replace(
            reads,
            files=files,
            written=(),
            definitions=definitions,
            definition_data=joined_digests(data),
            context=context,
            never=never,
        )

    def note(self, step: int, used: Paths, ttl_s: float | None) -> None:
        """Add what the tasks of a step have used to the records of its code."""
        for key, code in zip(self._keys[step], self._code[step].all):
            old = self._records[key]
            read = tuple(dict.fromkeys([*used.read, *old.read]))[:MAX_PATHS]
            # The code may mention a written file by another path.
            written = dict.fromkeys([*used.written, *self._same_files(code.named, used.written)])
            known = set(self._same_files(written, old.written))
            added = [path for path in written if path not in known]
            capacity = max(0, MAX_FILES_READ - len(old.written))
            new = Paths(
                old.read if set(read) == set(old.read) else read,
                old.written | {path: code.named.get(path, "") for path in added[:capacity]},
                tuple(sorted({*used.libraries, *old.libraries})),
                tuple(sorted({*used.definitions, *old.definitions})),
            )
            if code.ingredients and new != old:
                effects.write_record(self._using, key, new, ttl_s)
                self._records[key] = new

    def renew(self) -> None:
        """Rewrite the `Paths` records, so that they last as long as the entries that need them."""
        for key, record in self._records.items():
            if record != Paths():
                effects.write_record(self._using, key, record, None)

    def changes(self, reads: Reads) -> Iterator[str]:
        """Yield each reason, other than `code_changes`, why a result cannot be reused."""
        if reads.never:
            yield reads.never
        if reads.has_rejects and self._using.run.spec.max_rejects is not None:
            yield "with `max_rejects`, tasks that rejected items are not reused"
        if reads.max_skipped > self._using.run.spec.skip_bad_records:
            yield "more records were skipped than `skip_bad_records` now allows"
        for name, value in reads.context.items():
            if self._context.get(name, "") != value:
                yield _OF_CONTEXT[name.partition(" ")[0]]
        for name in reads.definitions:
            if reads.definition_data.get(name) != self._definition_data.get(name):
                yield f"a variable or file that {_described(name)} mentions has changed"
        yield from (f"{path} changed" for path in self._changed(reads) if not self._is_code(path))

    def code_changes(self, reads: Reads) -> Iterator[str]:
        """Yield a message for each module, definition or library in `reads` that has changed."""
        yield from (f"{path} changed" for path in self._changed(reads) if self._is_code(path))
        for name, version in reads.definitions.items():
            if not version:
                yield f"{_described(name)} can't be compared with an earlier run"
            elif version != self._definitions.get(name):
                yield f"{_described(name)} changed"
        for library in sorted(libraries_in(reads.libraries) - self._libraries):
            yield f"the library {name_of(library).partition('.')[0]} changed"

    def _is_code(self, path: str) -> bool:
        """Return whether a recorded file is Python source, or a link to a side file."""
        return has_py_suffix(path) or SIDE_FILE in self._files.get(path, "").split()

    def _changed(self, reads: Reads) -> Iterator[str]:
        for path, version in reads.files.items():
            if version not in self._files.get(path, "").split():
                yield path


def _described(definition: str) -> str:
    """Return a key of `Reads.definitions` as it is shown to the user.

    >>> _described("__main__:Circle"), _described("shop.rates:")
    ('`Circle` in the main program', 'the module shop.rates')
    """
    module, _, name = definition.partition(":")
    places = {"__main__": "the main program", "mapreduce_job": "the job file"}
    place = places.get(module, f"the module {module}")
    return f"`{name}` in {place}" if name and not name.startswith("/") else place


_OF_CONTEXT = {
    "job": "the job's name changed",
    "run": "the code reads `context.run`, which names another run",
    SEED: "the tasks draw random numbers, and the program has another seed or none: call "
    "random.seed(...), or seed NumPy's generator, before the action",
    ARGUMENTS: "the code reads `sys.argv`, and the program has other arguments",
    LIMITS: "records were skipped, and a limit changed",
}


def _context(run: Run) -> dict[str, str]:
    spec = run.spec
    context = {"job": spec.name, "run": run.id, ARGUMENTS: spec.code.arguments}
    context[LIMITS] = limits_of(spec)
    for step in spec.steps:
        context |= seeds_of(step, step.seeds)
    return context
