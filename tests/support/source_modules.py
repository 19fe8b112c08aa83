"""Name groups of source modules, and check whether a module belongs to a group."""

from collections.abc import Iterable


def named(package: str, names: str) -> tuple[str, ...]:
    return tuple(f"{package}.{name}" for name in names.split())


ENGINE = (
    *named(
        "mapreduce",
        "moved_names terminal durations errors extensions values columns api data engine",
    ),
    *named("mapreduce.engine", "shuffle scheduling plan runs processes usercode tasks"),
)


def inside(module: str, layers: Iterable[str]) -> bool:
    return any(module == layer or module.startswith(layer + ".") for layer in layers)
