"""Tests of the output files that an attempt writes."""

import pytest

from mapreduce import Job, Mapper
from mapreduce.data.outputs.folder import FolderOutput
from mapreduce.engine.plan.specs import SubjobSpec
from mapreduce.engine.scheduling.events import AttemptId, TaskId
from mapreduce.engine.tasks.attempt_output import AttemptOutput
from tests.mapreduce.specs import job_spec


class WriteBoth(Mapper):
    def map(self, key, value):
        self.context.emit(key, value, to="side")
        yield key, value


@pytest.mark.slow
def test_each_named_part_has_a_header_when_the_main_output_is_merged(tmp_path):
    csv = "csv:header=k,v"
    job = Job("both", mapper=WriteBoth, output_format=csv, outputs={"side": csv}, merged=True)
    job.run([7, 8], output=tmp_path, runner="inline")
    assert {path.name: path.read_text() for path in tmp_path.glob("*.csv")} == {
        "merged.csv": "k,v\n0,7\n1,8\n",
        "side-m-00000.csv": "k,v\n0,7\n",
        "side-m-00001.csv": "k,v\n1,8\n",
    }


def test_failed_attempt_discards_its_finished_parts_but_not_those_of_another_attempt(tmp_path):
    folder = FolderOutput(tmp_path)
    subjob = SubjobSpec(name="run.0", run="run", spec=job_spec(), output_format="files")

    def attempt(number, pairs):
        attempt_id = AttemptId(TaskId(subjob.name, "map", 0), number)
        with AttemptOutput(subjob, attempt_id, folder, folder) as output:
            output.write(pairs)

    def failing_pairs():
        yield "a.txt", b"loser"
        yield "b.txt", b"loser"
        raise ValueError("bad record")

    attempt(1, [("a.txt", b"winner")])
    with pytest.raises(ValueError, match="bad record"):
        attempt(2, failing_pairs())
    assert [path.read_bytes() for path in tmp_path.rglob("*") if path.is_file()] == [b"winner"]
