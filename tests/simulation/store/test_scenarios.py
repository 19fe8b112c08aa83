"""The ladder diagrams in docs/internals/scenarios/ match what the nodes really do."""

import re

import pytest

from tests.simulation.store.scenarios import BEGIN, FOLDER, SCENARIOS, Scenario

HINT = "if this is intended, run: python -m tests.simulation.store.scenarios --write"


@pytest.mark.parametrize("scenario", SCENARIOS, ids=lambda scenario: scenario.file.stem)
def test_scenario_produces_the_documented_ladder_diagram(scenario: Scenario) -> None:
    assert scenario.text() == scenario.file.read_text(), HINT


def test_each_scenario_page_has_a_script_a_diagram_and_a_readme_link() -> None:
    files = {scenario.file.name for scenario in SCENARIOS}
    assert {path.name for path in FOLDER.glob("*.md")} == files | {"README.md"}
    listed = re.findall(r"\]\(([\w-]+\.md)\)", (FOLDER / "README.md").read_text())
    assert sorted(listed) == sorted(files)
    assert {scenario.file.read_text().count(BEGIN) for scenario in SCENARIOS} == {1}
