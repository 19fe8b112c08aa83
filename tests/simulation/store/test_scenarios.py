"""The ladders in docs/internals/scenarios/ show what the nodes do."""

import re

import pytest

from tests.simulation.store.scenarios import BEGIN, FOLDER, SCENARIOS, Scenario

HINT = "if this is intended, run: python -m tests.simulation.store.scenarios --write"


@pytest.mark.parametrize("scenario", SCENARIOS, ids=lambda scenario: scenario.file.stem)
def test_a_scenario_gives_the_ladder_in_its_file(scenario: Scenario) -> None:
    assert scenario.text() == scenario.file.read_text(), HINT


def test_each_file_has_a_scenario_and_a_ladder_and_is_listed() -> None:
    files = {scenario.file.name for scenario in SCENARIOS}
    assert {path.name for path in FOLDER.glob("*.md")} == files | {"README.md"}
    listed = re.findall(r"\]\(([\w-]+\.md)\)", (FOLDER / "README.md").read_text())
    assert sorted(listed) == sorted(files)
    assert {scenario.file.read_text().count(BEGIN) for scenario in SCENARIOS} == {1}
