"""Run the shell commands of docs/guides/hadoop.md. The doctests cover its Python code."""

from pathlib import Path

import pytest

from tests.examples.running import EXAMPLES, commands_of, run_on_cluster

PAGE = (EXAMPLES.parent / "docs/guides/hadoop.md").read_text("utf-8")


@pytest.mark.long
@pytest.mark.systems
def test_three_ways_to_run_the_hadoop_example_give_the_same_output(tmp_path: Path) -> None:
    run_on_cluster(commands_of(PAGE), tmp_path)
    texts = [(tmp_path / out / "part-00000").read_text() for out in ("out", "out2", "out3")]
    assert texts == ["be\t2\nnot\t1\nor\t1\nto\t2\n"] * 3
    assert not list((tmp_path / "var" / "run").glob("*.json"))
