import importlib
import shutil
import sys
from pathlib import Path

import pytest

from mapreduce.features.reuse.local.cache_folder import CacheFolder
from tests.mapreduce.engine.usercode.fingerprints.taking import write


@pytest.fixture(autouse=True)
def cache(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Return the path of a temporary reuse cache, which does not exist yet."""
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    return CacheFolder.default().path


@pytest.fixture
def job_folder(tmp_path, monkeypatch):
    """Change to a folder that contains the input for `inline_jobs.run`, and the file "word"."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "dont_write_bytecode", True)
    write(tmp_path, {"in/a": "a", "in/b": "b", "word": "old"})


@pytest.fixture
def install(tmp_path, monkeypatch):
    """Return a function that installs a module, in a distribution that has another name."""
    site = tmp_path / "site-packages"
    site.mkdir()
    monkeypatch.syspath_prepend(site)

    def install(version, module="glossary", *, restarts=True):
        for old in site.glob(f"py_{module[::-1]}-*"):
            shutil.rmtree(old)
        info = f"py_{module[::-1]}-{version}.dist-info"
        files = {
            f"{module}/__init__.py": f"WORD = 'v{version}'",
            f"{info}/METADATA": f"Name: py-{module[::-1]}\nVersion: {version}\n",
            f"{info}/RECORD": f"{module}/__init__.py,,\n",
        }
        write(site, files)
        importlib.invalidate_caches()
        if restarts:
            sys.modules.pop(module, None)

    yield install
    sys.modules.pop("glossary", None)
