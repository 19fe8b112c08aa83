"""Properties of Hadoop's configuration that affect a job's output or how it runs.

Each of them is either supported, or refused with an alternative; none is ignored silently. Hadoop's
other properties have no meaning here (docs/reference/hadoop-classes.md). Unknown properties belong
to the user.
"""

from collections.abc import Callable, Iterator, Mapping
from functools import partial
from typing import Any

from dynamo.files import EXTENT_BYTES
from mapreduce.data.formats.separators import NAMES
from mapreduce.errors import JobError
from mapreduce.hadoop.settings import Configuration

REDUCES = "mapreduce.job.reduces"
JOB_NAME = "mapreduce.job.name"
SEPARATOR = "mapreduce.output.textoutputformat.separator"
KEY_SEPARATOR = "mapreduce.input.keyvaluelinerecordreader.key.value.separator"
COMPRESS = "mapreduce.output.fileoutputformat.compress"
WHOLE_FILES_BYTES = 1 << 40
"""A split size at least this large is taken as unlimited. Programs often use Long.MAX_VALUE."""


# Options of `mapreduce.Job` ----------------------------------------------------------------------


def _number(text: str, kind: type[int | float] = int) -> Any:
    try:
        return kind(text)
    except ValueError:
        raise ValueError("not a number") from None


def _boolean(text: str) -> bool:
    return bool(_one_of({"true": True, "false": False}, text.lower(), "neither true nor false"))


def _one_of(known: Mapping[str, Any], text: str, error: str) -> Any:
    if text.strip() not in known:
        raise ValueError(error)
    return known[text.strip()]


_PRIORITIES = {
    "VERY_HIGH": 4.0,
    "HIGH": 2.0,
    "NORMAL": 1.0,
    "DEFAULT": 1.0,
    "LOW": 0.5,
    "VERY_LOW": 0.25,
}


def _priority(text: str) -> float:
    return float(_one_of(_PRIORITIES, text.upper(), f"not one of {', '.join(_PRIORITIES)}"))


OPTIONS: Mapping[str, tuple[str, Callable[[str], Any]]] = {
    "mapreduce.map.maxattempts": ("max_attempts", _number),
    "mapreduce.reduce.maxattempts": ("max_attempts", _number),
    "mapreduce.map.speculative": ("backups", _boolean),
    "mapreduce.reduce.speculative": ("backups", _boolean),
    "mapreduce.job.running.map.limit": ("max_running", _number),
    "mapreduce.job.running.reduce.limit": ("max_running", _number),
    "mapreduce.job.priority": ("priority", _priority),
    "mapreduce.job.reduce.slowstart.completedmaps": ("slow_start", partial(_number, kind=float)),
    "mapreduce.task.io.sort.mb": ("memory_bytes", lambda text: _number(text) << 20),
    "mapreduce.input.fileinputformat.split.maxsize": ("split_bytes", _number),
    "mapreduce.input.fileinputformat.split.minsize": ("least_split_bytes", _number),
}
"""Maps each supported Hadoop property to its `mapreduce.Job` option and a parser for its value.

Where Hadoop has separate map and reduce properties for one option, their values must be equal.
"""


def options(configuration: Configuration, errors: list[str]) -> dict[str, Any]:
    """Convert Hadoop properties to `mapreduce.Job` options, appending any problems to `errors`."""
    values: dict[str, Any] = {}
    set_by: dict[str, str] = {}
    for name, (option, parse) in OPTIONS.items():
        if name not in configuration:
            continue
        try:
            value = parse(configuration[name])
        except ValueError as error:
            errors.append(f"{name} is {configuration[name]!r}, which is {error}")
            continue
        if values.setdefault(option, value) != value:
            errors.append(
                f"{set_by[option]} and {name} are the same option here: give both the same value"
            )
        set_by.setdefault(option, name)
    return _with_splits(values)


def _with_splits(values: dict[str, Any]) -> dict[str, Any]:
    """Adjust the options' split size as Hadoop's FileInputFormat does.

    A split is at least `minsize`, even if the block size or `maxsize` is smaller.
    """
    if values.get("split_bytes", 0) >= WHOLE_FILES_BYTES:
        values["split_bytes"] = EXTENT_BYTES  # without a `maxsize`, Hadoop splits by block
    min_bytes = values.get("least_split_bytes", 0)
    if min_bytes >= WHOLE_FILES_BYTES:
        del values["least_split_bytes"]
        return {**values, "task_per_file": True}
    if min_bytes > values.get("split_bytes", EXTENT_BYTES):
        values["split_bytes"] = min_bytes
    return values


# Formats ------------------------------------------------------------------------------------------

CODECS = {
    "Default": "gzip",
    "Deflate": "gzip",
    "Gzip": "gzip",
    "BZip2": "bzip2",
    "Lz4": "lz4",
    "ZStandard": "zstd",
}
"""Maps Hadoop's codec classes, without the suffix "Codec", to the compression used here.

Hadoop's Default and Deflate codecs write the zlib format, which is gzip with another header.
"""


def input_format(configuration: Configuration, name: str) -> str:
    """Return the input format `name`, extended by the options that the configuration sets.

    >>> configuration = Configuration({"key.value.separator.in.input.line": ":"})
    >>> input_format(configuration, "pairs"), input_format(configuration, "text")
    ('pairs:separator=colon', 'text')
    """
    if name.partition(":")[0] != "pairs":
        return name
    return _with_option(name, "separator", _separator(configuration, KEY_SEPARATOR))


def output_format(configuration: Configuration, name: str) -> str:
    """Return the output format `name`, extended by the options that the configuration sets.

    Raise `JobError` for an unsupported codec.

    >>> configuration = Configuration({"mapred.output.compress": "true", SEPARATOR: ","})
    >>> output_format(configuration, "text")
    'text:separator=comma:compress=gzip'
    >>> output_format(configuration, "jsonlines:compress=zstd")
    'jsonlines:compress=zstd'
    """
    kind = name.partition(":")[0]
    if kind == "text":
        name = _with_option(name, "separator", _separator(configuration, SEPARATOR))
    return _with_option(name, "compress", _codec(configuration, kind))


def _with_option(name: str, option: str, value: str) -> str:
    """Append `:option=value` to a format name, unless `value` is empty or the option is set."""
    return name if not value or f":{option}=" in name else f"{name}:{option}={value}"


def _separator(configuration: Configuration, name: str) -> str:
    value = configuration.get(name, "\t")
    if value == "\t":
        return ""
    separator = {character: word for word, character in NAMES.items()}.get(value, value)
    if not separator or ":" in separator:
        raise JobError(
            f"{name} is {value!r}: use one or more characters; a colon is allowed only by itself"
        )
    return separator


def _codec(configuration: Configuration, kind: str) -> str:
    if not configuration.get_boolean(COMPRESS, False):
        return ""
    unit = configuration.get(f"{COMPRESS}.type", "RECORD")
    if unit not in ("NONE", "RECORD", "BLOCK"):
        raise JobError(f"{COMPRESS}.type is {unit!r}, which is not one of NONE, RECORD, BLOCK")
    if unit == "NONE" and kind == "pickle":  # NONE applies only to sequence (pickle) files
        return ""
    value = configuration.get(f"{COMPRESS}.codec", "DefaultCodec")
    codec = CODECS.get(value.rpartition(".")[2].removesuffix("Codec"))
    if codec is None:
        known = ", ".join(f"{name}Codec" for name in CODECS)
        raise JobError(f"{COMPRESS}.codec is {value!r}, which is not one of {known}")
    return codec


# Refused properties ------------------------------------------------------------------------------

REFUSED: Mapping[str, str] = {
    "mapreduce.job.map.class": "call set_mapper_class",
    "mapreduce.job.combine.class": "call set_combiner_class",
    "mapreduce.job.reduce.class": "call set_reducer_class",
    "mapreduce.job.partitioner.class": "call set_partitioner_class",
    "mapreduce.job.inputformat.class": "call set_input_format_class",
    "mapreduce.job.outputformat.class": "call set_output_format_class",
    "mapreduce.map.output.key.class": "call set_map_output_key_class",
    "mapreduce.map.output.value.class": "call set_map_output_value_class",
    "mapreduce.job.output.key.class": "call set_output_key_class",
    "mapreduce.job.output.value.class": "call set_output_value_class",
    "mapreduce.job.output.key.comparator.class": "call set_sort_comparator_class",
    "mapreduce.job.output.group.comparator.class": "call set_grouping_comparator_class",
    "mapreduce.partition.keypartitioner.options": "write a Partitioner",
    "mapreduce.partition.keycomparator.options": "write a WritableComparator",
    "mapreduce.input.fileinputformat.inputdir": "call add_input_path",
    "mapreduce.input.multipleinputs.dir.formats": "call add_input_path(path, format, mapper)",
    "mapreduce.input.multipleinputs.dir.mappers": "call add_input_path(path, format, mapper)",
    "mapreduce.input.pathFilter.class": "give add_input_path a glob, such as 'logs/*.log'",
    "mapreduce.input.fileinputformat.input.dir.nonrecursive.ignore.subdirs": (
        "give add_input_path a glob, such as 'logs/*'"
    ),
    "mapreduce.input.lineinputformat.linespermap": (
        "set mapreduce.input.fileinputformat.split.maxsize, in bytes"
    ),
    "mapreduce.input.linerecordreader.line.maxlength": "skip long lines in map",
    "textinputformat.record.delimiter": (
        "call set_input_format_class('whole'), and split each file's text into records in map"
    ),
    "mapreduce.output.fileoutputformat.outputdir": "call set_output_path",
    "mapreduce.output.basename": "the files are part-00000 and so on; call add_named_output",
    "mapreduce.job.cache.files": "call add_cache_file",
    "mapreduce.job.cache.archives": "unpack them, and call add_cache_file for each file",
    "mapreduce.job.classpath.files": "call add_module",
    "mapreduce.job.classpath.archives": "call add_module",
    "tmpfiles": "call add_cache_file",
    "tmparchives": "unpack them, and call add_cache_file for each file",
    "tmpjars": "call add_module",
    "mapred.child.env": "run the job with --env NAME=VALUE",
    "mapreduce.map.env": "run the job with --env NAME=VALUE",
    "mapreduce.reduce.env": "run the job with --env NAME=VALUE",
    "mapreduce.map.failures.maxpercent": "catch errors in map, and count them",
    "mapreduce.reduce.failures.maxpercent": "catch errors in reduce, and count them",
    "mapreduce.map.skip.maxrecords": "run the job with --skip-bad-records COUNT",
    "mapreduce.reduce.skip.maxgroups": "run the job with --skip-bad-records COUNT",
    "mapreduce.map.debug.script": "`mapreduce replay` runs a failed task again",
    "mapreduce.reduce.debug.script": "`mapreduce replay` runs a failed task again",
    "mapreduce.job.end-notification.url": "wait_for_completion returns at the job's end",
    "mapreduce.job.acl-view-job": "everyone who can reach the cluster can see all jobs",
    "mapreduce.job.acl-modify-job": "everyone who can reach the cluster can kill all jobs",
    "mapreduce.framework.name": "use Job(runner='local') or runner='cluster'",
    "mapreduce.jobtracker.address": "use Job(runner='local') or runner='cluster'",
    "fs.defaultFS": "use full URLs as paths, such as hdfs://host/folder",
}
"""The unsupported Hadoop properties, each with the alternative that its error suggests."""
_DEFAULTS: Mapping[str, str] = {
    "mapreduce.input.fileinputformat.input.dir.nonrecursive.ignore.subdirs": "false",
    "mapreduce.input.linerecordreader.line.maxlength": "2147483647",
    "textinputformat.record.delimiter": "\n",
    "mapreduce.map.failures.maxpercent": "0",
    "mapreduce.reduce.failures.maxpercent": "0",
    "mapreduce.map.skip.maxrecords": "0",
    "mapreduce.reduce.skip.maxgroups": "0",
    "mapreduce.framework.name": "local",
    "mapreduce.jobtracker.address": "local",
    "fs.defaultFS": "file:///",
}
"""The values of `REFUSED` properties that are accepted, because they describe the default."""


def refusals(configuration: Configuration) -> Iterator[str]:
    """Yield an error message for each unsupported property that has a non-default value."""
    for name, alternative in REFUSED.items():
        value = configuration.get(name, "")
        if value.strip(" ") not in ("", _DEFAULTS.get(name)):
            yield f"{name} is {value!r}, which has no effect here: {alternative}"
