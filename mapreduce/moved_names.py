"""The former names of our modules, classes and functions, to which stored pickles refer.

Jobs and outputs are stored as pickles. So when you move or rename something that such a pickle can
contain, add a line here. Only unpickling uses these tables, and a former name can't be imported.
"""

import importlib
import pickle
from types import ModuleType
from typing import Any

_PACKAGE = "mapreduce."

_DATASET_FOLDERS = {
    "base": "arguments batch_formats category_orders draws fields operations records",
    "verbs": "awaited batches chance conditions groups instances rows writers",
    "shuffles": "aggregation directions joins key_kinds positions spread table_joins",
    "plan": "chains compiler explanation layout nodes row_joins sizes sources",
    "running": "actions frames iteration results taking",
}
"""For each subpackage of `dataset`, the modules that moved there from `dataset` itself."""

MOVED = {
    **{
        f"dataset.{module}": f"dataset.{folder}.{module}"
        for folder, modules in _DATASET_FOLDERS.items()
        for module in modules.split()
    },
    "aggregates": "values.aggregates",
    "api.exact_columns": "columns.exact_columns",
    "api.kind_conflicts": "columns.kind_conflicts",
    "api.known_types": "columns.known_types",
    "api.placeholders": "columns.placeholders",
    "api.sightings": "columns.sightings",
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
    "dataset.base.remembered": "dataset.base.column_hints",
    "dataset.field_types": "dataset.csv_types.declared_types",
    "dataset.plan.lineage": "dataset.csv_types.planning.lineage",
    "dataset.plan.source_types": "dataset.csv_types.source_types",
    "dataset.remembered": "dataset.base.column_hints",
    "dataset.verbs.field_types": "dataset.csv_types.declared_types",
    "dataset.verbs.inferred_types": "dataset.csv_types.inferred_types",
    "dataset.verbs.missing_values": "dataset.csv_types.missing_values",
    "dataset.verbs.own_strings": "dataset.csv_types.spellings",
    "dataset.verbs.spellings": "dataset.csv_types.spellings",
    "dataset.verbs.unclear_fields": "dataset.csv_types.unclear_fields",
    "diagnostics": "features.diagnostics",
    "environments": "features.environments",
    "jobs": "engine.plan",
    "outcomes": "features.outcomes",
    "own_modules": "engine.usercode.own_modules",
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
    "engine.events": "engine.scheduling.events",
    "engine.fields": "engine.usercode.executables.fields",
    "engine.scheduler": "engine.scheduling.scheduler",
    "engine.shipping": "engine.usercode.shipping.loading",
    "engine.streaming": "engine.usercode.executables.streaming",
    "engine.usercode.fields": "engine.usercode.executables.fields",
    "engine.usercode.streaming": "engine.usercode.executables.streaming",
    "features.own_modules": "engine.usercode.own_modules",
    "hadoop.control": "hadoop.job",
    "hadoop.tasks": "hadoop.mapper_reducer",
    "runners.jsonwire": "jsonwire",
    "runners.local_cluster": "runners.cluster.local_cluster",
}
"""Maps old module names to new names, both relative to `mapreduce`.

An entry for a package also applies to its modules, which may have a further entry of their own.
"""

_NOW_PACKAGES = {
    "mapreduce.engine.usercode.shipping": "mapreduce.engine.usercode.shipping.loading",
    "mapreduce.runners.cluster": "mapreduce.runners.cluster.client",
}
"""Former modules that are now packages, each with the module that has its old contents."""
_RENAMED = {
    ("mapreduce.hadoop.settings", "PlacedRank"): "PartitionedKeyRank",
    ("mapreduce.hadoop.settings", "partition_of_placed"): "stored_partition",
}
"""The new names of classes and functions that stored pickles refer to."""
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
"""The new modules of classes that stored pickles refer to as (old module, name)."""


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
    """Return the current module and name of a class or function that a pickle refers to."""
    module = current_name(module)
    module = _SPLIT_OFF.get((module, name), module)
    return _NOW_PACKAGES.get(module, module), _RENAMED.get((module, name), name)


class Unpickler(pickle.Unpickler):
    """An unpickler that finds our classes and functions by their former names too."""

    def find_class(self, module: str, name: str) -> Any:
        if name == "subimport" and module.startswith("cloudpickle"):  # how it pickles a module
            return _import_module
        return super().find_class(*current_global(module, name))


def _import_module(name: str) -> ModuleType:
    try:
        return importlib.import_module(name)
    except ModuleNotFoundError:
        if current_name(name) == name:
            raise
    return importlib.import_module(current_name(name))
