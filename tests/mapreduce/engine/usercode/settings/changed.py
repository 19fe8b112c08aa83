"""A program that changes every setting that is sent, and a function whose results show them."""

import contextlib
import decimal
import warnings
from collections.abc import Iterator

from mapreduce import Dataset
from mapreduce.engine.usercode.settings.snapshots import ProcessState
from mapreduce.engine.usercode.settings.table import SETTINGS

PROGRAM = """
import csv, decimal, locale, time, warnings
import numpy, pandas

class Odd(UserWarning): ...

def fails(function, *arguments):
    try:
        function(*arguments)
    except Exception as error:
        return type(error).__name__

def observe(_):
    import numpy, pandas
    return {
        "decimal": str(decimal.Decimal("0.125").quantize(decimal.Decimal("0.01"))),
        "traps": fails(decimal.Decimal, 0.5),
        "zone": time.localtime(0).tm_hour,
        "locale": locale.setlocale(locale.LC_COLLATE),
        "own warning": fails(warnings.warn, "odd", Odd),
        "library's warning": fails(warnings.warn, "slow", pandas.errors.PerformanceWarning),
        "other warning": fails(warnings.warn, "usual"),
        "limit": fails(list, csv.reader(["x" * 200_000])),
        "dialect": fails(csv.get_dialect, "pipes") or next(csv.reader(["a|b"], "pipes")),
        "numpy": fails(numpy.log, 0),
        "pandas": pandas.Series([0.5]).to_string(index=False),
    }

warnings.simplefilter("ignore")
usual = observe(0)
decimal.getcontext().rounding = decimal.ROUND_HALF_UP
decimal.getcontext().traps[decimal.FloatOperation] = True
os.environ["TZ"] = "XYZ-7"
time.tzset()
locale.setlocale(locale.LC_ALL, "C.UTF-8")
warnings.simplefilter("error", Odd)
warnings.simplefilter("error", pandas.errors.PerformanceWarning)
csv.field_size_limit(1 << 20)
csv.register_dialect("pipes", delimiter="|")
numpy.seterr(divide="raise")
pandas.set_option("display.float_format", lambda number: f"{number:.0%}")
"""


@contextlib.contextmanager
def restored() -> Iterator[None]:
    """Undo the changes that the block makes to the settings of this process."""
    state = ProcessState(SETTINGS)
    try:
        with decimal.localcontext(), warnings.catch_warnings():
            yield
    finally:
        state.restore()


def check_settings(notebook, **where):
    """Check that two tasks see all changes, and that the program keeps them."""
    import pandas  # noqa: F401 - `restored` must find its options

    with restored():
        notebook.cell(PROGRAM)
        observe = notebook.names["observe"]
        expected = observe(0)
        usual = notebook.names["usual"]
        assert [name for name in usual if usual[name] == expected[name]] == ["other warning"]
        assert Dataset.range(2, per_task=1).map(observe).collect(**where) == [expected] * 2
        assert observe(0) == expected
