"""Run the commands and the example programs of docs/guides/streaming.md."""

import re
import shlex
import subprocess
from collections import Counter
from pathlib import Path

import pytest
from click.testing import CliRunner

from dynamo.cli.mapreduce import main
from tests.examples.running import EXAMPLES

PAGE = (EXAMPLES.parent / "docs/guides/streaming.md").read_text()
BLOCKS = re.findall(r"```console\n(.*?)```", PAGE, re.DOTALL)
BOOK = "to be or not to be\nthat is the question\n"


@pytest.mark.slow
def test_commands_of_the_streaming_guide_print_the_documented_output(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "examples").symlink_to(EXAMPLES)
    (tmp_path / "book.txt").write_text(BOOK)
    monkeypatch.chdir(tmp_path)
    commands = 0
    for block in BLOCKS:
        for command, _, shown in (part.partition("\n") for part in block.split("$ ")[1:]):
            assert output_of(command) == shown, command
            commands += 1
    assert commands == 10


WORDS = """5 5. +5 05 0 00 -0 0x10 16 1e1 10 nan NaN nan inf +inf infinity 5. 1_0 .5 0.5
\xe9t\xe9 \u4e00 \u4e01 % \\t \\ " ' * $1 a,b"""


@pytest.mark.max_cases(slow=2)
@pytest.mark.slow
@pytest.mark.parametrize(
    ("mapper", "reducer"),
    [
        ("streaming/words.awk", "streaming/sum.awk"),
        ("streaming/words.py", "streaming/sum.py"),
        ("executables/word_count/map.sh", "executables/word_count/reduce.sh"),
        ("executables/word_count/map.py", "executables/word_count/reduce.py"),
    ],
)
def test_word_count_scripts_distinguish_words_that_are_numerically_equal(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, mapper: str, reducer: str
) -> None:
    (tmp_path / "examples").symlink_to(EXAMPLES)
    (tmp_path / "book.txt").write_text(WORDS)
    monkeypatch.chdir(tmp_path)
    programs = f"--mapper examples/{mapper} --reducer examples/{reducer}"
    assert output_of(f"mapreduce run {programs} book.txt -o out") == ""
    lines = (tmp_path / "out/part-00000").read_text().splitlines()
    assert sorted(lines) == sorted(f"{word}\t{n}" for word, n in Counter(WORDS.split()).items())


def test_awk_sum_keeps_full_precision_and_the_empty_key() -> None:
    lines = "\t1\n\t2\n0\t3000000000\n0\t4000000000\na\t0.25\na\t1234567.5\n"
    done = subprocess.run(
        [EXAMPLES / "streaming/sum.awk"], input=lines, capture_output=True, check=True, text=True
    )
    assert done.stdout == "\t3\n0\t7000000000\na\t1234567.75\n"


def output_of(command: str) -> str:
    """Run a command, and return its output.

    For `mapreduce`, return only errors, because its normal output contains varying durations.
    """
    if command.startswith("mapreduce "):
        result = CliRunner().invoke(main, [*shlex.split(command)[1:], "--processes", "1"])
        return result.stderr if result.exit_code else ""
    done = subprocess.run(["bash", "-c", command], capture_output=True, check=True, text=True)
    assert done.stderr == ""
    return done.stdout
