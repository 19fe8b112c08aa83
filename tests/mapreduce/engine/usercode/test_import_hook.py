"""Import hooks act when a module runs, and leave no trace in the module."""

import importlib
import sys
from importlib.machinery import SourceFileLoader

from mapreduce.engine.usercode.import_hook import AfterImport


class Noting(AfterImport):
    name = "hooked"

    def __init__(self, note):
        self._note = note

    def imported(self, module):
        module.calls.append(self._note)


def test_nested_hooks_for_one_module_are_each_called_once(tmp_path, monkeypatch):
    (tmp_path / "hooked.py").write_text("calls = []")
    monkeypatch.syspath_prepend(tmp_path)
    with Noting("outer"), Noting("inner"):
        module = importlib.import_module("hooked")
    assert type(module.__loader__) is type(module.__spec__.loader) is SourceFileLoader
    assert sys.modules.pop("hooked").calls == ["outer", "inner"]
    importlib.import_module("hooked")
    assert sys.modules.pop("hooked").calls == []
