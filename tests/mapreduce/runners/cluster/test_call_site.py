"""The line that job lists show as the origin of a job."""

import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest

from mapreduce.runners.cluster import call_site

NOTEBOOK = r"""
from IPython.core.interactiveshell import InteractiveShell
shell = InteractiveShell.instance()
shell.run_cell("from mapreduce.runners.cluster import call_site", store_history=True)
shell.run_cell("unused = 1\nprint(call_site.find())", store_history=True)
"""


def test_frames_of_libraries_are_skipped():
    source = "import copy\nclass A: __copy__ = staticmethod(lambda _: find())\n"
    library = {"find": call_site.find}
    exec(compile(source, "/any/site-packages/library.py", "exec"), library)
    assert eval(compile("\ncopy.copy(A())", "/any/report.py", "eval"), library) == "report.py:2"


def test_thread_without_user_code_has_no_call_site():
    with ThreadPoolExecutor(1) as thread:
        assert thread.submit(call_site.find).result() == ""


@pytest.mark.slow
def test_notebook_cell_is_named_by_its_number(tmp_path, monkeypatch):
    pytest.importorskip("IPython")
    monkeypatch.setenv("IPYTHONDIR", str(tmp_path))
    assert subprocess.check_output([sys.executable, "-c", NOTEBOOK], text=True) == "In[2]:2\n"
