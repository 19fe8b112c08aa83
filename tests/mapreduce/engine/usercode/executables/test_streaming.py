"""Tests that executables behave as in a shell pipeline, report failures, and are cleaned up."""

import os
import subprocess
import zipfile
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from mapreduce import Executable, Job, Mapper, Reducer
from mapreduce.engine.usercode.executables.fields import FirstFields
from mapreduce.engine.usercode.executables.piping import PIPE_BYTES
from mapreduce.errors import JobError, JobFailed, ProgramFailed
from tests.examples.running import EXAMPLES
from tests.mapreduce.bench import Bench, alive
from tests.mapreduce.task_specs import map_order
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

WORDS = r"""awk '{for (i = 1; i <= NF; i++) print $i "\t1"}'"""
SUM = f"awk -f {EXAMPLES}/streaming/sum.awk"
LIST = r"""awk -F'\t' '!($1 in last) {if (NR > 1) print ""; printf "%s", $1; split("", last)} """
LIST += """{last[$1]; printf " %s", $2} END {print ""}'"""
TEXT = b"to be or\n\nnot to be\nw\xc3\xa4l b\xe9te\nto  end" + b"\nsome more words to be" * 50


@pytest.fixture
def here(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.chdir(tmp_path)
    (tmp_path / "book.txt").write_bytes(TEXT)
    return tmp_path


def script(path: Path, text: str, mode: int = 0o755) -> Path:
    path.parent.mkdir(exist_ok=True)
    path.write_text(text)
    path.chmod(mode)
    return path


def run(mapper: str | Executable, reducer: str | Executable | None = None, **options: Any) -> bytes:
    """Run a job on book.txt, and return its concatenated output parts."""
    made = [Executable(given) if isinstance(given, str) else given for given in (mapper, reducer)]
    inputs = options.pop("inputs", ["book.txt"])
    runner, out = options.pop("runner", "inline"), options.pop("out", "out")
    job = Job("job", mapper=made[0], reducer=made[1], **options)
    job.run(*inputs, output=out, runner=runner, **({"processes": 1} if runner == "local" else {}))
    return b"".join(part.read_bytes() for part in sorted(Path(out).glob("part-*")))


def piped(mapper: str, reducer: str) -> bytes:
    """Run the mapper and reducer on book.txt in a shell pipeline, and return the output."""
    line = f"cat book.txt | {mapper} | LC_ALL=C sort -s -t '\t' -k1,1 | {reducer}"
    return subprocess.run(["bash", "-c", line], check=True, capture_output=True).stdout


# Output of executables ---------------------------------------------------------------------------


@pytest.mark.max_cases(slow=5)
@pytest.mark.parametrize(
    ("mapper", "reducer"),
    [(WORDS, SUM), ("tr ' ' '\\n'", "uniq -c"), (WORDS.replace("\\t1", '\\t" NR "\\t'), LIST)],
    ids=["word count", "lines without a tab", "values in order"],
)
@pytest.mark.parametrize("options", [{}, {"split_bytes": 100}, {"memory_bytes": 1 << 20}], ids=str)
def test_streaming_job_matches_the_equivalent_shell_pipeline(
    here: Path, mapper: str, reducer: str, options: dict[str, int]
) -> None:
    if "split_bytes" in options and "NR" in mapper:
        mapper = mapper.replace("NR", "NF")  # Line numbers (NR) would restart in each task.
    assert run(mapper, reducer, **options) == piped(mapper, reducer)


def test_a_combiner_changes_the_counters_and_not_the_output(here: Path) -> None:
    combiner = Executable(SUM)
    job = Job("job", mapper=Executable(WORDS), reducer=combiner, combiner=combiner, reducers=3)
    job.run("book.txt", output="out", runner="inline")
    lines = b"".join(part.read_bytes() for part in sorted(Path("out").iterdir())[1:])
    assert sorted(lines.splitlines()) == piped(WORDS, SUM).splitlines()
    counters = job.run("book.txt", runner="inline").counters
    words = len(TEXT.split())
    assert counters["combine_input_records"] == counters["map_output_records"] == words
    assert counters["combine_output_records"] == counters["reduce_input_records"] < words / 10


@pytest.mark.parametrize("sign", ["", " | tac"], ids=["in order", "in any order"])
def test_executable_combiner_combines_lines_with_differing_values(here: Path, sign: str) -> None:
    Path("book.txt").write_text("".join(f"{n * 7 % 20}\t{n}\n" for n in range(300)))
    combiner = Executable(["bash", "-c", SUM + sign])
    job = Job("job", mapper=Executable("cat"), combiner=combiner, reducer=Executable(SUM))
    counters = job.run("book.txt", output="out", runner="inline").counters
    assert Path("out/part-00000").read_bytes() == piped("cat", SUM)
    assert counters["combine_input_records"] == counters["map_output_records"] == 300
    assert counters["combine_output_records"] == counters["reduce_input_records"] == 20


def test_inputs_with_constant_and_varying_values_are_merged_by_key(here: Path) -> None:
    Path("book.txt").write_text("a\t1\nb\t1\n")
    Path("other.txt").write_text("b\t2\na\t1\n")
    assert run("cat", "cat", inputs=["book.txt", "other.txt"]) == b"a\t1\na\t1\nb\t1\nb\t2\n"


@pytest.mark.parametrize("separator", [",", "\t"])
def test_each_key_appears_in_exactly_one_output_part(here: Path, separator: str) -> None:
    Path("book.txt").write_text("".join(f"{n * 7 % 60},{n}\n" for n in range(300)))
    reducer = Executable("cat", input_separator=separator, output_separator=separator)
    job = Job(
        "job", mapper=Executable("cat", output_separator=","), reducer=reducer, reducers=4,
        split_bytes=500,
    )  # fmt: skip
    counters = job.run("book.txt", output="out", runner="inline").counters
    assert counters["reduce_input_groups"] == 60
    parts = [part.read_text().splitlines() for part in sorted(Path("out").glob("part-*"))]
    cut = [[line.split("\t")[0] for line in part] for part in parts]
    assert [keys for keys in cut if keys != sorted(keys)] == []
    assert sum(len(set(keys)) for keys in cut) == 60
    assert sum(map(len, cut)) == counters["reduce_output_records"] == 300


def test_lines_are_sorted_by_key_fields_and_partitioned_by_the_first_field(here: Path) -> None:
    Path("book.txt").write_text("".join(f"{n % 9}.{n % 4}.{n}\n" for n in range(200)))
    made = Executable("cat", output_separator=".", key_fields=2)
    run(made, Executable("cat", input_separator="."), reducers=4, do_hash=FirstFields(1, "."))
    parts = [part.read_text().splitlines() for part in sorted(Path("out").glob("part-*"))]
    assert sum(map(len, parts)) == 200
    firsts = [{line.split(".")[0] for line in part} for part in parts]
    assert sum(map(len, firsts)) == 9  # No first field appears in two parts.
    for part in parts:
        keys = [line.rpartition(".")[0] for line in part]
        assert keys == sorted(keys)
        last: dict[str, int] = {}
        for key, number in zip(keys, (int(line.rpartition(".")[2]) for line in part)):
            assert last.get(key, -1) < number  # Values keep their input order.
            last[key] = number


@pytest.mark.parametrize(
    ("written", "separator", "wanted"),
    [
        ("\t", "tab", b"be\t1\nto\t2\nx\n"),
        ("\t", "comma", b"be,1\nto,2\nx\n"),
        (",", "comma", b"be,1\nto,2\nx\n"),
        (",", "tab", b"be\t1\nto\t2\nx\n"),
    ],
)
def test_output_has_the_separator_of_its_format(
    here: Path, written: str, separator: str, wanted: bytes
) -> None:
    line = f"printf 'to{written}2\\nbe{written}1\\nx\\n'; cat > /dev/null"
    mapper = Executable(f'bash -c "{line}"', output_separator=written)
    reducer = Executable("cat", input_separator=written, output_separator=written)
    assert run(mapper, reducer, output_format=f"text:separator={separator}") == wanted


def test_executable_runs_once_per_file_and_receives_the_file_name(here: Path) -> None:
    Path("in").mkdir()
    for name in "abc":
        Path("in", name).write_text(f"{name}1\n{name}2\n")
    command = r"""sh -c 'echo "$mapreduce_map_input_file $(tr "\n" ,)"'"""
    output = run(command, inputs=["in"], reducers=0, least_split_bytes=100).decode()
    # A single task has read all three files.
    assert [part.name for part in Path("out").glob("part-*")] == ["part-00000"]
    assert [line.rpartition("/")[2] for line in output.splitlines()] == [
        "a a1,a2,", "b b1,b2,", "c c1,c2,"
    ]  # fmt: skip


def test_executable_runs_once_per_archive_member(here: Path) -> None:
    with zipfile.ZipFile("books.zip", "w") as archive:
        archive.writestr("one/emma.txt", "Emma\n")
        archive.writestr("two/ulysses.txt", "Stately\nplump\n")
    mapper = 'awk \'{n++} END {print ENVIRON["mapreduce_map_input_file"] "\\t" n}\''
    assert run(mapper, inputs=["books.zip"], reducers=0) == (
        b"books.zip/one/emma.txt\t1\nbooks.zip/two/ulysses.txt\t2\n"
    )


def test_whole_files_reach_the_executable_unchanged(here: Path) -> None:
    Path("in").mkdir()
    for name, content in (("a", b"\x00\r\n\xff"), ("b", b"two\nlines\n")):
        Path("in", name).write_bytes(content)
    made = Executable("sh -c 'cat > got-$(basename $mapreduce_map_input_file); md5sum got-*'",
                      whole_files=True)  # fmt: skip
    output = run(made, inputs=["in"], reducers=0, least_split_bytes=100)
    sums = subprocess.run(["md5sum", "in/a", "in/b"], check=True, capture_output=True).stdout
    assert {line.split()[0] for line in output.splitlines()} == {
        line.split()[0] for line in sums.splitlines()
    }


def test_executable_runs_even_for_empty_input(here: Path) -> None:
    Path("book.txt").write_bytes(b"")
    assert run("wc -l", "cat") == b"0\n"


def test_reducer_output_for_empty_partition_is_dropped_but_failure_is_raised(here: Path) -> None:
    last = """awk -F'\\t' '{key = $1} END {print "last", key}'"""
    Path("book.txt").write_text("a\nb\na\n")
    assert sorted(run("cat", last, reducers=5).splitlines()) == [b"last a", b"last b"]
    with pytest.raises(ProgramFailed, match="status 3"):
        run("cat", "sh -c 'cat | grep -q . || exit 3'", reducers=5, out="failing")


def test_job_can_mix_executables_and_python_classes(here: Path) -> None:
    class Lengths(Mapper):
        def map(self, key, value):
            for word in value.split():
                yield len(word), word

    class Sum(Reducer):
        def reduce(self, key, values):
            yield key.decode(), sum(map(int, values))

    Path("book.txt").write_text("to be or not to be")
    mixed = Job("job", mapper=Lengths, reducer=Executable("cat"))
    assert list(mixed.run("book.txt", runner="inline")) == [
        *((b"2", word) for word in (b"to", b"be", b"or", b"to", b"be")), (b"3", b"not")
    ]  # fmt: skip
    job = Job("job", mapper=Executable(WORDS), reducer=Sum)
    assert list(job.run("book.txt", runner="inline")) == [
        ("be", 2), ("not", 1), ("or", 1), ("to", 2)
    ]  # fmt: skip


# Environment variables, counters and side files --------------------------------------------------


def test_executable_receives_job_and_task_details_in_its_environment(here: Path) -> None:
    output = run("sh -c 'cat > /dev/null; env'", reducers=0, params={"stop.words": "a b"}).decode()
    told = dict(line.partition("=")[::2] for line in output.splitlines())
    assert told["mapreduce_job_name"] == "job"
    assert told["mapreduce_task_attempt_id"] == "map-00000.1"
    assert told["mapreduce_task_partition"] == "0"
    assert told["mapreduce_map_input_file"].endswith("book.txt")
    assert told["stop_words"] == "a b"
    assert told["PATH"] == os.environ["PATH"]


LEGACY_VARIABLES = """map_input_file mapreduce_map_input_file
map_input_length mapreduce_map_input_length
map_input_start mapreduce_map_input_start
mapred_job_id mapreduce_job_id
mapred_job_name mapreduce_job_name
mapred_reduce_tasks mapreduce_job_reduces
mapred_task_id mapreduce_task_attempt_id
mapred_task_is_map mapreduce_task_ismap
mapred_task_partition mapreduce_task_partition
mapred_tip_id mapreduce_task_id
"""


def test_hadoop_variables_are_also_set_under_their_legacy_names(here: Path) -> None:
    told = run("sh -c 'cat > /dev/null; env'", reducers=0).decode().splitlines()
    values = dict(line.partition("=")[::2] for line in told)
    for older, newer in map(str.split, LEGACY_VARIABLES.splitlines()):
        assert values[older] == values[newer], older
    of_reduce = run("cat", "sh -c 'cat > /dev/null; env'", out="reduced").decode()
    assert "\nmapred_task_is_map=false\n" in of_reduce
    assert "map_input" not in of_reduce


def test_a_mapper_knows_which_part_of_a_file_it_reads(here: Path) -> None:
    Path("in").mkdir()
    Path("in/a").write_text("123\n" * 100)
    Path("in/b").write_text("b\n")
    tells = "cat > /dev/null; echo ${map_input_file##*/} $map_input_start $map_input_length"
    output = run(Executable(("sh", "-c", tells)), inputs=["in"], reducers=0, split_bytes=150)
    assert output == b"a 0 150\na 150 150\na 300 100\nb 0 2\n"
    Path("in/empty").touch()
    output = run(
        Executable(("sh", "-c", tells)), inputs=["in"], reducers=0, task_per_file=True, out="files"
    )
    assert output == b"a 0 400\nb 0 2\nempty 0 0\n"


REPORTER_SCRIPT = """#!/bin/sh
cat > /dev/null
echo reporter:counter:Words,long,2 >&2
echo reporter:counter:Words,long,3 >&2
echo reporter:counter:no number >&2
echo reporter:status:half way >&2
printf 'a line of the log\\nand its end' >&2
"""


def test_reporter_lines_update_counters_and_other_stderr_is_logged(
    here: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    script(here / "says", REPORTER_SCRIPT)
    counters = Job("job", mapper=Executable("./says")).run("book.txt", runner="inline").counters
    assert counters["Words.long"] == 5
    log = capfd.readouterr().err
    assert log == "reporter:counter:no number\na line of the log\nand its end"


def test_files_named_in_a_command_are_available_in_its_working_folder(here: Path) -> None:
    script(here / "bin" / "map", "#!/bin/sh\ncat > /dev/null; cat lib/stop.txt extra; ls -1; pwd\n")
    script(here / "lib" / "stop.txt", "stop\n", 0o644)
    script(here / "extra", "more\n", 0o644)
    output = run("bin/map lib/stop.txt", reducers=0, files=["extra"], runner="local").decode()
    *lines, folder = output.splitlines()
    assert lines == ["stop", "more", "bin", "extra", "lib", "map", "stop.txt"]
    assert not Path(folder).exists()


def test_shipped_program_takes_precedence_over_a_program_on_the_path(here: Path) -> None:
    Path("book.txt").write_text("b\na\n")
    # Inside this script, `sort` refers to the system's command.
    script(here / "own" / "sort", "#!/bin/sh\necho own; sort\n")
    assert run("sort", reducers=0) == b"a\nb\n"
    assert run("sort", reducers=0, files=["own/sort"], out="own-out") == b"own\na\nb\n"
    Path("own/sort").rename("own/its-name-is-nowhere-else")
    files = ["own/its-name-is-nowhere-else"]
    assert run("its-name-is-nowhere-else", reducers=0, files=files, out="new") == b"own\na\nb\n"
    Path("own/its-name-is-nowhere-else").rename("own/sort")
    Path("own/sort").chmod(0o644)
    with pytest.raises(ProgramFailed, match=r"'\./sort' is not executable"):
        run("sort", reducers=0, files=["own/sort"], out="failing")
    script(here / "words" / "grep", "a\n", 0o644)
    # The shipped file named grep is data, so it does not replace the grep command.
    assert run("grep -f words/grep", reducers=0, out="found") == b"a\n"


# Failures of executables -------------------------------------------------------------------------

OVERFLOW_BYTES = f"{2 * PIPE_BYTES}"
FAILURES = {
    "a status": ("sh -c 'cat > /dev/null; echo oh no >&2; exit 3'", "status 3; .*ends with\noh no"),
    "a signal": ("sh -c 'kill -SEGV $$'", r"signal 11 \(SIGSEGV\); it wrote nothing to stderr"),
    "no reading": ("true", "exited with status 0 without reading all of its input"),
    "no reading, but a failure": ("false", "status 1"),
    "closing early": ("sh -c 'exec <&-; echo a'", "without reading all of its input"),
    "a part": ("head -c 10", "without reading all of its input"),
    "no such program": ("sh -c 'exec no-such-program'", "status 127; .*no-such-program"),
    "no interpreter": ("./odd", "'./odd' names an interpreter .* '#!/no/such/sh'"),
    "no program": ("./text", "is not a program for this machine, and has no #! line"),
}


@pytest.mark.max_cases(slow=8)
@pytest.mark.parametrize("size", [20, 200_000], ids=["little", "much"])
@pytest.mark.parametrize(("command", "message"), FAILURES.values(), ids=FAILURES)
def test_error_describes_how_the_executable_failed(
    here: Path, command: str, message: str, size: int
) -> None:
    script(here / "odd", "#!/no/such/sh\n")
    script(here / "text", "just text\n")
    Path("book.txt").write_bytes(b"0123456789\n" * size)
    with pytest.raises(ProgramFailed, match=f"(?s)the mapper .*{message}"):
        run(command, reducers=0, task_per_file=True)


def test_a_failed_mapper_names_its_input_file(here: Path) -> None:
    Path("book.txt").write_text("to be\n")
    with pytest.raises(ProgramFailed, match=r"with the input '.*book\.txt', the mapper 'false'"):
        run("false", reducers=0)
    assert not Path("out").exists()


@pytest.mark.parametrize("role", ["reducer", "combiner"])
def test_failed_reducer_or_combiner_reports_its_role_and_exit_status(here: Path, role: str) -> None:
    roles = {"mapper": "cat", "combiner": "cat", "reducer": "cat", role: "sh -c 'exit 7'"}
    job = Job("job", **{name: Executable(command) for name, command in roles.items()})
    with pytest.raises(ProgramFailed, match=rf"the {role} .* status 7") as raised:
        job.run("book.txt", runner="inline")
    assert raised.value.status == 7


def test_invalid_executable_is_refused_before_the_job_starts(here: Path) -> None:
    script(here / "plain", "#!/bin/sh\n", 0o644)
    wrong: list[tuple[Callable[[], object], str]] = [
        (lambda: run("./plain"), r"'./plain' is not executable: run `chmod \+x ./plain`"),
        (lambda: run("./nowhere"), "there is no program './nowhere'"),
        (lambda: run("nowhere -x"), "there is no program 'nowhere' on this machine"),
        (lambda: run("../x/cat a"), "there is no program '../x/cat'"),
        (lambda: run(f"cat ../{here.name}/plain"), "outside of the current folder"),
        (lambda: Executable(""), "command of an executable is empty"),
        (lambda: Executable("cat 'a"), "can't be parsed"),
        (lambda: Executable("cat", output_separator=""), "can't separate"),
        (lambda: Executable("cat", key_fields=0), "key_fields must be at least 1"),
        (lambda: run("cat", output_format="csv"), "writes lines, which the format 'csv'"),
        (lambda: run(Executable("cat", whole_files=True), input_format="csv"), "must be whole"),
    ]
    for act, message in wrong:
        with pytest.raises(JobError, match=message):
            act()
    assert sorted(path.name for path in here.iterdir()) == ["book.txt", "plain"]


def test_executable_that_writes_much_before_reading_does_not_deadlock(
    here: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    Path("book.txt").write_bytes(b"a line\n" * 300_000)
    much = f"yes {'y' * 1000} | head -c {OVERFLOW_BYTES}"
    command = f"sh -c '{much}; {much} >&2; cat > /dev/null; {much}'"
    output, lines = run(command, reducers=0, task_per_file=True), 4 * PIPE_BYTES // 1001
    assert lines - 1 <= output.count(b"y" * 1000 + b"\n") <= lines
    assert len(capfd.readouterr().err) == 2 * PIPE_BYTES


def test_executable_is_killed_when_the_partitioner_fails(here: Path) -> None:
    pid = here / "pid"
    command = f"sh -c 'echo $$ > {pid}; trap \"\" TERM PIPE; seq 1000000000; sleep 600'"
    job = Job(
        "job",
        mapper=Executable(command),
        reducer=Executable("cat"),
        partitioner=lambda key, count: 7,
        memory_bytes=1 << 20,
        task_per_file=True,
    )
    with pytest.raises(JobError, match="gave 7 for the key"):
        job.run("book.txt", runner="inline")
    assert not alive(int(pid.read_text()))


# Executables started by task processes -----------------------------------------------------------


def test_an_attempt_that_fails_is_tried_again_and_its_log_is_kept(here: Path) -> None:
    fails_once = "case $mapreduce_task_attempt_id in *.1) echo first >&2; exit 1;; esac; cat"
    assert run(Executable(("sh", "-c", fails_once)), "cat", runner="local") == b"".join(
        line + b"\n" for line in sorted(TEXT.split(b"\n"))
    )
    Path("out").rename("before")
    with pytest.raises(JobFailed, match=r"(?s)mapper .* status 1; its stderr ends with.first"):
        run(Executable(("sh", "-c", fails_once)), runner="local", reducers=0, max_attempts=1)


def test_records_that_make_an_executable_fail_are_skipped(here: Path) -> None:
    Path("book.txt").write_text("".join(f"{n}\n" for n in range(30)))
    mapper = "awk '$1 == 17 || $1 == 23 {exit 1} {print}'"
    job = Job("job", mapper=Executable(mapper), skip_bad_records=2, max_attempts=2)
    result = job.run("book.txt", processes=1)
    assert [int(line) for line, _ in result] == [n for n in range(30) if n not in (17, 23)]
    assert result.counters["skipped_records"] == 2


def test_a_program_is_killed_with_its_attempt(bench: Bench) -> None:
    pid = bench.folder / "pid"
    text = f"trap '' TERM INT HUP PIPE; setsid sleep 600 & echo $! > {pid}; sleep 600"
    source = (
        "from mapreduce import Executable\n"
        f"MyMapper = Executable(('sh', '-c', {text!r}))\n"
        "class MyReducer: ...\n"
    )
    phase, order = map_order(bench.store, source)
    bench.executor.start(phase, order)
    sleeping = int(bench.told("pid"))
    bench.executor.kill(order.attempt)
    wait_until(lambda: not alive(sleeping), "the end of what the program has started")
    wait_until(lambda: not bench.others(), "the end of all others")
