"""The values of a job's variables are hidden in text, and in all that its tasks say."""

import json
import os
import reprlib
import shlex
import subprocess
import sys
import traceback
from pathlib import Path

import pytest
from click.testing import CliRunner

from dynamo.cli.mapreduce import main
from mapreduce import Job, Mapper, Reducer
from mapreduce.errors import JobFailed
from mapreduce.features.diagnostics import stragglers
from mapreduce.features.environments.masking import masked
from mapreduce.features.outcomes import FullResult

pytestmark = pytest.mark.slow

SECRET = "sk-" + "".join(f"{number:02x}" for number in range(100, 140))
ENV = {"TOKEN": SECRET}


def shows(text: str) -> bool:
    """True if the text has any eight characters of the secret."""
    return any(SECRET[start : start + 8] in text for start in range(len(SECRET) - 7))


@pytest.fixture(autouse=True)
def own_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.mark.parametrize(
    "cut", [reprlib.repr(SECRET), repr((1, SECRET))[:60], SECRET[-30:], SECRET + SECRET[:40]]
)
def test_what_a_message_has_left_of_a_value_is_hidden(cut):
    assert shows(cut)
    assert not shows(masked(f"before {cut} after", ENV))
    assert masked(f"before {cut} after", ENV).endswith(" after")


def test_values_that_overlap_are_both_hidden():
    assert masked("<abcdefgh>", {"A": "abcde", "B": "cdefgh"}) == "<***>"


@pytest.mark.parametrize(
    "show",
    [
        repr,
        json.dumps,
        lambda env: repr(list(env.items())),
        lambda env: repr({name.encode(): value.encode() for name, value in env.items()}),
        lambda env: "\n".join(f"{name}={value}" for name, value in env.items()),
        lambda env: "\n".join(f"{name}: {value}" for name, value in env.items()),
        lambda env: "\n".join(f'declare -x {name}="{value}"' for name, value in env.items()),
    ],
)
def test_a_short_value_is_hidden_as_a_whole_word(show):
    others = {"A": "77", "B": "x7", "C": "7_"}
    hidden = show({"PIN": "***", "COPY": "***", **others})
    assert masked(show({"PIN": "7", "COPY": "7", **others}), {"PIN": "7"}) == hidden


def test_white_space_is_no_part_of_a_short_value():
    env = {"PIN": "123\n", "SEPARATOR": " "}
    assert masked("(123)  " + repr("pin\n123"), env) == "(***)  'pin\\n***'"


def test_who_submits_a_short_value_is_told_once_and_nobody_else(capsys):
    job = Job("short", env={"PIN": "123", "EMPTY": "", **ENV})
    results = [job.run("range:1", runner="inline") for _ in range(2)]
    [warning] = capsys.readouterr().err.splitlines()
    assert warning.startswith("warning: the value of PIN has fewer than 4 characters")
    assert "PIN" not in str(results[0].summary)
    words = "run --mapper cat range:1 -o out --runner inline --env DEBUG=1"
    assert "DEBUG has fewer" in CliRunner().invoke(main, words.split()).stderr


class Counts(Mapper):
    def map(self, key, value):
        self.context.count(f"calls with {os.environ['TOKEN']}")
        self.context.count(f"calls with {os.environ['MODE']}", 2)
        yield (os.environ["TOKEN"] if value % 20 else str(value)), 1


class Nothing(Reducer):
    def reduce(self, key, values):
        return [(0, sum(values))]


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize("total_order", [False, True])
def test_no_summary_has_a_value_in_its_counters_or_keys(total_order, monkeypatch):
    monkeypatch.setattr(FullResult, "busy_seconds", property(lambda r: r.usage.records / 100))
    notes = stragglers.notes
    monkeypatch.setattr(
        stragglers, "notes", lambda splits, results, _, *rest: notes(splits, results, 9, *rest)
    )
    steps = {"mapper": Counts, "reducer": Nothing, "reducers": 4, "total_order": total_order}
    job = Job("hot", env={"MODE": "input", **ENV}, **steps)
    result = job.run("range:1000", output="out", runner="inline")
    assert (result.counters["calls with ***"], result.counters["map_input_records"]) == (3000, 1000)
    summary = Path("out/_SUCCESS").read_text()
    assert ("'***...***'" if total_order else "the key '***...***' held the job up") in summary
    assert not shows(summary)


def test_a_warning_says_that_counters_were_renamed():
    class Sizes(Mapper):
        def map(self, key, value):
            self.context.count(f"size {value}")
            return []

    def run(**env):
        result = Job("sizes", mapper=Sizes, env=env).run("range:3", runner="inline")
        sizes = {name: count for name, count in result.counters.items() if "size" in name}
        return sizes, [str(note) for note in result.notes if note.topic == "warning"]

    assert run(A="7") == ({"size 0": 1, "size 1": 1, "size 2": 1}, [])
    sizes, [warning] = run(A="1", B="2")
    assert sizes == {"size 0": 1, "size ***": 2}
    assert warning.startswith("warning: names of counters, such as 'size ***', had the value")


def test_a_profile_has_no_value_that_is_written_in_the_code():
    def waits(key, value):
        return [(sum(len("open sesame") for _ in range(100_000)), 1)]

    job = Job("lines", mapper=waits, env={"WORD": "open sesame"}, profile=True)
    sources = "".join(line.source for line in job.run("range:4", runner="inline").profile)
    assert 'len("***")' in sources


def fails(key, value):
    raise KeyError(os.environ["TOKEN"] if value else "no value")


def test_skipped_records_have_no_value():
    job = Job("skips", mapper=fails, env=ENV, skip_bad_records=2)
    summary = str(job.run("range:2", processes=1).summary)
    assert ("KeyError: '***'" in summary, shows(summary)) == (True, False)


def test_inline_replaces_only_an_error_that_shows_a_value():
    with pytest.raises(KeyError):
        Job("fails", mapper=fails, env=ENV).run("range:1", runner="inline")
    with pytest.raises(JobFailed, match=r"KeyError: '\*\*\*'") as raised:
        Job("fails", mapper=fails, env=ENV).run([1], runner="inline")
    assert not shows("".join(traceback.format_exception(raised.value)))
    assert raised.traceback[-1].name == "fails"


def test_inline_masks_streams_that_are_no_files(capsys):
    Job("prints", mapper=lambda key, value: print(os.environ["TOKEN"]) or (), env=ENV).run(
        "range:1", runner="inline"
    )
    print(SECRET)
    assert capsys.readouterr().out == f"***\n{SECRET}\n"


FIRST_LINE = """\
def MyMapper(key, value): print("pin", value); raise ExceptionGroup(value, [error(value)])
def error(value):
    try:
        {}[int(value) + 1 - 1]
    except KeyError as error:
        return error
"""


def failure(words: str) -> str:
    """All that a job says which fails at the line "1", with the variable DEBUG=1."""
    Path("in").write_text("1\n")
    options = "in -o out --reducers 0 --max-attempts 1 --env DEBUG=1"
    result = CliRunner().invoke(main, ["run", *shlex.split(f"{words} {options}")])
    assert result.exit_code == 1, result.output
    return result.output


@pytest.mark.parametrize("runner", ["inline", "local"])
def test_an_error_hides_a_short_value_but_not_its_own_places(runner):
    Path("job.py").write_text(FIRST_LINE)
    said = failure(f"job.py --runner {runner}")
    for hidden in "pin ***", "ExceptionGroup: ***", "KeyError: ***", "the record (0, '***')":
        assert hidden in said
    for readable in 'job.py", line 1, in MyMapper', "job.py, line 1)", "int(value) + 1 - 1":
        assert readable in said


def test_the_end_of_a_program_is_readable_but_not_its_last_words():
    said = failure("""--mapper 'sh -c "echo pin $DEBUG >&2; false"'""")
    assert "exited with status 1; its stderr ends with\npin ***" in said


def test_the_end_of_a_process_is_readable_but_not_its_last_words():
    Path("job.py").write_text("import os\ndef MyMapper(line): print('pin', line); os._exit(1)")
    said = failure("job.py")
    assert " 1 while it ran map-00000.1" in said
    assert "its last output:\npin ***" in said


PRINTS = """\
import ctypes, os, subprocess, sys, mapreduce
print("loads", os.environ["TOKEN"], flush=True)
def says(key, value):
    token = os.environ["TOKEN"]
    print("old stream", token, file=sys.__stderr__)
    subprocess.run("echo program $TOKEN $PIN", shell=True)
    text = f"C {token} {200_000 * 'x'}\\n".encode()
    ctypes.PyDLL(None).write(2, text, len(text))  # with the GIL
    for character in f"in parts {token}":
        os.write(1, character.encode())
    return []
job = mapreduce.Job("prints", mapper=says)
"""


def test_inline_masks_all_that_goes_to_a_log():
    Path("job.py").write_text(PRINTS)
    words = f"run job.py range:1 -o out --runner inline --env TOKEN={SECRET} --env PIN=12"
    command = [sys.executable, "-m", "mapreduce", *shlex.split(words)]
    log = subprocess.check_output(command, stderr=subprocess.STDOUT, text=True)
    expected = "loads ***\nold stream ***\nprogram *** ***\nC *** " + 200_000 * "x"
    assert f"{expected}\nin parts ***" in log
    assert not shows(log)
