"""Computing the fingerprints of tasks and subjobs from their ingredients.

An *ingredient* is one input of a fingerprint, and consists of a label and a digest. Equal
fingerprints mean equal results. An empty fingerprint is never reused. The ingredients are:

    whole subjob   code, options, the user's files, the fingerprints of the subjobs that it needs
    map task       its code, options, the versions of its slices
    reduce task    its code, options, its number, the fingerprints of all maps in order

A subjob's fingerprint is known before anything runs. A map task's fingerprint omits the task
number unless that can affect the result, so adding a file before its split does not change it.
The step number is part of the code's fingerprint, through the random seed.
"""

import hashlib
import itertools
from collections.abc import Mapping, Sequence
from typing import Any

import msgspec
from msgspec.structs import asdict, astuple, replace

from mapreduce.data.formats.by_ending import format_of
from mapreduce.data.inputs import InputSpec, Slice, Split
from mapreduce.data.locations import KEYS
from mapreduce.data.outputs.parts import portion_id
from mapreduce.engine.plan import options
from mapreduce.engine.runs.run import Run
from mapreduce.engine.runs.subjob import Subjob, TaskLayout
from mapreduce.engine.usercode.fingerprints.prints import CodePrint, StepPrints
from mapreduce.features.environments import variables
from mapreduce.features.reuse.versions import FileVersion, derived_for

HARMLESS = {
    *("max_attempts", "time_limit_s", "memory_limit_bytes", "priority", "max_running"),
    *("slow_start", "backups", "profile", "cpus", "memory", "concurrency"),
    *("reuse", "reuse_despite_changes", "reuse_check", "output", "owner", "arguments"),
    *("series", "submission", "overwrite", "overwrite_partitions", "append", "labels"),
    *("is_attached", "accepts_inline_output", "map_hints", "reduce_hints", "caller"),
    *("call_site", "copied_numbers"),
    "results",  # It only selects input files, and the selected files are fingerprinted.
    "seeds",  # See `Reads.context`.
    "skip_bad_records",  # See `Reads.max_skipped`.
    *("max_rejects", "earlier_rejects", "earlier_loss"),  # See `Reads.has_rejects`.
}
"""The job and step fields that cannot change a result. All other fields are fingerprinted."""
IN_CODE = {"name", "code", "files", "modules", "python", "secrets", "seed_name"}
IN_CODE.update(options.names(options.StepOptions, is_code=True))
"""The fields that the code's fingerprint covers, as far as a task can reach them."""
OF_SPLITS = {"split_bytes", "least_split_bytes", "task_per_file", "combine_files", "has_light_maps"}
"""The options that affect a task only by changing its split."""
_APART = {
    *("inputs", "steps", "reads", "params", "env", "memory_bytes", "depends_on"),
    *("output_format", "merged", "partition_by"),
}
"""The fields that need special treatment, and so are not fingerprinted as plain options."""
_FORMAT = 3
"""Raise this when `Reads` or the encoding of pieces changes, so that older entries aren't found.

The package's version is not enough, because `reuse_despite_changes` ignores it.
"""


def digest(*values: object) -> str:
    """Return the SHA-256 digest of values whose `repr` is the same in every process."""
    return hashlib.sha256(ascii(values).encode()).hexdigest()


class Recipe(msgspec.Struct, frozen=True):
    """Everything that determines a subjob's results, labelled so that changes can be reported."""

    code: StepPrints
    of_maps: CodePrint
    """The digests of the options that affect map tasks."""
    of_reduces: CodePrint
    """The digests of the options that affect reduce tasks."""
    of_splits: CodePrint
    """The digests of the list of inputs, and of the options that divide it into splits."""
    files: dict[str, str]
    """The version of each of the user's input files, by name."""
    needs: tuple[str, ...]
    """The fingerprints of the subjobs that this subjob depends on."""

    @property
    def all_code(self) -> tuple[CodePrint, ...]:
        return self.code.all

    @property
    def fingerprint(self) -> str:
        """The fingerprint of the whole subjob, or "" if the subjob cannot be reused."""
        code = self.all_code
        if any(part.never for part in code) or not all((*self.files.values(), *self.needs)):
            return ""
        prints = *code, self.of_maps, self.of_reduces, self.of_splits
        return digest("whole", [part.digest for part in prints], self.files, self.needs)


def recipe(
    run: Run,
    subjob: Subjob,
    code: StepPrints,
    files: Mapping[str, FileVersion],
    earlier: Mapping[Subjob, Recipe],
) -> Recipe:
    """Build a subjob's recipe. `earlier` contains the recipes of the preceding subjobs."""
    spec = run.spec
    step = subjob.step
    fields = asdict(spec) | asdict(spec.steps[step])
    common = _common(run, subjob, fields)
    output = _output(run, step)
    of_writers = common | output | _first_file(run, step, files)
    # Output options can affect maps even in a step with reducers, because maps may write named
    # outputs or record column types for a Parquet output.
    maps_see_output = spec.outputs or _writes_parquet(run, step)
    of_maps = common | output if maps_see_output else common
    read = zip(run.inputs(step), run.plan.input_steps(step))
    of_splits = {f"the option {name}": fields[name] for name in sorted(OF_SPLITS)}
    of_splits["the list of inputs"] = [_of_input(source, writer) for source, writer in read]
    of_splits["the layout of the input, such as the type of a partition column,"] = [
        sorted(file.derived) for file in files.values()
    ]
    versions: dict[str, list[str]] = {}
    for file in files.values():
        versions.setdefault(file.name, []).append(file.version)
    return Recipe(
        _with_earlier_code(run, step, code, earlier),
        _print(of_maps if spec.steps[step].reducers else of_writers),
        _print(of_writers),
        _print(of_splits),
        {file: digest(own)[:32] if all(own) else "" for file, own in versions.items()},
        tuple(earlier[need].fingerprint for need in subjob.needs),
    )


def _of_input(source: InputSpec, writer: int | None) -> tuple[object, ...]:
    """Return an input's fields for the fingerprint, omitting a path that is unique to this run."""
    is_temporary = writer is not None or source.is_copy
    return writer, *astuple(replace(source, path="") if is_temporary else source)


def _with_earlier_code(
    run: Run, step: int, code: StepPrints, earlier: Mapping[Subjob, Recipe]
) -> StepPrints:
    """Add the code of the steps that each mapper reads from to that mapper's fingerprint.

    Identical input bytes may unpickle to objects of a class whose methods have changed.
    """
    maps = dict(code.maps)
    read = zip(run.inputs(step), run.plan.input_steps(step))
    writers = [(source.mapper, writer) for source, writer in read if writer is not None]
    writers += itertools.product(maps, run.spec.steps[step].broadcast)
    for mapper, writer in writers:
        own = maps[mapper]
        theirs = earlier[run.of_step(writer)].all_code
        added = {f"the code of step {writer + 1}": digest([part.digest for part in theirs])[:32]}
        never = f"step {writer + 1} can't be reused" if any(part.never for part in theirs) else ""
        definitions = set(own.definitions).union(*(part.definitions for part in theirs))
        maps[mapper] = replace(
            own,
            ingredients=own.ingredients | added,
            never=own.never or never,
            definitions=tuple(sorted(definitions)),
        )
    return replace(code, maps=maps)


def _common(run: Run, subjob: Subjob, fields: Mapping[str, Any]) -> dict[str, Any]:
    """Return the labelled options and parameters that affect both maps and reduces."""
    counted = sorted(fields.keys() - HARMLESS - IN_CODE - OF_SPLITS - _APART)
    if subjob.sampling or fields["combiner"] is not None:
        counted.append("memory_bytes")  # It limits a sample, and decides when a combiner runs.
    may_be_sparse = subjob.sampling and run.spec.may_sample_sparsely(subjob.step)
    return {
        **{f"the option {name}": fields[name] for name in counted},
        **{f"the parameter {name}": value for name, value in run.spec.params.items()},
        **{f"{source.name} of depends_on": source.version for source in run.spec.depends_on},
        "the environment": variables.fingerprint(run.spec.env),
        "the sampling": subjob.sampling,
        **({"the sampling method": "sparse"} if may_be_sparse else {}),
        "the runner": run.can_skip_tasks,
    }


def _output(run: Run, step: int) -> dict[str, Any]:
    spec = run.spec
    # `merged` matters in every step, because it also applies to named outputs.
    output: dict[str, Any] = {"the option merged": spec.merged}
    if step == run.last.step:
        keys = spec.output if spec.output.startswith(KEYS) else ""
        output["the output format"] = spec.output_format, keys
        output["the option partition_by"] = spec.partition_by
    return output


def _first_file(run: Run, step: int, files: Mapping[str, FileVersion]) -> dict[str, Any]:
    """Return the first input file as an ingredient, if a Parquet output may copy its types.

    See `mapreduce.engine.tasks.output_types`.
    """
    if step or not files or not _writes_parquet(run, step):
        return {}
    path, file = next(iter(files.items()))
    names = [source.format for source in run.inputs(step)]
    may_be_parquet = any(name.startswith("parquet") for name in (*names, format_of(path)))
    first = file.version, sorted(file.derived), names
    return {"the first input file": first} if may_be_parquet else {}


def _writes_parquet(run: Run, step: int) -> bool:
    return run.plan.output_format(step).startswith("parquet")


def _print(values: Mapping[str, Any]) -> CodePrint:
    encoded = {name: msgspec.json.encode(value, order="sorted") for name, value in values.items()}
    return CodePrint({name: digest(value)[:32] for name, value in encoded.items()})


class TaskPrints:
    """Computes the fingerprints of the tasks of a planned subjob.

    `files` are the user's input files. `split_points` are the encoded key range boundaries of a
    step with sorted output, or b"".
    """

    def __init__(
        self,
        run: Run,
        subjob: Subjob,
        layout: TaskLayout,
        recipe: Recipe,
        files: Mapping[str, FileVersion],
        split_points: bytes,
    ) -> None:
        self._run = run
        self._layout = layout
        self._recipe = recipe
        self._files = files
        self._inputs = run.inputs(subjob.step)
        self._writers = run.plan.input_steps(subjob.step)
        self._between = {step: run.part_versions(step) for step in run.plan.needs(subjob.step)}
        broadcast = run.spec.steps[subjob.step].broadcast
        read_whole = [self._between[step] for step in broadcast]
        self._shared = digest(layout.partitions, split_points, read_whole)
        self._is_sampling = subjob.sampling
        self._reads_some = subjob.sampling or run.spec.steps[subjob.step].max_splits > 0

    def matches_files(self) -> bool:
        """Return whether the splits were planned from the file versions in the recipe."""
        slices = (part for split in self._layout.splits for part in split.slices)
        planned = {
            (part.path, part.version, derived_for(part))
            for part in slices
            if self._writers[part.input] is None
        }
        files = self._files.items()
        listed = {(path, file.planned, info) for path, file in files for info in file.derived}
        return planned <= listed if self._reads_some else planned == listed

    def maps(self, code: StepPrints) -> list[str]:
        common = digest("map", _FORMAT, self._recipe.of_maps.digest, self._shared)
        digests = {
            mapper: "" if part_code.never else part_code.digest
            for mapper, part_code in code.maps.items()
        }
        prints = []
        for index, split in enumerate(self._layout.splits):
            source = self._inputs[split.slices[0].input if split.slices else 0]
            versions = [self._version(part) for part in split.slices]
            place = self._place(index, split, code.maps[source.mapper])
            read = source.format, versions, list(map(_extent, split.slices))
            is_known = digests[source.mapper] and all(versions)
            prints.append(digest(common, digests[source.mapper], place, read) if is_known else "")
        return prints

    def reduces(self, code: StepPrints, maps: Sequence[str]) -> list[str]:
        count = len(self._layout.reduce_nodes)
        if code.reduce.never or not all(maps):
            return [""] * count
        common = digest("reduce", self._recipe.of_reduces.digest, code.reduce.digest, maps)
        return [digest(common, index) for index in range(count)]

    def _place(self, index: int, split: Split, code: CodePrint) -> tuple[object, ...]:
        """Return the facts about a map task's position that can affect its result."""
        number = index if code.sees_task or self._is_sampling or not split.name else None
        spec = self._run.spec
        writes = not self._layout.reduce_nodes or spec.outputs
        writes_header = bool(spec.merged and writes and index == 0)
        sparse = ["sparse"] if split.is_sparse else []
        return split.name, number, split.share, writes_header, *sparse

    def _version(self, part: Slice) -> str:
        if (writer := self._writers[part.input]) is not None:
            name = part.path.rpartition("/")[2]
            version = self._between[writer].get(name, "")
            return version and f"{writer} {portion_id(name) or name} {version}"
        file = self._files.get(part.path)
        if file is None or file.planned != part.version:
            return ""
        return file.blocks.get(part.start, file.version)


def _extent(part: Slice) -> tuple[object, ...]:
    """Return a slice's range and planning metadata, without its file's path or location."""
    return part.start, part.stop, part.starts_record, derived_for(part)
