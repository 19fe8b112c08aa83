"""README and the first page of the manual: what they tell a newcomer to type works as it stands."""

import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.examples.running import EXAMPLES, commands_of, on_a_cluster

ROOT = EXAMPLES.parent
SETS_UP = ("make ", ". .venv/", "pip install ")


def steps(page: str) -> Iterator[str]:
    """The page's commands and programs in their order, as lines for a shell. A program that begins
    with the name of a file is saved there; others go on where the last one ended."""
    session = ""
    for block in re.findall(r"^```.*?^```$", page, re.DOTALL | re.MULTILINE):
        if block.startswith("```console"):
            yield from (line for line in commands_of(block) if not line.startswith(SETS_UP))
        elif block.startswith("```python"):
            program = block.removeprefix("```python\n").removesuffix("```")
            if name := re.match(r"# (\w+\.py)\n", program):
                yield f"cat > {name[1]} <<'END'\n{program}END"
            else:
                session += program
                yield f"cat > session.py <<'END'\n{session}END\npython session.py"


@pytest.mark.slow
@pytest.mark.parametrize("page", ["README.md", "docs/guides/getting-started.md"])
def test_the_commands_of_a_page_run_one_after_the_other(page: str, tmp_path: Path) -> None:
    (tmp_path / "README.md").symlink_to(ROOT / "README.md")
    (tmp_path / "docs").symlink_to(ROOT / "docs")
    (tmp_path / "book.txt").write_text("to be or not to be\n")
    printed = on_a_cluster(steps((ROOT / page).read_text()), tmp_path)
    assert any("succeeded" in line for line in printed)
    assert list(tmp_path.glob("wc/part-*"))
    assert list(tmp_path.glob("counted/part-*"))
