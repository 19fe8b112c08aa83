"""Module names from earlier releases, which programs and stored pickles still use.

An old name imports the same module object as the new name, and `python -m` runs it. Nothing is
loaded until an old name is imported.
"""

import importlib
import sys
from importlib.machinery import ModuleSpec
from types import CodeType, ModuleType
from typing import Any

_PACKAGE = "mapreduce."

_DATASET_FOLDERS = {
    "base": "arguments batch_formats category_orders draws fields operations records remembered",
    "verbs": "awaited batches chance conditions field_types groups instances rows writers",
    "shuffles": "aggregation directions joins key_kinds positions spread table_joins",
    "plan": "chains compiler explanation layout nodes row_joins sizes sources time_forms",
    "running": "actions frames iteration results taking",
}
"""For each subpackage of `dataset`, the modules that moved there from `dataset` itself."""

MOVED = {
    # Until 0.3.0
    **{
        f"dataset.{module}": f"dataset.{folder}.{module}"
        for folder, modules in _DATASET_FOLDERS.items()
        for module in modules.split()
    },
    # Until 0.2.0
    "aggregates": "values.aggregates",
    "canonical": "values.canonical",
    "checks": "features.checks",
    "data.borders": "engine.shuffle.borders",
    "data.map_output": "engine.shuffle.map_output",
    "data.ordering": "engine.shuffle.ordering",
    "data.pieces": "engine.shuffle.pieces",
    "data.portable_hash": "values.portable_hash",
    "data.reservoir": "engine.shuffle.reservoir",
    "data.sampling": "engine.shuffle.sampling",
    "data.shuffle": "engine.shuffle",
    "diagnostics": "features.diagnostics",
    "environments": "features.environments",
    "jobs": "engine.plan",
    "jsonwire": "runners.jsonwire",
    "outcomes": "features.outcomes",
    "own_modules": "features.own_modules",
    "partials": "values.partials",
    "processes": "engine.processes",
    "report": "features.report",
    "reuse": "features.reuse",
    "runs": "engine.runs",
    "scheduling": "engine.scheduling",
    "skipping": "features.skipping",
    "snapshots": "values.snapshots",
    "tasks": "engine.tasks",
    "usercode": "engine.usercode",
    # Until 0.1.0
    "engine.events": "engine.scheduling.events",
    "engine.fields": "engine.usercode.executables.fields",
    "engine.scheduler": "engine.scheduling.scheduler",
    "engine.shipping": "engine.usercode.shipping.loading",
    "engine.streaming": "engine.usercode.executables.streaming",
    "engine.usercode.fields": "engine.usercode.executables.fields",
    "engine.usercode.streaming": "engine.usercode.executables.streaming",
    "hadoop.control": "hadoop.job",
    "hadoop.tasks": "hadoop.mapper_reducer",
    "runners.local_cluster": "runners.cluster.local_cluster",
}
"""Maps old module names to new names, both relative to `mapreduce`.

An entry for a package also applies to its modules, which may have a further entry of their own.
"""

_NOW_PACKAGES = {
    "mapreduce.engine.usercode.shipping": "mapreduce.engine.usercode.shipping.loading",
    "mapreduce.runners.cluster": "mapreduce.runners.cluster.client",
}
"""Former modules that are now packages, each with the module that has its old contents.

An import of such a name must return the package, so only the unpickler of jobs uses this table.
"""
_RENAMED = {
    ("mapreduce.hadoop.settings", "PlacedRank"): "PartitionedKeyRank",
    ("mapreduce.hadoop.settings", "partition_of_placed"): "stored_partition",
}
"""The new names of classes and functions that stored job pickles refer to."""
_SPLIT_OFF = {
    ("mapreduce.dataset.base.operations", name): f"mapreduce.dataset.verbs.{module}"
    for module, names in {
        "chance": "Sample",
        "functions": "Filter FlatMap Map MapValues",
        "keying": "CountBy ExpectPairs FirstBy KeyBy OneKey OwnKeys Unchanged",
        "summaries": "CountItems First FoldItems Top",
    }.items()
    for name in names.split()
}
"""The new modules of classes that stored job pickles refer to as (old module, name)."""


def current_name(module: str) -> str:
    """Return the current name of a module that may have moved.

    Examples:
        >>> current_name("mapreduce.jobs.specs"), current_name("json")
        ('mapreduce.engine.plan.specs', 'json')
    """
    if not module.startswith(_PACKAGE):
        return module
    name = ""
    for part in module.split(".")[1:]:
        name = f"{name}.{part}" if name else part
        name = MOVED.get(name, name)
    return _PACKAGE + name


def current_global(module: str, name: str) -> tuple[str, str]:
    """Return the current module and name of a class or function that a job's pickle refers to."""
    module = current_name(module)
    module = _SPLIT_OFF.get((module, name), module)
    return _NOW_PACKAGES.get(module, module), _RENAMED.get((module, name), name)


def import_attribute(package: str, name: str) -> ModuleType:
    """Import a moved module that is accessed as an attribute of its old package.

    Such packages call this from `__getattr__`. A task needs it for code such as
    `mapreduce.usercode.fields.FirstFields`, because the job's pickle imports only current names.
    """
    if f"{package}.{name}".removeprefix(_PACKAGE) not in MOVED:
        raise AttributeError(f"module {package!r} has no attribute {name!r}")
    return importlib.import_module(f"{package}.{name}")


def install() -> None:
    """Make the old module names importable.

    Our finder must come first. Otherwise Python's own finder would find the files of a moved
    package through its old name, and load them a second time.
    """
    if not any(isinstance(finder, _OldNameFinder) for finder in sys.meta_path):
        sys.meta_path.insert(0, _OldNameFinder())


class _OldNameFinder:
    def find_spec(self, name: str, path: object = None, target: object = None) -> ModuleSpec | None:
        current = current_name(name)
        if current == name:
            return None
        from importlib.util import find_spec

        if (real := find_spec(current)) is None:
            return None
        # The loader does not derive from `importlib.abc.Loader`, which is slow to import.
        loader: Any = _AliasLoader(real)
        alias = ModuleSpec(name, loader, origin=real.origin)
        alias.submodule_search_locations = real.submodule_search_locations
        return alias


class _AliasLoader:
    def __init__(self, real: ModuleSpec) -> None:
        self._real = real

    def create_module(self, spec: ModuleSpec) -> None:
        """Return None, so that Python creates a placeholder module.

        If the real module were returned, Python would overwrite its `__spec__` with the alias's.
        """

    def exec_module(self, placeholder: ModuleType) -> None:
        """Replace the placeholder in `sys.modules`, so that the import returns the real module."""
        real = importlib.import_module(self._real.name)
        # Another thread that waits for this import may already hold the placeholder.
        vars(placeholder)["__getattr__"] = real.__getattribute__
        sys.modules[placeholder.__name__] = real

    def get_code(self, name: str) -> CodeType | None:
        """Return the real module's code, which `python -m OLD_NAME` runs."""
        loader: Any = self._real.loader
        code: CodeType | None = loader.get_code(self._real.name)
        return code
