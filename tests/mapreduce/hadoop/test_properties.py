"""Tests that each Hadoop property is honoured, refused, or documented as having no effect."""

import gzip
import re
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Any

import pytest

from mapreduce.errors import JobError
from mapreduce.hadoop import IntWritable, Job, Mapper, Text
from mapreduce.hadoop.properties import OPTIONS, REFUSED
from tests.mapreduce.hadoop.jobs import COUNTS, Words, counting, output
from tests.support.paths import ROOT

PAGE = (ROOT / "docs/reference/hadoop-classes.md").read_text()
MAX_LONG = str(2**63 - 1)
SPLIT = "mapreduce.input.fileinputformat.split"

JOB_PROPERTIES = """
fs.defaultFS
mapreduce.client.completion.pollinterval
mapreduce.client.output.filter
mapreduce.client.progressmonitor.pollinterval
mapreduce.client.submit.file.replication
mapreduce.fileoutputcommitter.algorithm.version
mapreduce.framework.name
mapreduce.input.fileinputformat.input.dir.recursive
mapreduce.input.fileinputformat.inputdir
mapreduce.input.fileinputformat.split.maxsize
mapreduce.input.fileinputformat.split.minsize
mapreduce.input.keyvaluelinerecordreader.key.value.separator
mapreduce.input.lineinputformat.linespermap
mapreduce.input.linerecordreader.line.maxlength
mapreduce.job.acl-modify-job
mapreduce.job.acl-view-job
mapreduce.job.cache.files
mapreduce.job.counters.max
mapreduce.job.end-notification.url
mapreduce.job.jvm.numtasks
mapreduce.job.map.class
mapreduce.job.maps
mapreduce.job.name
mapreduce.job.priority
mapreduce.job.queuename
mapreduce.job.reduce.slowstart.completedmaps
mapreduce.job.reduces
mapreduce.job.running.map.limit
mapreduce.job.running.reduce.limit
mapreduce.job.ubertask.enable
mapreduce.map.cpu.vcores
mapreduce.map.env
mapreduce.map.failures.maxpercent
mapreduce.map.java.opts
mapreduce.map.log.level
mapreduce.map.maxattempts
mapreduce.map.memory.mb
mapreduce.map.output.compress
mapreduce.map.output.compress.codec
mapreduce.map.skip.maxrecords
mapreduce.map.sort.spill.percent
mapreduce.map.speculative
mapreduce.output.fileoutputformat.compress
mapreduce.output.fileoutputformat.outputdir
mapreduce.output.textoutputformat.separator
mapreduce.reduce.cpu.vcores
mapreduce.reduce.env
mapreduce.reduce.failures.maxpercent
mapreduce.reduce.input.buffer.percent
mapreduce.reduce.java.opts
mapreduce.reduce.log.level
mapreduce.reduce.maxattempts
mapreduce.reduce.memory.mb
mapreduce.reduce.merge.inmem.threshold
mapreduce.reduce.shuffle.input.buffer.percent
mapreduce.reduce.shuffle.parallelcopies
mapreduce.reduce.skip.maxgroups
mapreduce.reduce.speculative
mapreduce.task.files.preserve.failedtasks
mapreduce.task.io.sort.factor
mapreduce.task.io.sort.mb
mapreduce.task.profile
mapreduce.task.timeout
textinputformat.record.delimiter
"""
"""The job-level properties in Hadoop's mapred-default.xml, and those of its file formats."""


@pytest.mark.parametrize(
    ("given", "option", "value"),
    [
        ({"mapred.job.name": "late night"}, "name", "late-night"),
        ({"mapred.map.max.attempts": "7", "mapreduce.reduce.maxattempts": "7"}, "max_attempts", 7),
        ({"mapred.reduce.tasks.speculative.execution": "FALSE"}, "backups", False),
        ({"mapreduce.job.running.map.limit": 5}, "max_running", 5),
        ({"mapred.job.priority": "high"}, "priority", 2.0),
        ({"mapred.reduce.slowstart.completed.maps": "0.8"}, "slow_start", 0.8),
        ({"io.sort.mb": "64"}, "memory_bytes", 64 << 20),
        ({"mapred.max.split.size": "1000"}, "split_bytes", 1000),
        ({"mapred.min.split.size": str(64 << 20)}, "split_bytes", 64 << 20),
        ({f"{SPLIT}.minsize": 3000, f"{SPLIT}.maxsize": 1000}, "split_bytes", 3000),
        ({f"{SPLIT}.minsize": "1", f"{SPLIT}.maxsize": MAX_LONG}, "split_bytes", 16 << 20),
        ({f"{SPLIT}.minsize": MAX_LONG}, "task_per_file", True),
    ],
    ids=str,
)
def test_hadoop_property_sets_the_equivalent_job_option(
    given: dict[str, Any], option: str, value: object
) -> None:
    assert getattr(Job(configuration=given).to_job(), option) == value


@pytest.mark.slow
def test_last_setting_of_the_reducer_count_wins(book: Path) -> None:
    job = counting(book, configuration={"mapreduce.job.reduces": 5})
    job.configuration.set("mapred.reduce.tasks", 3)
    assert sorted(output(job)) == COUNTS
    assert len(list(book.parent.glob("out/part-*"))) == 3
    job.set_num_reduce_tasks(2)
    assert job.to_job().steps[0].reducers == 2


class CountedWords(Words):
    def setup(self, context):
        context.get_counter("tasks", "run").increment()


@pytest.mark.slow
def test_minimum_split_size_overrides_a_smaller_maximum(tmp_path: Path) -> None:
    for name in "ab":
        (tmp_path / name).write_text("to be\n" * 100)
    for least, tasks in ((50, 12), (200, 6), (2**62, 2)):
        given = {f"{SPLIT}.maxsize": 100}
        job = counting(tmp_path / "[ab]", mapper=CountedWords, configuration=given)
        job.configuration.set("mapred.min.split.size", least)
        job.set_output_path(tmp_path / f"out-{least}")
        assert output(job) == [("be", "200"), ("to", "200")]
        assert job.find_counter("tasks", "run") == tasks


@pytest.mark.slow
def test_compressed_output_with_a_custom_separator_can_be_read_back(book: Path) -> None:
    given = {
        "mapred.textoutputformat.separator": ":",
        "mapred.output.compress": "true",
        "mapred.output.compression.codec": "org.apache.hadoop.io.compress.GzipCodec",
    }
    assert sorted(output(counting(book, configuration=given))) == COUNTS
    text = gzip.decompress((book.parent / "out" / "part-00000.gz").read_bytes()).decode()
    assert text.splitlines() == [f"{word}:{count}" for word, count in COUNTS]

    class Swap(Mapper):
        def map(self, key, value, context):
            context.write(value, key)

    job = Job("again", {"key.value.separator.in.input.line": ":"}, runner="inline")
    job.set_mapper_class(Swap)
    job.set_input_format_class("KeyValueTextInputFormat")
    job.set_output_key_class(Text)
    job.add_input_path(book.parent / "out")
    job.set_output_path(book.parent / "swapped")
    assert output(job) == sorted((count, word) for word, count in COUNTS)


@pytest.mark.parametrize(
    ("changes", "name"),
    [
        ({}, "pickle:compress=gzip"),
        ({"type": "NONE"}, "pickle"),
        ({"type": "BLOCK", "codec": "BZip2Codec"}, "pickle:compress=bzip2"),
    ],
)
def test_sequence_file_compression_follows_the_type_and_codec_properties(
    changes: dict[str, str], name: str
) -> None:
    job = Job(configuration={"mapreduce.output.fileoutputformat.compress": "true"})
    for what, value in changes.items():
        job.configuration.set(f"mapreduce.output.fileoutputformat.compress.{what}", value)
    job.set_output_format_class("SequenceFileOutputFormat")
    assert job.to_job().output_format == name


WRONG = [
    ({"io.sort.mb": "much"}, r"mapreduce.task.io.sort.mb is 'much', which is not a number"),
    ({"mapred.job.priority": "urgent"}, "'urgent', which is not one of VERY_HIGH, HIGH"),
    (
        {"mapreduce.map.speculative": "true", "mapreduce.reduce.speculative": "false"},
        "mapreduce.map.speculative and mapreduce.reduce.speculative are the same option here",
    ),
    (
        {"mapred.output.compress": "true", "mapred.output.compression.codec": "x.SnappyCodec"},
        r"codec is 'x.SnappyCodec', which is not one of DefaultCodec, .*ZStandardCodec",
    ),
    (
        {"mapred.output.compress": "true", "mapred.output.compression.type": "ROW"},
        "type is 'ROW', which is not one of NONE, RECORD, BLOCK",
    ),
    ({"mapred.textoutputformat.separator": "::"}, "separator is '::': use one or more characters"),
    ({"textinputformat.record.delimiter": "\n\n"}, r"call set_input_format_class\('whole'\)"),
    ({"mapred.skip.map.max.skip.records": MAX_LONG}, "--skip-bad-records COUNT"),
]


@pytest.mark.parametrize(("given", "said"), WRONG, ids=lambda given: str(given)[:40])
def test_invalid_or_unsupported_hadoop_property_is_refused(
    given: dict[str, str], said: str
) -> None:
    with pytest.raises(JobError, match=said):
        Job(configuration=given).to_job()


def test_unsupported_property_is_accepted_if_it_requests_the_default_behaviour() -> None:
    given = {"textinputformat.record.delimiter": "\n", "mapred.job.tracker": "local", "tmpjars": ""}
    assert Job(configuration=given).to_job().params == given


def test_every_hadoop_job_property_is_documented_or_refused() -> None:
    named = set(re.findall(r"`([a-z][\w.*-]+)`", PAGE))
    for name in JOB_PROPERTIES.split():
        is_told = any(fnmatchcase(name, pattern) for pattern in named)
        assert (name in REFUSED) != is_told or name == "textinputformat.record.delimiter", name
    assert OPTIONS.keys() <= named


@pytest.mark.slow
def test_task_configuration_contains_task_and_user_properties(book: Path) -> None:
    class Tells(Words):
        def cleanup(self, context):
            said = context.configuration
            text = f"{said['own.words']} {said.get_int('mapred.task.partition', -1)}"
            context.write(Text(f"{text} {said['mapred.job.name']}"), IntWritable(1))

    job = counting(book, mapper=Tells, configuration={"own.words": "a b"})
    assert ("a b 0 word-count", "1") in output(job)
