"""The package runs without the checkout, however it is installed: wheel, sdist or git.

It also runs with the lowest versions that pyproject.toml allows, on the newest Pythons, and without
a C compiler or a storage engine.
"""

import os
import re
import shlex
import sys
import tarfile
import zipfile
from pathlib import Path

import pytest
from packaging.requirements import Requirement

from tests.support import lengths
from tests.support.checkout import copy_sources
from tests.support.environments import (
    CONSTRAINTS,
    ENVIRONMENT,
    PYPROJECT,
    PYTHONS,
    WITH_WHEELS,
    find_python,
    new_python,
    run,
)
from tests.support.paths import ROOT

BOOK = "to be or not to be\n"
COUNTS = "be\t2\nnot\t1\nor\t1\nto\t2\n"

pytestmark = pytest.mark.systems


@pytest.fixture(scope="module")
def repository(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A new git repository that contains the current files of this checkout."""
    folder = tmp_path_factory.mktemp("package") / "repository"
    copy_sources(folder)
    run(folder, "git", "init", "--quiet")
    run(folder, "git", "add", "--all")
    author = ("-c", "user.name=test", "-c", "user.email=test@localhost")
    run(folder, "git", *author, "commit", "--quiet", "--message", "all")
    return folder


@pytest.fixture(scope="module")
def packages(repository: Path) -> Path:
    """A folder with an sdist and a wheel built from that sdist by the project's build backend."""
    folder = repository.parent / "packages"
    python = new_python(repository.parent / "builder")
    settings = PYPROJECT["build-system"]
    try:
        run(repository, python, "-m", "pip", "install", *settings["requires"])
    except AssertionError as error:
        pytest.skip(f"pip can't install {settings['requires']}, perhaps without an index: {error}")
    build = f"import sys, {settings['build-backend']} as it; getattr(it, sys.argv[1])(sys.argv[2])"
    run(repository, python, "-c", build, "build_sdist", folder)
    run(unpacked_sdist(folder, repository.parent), python, "-c", build, "build_wheel", folder)
    return folder


def unpacked_sdist(packages: Path, folder: Path) -> Path:
    run(folder, "tar", "-xf", next(packages.glob("*.tar.gz")))
    [source] = folder.glob("dynamo_mapreduce-*")
    return source


@pytest.mark.long
def test_wheel_and_sdist_contain_code_and_manual_as_regular_files(packages: Path) -> None:
    (wheel,) = packages.glob("*.whl")
    (sdist,) = packages.glob("*.tar.gz")
    with zipfile.ZipFile(wheel) as archive:
        in_wheel = set(archive.namelist())
    with tarfile.open(sdist) as archive:
        assert all(one.isfile() or one.isdir() for one in archive)
        in_sdist = {name.partition("/")[2] for name in archive.getnames()}
    manual = {
        "README.md",
        "CONTRIBUTING.md",
        "cluster.ini",
        "docs/reference/commands.md",
        "docs/guides/how-it-works.md",
        "docs/_pictures/dashboard.png",
        "examples/wordcount.py",
    }
    for names in (in_wheel, in_sdist):
        assert {"dynamo/cli/mapreduce.py", "mapreduce/py.typed"} <= names
        assert {f"mapreduce/manual/{name}" for name in manual} <= names
        assert not [name for name in names if "__pycache__" in name or "_website" in name]
    assert len([name for name in in_wheel if name.endswith(".so")]) == 3
    assert not [name for name in in_sdist if name.endswith(".so")]
    folders = {name.partition("/")[0] for name in in_wheel}
    assert {name for name in folders if ".dist-info" not in name} == {"dynamo", "mapreduce"}


# These cases cover each package source, Python version, dependency set and core at least once.
IN_CI = [
    ("wheel", "this", "pinned", "compiled"),
    ("git", "newest", "pinned", "compiled"),
    ("sdist", "oldest", "lowest", "python"),
]
OTHERS = [
    ("git", "this", "pinned", "compiled"),
    ("sdist", "oldest", "lowest", "compiled"),
    ("sdist", "newest", "pinned", "compiled"),
    ("sdist", "this", "pinned", "python"),
]


@pytest.mark.guarantee("the installed package")
@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize("row", lengths.first(IN_CI + OTHERS, in_ci=len(IN_CI)), ids="-".join)
def test_an_installed_package_runs_jobs(
    row: tuple[str, str, str, str],
    repository: Path,
    packages: Path,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    source, age, versions, core = row
    version = {"oldest": PYTHONS[0], "newest": WITH_WHEELS}.get(age)
    python = new_python(tmp_path / "venv", find_python(version) if version else sys.executable)
    package = {
        "wheel": next(packages.glob("*.whl")),
        "sdist": next(packages.glob("*.tar.gz")),
        "git": f"git+file://{repository}",
    }[source]
    if core == "python":
        monkeypatch.setitem(ENVIRONMENT, "CC", str(tmp_path / "no-compiler"))
        package = unpacked_sdist(packages, tmp_path)  # bypasses a compiled wheel in pip's cache
    constraints = CONSTRAINTS
    if versions == "lowest":
        constraints = tmp_path / "lowest.txt"
        constraints.write_text("\n".join(map(lowest, PYPROJECT["project"]["dependencies"])))

    check_first_commands(tmp_path, python, package, constraints, core)

    assert run(tmp_path, python.with_name("dynamo"), "--version").startswith("dynamo, version")
    run(tmp_path, python.with_name("mapreduce"), "run", "wc.py", "book.txt", "-o", "out")
    assert (tmp_path / "out/part-00000").read_text() == COUNTS


@pytest.mark.long
def test_a_python_without_wheels_runs_local_jobs_and_needs_an_extra_for_nodes(
    packages: Path, tmp_path: Path
) -> None:
    python = new_python(tmp_path / "venv", find_python(PYTHONS[-1]))
    sdist = next(packages.glob("*.tar.gz"))
    install = python, "-m", "pip", "install", "--constraint", CONSTRAINTS
    mapreduce = python.with_name("mapreduce")
    run(tmp_path, *install, sdist)
    job = "from mapreduce import Dataset; print(sum(Dataset.range(5).collect()))"
    assert run(tmp_path, python, "-c", job) == "10\n"
    with pytest.raises(AssertionError, match='the extra "leveldb"'):
        run(tmp_path, mapreduce, "up", "--init")

    run(tmp_path, *install, f"{sdist}[leveldb]")
    try:
        run(tmp_path, mapreduce, "up")
        assert "storage engine: leveldb" in run(tmp_path, python.with_name("dynamo"), "status")
    finally:
        run(tmp_path, mapreduce, "down")


def lowest(dependency: str) -> str:
    """Return a pin to the lowest allowed version, such as "rich==13" for "rich>=13"."""
    requirement = Requirement(dependency)
    bounds = [one.version for one in requirement.specifier if one.operator in (">=", "==")]
    assert bounds, f"{dependency} needs a lower bound in pyproject.toml"
    return f"{requirement.name}=={bounds[0]}"


def check_first_commands(
    folder: Path, python: Path, package: str | Path, constraints: Path, core: str
) -> None:
    """Check that the README's four commands install the package and count words on a cluster."""
    install, *others = first_commands((ROOT / "README.md").read_text())
    assert len(others) == 3
    (folder / "book.txt").write_text(BOOK)
    shell = ("env", f"PATH={python.parent}:{os.environ['PATH']}", "sh", "-c")
    arguments = shlex.join([str(package), "--constraint", str(constraints)])
    assert install.endswith("PATH-OR-URL")
    run(folder, *shell, install.replace("PATH-OR-URL", arguments))
    assert f"shuffle: {core}" in run(folder, *shell, "mapreduce --version")
    try:
        for command in others:
            run(folder, *shell, command)
    finally:
        run(folder, *shell, "mapreduce down")
    assert "".join(path.read_text() for path in sorted(folder.glob("book/part-*"))) == COUNTS


def first_commands(readme: str) -> list[str]:
    """Return the README's quick-start commands for a user without a checkout."""
    block = readme[readme.index("$ pip install PATH-OR-URL") :].partition("```")[0]
    return re.findall(r"^\$ (.*?)(?: +#.*)?$", block, re.MULTILINE)
