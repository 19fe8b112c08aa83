"""The versions of Python, of this package and of installed libraries."""

import contextlib
import functools
import hashlib
import importlib.metadata
import importlib.util
import platform
import re
import sys
from collections.abc import Iterable, Mapping
from pathlib import Path

from mapreduce.engine.usercode.file_use.files import digest_of_code
from mapreduce.engine.usercode.shipping.ownership import location_of

OURS = ("mapreduce", "dynamo")
"""The modules of this package."""
_OF_FORMATS = ("lz4", "msgspec", "pyarrow", "zstandard")
"""The libraries with which this package reads and writes data."""
_REQUIRED = re.compile(r"[\w.-]+(?!.*\bextra\s*==)")


def versions_of(modules: Iterable[str], *, with_requirements: bool = False) -> dict[str, str]:
    """Return the version of each installed distribution that provides one of `modules`.

    `with_requirements` adds their transitive dependencies. Nothing is imported.

    >>> list(versions_of(["json", "click", "no_such_module"]))
    ['click']
    """
    wanted = sorted(set(modules) - sys.stdlib_module_names - set(OURS))
    names = [name for module in wanted for name in _distributions(tuple(sys.path)).get(module, ())]
    return {name: dist.version for name, dist in _installed(names, with_requirements).items()}


def ingredients(modules: Iterable[str]) -> dict[str, str]:
    """Return the versions of Python, this package and the libraries that provide `modules`."""
    modules = sorted(set(modules) - sys.stdlib_module_names - set(OURS))
    names = [*versions_of(modules, with_requirements=True), *_OF_FORMATS]
    loose = (name for name in modules if name not in _distributions(tuple(sys.path)))
    return {
        "the version of Python": f"{sys.implementation.name} {platform.python_version()}",
        "the version of dynamo-mapreduce": _own_version(),
        **{f"the library {name}": _build(dist) for name, dist in _installed(names).items()},
        **{f"the library {name}": _digest_of_module(name) for name in loose},
    }


def _installed(
    names: Iterable[str], with_requirements: bool = False
) -> dict[str, importlib.metadata.Distribution]:
    installed: dict[str, importlib.metadata.Distribution] = {}
    wanted = list(names)
    for spelling in wanted:
        name = re.sub(r"[-_.]+", "-", spelling).lower()
        with contextlib.suppress(importlib.metadata.PackageNotFoundError):
            if name not in installed:
                installed[name] = importlib.metadata.distribution(name)
                lines = installed[name].requires if with_requirements else None
                wanted += (match[0] for line in lines or () if (match := _REQUIRED.match(line)))
    return dict(sorted(installed.items()))


def _build(distribution: importlib.metadata.Distribution) -> str:
    """Return a distribution's version, plus a digest of its files if it came from a URL.

    The digest is needed because all commits of a repository may have the same version.
    """
    origin = distribution.read_text("direct_url.json")
    if origin is None:
        return distribution.version
    files = (f"{file}{file.hash.value}" for file in distribution.files or () if file.hash)
    own = sorted(text for text in files if not text.startswith(".."))
    return f"{distribution.version} {hashlib.sha256(str(own).encode()).hexdigest()[:12]}"


@functools.lru_cache(maxsize=1)
def _distributions(path: tuple[str, ...]) -> Mapping[str, list[str]]:
    """Map top-level modules to their distributions. `path` is `sys.path`, as the cache key."""
    return importlib.metadata.packages_distributions()


def _digest_of_module(name: str) -> str:
    """Return a digest of the source of a module that belongs to no installed distribution."""
    with contextlib.suppress(ImportError, ValueError):
        if (spec := importlib.util.find_spec(name)) is not None:
            return digest_of_code(spec.submodule_search_locations or [spec.origin or ""])
    return "not installed"


@functools.cache
def _own_version() -> str:
    """Digest this package's source, because editing a checkout does not change its version."""
    return digest_of_code(Path(location_of(sys.modules[name]) or "").parent for name in OURS)
