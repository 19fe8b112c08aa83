"""An async mapper on Spark, in a context that the job starts itself."""

from collections import Counter

import pytest

from mapreduce import Job
from tests.mapreduce.usercode.service import ANSWERS, TEXT, WORDS, Asks, serving
from tests.spark import needs_spark, stop_java

pytestmark = [pytest.mark.slow, needs_spark]


def test_170_records_make_170_calls(tmp_path):
    (tmp_path / "words").write_text(TEXT)
    with serving(together=50) as service:
        job = Job("ask", mapper=Asks, concurrency=50, params={"url": service.url})
        try:
            assert list(job.run(tmp_path / "words", runner="spark")) == ANSWERS
        finally:
            stop_java()
    assert (service.calls, service.most_at_once) == (Counter(WORDS), 50)
