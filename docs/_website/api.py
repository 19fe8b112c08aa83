"""Generates an API reference page for each public module and each large class.

`tests.public.names` decides which names and members are public, so the site shows exactly the
recorded public API. autodoc then fetches each name's signature and docstring.
"""

import functools
import inspect
import re
import sys
import textwrap
from pathlib import Path

from docs._website import ROOT
from docs._website.docstrings import as_directive
from docs._website.navigation import toctree
from tests.public import names

PAGE = "docs/reference/api.md"
MODULES = sorted(names.MODULES, key=lambda module: not module.startswith("mapreduce"))
"""The public modules, with the `mapreduce` modules first."""
MANY_MEMBERS = 10
"""A class with at least this many public members is documented on a separate page."""

_exported = functools.cache(names.exported)
_members = functools.cache(names.members)


@functools.cache
def public_names() -> dict[str, str]:
    """Map the full name of each public object and member to its public parameters."""
    return {
        one.name: one.parameters
        for one in names.present()
        if re.fullmatch(r"[\w.]+", one.name)  # skip commands and settings
    }


def full_name(name: str) -> str:
    """Prefix a name with its module, if exactly one public module exports the name."""
    paths = [f"{module}.{name}" for module in MODULES if f"{module}.{name}" in public_names()]
    return paths[0] if len(paths) == 1 else name


def is_undocumented_member(path: str) -> bool:
    """Return whether `path` names a class member that has no docstring in our code.

    autodoc may then find a docstring in a library's base class, which is not Markdown and not ours
    to publish.
    """
    parent, _, name = path.rpartition(".")
    cls = _exported().get(parent)
    return inspect.isclass(cls) and not _members(cls).get(name)


def overview() -> str:
    """Return the table of modules that is appended to `PAGE`."""
    rows = [f"| [`{one}`](api/{one}.md) | {_links(_inside(one))} |" for one in MODULES]
    table = "\n".join(["", "| module | names |", "|---|---|", *rows, ""])
    return table + toctree(f"api/{module}" for module in MODULES)


def subpages() -> dict[str, str]:
    pages = {}
    for module in MODULES:
        large = [path for path in _inside(module) if len(_inside(path)) >= MANY_MEMBERS]
        small = [path for path in _inside(module) if path not in large]
        pages[module] = [
            f"# {module}",
            _as_block(f".. automodule:: {module}"),
            f"On pages of their own: {_links(large)}.\n{toctree(large)}" if large else "",
            *(_as_block(_directive(path)) for path in small),
        ]
        for path in large:
            name = path.rpartition(".")[2]
            pages[path] = [
                f"# {name}",
                f"`from {module} import {name}`",
                _as_block(f".. currentmodule:: {module}\n\n{_directive(path)}"),
            ]
    return {f"docs/reference/api/{name}.md": "\n\n".join(parts) for name, parts in pages.items()}


@functools.cache
def source_of(path: str) -> tuple[str, int] | None:
    """Return the file and line that define a public class, function or property.

    Return None for a variable, or for a member that is inherited from a library.
    """
    parent, _, name = path.rpartition(".")
    value = _exported().get(path) or inspect.getattr_static(_exported().get(parent), name, None)
    if isinstance(value, property | functools.cached_property):
        value = value.fget if isinstance(value, property) else value.func
    value = inspect.unwrap(value)
    is_code = inspect.isclass(value) or inspect.isfunction(value)
    if not is_code or value.__module__.partition(".")[0] not in ("dynamo", "mapreduce"):
        return None
    file = Path(inspect.getfile(value)).relative_to(ROOT)
    return file.as_posix(), inspect.getsourcelines(value)[1]


def source_files() -> set[str]:
    """Return the source files that the API reference links to."""
    return {source[0] for source in map(source_of, public_names()) if source}


def link_to_source(domain: str, signature: dict[str, str]) -> str | None:
    """Return the target of a "[source]" link. Sphinx's linkcode extension calls this function."""
    source = source_of(f"{signature['module']}.{signature['fullname']}")
    return source and f"../../../{source[0]}.html#line-{source[1]}"


def _links(paths: list[str]) -> str:
    return ", ".join(f"{{py:obj}}`~{path}`" for path in paths)


def _as_block(restructured_text: str) -> str:
    return f"```{{eval-rst}}\n{restructured_text}\n```\n"


def _inside(parent: str) -> list[str]:
    """Return the public names of a module, or the public members of a class."""
    return [path for path in public_names() if path.rpartition(".")[0] == parent]


def _directive(path: str) -> str:
    """Return the reStructuredText that documents a module-level name."""
    module, _, name = path.rpartition(".")
    value = _exported()[path]
    if not callable(value):
        return _by_hand("data", name, _docstring_of_constant(module, name))
    if not inspect.isclass(value):
        return f".. autofunction:: {module}::{name}"
    kind = "exception" if issubclass(value, BaseException) else "class"
    constructor = as_directive(inspect.cleandoc(value.__init__.__doc__ or ""))
    parts = [constructor] if public_names()[path] else []
    parts += [*_bases(value), *(_member(value, one) for one in _inside(path))]
    content = "\n\n".join(parts)
    signature = _signature_without_internals(value, public_names()[path])
    return f".. auto{kind}:: {module}::{name}{signature}\n\n{textwrap.indent(content, '   ')}"


def _signature_without_internals(cls: type, public_parameters: str) -> str:
    """Return the constructor's public signature, or "" if autodoc may show the full signature."""
    if not public_parameters:
        return "()"
    parameters = set(inspect.signature(cls).parameters)
    return "" if parameters <= set(re.findall(r"\w+", public_parameters)) else public_parameters


def _bases(cls: type) -> list[str]:
    """Return a sentence that names the nearest public base classes, if there are any."""
    paths = {value: path for path, value in _exported().items() if inspect.isclass(value)}
    bases = [one for one in cls.__mro__[1:] if one in paths or issubclass(one, Exception)]
    bases = [one for one in bases if one in paths or one.__module__ == "builtins"]
    nearest = [one for one in bases if not any(one in other.__mro__[1:] for other in bases)]
    links = [f":py:obj:`~{paths.get(one, one.__name__)}`" for one in nearest]
    return [f"Inherits from {' and '.join(links)}."] if links else []


def _member(cls: type, path: str) -> str:
    name = path.rpartition(".")[2]
    value = inspect.getattr_static(cls, name, None)
    if isinstance(value, property | functools.cached_property):
        return f".. autoproperty:: {name}"
    if public_names()[path]:
        return f".. automethod:: {name}"
    if hasattr(cls, name) or any(name in inspect.get_annotations(one) for one in cls.__mro__):
        return f".. autoattribute:: {name}"
    return _by_hand("attribute", name, _members(cls)[name])  # an attribute set only in `__init__`


def _by_hand(kind: str, name: str, docstring: str) -> str:
    """Document a variable whose docstring autodoc misses, as it is not in the exporting module."""
    return f".. py:{kind}:: {name}\n\n{textwrap.indent(as_directive(docstring), '   ')}"


def _docstring_of_constant(module: str, name: str) -> str:
    """Return a constant's docstring, from the public module or the module of its class."""
    for home in (module, type(_exported()[f"{module}.{name}"]).__module__):
        source = inspect.getsource(sys.modules[home]) if home != "builtins" else ""
        if found := re.search(rf'(?m)^{name}\b.*\n"""((?s:.*?))"""', source):
            return found[1]
    return ""
