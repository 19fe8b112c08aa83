"""Name groups of source modules, and check whether a module belongs to a group."""

from collections.abc import Iterable


def named(package: str, names: str) -> tuple[str, ...]:
    return tuple(f"{package}.{name}" for name in names.split())


FOR_FEATURES = named("mapreduce.engine.usercode", "fingerprints own_modules kept")
"""The parts of `usercode` that only features and drivers use, and that may name a feature."""
ENGINE = (
    *named(
        "mapreduce",
        "moved_names terminal durations errors extensions values columns api data engine",
    ),
    *named("mapreduce.engine", "shuffle scheduling plan runs processes usercode tasks"),
    *FOR_FEATURES,
)


def inside(module: str, layers: Iterable[str]) -> bool:
    return any(module == layer or module.startswith(layer + ".") for layer in layers)
