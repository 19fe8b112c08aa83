"""Async mappers and their factories on Spark, in a context that the job starts itself."""

from collections import Counter

import pytest

from mapreduce import Job, Mapper, Step
from mapreduce.engine.plan.options import CONCURRENCY
from mapreduce.errors import JobError
from mapreduce.runners.spark import context
from tests.mapreduce.engine.usercode.service import ANSWERS, TEXT, WORDS, Asks, serving
from tests.support.spark import needs_spark, stop_java

pytestmark = [pytest.mark.slow, needs_spark]


@pytest.fixture(scope="module", autouse=True)
def java():
    """Start the JVM, which outlives the first Spark context and is shared by later contexts."""
    with context.opened(context.DEFAULTS, None, {}):
        pass
    yield
    stop_java()


@pytest.mark.long
def test_async_mapper_makes_one_call_per_record_on_spark(tmp_path):
    (tmp_path / "words").write_text(TEXT)
    for mapper, concurrency in (Asks, 50), (lambda: Asks(), 0):
        together = concurrency or CONCURRENCY
        with serving(together=together) as service:
            params = {"url": service.url}
            job = Job("ask", mapper=mapper, concurrency=concurrency, params=params)
            assert list(job.run(tmp_path / "words", runner="spark")) == ANSWERS
        assert (service.calls, service.most_at_once) == (Counter(WORDS), together)


@pytest.mark.long
def test_async_mapper_factory_is_refused_up_front_if_spark_speculation_is_on(tmp_path):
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

    with context.opened(context.DEFAULTS, "local[1]", {"spark.speculation": "true"}):
        with pytest.raises(JobError, match=r"an async mapper, and spark\.speculation is true"):
            run(lambda: Waits())
        assert not mapped.exists()
        assert run(lambda: Waits(), backups=True) == run(lambda: Mapper()) == 2
