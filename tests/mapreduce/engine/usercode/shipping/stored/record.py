"""Prints, as JSON, some jobs as the installed version stores them, each with the output it gives.

Run it in an empty folder with a released version, and keep what it prints as VERSION.json here:

    python - < record.py > VERSION.json
"""

import base64
import contextlib
import importlib.util
import json
import operator
import shutil
import sys
from pathlib import Path
from unittest import mock

import msgspec

from mapreduce import Executable, Input, Job, Mapper, PartitionReducer, Reducer, Step, api, hadoop

SOURCE = """
from mapreduce import Input, Job, Mapper, Reducer, Step
class MyMapper(Mapper):
    def map(self, key, value):
        return [(word, 1) for word in value.split()]
class Stock(Mapper):
    def map(self, key, value):
        yield key, int(value)
class Lines(Mapper):
    def map(self, key, value):
        yield value.split()[0], 100
class MyReducer(Reducer):
    def reduce(self, key, values):
        yield key, sum(values)
def job(rounds: int = 1):
    inputs = [Input("book"), Input("stock", "pairs", Stock)]
    steps = [Step(mapper=MyMapper), *[Step(reducer=MyReducer)] * rounds]
    return Job("whole", steps=steps, inputs=inputs)
"""
FILES = {"book": "to be or not to be\nthat is it\n", "stock": "be\t5\nfig\t2\n", "job.py": SOURCE}


class Words(Mapper):
    def map(self, key, value):
        return [(word, 1) for word in value.split()]


class Stock(Mapper):
    def map(self, key, value):
        yield key, int(value)


class Swapped(Mapper):
    def map(self, key, value):
        yield value, key


class Sum(Reducer):
    def reduce(self, key, values):
        yield key, sum(values)


class Longest(PartitionReducer):
    longest = ""

    def reduce(self, piece):
        self.longest = max([self.longest, *(word for word, _ in piece)], key=len)

    def output(self):
        yield self.longest, 1


class HadoopWords(hadoop.Mapper):
    def map(self, key, value, context):
        for word in str(value).split():
            context.write(hadoop.Text(word), hadoop.IntWritable(1))


class HadoopSum(hadoop.Reducer):
    def reduce(self, key, values, context):
        context.write(key, hadoop.IntWritable(sum(value.get() for value in values)))


class ByLength(hadoop.Partitioner):
    def get_partition(self, key, value, partitions):
        return len(str(key)) % partitions


class Backwards(hadoop.WritableComparator):
    def compare(self, one, other):
        return (str(one) < str(other)) - (str(one) > str(other))


def converted(partitioner):
    """The `mapreduce.Job` that a job of Hadoop's classes runs."""
    job = hadoop.Job("hadoop", runner="inline")
    job.set_mapper_class(HadoopWords)
    job.set_combiner_class(HadoopSum)
    job.set_reducer_class(HadoopSum)
    if partitioner:
        job.set_partitioner_class(partitioner)
        job.set_sort_comparator_class(Backwards)
    job.set_num_reduce_tasks(2)
    job.set_output_key_class(hadoop.Text)
    job.set_output_value_class(hadoop.IntWritable)
    job.add_input_path("book")
    job.set_output_path("unused")
    with mock.patch.object(Job, "run", autospec=True) as run:
        job.submit()
        with contextlib.suppress(Exception):
            job.wait_for_completion()
    return run.call_args.args[0]


def pickled_jobs():
    steps = [
        Step(mapper=Words, reducer=Sum, combiner=operator.add, reducers=2, do_hash=len),
        Step(mapper=Swapped, reducer=Reducer, descending=True, sort_values=lambda word: word[::-1]),
    ]
    programs = [
        Step(mapper=Executable("tr ' ' '\\n'"), reducer=Executable("uniq -c")),
        Step(mapper=Executable("tr -d ' '")),
    ]
    jobs = {
        "steps": Job("a", steps=steps, inputs=["book", Input("stock", "pairs", Stock)]),
        "pieces": Job("a", mapper=Words, reducer=Longest, inputs=["book"]),
        "pickled executables": Job("a", steps=programs, inputs=["book"]),
        "hadoop": converted(None),
        "hadoop with a partitioner": converted(ByLength),
    }
    if hasattr(api, "REDUCERS"):  # the first release has no reducers by name
        named = [
            Step(mapper=Words, reducer="sum", combiner="sum"),
            Step(mapper=Swapped, reducer="count"),
            Step(reducer="mean", reducers=2, total_order=True),
        ]
        jobs["reducers by name"] = Job("a", steps=named, inputs=["book"], merged=True)
    return jobs


def described_jobs():
    modules = "describing", "job_description", "jobs.job_description"
    describe = first_module(*(f"dynamo.cli.{name}" for name in modules)).describe
    source, book = Path("job.py"), ("book",)
    programs = {"mapper": "tr ' ' '\\t'", "reducer": "cat", "key_fields": 2, "partition_fields": 1}
    own = {"mapper": "MyMapper", "own_inputs": [("Lines", "stock")], "memory_mib": 2}
    return {
        "classes": describe("a", source, book, "out", **own),
        "job in a file": describe("a", source, (), "out", params={"rounds": "2"}),
        "executables": describe("a", None, book, "out", reducers=2, **programs),
    }


def first_module(*names):
    return importlib.import_module(next(filter(importlib.util.find_spec, names)))


def recorded(spec, code):
    inline = first_module("mapreduce.runners.inline", "mapreduce.runners.local.inline")
    inline.run(spec, code)
    output = {path.name: path.read_text() for path in sorted(Path("out").glob("[!_]*"))}
    shutil.rmtree("out")
    stored = {"spec": msgspec.msgpack.encode(spec), "code": code}
    return {key: base64.b64encode(data).decode() for key, data in stored.items()} | {
        "output": output
    }


if __name__ == "__main__":
    for name, text in FILES.items():
        Path(name).write_text(text)
    jobs = {
        name: job._pickled(output="out", as_objects=False) for name, job in pickled_jobs().items()
    }
    jobs = {name: recorded(*job) for name, job in (jobs | described_jobs()).items()}
    inputs = {name: text for name, text in FILES.items() if name != "job.py"}
    json.dump({"inputs": inputs, "jobs": jobs}, sys.stdout, indent=1)
