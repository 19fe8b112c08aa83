"""Every command that the examples document works as written, on small sample inputs."""

import gzip
import re
import shlex
from pathlib import Path

import pytest
from click.testing import CliRunner

from dynamo.cli.mapreduce import main
from tests.examples.running import EXAMPLES
from tests.examples.sample_inputs import FILES

COMMANDS = [
    (path.name, " ".join(command.replace("\\\n", " ").split()))
    for path in sorted([*EXAMPLES.glob("*.py"), EXAMPLES / "README.md"])
    for command in re.findall(r"mapreduce run (examples/[^`\n]+)", path.read_text())
]


@pytest.fixture
def here(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Change to a folder that contains the examples and their input files."""
    (tmp_path / "examples").symlink_to(EXAMPLES)
    for name, text in FILES.items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(text)
    with gzip.open(tmp_path / "logs" / "c.gz", "wt") as packed:
        packed.write(FILES["logs/a.log"])
    monkeypatch.chdir(tmp_path)
    return tmp_path


@pytest.mark.max_cases(slow=14)
@pytest.mark.slow
@pytest.mark.parametrize(("source", "command"), COMMANDS)
def test_documented_example_command_succeeds_and_writes_output(
    here: Path, source: str, command: str
) -> None:
    arguments = shlex.split(command)
    output = here / arguments[arguments.index("-o") + 1]
    if output.exists():  # this output folder is also another example's sample input
        arguments[arguments.index("-o") + 1] = output = here / "new"
    result = CliRunner().invoke(main, ["run", *map(str, arguments), "--runner", "inline"])
    assert result.exit_code == 0, result.output
    assert any(part.stat().st_size for part in output.glob("part-*"))


def test_every_example_is_in_the_table_and_has_a_command() -> None:
    programs = {"demo.py", "near_duplicates.py", "convert_folder.py", "daily_sales.py"}
    examples = {path.name for path in EXAMPLES.glob("*.py")} - {"__init__.py", *programs}
    assert len(examples) == 21
    taught = {(source, Path(command.split()[0]).name) for source, command in COMMANDS}
    assert taught >= {("README.md", name) for name in examples}
    assert taught >= {(name, name) for name in examples}
    table = (EXAMPLES / "README.md").read_text()
    assert all(f"]({name})" in table for name in examples)
