"""Tasks receive the settings that their program has changed, and reuse notices a change."""

import contextlib
import csv
import decimal
import locale
import os
import pickle
import subprocess
import sys
import time
import warnings

import numpy
import pandas
import pytest

from mapreduce import Dataset, hadoop
from mapreduce.engine.usercode.settings import sending
from mapreduce.engine.usercode.settings.table import LOCALE, TIME_ZONE
from mapreduce.engine.usercode.shipping import pickling
from mapreduce.errors import JobError
from tests.mapreduce.engine.usercode.fingerprints.taking import source_fingerprints
from tests.mapreduce.engine.usercode.settings.changed import check_settings, restored

pytestmark = pytest.mark.usefixtures("notebook")


@pytest.mark.slow
@pytest.mark.parametrize("runner", ["inline", "local"])
def test_settings_reach_tasks(notebook, runner):
    check_settings(notebook, runner=runner, processes=1)


@pytest.mark.slow
def test_new_process_has_nothing_to_send_and_imports_no_library():
    program = """if True:
        import decimal, os, pickle, sys, warnings
        from mapreduce.engine.usercode.settings import sending
        assert decimal.Decimal(1) / 3
        os.environ["LANG"] = os.environ["LC_ALL"] = "xx_YY.UTF-8"
        assert not any(pickle.loads(sending.of_program((), pickle.dumps)).values())
        assert not sys.modules.keys() & {"numpy", "pandas"}
        with warnings.catch_warnings():
            import pandas
        assert not any(pickle.loads(sending.of_program((), pickle.dumps)).values())
    """
    subprocess.run([sys.executable, "-c", program], env=os.environ | {"TZ": "XYZ-7"}, check=True)


@pytest.mark.slow
def test_library_receives_its_settings_when_a_task_imports_it(notebook):
    """Pillow is not among the test libraries, so a package of that name has its two variables."""
    (notebook.site / "PIL").mkdir()
    notebook.install("PIL/__init__", "")
    notebook.install("PIL/Image", "MAX_IMAGE_PIXELS = 89_478_485")
    notebook.install("PIL/ImageFile", "LOAD_TRUNCATED_IMAGES = False")
    notebook.cell("""
        import PIL.Image, PIL.ImageFile
        PIL.Image.MAX_IMAGE_PIXELS = None
        PIL.ImageFile.LOAD_TRUNCATED_IMAGES = True
        def observe(_):
            was_imported = "PIL" in sys.modules
            from PIL import Image, ImageFile
            return was_imported, Image.MAX_IMAGE_PIXELS, ImageFile.LOAD_TRUNCATED_IMAGES
    """)
    observed = Dataset.range(2, per_task=1).map(notebook.names["observe"]).collect(processes=1)
    assert observed == [(False, None, True), (True, None, True)]


@pytest.mark.slow
def test_program_overrides_its_module_but_not_the_jobs_env(notebook, monkeypatch):
    notebook.write(notebook.home / "money.py", "import decimal\ndecimal.getcontext().prec = 6")
    notebook.cell("""
        import decimal, money, time
        decimal.getcontext().prec = 3
        os.environ["TZ"] = "XYZ-7"
        def observe(_):
            import money
            return decimal.getcontext().prec, time.localtime(0).tm_hour
    """)
    observed = Dataset.range(1).map(notebook.names["observe"]).collect(env={"TZ": "ABC-2"})
    assert observed == [(3, 2)]
    decimal.getcontext().prec = 28
    assert Dataset.range(1).map(notebook.names["observe"]).collect() == [(28, 7)]


@pytest.mark.slow
def test_kept_process_follows_the_programs_settings(notebook):
    notebook.cell("import csv, decimal; load = per_process(lambda: [os.urandom(8)], keep=True)")
    expression = "load(), csv.field_size_limit(), decimal.getcontext().prec"
    with restored():
        notebook.cell("csv.field_size_limit(1 << 20); decimal.getcontext().prec = 3")
        _, (loaded, *changed) = notebook.run(expression)
    assert changed == [1 << 20, 3]
    loaded_again, *usual = notebook.run(expression)[1]
    assert (loaded_again != loaded, usual) == (True, [128 << 10, 28])
    assert notebook.run(expression)[1] == (loaded_again, *usual)


@pytest.mark.long
def test_spawned_pool_of_a_task_receives_the_settings(notebook):
    notebook.cell("""
        import decimal, multiprocessing
        def third(number): return str(decimal.Decimal(number) / 3)
        def in_pool(number):
            with multiprocessing.get_context("spawn").Pool(1) as pool:
                return pool.apply(third, [number])
        decimal.getcontext().prec = 3
    """)
    for name in ("third", "in_pool"):
        notebook.patch.setattr(sys.modules["__main__"], name, notebook.names[name], raising=False)
    assert Dataset.from_items([1]).map(notebook.names["in_pool"]).collect() == ["0.333"]


class Thirds(hadoop.Mapper):
    def map(self, key, value, context):
        context.write(hadoop.Text(str(value)), hadoop.Text(str(decimal.Decimal(1) / 3)))


@pytest.mark.slow
def test_hadoop_job_receives_the_decimal_context_of_the_submitting_thread(notebook):
    decimal.getcontext().prec = 3
    (notebook.home / "in").write_text("a\n")
    job = hadoop.Job.get_instance(name="thirds")
    job.set_mapper_class(Thirds)
    job.set_num_reduce_tasks(0)
    job.set_output_key_class(hadoop.Text)
    job.set_output_value_class(hadoop.Text)
    job.add_input_path("in")
    job.set_output_path("out")
    assert job.wait_for_completion(False)
    assert [part.read_text() for part in notebook.home.glob("out/part*")] == ["a\t0.333\n"]


def test_filter_that_raises_does_not_apply_during_imports(notebook):
    notebook.install("aged", "import warnings\ndef warn(): warnings.warn('old')\nwarn()")
    warnings.simplefilter("error")
    sending.apply(sending.of_program((), pickling.dumps), contextlib.ExitStack())
    notebook.cell("import aged")
    with pytest.raises(UserWarning, match="old"):
        notebook.cell("aged.warn()")
    assert pickle.loads(pickle.dumps(warnings.filters)) == warnings.filters  # as scikit-learn does


@pytest.mark.slow
def test_later_tasks_keep_the_filter_of_a_library_that_a_task_has_imported(notebook):
    source = "import warnings\nwarnings.filterwarnings('ignore', 'old')"
    notebook.install("aged", f"{source}\ndef warn(): warnings.warn('old')")
    notebook.cell("def call(_):\n import aged\n return aged.warn()")
    warnings.simplefilter("error")
    calls = Dataset.range(2, per_task=1).map(notebook.names["call"])
    assert calls.collect(processes=1, max_attempts=1) == [None, None]


def sent(setting, **parts):
    return pickle.dumps({setting: {key: pickle.dumps(part) for key, part in parts.items()}})


@pytest.mark.parametrize(
    ("data", "message"),
    [
        (sent(LOCALE, LC_TIME="xx_YY.UTF-8"), "locale xx_YY.UTF-8, which this machine lacks"),
        (sent(TIME_ZONE, zone=b"Mars/Gale", is_missing=False), "zone Mars/Gale, which this"),
    ],
    ids=["locale", "time zone"],
)
def test_missing_locale_or_time_zone_is_an_error(data, message):
    with pytest.raises(JobError, match=message):
        sending.apply(data, contextlib.ExitStack())


def test_time_zone_that_the_program_lacks_too_is_no_error():
    with restored():
        os.environ["TZ"] = "Mars/Gale"  # without `tzset`
        data = sending.of_program((), pickling.dumps)
    sending.apply(data, contextlib.ExitStack())
    assert time.tzname[0] == "Mars"


def test_parts_that_cannot_be_pickled_or_loaded_are_omitted(notebook):
    notebook.install("formats", "def percent(number): ...\nclass Rare(Warning): ...")
    with restored():
        notebook.cell("""
            import formats, numpy, pandas, threading, warnings
            lock = threading.Lock()
            pandas.set_option("display.float_format", formats.percent)
            pandas.set_option("styler.format.formatter", lambda value: lock)
            pandas.set_option("display.width", 33)
            warnings.simplefilter("ignore", (formats.Rare, BytesWarning))
            numpy.seterr(over="call")
            numpy.seterrcall(print)
        """)
        data = sending.of_program((), pickling.dumps)
    (notebook.site / "formats.py").unlink()
    del sys.modules["formats"]
    with contextlib.ExitStack() as undoing:
        sending.apply(data, undoing)
        options = ("display.float_format", "styler.format.formatter", "display.width")
        assert [*map(pandas.get_option, options)] == [None, None, 33]
        assert (numpy.geterr()["over"], numpy.geterrcall()) == ("call", print)
        warnings.warn("ignored", BytesWarning, stacklevel=1)
    assert (pandas.get_option("display.width"), numpy.geterr()["over"]) == (80, "warn")


CHANGES = {
    "the context of decimal": lambda: setattr(decimal.getcontext(), "Emax", 99),
    "the locale": lambda: locale.setlocale(locale.LC_TIME, "C.UTF-8"),
    "the list of warning filters": lambda: warnings.filterwarnings("error", "odd"),
    "the configuration of csv": lambda: csv.register_dialect("pipes", delimiter="|"),
    "the error state of NumPy": lambda: numpy.seterr(all="raise"),
    "the configuration of pandas": lambda: pandas.set_option("display.float_format", str),
}


@pytest.mark.slow
def test_fingerprint_includes_each_setting_that_can_change_a_result(tmp_path):
    def fingerprint():
        source = "def mapper(line): yield line, 1"
        return source_fingerprints(tmp_path, {"job.py": source}, reducers=0)[0].maps[0]

    before = fingerprint()
    warnings.filterwarnings("ignore", "odd")
    assert decimal.Decimal(1) / 3  # sets flags
    assert fingerprint().changes(before) == []
    for name, change in CHANGES.items():
        with restored():
            change()
            [reason] = fingerprint().changes(before)
        assert reason.startswith(name)


@pytest.mark.slow
def test_reuse_notices_an_option_of_a_library_that_only_the_function_imports(notebook):
    notebook.cell("""
        def shown(number):
            import pandas
            return pandas.Series([number / 4]).to_string(index=False)
    """)
    notebook.write(notebook.home / "empty.py", "")
    dataset = Dataset.from_items([1]).map(notebook.names["shown"])
    for formatter, expected in [(lambda x: f"{x:.0%}", "25%"), (lambda x: f"{x:.1%}", "25.0%")]:
        pandas.set_option("display.float_format", formatter)
        # With `modules`, no library is imported in advance.
        assert dataset.collect(reuse=True, modules=["empty.py"]) == [expected]
