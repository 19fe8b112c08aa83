"""A guide's examples run in a Jupyter kernel with only the libraries that the guide names."""

import doctest
import re
import sys
import sysconfig
from importlib import metadata
from pathlib import Path

import pytest
from packaging.requirements import Requirement

from tests.cli.pages import blocks
from tests.support import notebooks
from tests.support.environments import PYPROJECT, run
from tests.support.manual import prose, text_of
from tests.support.paths import ROOT

PROJECT = PYPROJECT["project"]


def named_libraries(page: Path) -> list[str]:
    """Return the requirements in a page's sentences about extras, which may also name pandas."""
    sentences = " ".join(re.findall(r"(?s)(?:(?!\.\s).)*#extras\).*?\.\s", prose(page)))
    extras = set(re.findall(r"`(\w+)`", sentences)) & PROJECT["optional-dependencies"].keys()
    requirements = [line for extra in extras for line in PROJECT["optional-dependencies"][extra]]
    return requirements + (["pandas"] if "pandas" in sentences else [])


def with_dependencies(requirements: list[str]) -> list[metadata.Distribution]:
    """Return the installed distributions that pip would install for these requirements."""
    distributions = {}
    waiting = list(map(Requirement, requirements))
    while waiting:
        requirement = waiting.pop()
        is_needed = requirement.marker is None or requirement.marker.evaluate({"extra": ""})
        if is_needed and requirement.name not in distributions:
            distributions[requirement.name] = metadata.distribution(requirement.name)
            waiting += map(Requirement, distributions[requirement.name].requires or ())
    return list(distributions.values())


def python_with(requirements: list[str], folder: Path) -> Path:
    """Create an environment with links to this package and the required libraries."""
    run(folder.parent, sys.executable, "-m", "venv", "--without-pip", folder)
    own = Path(sysconfig.get_path("purelib"))
    packages = folder / own.relative_to(sys.prefix)
    distributions = with_dependencies([*PROJECT["dependencies"], *requirements])
    distributions += metadata.distributions(name=PROJECT["name"], path=[str(own)])
    names = {file.parts[0] for distribution in distributions for file in distribution.files}
    for name in names - {"..", "__pycache__"}:
        (packages / name).symlink_to(own / name)
    return folder / "bin/python"


def cells_of(page: Path) -> list[str]:
    """Return a page's doctest examples, or else its first program."""
    if examples := doctest.DocTestParser().get_examples(text_of(page)):
        return [example.source for example in examples]
    return [next(text for language, text in blocks(text_of(page)) if language == "python")]


@pytest.mark.long
@pytest.mark.parametrize("name", ["datasets", "getting-started", "tables", "databases"])
def test_a_guide_runs_in_a_kernel_with_only_the_extras_that_it_names(
    name: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    page = ROOT / f"docs/guides/{name}.md"
    python = python_with(["ipykernel", *named_libraries(page)], tmp_path / "venv")
    (tmp_path / "docs").symlink_to(ROOT / "docs")
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    with notebooks.opened(tmp_path, python) as notebook:
        notebook.check("import importlib.util; assert not importlib.util.find_spec('pytest')")
        for cell in cells_of(page):
            notebook.check(cell)
