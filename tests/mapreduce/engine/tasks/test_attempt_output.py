"""The files that an attempt writes."""

from mapreduce import Job, Mapper


class WriteBoth(Mapper):
    def map(self, key, value):
        self.context.emit(key, value, to="side")
        yield key, value


def test_each_named_part_has_a_header_when_the_main_output_is_merged(tmp_path):
    csv = "csv:header=k,v"
    job = Job("both", mapper=WriteBoth, output_format=csv, outputs={"side": csv}, merged=True)
    job.run([7, 8], output=tmp_path, runner="inline")
    assert {path.name: path.read_text() for path in tmp_path.glob("*.csv")} == {
        "merged.csv": "k,v\n0,7\n1,8\n",
        "side-m-00000.csv": "k,v\n0,7\n",
        "side-m-00001.csv": "k,v\n1,8\n",
    }
