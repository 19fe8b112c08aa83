"""The values of a job's environment variables are masked in its logs, errors and summaries."""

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
from mapreduce.engine.usercode.secrets import masked
from mapreduce.errors import JobFailed
from mapreduce.features.diagnostics import stragglers
from mapreduce.features.outcomes import FullResult

pytestmark = pytest.mark.slow

SECRET = "sk-" + "".join(f"{number:02x}" for number in range(100, 140))
ENV = {"TOKEN": SECRET}


def reveals_secret(text: str) -> bool:
    """Return whether `text` contains any eight consecutive characters of the secret."""
    return any(SECRET[start : start + 8] in text for start in range(len(SECRET) - 7))


@pytest.fixture(autouse=True)
def own_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.mark.parametrize(
    "cut", [reprlib.repr(SECRET), repr((1, SECRET))[:60], SECRET[-30:], SECRET + SECRET[:40]]
)
def test_truncated_secret_is_masked(cut):
    assert reveals_secret(cut)
    assert not reveals_secret(masked(f"before {cut} after", ENV))
    assert masked(f"before {cut} after", ENV).endswith(" after")


def test_overlapping_secrets_are_both_masked():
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
def test_short_secret_is_masked_only_as_a_whole_word(show):
    others = {"A": "77", "B": "x7", "C": "7_"}
    hidden = show({"PIN": "***", "COPY": "***", **others})
    assert masked(show({"PIN": "7", "COPY": "7", **others}), {"PIN": "7"}) == hidden


def test_whitespace_around_a_short_secret_is_ignored():
    env = {"PIN": "123\n", "SEPARATOR": " "}
    assert masked("(123)  " + repr("pin\n123"), env) == "(***)  'pin\\n***'"


def test_short_secret_warning_is_shown_once_and_only_to_the_submitter(capsys):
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
def test_secrets_are_masked_in_the_summarys_counters_and_keys(total_order, monkeypatch):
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
    assert not reveals_secret(summary)


@pytest.mark.long
def test_masking_a_counter_name_gives_a_warning():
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
    assert warning.startswith("warning: names of counters, such as 'size ***', contained the")


def test_secrets_are_masked_in_the_source_lines_of_a_profile():
    def waits(key, value):
        return [(sum(len("open sesame") for _ in range(100_000)), 1)]

    job = Job("lines", mapper=waits, env={"WORD": "open sesame"}, profile=True)
    sources = "".join(line.source for line in job.run("range:4", runner="inline").profile)
    assert 'len("***")' in sources


def fails(key, value):
    raise KeyError(os.environ["TOKEN"] if value else "no value")


def test_secrets_are_masked_in_the_errors_of_skipped_records():
    job = Job("skips", mapper=fails, env=ENV, skip_bad_records=2)
    summary = str(job.run("range:2", processes=1).summary)
    assert ("KeyError: '***'" in summary, reveals_secret(summary)) == (True, False)


def test_inline_runner_replaces_an_exception_only_if_it_reveals_a_secret():
    with pytest.raises(KeyError):
        Job("fails", mapper=fails, env=ENV).run("range:1", runner="inline")
    with pytest.raises(JobFailed, match=r"KeyError: '\*\*\*'") as raised:
        Job("fails", mapper=fails, env=ENV).run([1], runner="inline")
    assert not reveals_secret("".join(traceback.format_exception(raised.value)))
    assert raised.traceback[-1].name == "fails"


def test_inline_runner_masks_streams_without_a_file_descriptor(capsys):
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
    """Run a job that fails on the input line "1" with DEBUG=1, and return what it prints."""
    Path("in").write_text("1\n")
    options = "in -o out --reducers 0 --max-attempts 1 --env DEBUG=1"
    result = CliRunner().invoke(main, ["run", *shlex.split(f"{words} {options}")])
    assert result.exit_code == 1, result.output
    return result.output


@pytest.mark.parametrize("runner", ["inline", "local"])
def test_short_secret_is_masked_in_errors_but_not_in_line_numbers_or_code(runner):
    Path("job.py").write_text(FIRST_LINE)
    said = failure(f"job.py --runner {runner}")
    for hidden in "pin ***", "ExceptionGroup: ***", "KeyError: ***", "the record (0, '***')":
        assert hidden in said
    for readable in 'job.py", line 1, in MyMapper', "job.py, line 1)", "int(value) + 1 - 1":
        assert readable in said


def test_failed_executables_stderr_is_masked_but_not_its_exit_status():
    said = failure("""--mapper 'sh -c "echo pin $DEBUG >&2; false"'""")
    assert "exited with status 1; its stderr ends with\npin ***" in said


def test_crashed_tasks_output_is_masked_but_not_its_exit_code():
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


def test_inline_runner_masks_output_from_python_c_and_subprocesses():
    Path("job.py").write_text(PRINTS)
    words = f"run job.py range:1 -o out --runner inline --env TOKEN={SECRET} --env PIN=12"
    command = [sys.executable, "-m", "mapreduce", *shlex.split(words)]
    log = subprocess.check_output(command, stderr=subprocess.STDOUT, text=True)
    expected = "loads ***\nold stream ***\nprogram *** ***\nC *** " + 200_000 * "x"
    assert f"{expected}\nin parts ***" in log
    assert not reveals_secret(log)
