"""The surroundings that the table's projects share: libraries, variables, and a cluster."""

import contextlib
import itertools
import os
import shutil
import subprocess

import pytest
from click.testing import CliRunner

from dynamo.cli import dynamo, mapreduce
from mapreduce.cluster.launch.loopback import write_config
from tests.support import forks
from tests.support.running import running
from tests.support.spark import QUICK_JAVA

PRELOAD = """
import cloudpickle, mapreduce.job, mapreduce.runners.local.inline
import mapreduce.features.reuse.code_tasks, mapreduce.features.reuse.reuser
from mapreduce.engine.usercode.fingerprints import libraries
libraries.ingredients([])
"""
"""A module that does the work which is the same in every run. Fork servers import it."""


@contextlib.contextmanager
def started(folder, *, forking):
    """Yield a `Machine`. `forking` starts its programs as forks; see `tests.support.forks`."""
    site = folder / "site-packages"
    site.mkdir()
    (site / "preload.py").write_text(PRELOAD)
    config = write_config(folder, nodes=1, workers=1, slots=1, settings="fsync = no")
    with pytest.MonkeyPatch.context() as patch, contextlib.ExitStack() as stack:
        patch.setenv("PYTHONPATH", str(site), prepend=os.pathsep)
        patch.setenv("PATH", str(folder / "bin"), prepend=os.pathsep)
        patch.setenv("IPYTHONDIR", str(folder / "ipython"))
        patch.setenv("DYNAMO_CONFIG", str(config.path))
        for name, value in QUICK_JAVA.items():
            patch.setenv(name, value)
        servers = stack.enter_context(contextlib.closing(forks.ForkServers()))
        if forking:
            # The usual fork servers don't run scripts, and lack this PYTHONPATH.
            patch.setattr(forks, "modules_for", _modules_for)
            patch.setattr(subprocess.Popen, "_execute_child", subprocess.Popen._execute_child)
            servers.install()
        cluster = stack.enter_context(running(config))
        yield Machine(folder, cluster, servers, stack.enter_context(pytest.MonkeyPatch.context()))


def _modules_for(words):
    is_kernel = words[:2] == ["-P", "-c"]
    return *forks.CLUSTERS, "preload", *["IPython"] * is_kernel


class Machine:
    """A folder for installed libraries and programs, and a cluster that uses them too."""

    def __init__(self, folder, cluster, fork_servers, variables_patch):
        self.folder = folder
        self.fork_servers = fork_servers
        self._site = folder / "site-packages"
        self._cluster = cluster
        self._variables_patch = variables_patch
        self._variables = {}
        self._worker_variables = {}
        self._outputs = (f"/out/{number}" for number in itertools.count())

    def clean(self):
        """Remove the libraries and the cluster's cache that the previous project left."""
        self.fork_servers.are_used = True
        for library in filter(os.path.isdir, self._site.iterdir()):
            shutil.rmtree(library)
        _invoke(mapreduce, "cache", "clear", "--cluster")

    def set_variables(self, variables):
        self._variables_patch.undo()
        self._variables = variables
        for name, value in variables.items():
            self._variables_patch.setenv(name, value)

    def install(self, source, name, version, *requirements):
        """Install or upgrade a library as pip does."""
        for old in self._site.glob(f"{name}*"):
            shutil.rmtree(old)
        metadata = [f"Name: {name}", f"Version: {version}"]
        metadata += [f"Requires-Dist: {requirement}" for requirement in requirements]
        info = f"{name}-{version}.dist-info"
        files = {f"{name}/__init__.py": source, f"{info}/METADATA": "\n".join(metadata)}
        files[f"{info}/RECORD"] = "".join(f"{path},,\n" for path in files)
        for path, text in files.items():
            (self._site / path).parent.mkdir(exist_ok=True)
            (self._site / path).write_text(text)

    def store(self, name, text):
        """Write a file to the cluster's store if `name` begins with /, and otherwise a key."""
        if name.startswith("/"):
            _invoke(dynamo, "put", "-", name, input=text)
        else:
            _invoke(dynamo, "put", name, text)

    def new_output(self):
        """Prepare the cluster for a job, and return an unused path for the job's output."""
        if self._worker_variables != self._variables:
            self._cluster.down(say=print, only=["worker-w1"])
            self._cluster.up(say=print)
            self._worker_variables = self._variables
        return next(self._outputs)

    def fetch(self, output, folder):
        _invoke(dynamo, "get", "-r", output, "-o", str(folder))


def _invoke(command, *words, input=None):
    result = CliRunner().invoke(command.main, words, input=input)
    assert result.exit_code == 0, result.output
