"""Tests that a program's pickled code runs where its source files are not available."""

import functools
import importlib
import site
import subprocess
import sys
import traceback
import zipfile
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from mapreduce import Job, Mapper, Step
from mapreduce.engine.plan.specs import Code
from mapreduce.engine.usercode.isolation import randomness
from mapreduce.engine.usercode.shipping import loading, pickling
from mapreduce.engine.usercode.shipping.loading import Program
from mapreduce.errors import JobError
from tests.mapreduce.specs import job_spec

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def restore_main_module() -> Iterator[None]:
    """Remove the names that loading adds to `__main__`, so later tests' jobs don't send them."""
    names = vars(sys.modules["__main__"])
    before = set(names)
    yield
    for name in names.keys() - before:
        del names[name]


NOTEBOOK = """
import sys
import traceback
import zipfile
from collections.abc import Callable
from typing import NamedTuple
from mapreduce import Mapper, Step
from mapreduce.engine.usercode.shipping import pickling, loading, source_check
import helper
from helper import Weight

LIMIT = 3

class Point(NamedTuple):
    x: int

class Words(Mapper):
    def map(self, key, value):
        values = [Point(helper.ONE), Point(helper.ONE), Weight(0.5)]
        return list(zip(value.split()[:LIMIT], values))

code, data = pickling.pickle_program(loading.Program((Words,), (Step(mapper=Words),)))
assert code.kind == "pickle"
sys.stdout.buffer.write(data)
"""


HELPER = """
from typing import NamedTuple
import deeper

ONE = deeper.ONE

class Weight(NamedTuple):
    kilograms: float
"""


def test_classes_of_main_and_sibling_modules_run_without_their_source_files(tmp_path: Path) -> None:
    (tmp_path / "helper.py").write_text(HELPER)
    (tmp_path / "deeper.py").write_text("ONE = 1\n")
    (tmp_path / "elsewhere").mkdir()
    script = tmp_path / "notebook.py"
    script.write_text(NOTEBOOK)
    data = subprocess.run([sys.executable, script], capture_output=True, check=True).stdout
    load = (
        "import sys; from mapreduce.engine.usercode.shipping import loading;"
        "from mapreduce.engine.plan.specs import Code, JobSpec;"
        "spec = JobSpec(name='job', inputs=(), output='/out', code=Code(kind='pickle'));"
        "words = loading.load(spec, sys.stdin.buffer.read(), 'job').mappers[0]();"
        "import pickle; print(pickle.loads(pickle.dumps(words.map(0, 'a b c d'))))"
    )
    told = subprocess.run(
        [sys.executable, "-c", load],
        input=data,
        cwd=tmp_path / "elsewhere",
        capture_output=True,
        check=True,
    )
    assert told.stdout.decode().strip() == (
        "[('a', Point(x=1)), ('b', Point(x=1)), ('c', Weight(kilograms=0.5))]"
    )


CACHED = """
import functools

@functools.cache
def fibonacci(n):
    return n if n < 2 else fibonacci(n - 1) + fibonacci(n - 2)

kind = functools.lru_cache(maxsize=7, typed=True)(lambda value: type(value).__name__)

class Model:
    @functools.cached_property
    def weights(self):
        return [fibonacci(90)]
    @classmethod
    @functools.cache
    def shared(cls):
        return cls()

def ask(*_):
    from urllib.parse import urlsplit
    model = Model.shared()
    is_cached = model is Model.shared() and model.weights is model.weights
    yield model.weights, (is_cached, kind(1), kind(1.0), kind.cache_info().maxsize)
    yield fibonacci.__name__, library is urlsplit

from urllib.parse import urlsplit as library
"""


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize("module", ["__main__", "cached"])
def test_functions_with_functools_caches_work_after_pickling(tmp_path: Path, module: str) -> None:
    send = """
from mapreduce import Job
expected = list(ask())
spec, data = Job("job", mapper=ask)._pickled("range:1", output="out", as_objects=True)
import pickle, sys; pickle.dump((spec, data, expected), sys.stdout.buffer)
"""
    load = """
import pickle, sys; from mapreduce.engine.usercode.shipping import loading
spec, data, expected = pickle.load(sys.stdin.buffer)
assert list(loading.load(spec, data, "job").mappers[0]()) == expected
"""
    (tmp_path / "cached.py").write_text(CACHED)
    script = tmp_path / "program.py"
    script.write_text((CACHED if module == "__main__" else "from cached import ask") + send)
    sent = subprocess.run([sys.executable, script], stdout=subprocess.PIPE, check=True).stdout
    subprocess.run([sys.executable, "-c", load], input=sent, check=True)


def test_module_sent_as_a_file_is_pickled_by_reference(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "locked.py").write_text("import threading\nheld = threading.Lock()\n")
    (tmp_path / "program.py").write_text(
        "import locked\nclass Words:\n    def map(self, key, value): return locked.held\n"
    )
    monkeypatch.syspath_prepend(tmp_path)
    words = importlib.import_module("program").Words
    program = Program((words,), (Step(mapper=words),))
    with pytest.raises(JobError, match=r"lock.* send that file with the job: modules=\[...\]"):
        pickling.pickle_program(program)
    _, data = pickling.pickle_program(program, sent_as_files={"locked"})
    assert b"locked" in data
    for name in ("program", "locked"):
        monkeypatch.delitem(sys.modules, name)


def test_placeholder_module_does_not_hide_the_real_module_from_the_next_job(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "described.py").write_text("class Words: ...\nLIMIT = 3\n")
    monkeypatch.syspath_prepend(tmp_path)
    words = importlib.import_module("described").Words
    code, data = pickling.pickle_program(Program((words,), (Step(mapper=words),)))
    monkeypatch.delitem(sys.modules, "described")  # Simulate a machine without this import.
    loading.load(job_spec(code=code), data, "first")
    assert not hasattr(sys.modules["described"], "LIMIT")

    source = b"from described import LIMIT\nclass Last:\n    limit = LIMIT\n"
    [last] = loading.load(job_spec(mapper="Last"), source, "second").mappers
    assert last.limit == 3


def test_unpicklable_mapper_raises_a_clear_job_error() -> None:
    lock = __import__("threading").Lock()

    class Holds:
        held = lock

    with pytest.raises(JobError, match="can't be pickled"):
        pickling.pickle_program(Program((Holds,), (Step(mapper=Holds),)))


CELL = """
from mapreduce import Mapper
import deeds

class Words(Mapper):
    def map(self, key, value):
        return deeds.divide(value, by=key)  # of the cell
"""
DEEDS = """
def divide(text, by):
    part = len(text) // by  # of the module\f
    return [(part, text)]
"""
PROGRAM = f"""
import linecache, sys
from mapreduce import Step
from mapreduce.engine.usercode.shipping import pickling, loading

def run_cell(name, text):  # as IPython does
    linecache.cache[name] = (len(text), None, text.splitlines(keepends=True), name)
    exec(compile(text, name, "exec"), globals())

run_cell("<ipython-input-3-5f2d>", {CELL!r})
code, data = pickling.pickle_program(loading.Program((Words,), (Step(mapper=Words),)))
sys.stdout.buffer.write(data)
"""


def test_tracebacks_show_source_lines_of_pickled_modules_and_notebook_cells(tmp_path: Path) -> None:
    """Source lines must appear even with cloudpickle versions that drop file names."""
    deeds = tmp_path / "deeds.py"
    deeds.write_text(DEEDS)
    script = tmp_path / "program.py"
    script.write_text(PROGRAM)
    data = subprocess.run([sys.executable, script], capture_output=True, check=True).stdout
    deeds.write_text("this = 'is'\n" * 9)  # The task finds a different file at the same path.

    [words] = loading.load(job_spec(code=Code(kind="pickle")), data, "job").mappers
    with pytest.raises(ZeroDivisionError) as caught:
        words().map(0, "a line")
    shown = "".join(traceback.format_exception(caught.value))
    assert 'File "<ipython-input-3-5f2d>", line 7, in map\n    return deeds.divide(value' in shown
    assert (
        f'File "{deeds}", line 3, in divide\n    part = len(text) // by  # of the module' in shown
    )


def installed_by_apt(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Simulate Debian's package folder, which `site` lists but `sysconfig` does not."""
    known = site.getsitepackages()
    monkeypatch.setattr(site, "getsitepackages", lambda: [*known, str(tmp_path / "debian")])
    return tmp_path / "debian"


def installed_for_the_user(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    # Simulate a user package folder chosen with PYTHONUSERBASE.
    monkeypatch.setattr(site, "USER_SITE", str(tmp_path / "mine"))
    return tmp_path / "mine"


def an_egg_of_another_environment(tmp_path: Path, _: pytest.MonkeyPatch) -> Path:
    return tmp_path / "conda" / "site-packages" / "locks.egg"


def beside_the_program(tmp_path: Path, _: pytest.MonkeyPatch) -> Path:
    return tmp_path


@pytest.mark.max_cases(slow=2)
@pytest.mark.parametrize(
    ("place", "is_installed"),
    [
        (installed_by_apt, True),
        (installed_for_the_user, True),
        (an_egg_of_another_environment, True),
        (beside_the_program, False),
    ],
)
def test_only_installed_packages_are_pickled_by_reference(
    place: Callable[[Path, pytest.MonkeyPatch], Path],
    is_installed: bool,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    folder = place(tmp_path, monkeypatch)
    folder.parent.mkdir(exist_ok=True, parents=True)
    if folder.suffix == ".egg":
        with zipfile.ZipFile(folder, "w") as egg:
            egg.writestr("packaged.py", PACKAGED)
    else:
        folder.mkdir(exist_ok=True)
        (folder / "packaged.py").write_text(PACKAGED)
    monkeypatch.syspath_prepend(folder)
    words = importlib.import_module("packaged").Words
    _, data = pickling.pickle_program(Program((words,), (Step(mapper=words),)))
    del sys.modules["packaged"]
    assert (b"a text of the module" not in data) == is_installed


PACKAGED = """
class Words:
    def map(self, key, value): return "a text of the module"
"""


LATE_IMPORT_FILES = {
    "program.py": """
import sys
import tools.marks
from mapreduce import Mapper, Step
from mapreduce.engine.usercode.shipping import pickling, loading

class Words(Mapper):
    def map(self, key, value):
        import settings
        from package.inner import split
        return [(tools.marks.marked(word), settings.LIMIT) for word in split(value)]

class NotOfTheJob:
    def show(self): import plotting

import settings
settings.LIMIT = 5
code, data = pickling.pickle_program(loading.Program((Words,), (Step(mapper=Words),)))
assert "plotting" not in sys.modules
sys.stdout.buffer.write(data)
""",
    "settings.py": "LIMIT = 3\n",
    "plotting.py": "",
    "tools/marks.py": "def marked(word): return word + '!'\n",
    "package/__init__.py": "",
    "package/inner.py": """
def split(text):
    from . import deeper
    return deeper.split(text)
""".replace("    import unknown_here if False else None\n", ""),
    "package/deeper.py": "def split(text): return text.split()\n",
}


def test_modules_imported_inside_functions_are_sent_with_the_job(tmp_path: Path) -> None:
    """Modules are sent in their current state, including packages without `__init__.py`."""
    for name, text in LATE_IMPORT_FILES.items():
        path = tmp_path / name
        path.parent.mkdir(exist_ok=True)
        path.write_text(text)
    script = tmp_path / "program.py"
    data = subprocess.run([sys.executable, script], capture_output=True, check=True).stdout
    [words] = loading.load(job_spec(code=Code(kind="pickle")), data, "job").mappers
    assert words().map(0, "to be") == [("to!", 5), ("be!", 5)]


@pytest.mark.parametrize(
    ("imported", "error"),
    [([], "No module named 'bolted'"), (["bolted"], "'held' of .* 'bolted' was not sent: send")],
)
def test_unpicklable_module_imported_in_a_function_fails_only_when_used(
    imported: list[str], error: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Pickling must not fail, because the task may never reach the import."""
    (tmp_path / "bolted.py").write_text(
        "import threading\nheld = threading.Lock()\nclass Key: ...\n"
    )
    (tmp_path / "caller.py").write_text(
        "class Words:\n"
        "    def map(self, key, value):\n"
        "        if key:\n"
        "            import bolted\n"
        "            return bolted.held\n"
        "        return value\n"
    )
    monkeypatch.syspath_prepend(tmp_path)
    for name in ("bolted", "caller"):
        sys.modules.pop(name, None)  # An earlier test may have left a placeholder module.
    for name in imported:
        importlib.import_module(name)
    words = importlib.import_module("caller").Words
    code, data = pickling.pickle_program(Program((words,), (Step(mapper=words),)))
    monkeypatch.undo()
    for name in ("bolted", "caller"):
        sys.modules.pop(name, None)
    [words] = loading.load(job_spec(code=code), data, "job").mappers
    assert words().map(0, "to be") == "to be"
    with pytest.raises((ImportError, AttributeError), match=error):
        words().map(1, "to be")


@pytest.mark.parametrize("name", ["random", "numpy.random"])
def test_function_imported_from_random_follows_the_seed_of_the_program(name: str) -> None:
    module = pytest.importorskip(name)
    draw = module.random
    job = Job("draw", mapper=lambda item: [(item, draw())])

    def run(seed: int) -> list[tuple[int, float]]:
        with randomness.kept():
            module.seed(seed)
            return list(job.run([7], processes=1))

    assert run(1) == run(1) != run(2)


def test_secret_argument_of_a_mapper_is_not_stored_in_its_name() -> None:
    class Ask(Mapper):
        def __init__(self, token: str) -> None:
            self.token = token

    token = "open" + str(12345)
    job = Job("ask", mapper=functools.partial(Ask, token), env={"TOKEN": token})
    spec, _ = job._pickled("in", output="out", as_objects=False)
    assert "Ask" in spec.steps[0].mapper
    assert token not in repr(spec.steps)
