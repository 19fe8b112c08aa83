"""Which code counts as asking for the date or the time of day."""

import pytest

from mapreduce.executor.warm.clock import readings


@pytest.mark.parametrize(
    ("imports", "expression", "asks"),
    [
        ("import time", "time.time() - 3600", True),
        ("import time as t", "[t.strftime(one) for one in x]", True),
        ("from time import time as clock", "clock()", True),
        ("from datetime import date", "date.today()", True),
        ("import datetime; get = datetime.datetime.now", "get()", True),
        ("pass", "x.Timestamp('now')", True),
        ("pass", "x.execute('select * from t where day = CURRENT_DATE')", True),
        ("import time", "time.perf_counter(), time.sleep(1)", False),
        ("from datetime import time", "x.strftime('%Y'), x.time, time(12)", False),
        ("pass", "print('loading now'), {'now', 'then', 'today'}", False),
    ],
)
def test_wherever_the_imports_stand(imports, expression, asks):
    for source in (
        f"{imports}\ndef load(x): return {expression}",
        f"def load(x): {imports}; return {expression}",
        f"def outer(): {imports}; return lambda x: ({expression})\nload = outer()",
    ):
        exec(source, names := {})
        assert any(readings(names["load"])) is asks, source
