"""Async mappers and their factories on Spark, in a context that the job starts itself."""

from collections import Counter

import pytest

from mapreduce import Job
from mapreduce.engine.plan.options import CONCURRENCY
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
