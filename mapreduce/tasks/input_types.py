"""Carries the column types of a Parquet input to a Parquet output.

Rows travel as Python objects, which don't tell int32 from int64. So each task that writes a part
reads the schema of the job's first input file, unless its code keeps track of the types itself
(`mapreduce.api.known_types`).
"""

import functools
from collections.abc import Callable

import msgspec

from mapreduce.api import Mapper, Reducer
from mapreduce.data import formats, inputs
from mapreduce.data.codecs import archive_of, codec_of
from mapreduce.data.formats import typed_output
from mapreduce.data.locations import file_name
from mapreduce.data.slices import Slice
from mapreduce.jobs.notes import Note
from mapreduce.jobs.specs import MapTask
from mapreduce.tasks.attempt_context import AttemptContext


def encoder_factory(task: AttemptContext) -> Callable[[], formats.Encoder] | None:
    """Creates encoders for the main output that keep the input's types; None if it keeps none."""
    subjob, first = task.subjob, task.subjob.first_slice
    if task.context.output_types is not None:
        return typed_output.encoder_factory(subjob.output_format, task.context.output_types)
    if first is None or subjob.step or not subjob.output_format.startswith("parquet"):
        return None
    from mapreduce.data.formats.parquet import WriteParquet
    from mapreduce.data.formats.parquet.reading import ReadParquet

    written = formats.writing(subjob.output_format)
    assert isinstance(written, WriteParquet)
    read = inputs.reading(first, subjob.inputs[first.input].format).of_file(first.path)
    if not isinstance(read, ReadParquet) or written.declares_types:
        return None
    has_rows_by_name = not read.pairs and not written.keys
    if not (written.takes_input_types or has_rows_by_name or _only_copies(task)):
        return None
    reader = inputs.open_reader(task.environment.store, task.environment.folder)
    reader.prepare([first])
    for file, its_reader in inputs.files_of(
        _in_ranges(first), reader, read, task.environment.folder
    ):
        row_type = read.row_type(file, its_reader)
        return functools.partial(written.encoder_like, row_type, by_position=read.pairs)
    return None


def warnings(task: AttemptContext) -> tuple[Note, ...]:
    """Of times in the user's files that have become texts on their way into a dataset's shuffle."""
    is_compared = task.context.output_types is not None and task.step.reducer is not None
    is_map = isinstance(task.task_spec, MapTask)
    if not is_compared or not is_map or task.input.format.startswith("pickle"):
        return ()
    if not (known := task.context.input_types.text):
        return ()
    from mapreduce.data.formats.arrow.travelling_types import preferences  # it needs pyarrow

    schema, texts = preferences(known)
    return tuple(
        Note(
            topic="warning",
            text=f"the column {name!r} has times that Python can't represent, and in such files "
            "it is read as texts, which don't compare as times: to group or sort by it, cast it "
            'first in map_batches(format="arrow")',
        )
        for name in sorted(texts)
        if str(schema[name]) != "null"  # with times=text, which the user has chosen
    )


def _only_copies(task: AttemptContext) -> bool:
    """True if no user code can change a pair."""
    classes = (*task.program.mappers, task.step.combiner, task.step.reducer)
    return all(one in (None, Mapper, Reducer) for one in classes)


def _in_ranges(part: Slice) -> Slice:
    """The slice with the size of its file, if the footer can certainly be read alone."""
    name = file_name(part.path)
    is_stream = codec_of(name) or archive_of(name) or name.startswith("http") or name != part.path
    if part.file_bytes or is_stream:
        return part
    return msgspec.structs.replace(part, file_bytes=part.stop)
