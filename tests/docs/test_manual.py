"""The pages, anchors, source files and identifiers that the manual refers to exist."""

import builtins
import functools
import pkgutil
import re
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from dynamo.cli import dynamo, mapreduce
from tests.support.manual import FILES, FOLDERS, SOURCES, anchor_of, prose, text_of
from tests.support.paths import ROOT

PAGES = [path for path in FILES if path.suffix == ".md"]
ABOUT_THE_CODE = (
    ROOT / "ARCHITECTURE.md",
    ROOT / "CONTRIBUTING.md",
    *(ROOT / "docs/internals").glob("*.md"),
)
"""Pages in which every class name and folder name must exist in the source code."""
EXAMPLE_FILES = {"careless.py", "helper.py", "queue.py", "words.py", "bin/map.py"}
"""Example files on the reader's machine, which don't exist in the repository."""
ABOUT_HADOOP = ("hadoop.md", "hadoop-classes.md")
"""Pages whose dotted names belong to Hadoop, and so are not checked."""


def name_of(path: Path) -> str:
    return str(path.relative_to(ROOT))


def quoted(page: Path) -> set[str]:
    return set(re.findall(r"`([^`]+)`", prose(page)))


# Links -------------------------------------------------------------------------------------------


def leads_somewhere(page: Path, target: str) -> bool:
    name, _, anchor = target.partition("#")
    path = page.parent / name if name else page
    if not (anchor and path.is_file()):
        return path.exists() and not anchor
    return anchor in map(anchor_of, re.findall(r"(?m)^#+ (.*)", prose(path)))


def links(page: Path) -> list[str]:
    return re.findall(r"\]\((?!\w+:)([^)\s]+)\)", prose(page))


@pytest.mark.slow
def test_links_lead_to_a_file_and_a_heading() -> None:
    found = [(page, target) for page in PAGES for target in links(page)]
    assert len(found) > 300
    assert [(name_of(page), to) for page, to in found if not leads_somewhere(page, to)] == []


@pytest.mark.slow
def test_manual_pages_mentioned_in_code_and_messages_exist() -> None:
    texts = [path for path in FILES if path.suffix in (".py", ".ini", ".html", ".toml", ".yml")]
    found = [
        (name_of(path), target)
        for path in [*texts, *PAGES, ROOT / "Makefile", *(ROOT / ".ci").iterdir()]
        if path.is_file() and "docs/" in text_of(path)
        for target in re.findall(r"(?<![\w/.])docs/[\w/-]+\.md(?:#[\w-]+)?", text_of(path))
    ]
    assert len(found) > 50
    assert [one for one in found if not leads_somewhere(ROOT / "README.md", one[1])] == []


def test_the_index_leads_to_every_page() -> None:
    reached = {index := ROOT / "docs/README.md"}
    for page in (
        index,
        ROOT / "docs/origins/earlier-systems.md",
        ROOT / "docs/internals/scenarios/README.md",
    ):
        assert page in reached
        reached |= {(page.parent / target.partition("#")[0]).resolve() for target in links(page)}
    assert set((ROOT / "docs").rglob("*.md")) - reached == set()


def test_command_overview_lists_exactly_the_existing_commands() -> None:
    named = set()
    for cell in re.findall(r"(?m)^\|.*\| (`.*) \|$", text_of(ROOT / "docs/reference/commands.md")):
        for group in cell.split("; "):
            program, *commands = re.findall(r"[\w-]+", group)
            named |= {(program, command) for command in commands}
    programs = {"dynamo": dynamo.main, "mapreduce": mapreduce.main}
    assert named == {(name, one) for name, main in programs.items() for one in main.commands}


@pytest.mark.parametrize(
    ("target", "exists"),
    [
        ("reference/cluster-ini.md#worker-name", True),
        ("reference/reuse-rules.md#the-clusters-cache", True),
        ("#guides", True),
        ("guides/jobs.md#no-such-heading", False),
        ("guides/getting-started.md#wordspy", False),  # a code comment is not a heading
        ("jobs.md", False),
    ],
)
def test_a_dead_link_is_noticed(target: str, exists: bool) -> None:
    assert leads_somewhere(ROOT / "docs/README.md", target) == exists


# Source files and identifiers that the manual mentions -------------------------------------------


def names_a_file(page: Path, name: str) -> bool:
    if re.fullmatch(r"[\w/]*\w\.(py|pxi|pyx)", name):
        return name not in EXAMPLE_FILES
    is_folder = re.fullmatch(r"[a-z_]+/[a-z_/]*", name) is not None
    return is_folder and (page in ABOUT_THE_CODE or name.split("/")[0] in FOLDERS)


@pytest.mark.slow
def test_files_and_folders_mentioned_in_the_manual_exist() -> None:
    """A page may leave out the beginning of a path."""
    paths = "\n".join(f"/{name_of(path)}/" for path in FILES)
    found = [(page, name) for page in PAGES for name in quoted(page) if names_a_file(page, name)]
    assert len(found) > 200
    assert [
        (name_of(page), name)
        for page, name in found
        if f"/{name.strip('/')}/" not in paths and not (ROOT / name).exists()
    ] == []


@functools.cache
def defined_in(source: str) -> set[str]:
    """Return the names of the classes, functions, variables and attributes in `source`."""
    found = re.findall(r"(?m)^ *(?:(?:async def|def|class) (\w+)|(?:self\.)?(\w+)(?: =|:))", source)
    return {function or variable for function, variable in found}


@functools.cache
def classes() -> dict[str, list[tuple[str, str]]]:
    """Return the bases and the body of each class in the source code, by class name."""
    found: dict[str, list[tuple[str, str]]] = {}
    for path in SOURCES:
        for name, bases, body in re.findall(
            r"(?m)^class (\w+)(.*)\n((?:[ )].*\n|\n)*)", text_of(path)
        ):
            found.setdefault(name, []).append((bases, body))
    return found


def bodies(name: str, below: tuple[str, ...] = ()) -> Iterator[str]:
    """Yield the bodies of all classes with this name, and of their base classes."""
    for bases, body in classes().get(name, ()) if name not in below else ():
        yield body
        for base in re.findall(r"\w+", bases):
            yield from bodies(base, (*below, name))


def is_dead(name: str, *, is_about_the_code: bool) -> bool:
    """Return whether `name` looks like one of our identifiers but does not exist."""
    first, *rest = name.split(".")
    if rest[-1:] in (["py"], ["pxi"], ["pyx"]):
        return False
    if first in ("dynamo", "mapreduce") and rest:
        try:
            pkgutil.resolve_name(name)
        except (ImportError, AttributeError):
            return True
        return False
    if first in classes():
        return bool(rest) and not any(rest[0] in defined_in(body) for body in bodies(first))
    if not is_about_the_code or (first in sys.stdlib_module_names and name.islower()):
        return False
    if re.fullmatch(r"_?[A-Z][a-z]\w*", first):
        is_alias = any(first in defined_in(text_of(path)) for path in SOURCES)
        return not (is_alias or hasattr(builtins, first))
    modules = [text_of(path) for path in SOURCES if path.stem == first]
    return bool(rest and modules) and not any(rest[0] in defined_in(module) for module in modules)


@pytest.mark.slow
def test_identifiers_mentioned_in_the_manual_exist() -> None:
    found = [
        (page, name[1])
        for page in PAGES
        if page.name not in ABOUT_HADOOP
        for text in quoted(page)
        if (name := re.fullmatch(r"(\w+(?:\.\w+)*)(\(.*\))?", text))
    ]
    assert len(found) > 1000
    assert [
        (name_of(page), name)
        for page, name in found
        if is_dead(name, is_about_the_code=page in ABOUT_THE_CODE)
    ] == []


@pytest.mark.parametrize(
    ("alive", "dead"),
    [
        ("mapreduce.errors.JobFailed", "mapreduce.errors.JobBroke"),
        ("dynamo.store", "dynamo.shop"),
        ("Scheduler.forget", "Scheduler.remember"),  # `forget` is inherited from a base class
        ("Scheduler", "Timetable"),
        ("versions.reconcile", "versions.quarrel"),
    ],
)
def test_nonexistent_identifier_is_detected(alive: str, dead: str) -> None:
    assert not is_dead(alive, is_about_the_code=True)
    assert is_dead(dead, is_about_the_code=True)
