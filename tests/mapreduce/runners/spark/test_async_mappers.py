"""Async mappers on Spark, also from a function, in a context that the job starts itself."""

from collections import Counter

import pytest

from mapreduce import Job, Mapper, Step
from mapreduce.errors import JobError
from mapreduce.jobs.options import CONCURRENCY
from mapreduce.runners.spark import context
from tests.mapreduce.runners.spark.test_spark import COMMAND, run_command
from tests.mapreduce.usercode.service import ANSWERS, TEXT, WORDS, Asks, serving
from tests.spark import needs_spark, standalone_cluster, stop_java

pytestmark = [pytest.mark.slow, needs_spark]


def test_170_records_make_170_calls(tmp_path):
    (tmp_path / "words").write_text(TEXT)
    try:
        for mapper, concurrency in (Asks, 50), (lambda: Asks(), 0):
            together = concurrency or CONCURRENCY
            with serving(together=together) as service:
                params = {"url": service.url}
                job = Job("ask", mapper=mapper, concurrency=concurrency, params=params)
                assert list(job.run(tmp_path / "words", runner="spark")) == ANSWERS
            assert (service.calls, service.most_at_once) == (Counter(WORDS), together)
    finally:
        stop_java()


def test_a_context_that_speculates_refuses_one_from_a_function_before_any_record(tmp_path):
    mapped = tmp_path / "mapped"

    def marks(key, value):
        mapped.touch()
        return [(key, value)]

    class Waits(Mapper):
        async def map(self, key, value):
            return [(key, value)]

    def run(make, **options):
        steps = [Step(mapper=marks, reducers=0), Step(mapper=make, reducers=0)]
        return len(Job("late", steps=steps, **options).run("range:2", runner="spark"))

    try:
        with context.opened(context.DEFAULTS, "local[1]", {"spark.speculation": "true"}):
            with pytest.raises(JobError, match=r"an async mapper, and spark\.speculation is true"):
                run(lambda: Waits())
            assert not mapped.exists()
            assert run(lambda: Waits(), backups=True) == run(lambda: Mapper()) == 2
    finally:
        stop_java()


FROM_A_FUNCTION = """\
from mapreduce import Mapper

class Waits(Mapper):
    async def map(self, key, value):
        return [(key, value)]

def MyMapper():
    return Waits()
"""


@pytest.mark.timeout(600)
def test_a_cluster_runs_one_from_a_function_without_speculation(tmp_path):
    (tmp_path / "job.py").write_text(FROM_A_FUNCTION)
    (tmp_path / "events").mkdir()
    history = {"enabled": "true", "dir": tmp_path / "events", "compress": "false"}
    history["rolling.enabled"] = "false"
    settings = [f"--conf=spark.eventLog.{name}={value}" for name, value in history.items()]
    with standalone_cluster(tmp_path) as url:
        words = f"run job.py range:1 -o out --reducers 0 --runner spark --master {url}"
        run_command(tmp_path, COMMAND, *words.split(), *settings)
    asking, mapping = (path.read_text() for path in sorted(tmp_path.glob("events/app-*")))
    assert '"spark.speculation":"true"' in asking
    assert '"spark.speculation":"false"' in mapping
    assert (tmp_path / "out/part-00000").read_text() == "0\t0\n"
