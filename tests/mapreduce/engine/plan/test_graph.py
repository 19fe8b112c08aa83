"""Tests of jobs whose steps name their inputs and so form a graph.

The test suite that all runners share also runs such jobs.
"""

import dataclasses
import gc
import random
from collections import defaultdict
from pathlib import Path

import msgspec
import pytest
from click.testing import CliRunner

from dynamo.cli.mapreduce import main
from mapreduce import JOB_INPUTS, Executable, Input, Items, Job, Mapper, Step
from mapreduce.data.inputs import InputSpec
from mapreduce.engine.plan.plan import ExecutionPlan
from mapreduce.engine.plan.specs import Code, JobSpec, Read, StepSpec
from mapreduce.errors import JobError
from mapreduce.features import checks
from tests.support import lengths


class Words(Mapper):
    def map(self, key, value):
        return [(word, 1) for word in value.split()]


class Doubled(Mapper):
    def map(self, key, value):
        yield key, 2 * value


def tagging(tag):
    class Tagged(Mapper):
        def map(self, key, value):
            yield key % 3, f"{tag}({value})"

    return Tagged


def run(steps, *inputs, **options):
    return list(Job("graph", steps=steps, **options).run(*inputs, runner="inline"))


@pytest.mark.parametrize("seed", lengths.first(range(12), in_ci=6))
def test_random_step_graph_matches_the_same_operations_on_lists(seed):
    chosen = random.Random(seed)
    pairs = {JOB_INPUTS: [(n, n) for n in range(4)], "range:2": [(0, 0), (1, 1)]}
    unread, steps, count = [JOB_INPUTS], [], chosen.randint(2, 6)
    for number in range(count):
        origins = chosen.sample(list(pairs), chosen.randint(1, 2))
        if number == count - 1:
            origins += [one for one in unread if one not in origins]
        tags = [chosen.choice([None, f"i{number}{at}"]) for at in range(len(origins))]
        inputs = [Input(one, mapper=tag and tagging(tag)) for one, tag in zip(origins, tags)]
        reducer = chosen.choice([None, "list"])
        step = Step(mapper=tagging(f"s{number}"), reducer=reducer, inputs=inputs)
        pairs[step] = [
            (key % 3, f"{tag or f's{number}'}({value})")
            for one, tag in zip(origins, tags)
            for key, value in pairs[one]
        ]
        if reducer:
            groups = defaultdict(list)
            for key, value in pairs[step]:
                groups[key].append(value)
            pairs[step] = sorted(groups.items())
        steps.append(step)
        unread = [*(one for one in unread if one not in origins), step]
    assert run(steps, "range:4") == pairs[steps[-1]]


@pytest.mark.slow
def test_step_reads_the_latest_earlier_occurrence_of_a_repeated_step():
    same, doubled = Step(), Step(mapper=Doubled)
    tripled = Step(reducer="sum", inputs=[same, doubled])
    assert run([same, doubled, tripled] * 3, "range:3") == [(0, 0), (1, 27), (2, 54)]


@pytest.mark.slow
def test_job_at_the_step_limit_can_be_planned_and_its_steps_hashed_and_printed():
    steps = [Step(), Step()]
    while len(steps) < checks.STEPS_LIMIT:
        steps.append(Step(inputs=steps[-2:]))
    spec, _ = Job("long", steps=steps)._pickled("/in", output="/out", as_objects=True)
    assert ExecutionPlan(spec).needs(999) == (997, 998)
    assert steps[-1] in {steps[-1]}
    assert len(repr(steps[-1])) < 300


@pytest.mark.slow
def test_steps_read_their_own_files_in_their_own_formats(tmp_path):
    (tmp_path / "book").write_text("to be to\n")
    (tmp_path / "more.jsonl").write_text('["be", 5]\n')
    words = Step(mapper=Words, reducer="sum", inputs=tmp_path / "book")
    more = Input(tmp_path / "more.jsonl", "jsonlines:pairs=yes", Doubled)
    assert run([words, Step(reducer="sum", inputs=[words, more])]) == [("be", 11), ("to", 2)]


@pytest.mark.slow
def test_job_input_keeps_its_mapper_unless_a_step_overrides_the_mapper():
    first = Step(mapper=tagging("first"))
    inputs = [first, JOB_INPUTS, Input(JOB_INPUTS, mapper=tagging("other"))]
    given = Input("range:1", mapper=tagging("own"))
    assert run([first, Step(inputs=inputs)], given) == [(0, "own(0)")] * 2 + [(0, "other(0)")]


@pytest.mark.slow
def test_an_executable_gets_keys_from_steps_but_not_from_files(tmp_path):
    (tmp_path / "book").write_text("to\n")
    words = Step(mapper=Words)
    both = Step(mapper=Executable("tr '\\t' ="), inputs=[words, JOB_INPUTS])
    assert [key for key, _ in run([words, both], tmp_path / "book")] == [b"to=1", b"to"]


@pytest.mark.slow
def test_result_used_as_input_accepts_a_mapper_and_survives_garbage_collection():
    def numbers():
        return Job("numbers").run("range:3", runner="inline")

    of_job = Job("join", inputs=[Input(numbers(), mapper=Doubled), numbers()], reducer="sum")
    of_step = Job("join", steps=[Step(mapper=Doubled, inputs=numbers())])
    gc.collect()
    assert list(of_job.run(runner="inline")) == [(0, 0), (1, 3), (2, 6)]
    assert list(of_step.run(runner="inline")) == [(0, 0), (1, 2), (2, 4)]


SOURCE = """
from mapreduce import Input, Job, Mapper, Step
class Unused(Mapper):
    def map(self, key, value):
        raise AssertionError
class Marked(Mapper):
    def map(self, key, value):
        yield value["id"], value["name"]
first = Step()
users = Input("users.csv", "csv:header=yes", Marked)
steps = [first, Step(reducer="list", inputs=[first, users])]
job = Job("join", steps=steps, inputs=[Input("replaced", mapper=Unused)])
"""


@pytest.mark.slow
def test_command_line_inputs_replace_job_inputs_but_not_step_inputs(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("join.py").write_text(SOURCE)
    Path("users.csv").write_text("id,name\n7,ann\n")
    Path("orders").write_text("7\tlamp\n")
    command = "run join.py orders -o out --input-format pairs --runner inline"
    ran = CliRunner().invoke(main, command.split())
    assert ran.exit_code == 0, ran.output
    assert Path("out/part-00000").read_text() == "7\t['lamp', 'ann']\n"


def test_spec_of_a_linear_job_stores_no_explicit_step_inputs():
    spec = Job("chain", steps=[Step(), Step()])._spec(Code(), ["/in"], "/out")
    assert [step.reads for step in spec.steps] == [None, None]


WORDS, PLAIN = Step(mapper=Words, reducer="sum"), Step()
FILES = Step(inputs="/other")


@pytest.mark.parametrize(
    ("make", "message"),
    [
        (
            lambda: run([Step(inputs=WORDS), PLAIN, WORDS]),
            r"circle: step 1 reads step 3 \(Words, Sum\), which reads step 2, which reads step 1",
        ),
        (lambda: run([Step(inputs=FILES), FILES]), "step 1 reads step 2, which comes after it"),
        (lambda: run([PLAIN, Step(inputs=Step())]), "step 2 reads a step that the job does not"),
        (lambda: run([WORDS, FILES]), r"no step reads step 1 \(Words, Sum\)"),
        (lambda: run([PLAIN, Step(inputs=[PLAIN, PLAIN])]), "step 2 reads step 1 twice"),
        (lambda: run([FILES], "/in"), "was given inputs, but each step names other ones"),
        (lambda: run([Step(inputs=[JOB_INPUTS, "/other"])]), "a job needs an input"),
        (lambda: run([PLAIN], PLAIN), "can't be an input of the job itself"),
        (lambda: run([Words]), "which is not a Step"),
        (lambda: Step(inputs=[]), "the inputs of a step are empty"),
        (lambda: Step(inputs=[3]), "an input is a path, .* not 3"),
        (lambda: Input(PLAIN, "csv"), "the output of a step has no format"),
        (lambda: run([Step(inputs=Input("/in", mapper=dict))]), "dict is not a mapper"),
        (lambda: run([Step(inputs=Input("/in", "cvs"))]), "cvs"),
    ],
)
def test_invalid_step_graph_is_refused(make, message):
    with pytest.raises(JobError, match=message):
        make()


@pytest.mark.parametrize(
    ("reads", "message"),
    [
        ((Read(step=1),), "not one of the steps before it"),
        ((Read(step=-1),), "not one of the steps before it"),
        ((Read(step=0), Read(input=1)), "the job has 1 inputs"),
        ((Read(step=0), Read(input=0, mapper=1)), "have their mapper in `inputs`"),
        ((Read(step=0, mapper=-1),), "numbered from 1"),
        ((Read(input=0),), "no step reads step 1"),
    ],
)
def test_decoded_job_spec_with_invalid_step_inputs_is_refused(reads, message):
    steps = StepSpec(), StepSpec(reads=reads)
    spec = JobSpec(name="job", inputs=(InputSpec("/in"),), output="/out", steps=steps)
    with pytest.raises(JobError, match=message):
        checks.check_spec(msgspec.msgpack.decode(msgspec.msgpack.encode(spec), type=JobSpec))


def test_input_may_have_an_unhashable_mapper():
    @dataclasses.dataclass
    class Tagged:
        tag: str

        def __call__(self, number):
            yield self.tag, number

    inputs = Input(Items([1, 2]), mapper=Tagged("a")), Input(Items([5]), mapper=Tagged("b"))
    assert dict(Job("tags", reducer="sum").run(*inputs, runner="inline")) == {"a": 3, "b": 5}
