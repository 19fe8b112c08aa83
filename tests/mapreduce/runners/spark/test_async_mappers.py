"""Async mappers on Spark, also from a function, in a context that the job starts itself."""

from collections import Counter

import pytest

from mapreduce import Job
from mapreduce.jobs.options import CONCURRENCY
from tests.mapreduce.usercode.service import ANSWERS, TEXT, WORDS, Asks, serving
from tests.spark import needs_spark, stop_java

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
