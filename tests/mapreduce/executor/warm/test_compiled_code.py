"""State in C can't be compared, so unknown compiled code ends its process with the action."""

import importlib.util

import psutil
import pytest

from tests.mapreduce.executor.warm.notebook import Notebook

DRAW = "def draw(): import ctypes; return ctypes.CDLL(None).rand()"
KNOWN = """
    import anycrc, ctypes
    def work(callback):
        return ctypes.CDLL(None).abs(-1), callback()
"""


@pytest.mark.parametrize("cell", [DRAW, "from own import draw", "from library import draw"])
def test_a_generator_in_c_begins_anew_in_each_action(notebook: Notebook, cell):
    notebook.write(notebook.home / "own.py", DRAW)
    notebook.write(notebook.site / "library.py", DRAW)
    notebook.cell(cell)
    cold = notebook.run("draw()", is_warm=False)[1]
    assert [notebook.run("draw()")[1] for _ in range(2)] == [cold, cold]


@pytest.mark.parametrize(
    ("module", "stays"), [("anycrc", False), ("wrapper", False), ("cv2", True), ("sqlite3", True)]
)
def test_only_known_extension_modules_keep_the_process(notebook: Notebook, module, stays):
    notebook.write(notebook.site / "wrapper.py", "import anycrc")
    notebook.cell(f"import {module}")
    assert psutil.pid_exists(notebook.run(f"{module}.__name__")[0]) == stays


def test_a_known_library_vouches_for_what_it_loads_but_not_for_a_callback(notebook: Notebook):
    notebook.write(notebook.site / "xgboost.py", KNOWN)
    notebook.cell(f"{DRAW}\nfrom xgboost import work")
    assert notebook.run("work(int)") == notebook.run("work(int)")
    assert not psutil.pid_exists(notebook.run("work(draw)")[0])


def test_a_kept_result_keeps_it_only_for_the_actions_that_have_its_function(notebook: Notebook):
    notebook.cell(f"{DRAW}\nload = per_process(lambda: draw(), keep=True)")
    process, first = notebook.run("load()")
    assert notebook.run("load()") == (process, first)
    assert notebook.run("draw()")[1] == first


@pytest.mark.long
@pytest.mark.parametrize(
    ("module", "change", "question"),
    [
        ("gmpy2", "it.get_context().precision = 10", "str(it.mpfr(1) / 3)"),
        ("rdkit.Chem", "ask()", "it.MolToSmiles(it.MolFromSmiles('CCOC(=O)CN'), doRandom=True)"),
        ("faiss", "it.omp_set_num_threads(77)", "it.omp_get_max_threads()"),
    ],
)
def test_real_libraries_answer_as_in_a_new_process(notebook: Notebook, module, change, question):
    if not importlib.util.find_spec(module.partition(".")[0]):
        pytest.skip(f"{module} is not installed")
    notebook.cell(f"def ask(): import {module} as it; return {question}")
    notebook.cell(f"def change(): import {module} as it; {change}")
    notebook.run("change()")
    assert notebook.run("ask()")[1] == notebook.run("ask()", is_warm=False)[1]
