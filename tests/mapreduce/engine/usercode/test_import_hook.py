"""`ImportHook` passes a module to its callback after the module has run."""

import importlib
import sys

from mapreduce.engine.usercode.import_hook import ImportHook


def test_nested_hooks_for_one_module_are_each_called_once(tmp_path, monkeypatch):
    (tmp_path / "hooked.py").write_text("calls = []")
    monkeypatch.syspath_prepend(tmp_path)
    with (
        ImportHook("hooked", lambda module: module.calls.append("outer")),
        ImportHook("hooked", lambda module: module.calls.append("inner")),
    ):
        importlib.import_module("hooked")
    assert sys.modules.pop("hooked").calls == ["outer", "inner"]
    importlib.import_module("hooked")
    assert sys.modules.pop("hooked").calls == []
