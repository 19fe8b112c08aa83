"""The types of the keyword arguments that `Dataset` methods collect in `**options` and `**needs`.

Type checkers use these classes to find misspelled options. The most common options are explicit
parameters instead, because `help()` and some editors don't expand `Unpack`. A class must not
repeat an explicit parameter of its methods, which is why `write` and `to_job` have their own.
"""

import os
from collections.abc import Iterable, Mapping
from typing import Literal, TypedDict

from mapreduce.api import Given
from mapreduce.features.environments import requirements, variables
from mapreduce.runners.result import Progress

Paths = Iterable[str | os.PathLike[str]] | str | os.PathLike[str]


class CommonOptions(TypedDict, total=False):
    """The options that all actions and `to_job` collect. `Job` explains all except `times`."""

    inputs: Iterable[Given] | Given
    input_format: str
    outputs: Mapping[str, str] | None
    merged: bool
    modules: Paths
    modules_by_value: bool
    env: variables.Declared
    requirements: requirements.Declared
    params: Mapping[str, object] | None
    split_bytes: int | None
    least_split_bytes: int
    task_per_file: bool
    combine_files: bool
    memory_bytes: int
    max_attempts: int
    time_limit_s: float
    memory_limit_bytes: int
    skip_bad_records: int
    max_rejects: int | None
    profile: bool
    reuse_despite_changes: bool
    reuse_check: bool
    depends_on: object
    labels: Mapping[str, str] | None
    priority: float
    max_running: int
    slow_start: float
    backups: bool | None
    times: Literal["exact", "pandas"]


class WriteOptions(CommonOptions, total=False):
    """The `**options` of `Dataset.write`."""

    name: str
    progress: Progress | bool | None


class ActionOptions(WriteOptions, total=False):
    """The `**options` of `Dataset.collect` and the other actions that have no output folder."""

    files: Paths
    partition_by: str | Iterable[str]


class ToJobOptions(CommonOptions, total=False):
    """The `**options` of `Dataset.to_job`."""

    partition_by: str | Iterable[str]
    files: int | Paths
    file_size: int | str | None
    overwrite: bool | Literal["partitions"]
    append: bool
    rejects: bool
    reuse: bool


class AsyncNeeds(TypedDict, total=False):
    """The `**needs` of `Dataset.map` and the other operations that accept an async function."""

    concurrency: int


class ResourceNeeds(TypedDict, total=False):
    """The `**needs` of `Dataset.map_groups`."""

    cpus: int | None
    memory: int | str | None
    gpus: int | None
