"""The completion of commands in bash, as docs/guides/store.md sets it up."""

import pytest
from click.testing import CliRunner

from dynamo.cli import dynamo, mapreduce


@pytest.mark.parametrize(
    ("main", "words", "found"),
    [
        (mapreduce.main, "mapreduce new_", "plain,new_job\n"),
        (dynamo.main, "dynamo get --resol", "plain,--resolve\n"),
        (dynamo.main, "dynamo put book", "file,book\n"),
        (dynamo.main, "dynamo ls --config clus", "file,clus\n"),
    ],
)
def test_bash_completes_commands_options_and_file_names(main, words, found):
    name, *given = words.split()
    variables = {
        f"_{name.upper()}_COMPLETE": "bash_complete",
        "COMP_WORDS": words,
        "COMP_CWORD": str(len(given)),
    }
    assert CliRunner().invoke(main, [], env=variables, prog_name=name).output == found
