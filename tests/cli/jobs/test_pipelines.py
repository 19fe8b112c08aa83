"""Job files with a pipeline, and outputs as partition folders and keys, through the commands."""

import io
import json
from collections import Counter
from pathlib import Path

import pyarrow.dataset
import pytest
from click.testing import CliRunner
from msgspec.structs import replace

from dynamo import files
from dynamo.cli.jobs.job_description import describe
from dynamo.cli.mapreduce import main
from dynamo.cli.options import open_store
from dynamo.config import ClusterConfig
from mapreduce import Dataset
from mapreduce.dataset.plan import sizes
from mapreduce.runners.local import inline
from tests.cli.conftest import TEXT, Call

pytestmark = pytest.mark.slow

COUNTS = Counter(TEXT.split())
WORDS = """
from mapreduce import Dataset

job = Dataset.read().flat_map(str.split).count_by(str.lower)
"""
LOOKED_UP = """
from mapreduce import Dataset

words = Dataset.read("hamlet").flat_map(str.split).map(lambda word: (word, 1))
job = words.join(Dataset.read().map(lambda word: (word, "marked")), "left").filter(
    lambda pair: pair[1][1]
)
"""
ROWS = """
from mapreduce import Dataset

def job(least: int = 1):
    words = Dataset.read().flat_map(str.split).distinct().filter(lambda word: len(word) >= least)
    return words.map(lambda word: {"word": word, "size": len(word)})
"""
JOINED = """
from mapreduce import Dataset

def job(names: str = "names"):
    marked = Dataset.read(names).map(lambda word: (word, "marked"))
    return Dataset.read().flat_map(str.split).map(lambda word: (word, 1)).join(marked)
"""
MARKED = ["be\t(1, 'marked')"] * COUNTS["be"]


@pytest.fixture(autouse=True)
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    for name, text in {
        "words.py": WORDS,
        "rows.py": ROWS,
        "joined.py": JOINED,
        "looked_up.py": LOOKED_UP,
        "hamlet": TEXT,
    }.items():
        Path(name).write_text(text)


def run(line: str, exit_code: int = 0) -> str:
    result = CliRunner().invoke(main, ["run", *line.split()])
    assert result.exit_code == exit_code, result.output
    return result.output


def lines_in(folder: str) -> list[str]:
    parts = Path(folder).glob("part-*")
    return sorted(line for part in parts for line in part.read_text().splitlines())


def rows_in(folder: str, format: str) -> dict[str, int]:
    rows = pyarrow.dataset.dataset(folder, format=format, partitioning="hive").to_table()
    return {row["word"]: row["size"] for row in rows.to_pylist()}


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize("runner", ["inline", "local"])
def test_pipeline_uses_the_input_and_output_from_the_command_line(runner: str) -> None:
    run(f"words.py hamlet -o out --runner {runner}")
    assert lines_in("out") == sorted(f"{word}\t{count}" for word, count in COUNTS.items())


def test_formats_follow_the_file_extensions_unless_options_override_them() -> None:
    Path("in.jsonl").write_text('"to be"\n')
    run("words.py in.jsonl -o out.jsonl --runner inline")
    assert list(map(json.loads, lines_in("out.jsonl"))) == [["be", 1], ["to", 1]]
    run("words.py in.jsonl -o out --runner inline --input-format text --output-format jsonlines")
    assert list(map(json.loads, lines_in("out"))) == [['"to', 1], ['be"', 1]]


@pytest.mark.parametrize("format", ["parquet", "csv:header=word"])
def test_job_function_builds_a_pipeline_from_command_line_parameters(format: str) -> None:
    options = f"--set least=3 --output-format {format} --partition-by size"
    run(f"rows.py hamlet -o out --runner inline {options}")
    found = rows_in("out", format.partition(":")[0])
    assert found == {word: len(word) for word in COUNTS if len(word) >= 3}


@pytest.mark.parametrize("is_small", [True, False])
def test_join_strategy_is_fixed_when_the_job_is_described(
    is_small: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    small, large = "be\n", "be\n" + "other\n" * 100
    monkeypatch.setattr(sizes, "SMALL_BYTES", 100)
    Path("names").write_text(small if is_small else large)
    spec, code = describe("joined", Path("joined.py"), ("hamlet",), "out")
    assert bool(spec.steps[-1].broadcast) == is_small
    Path("names").write_text(large if is_small else small)
    inline.run(spec, code)
    assert lines_in("out") == MARKED


def reduce_tasks(folder: str) -> list[int]:
    steps = json.loads(Path(folder, "_SUCCESS").read_text())["steps"]
    return [(step.get("reduce") or {}).get("tasks", 0) for step in steps]


@pytest.mark.parametrize(("inputs", "expected"), [("names", [0, 0]), ("names others", [1])])
def test_join_broadcasts_command_line_inputs_only_if_they_are_small(
    inputs: str, expected: list[int], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(sizes, "SMALL_BYTES", 100)
    Path("names").write_text("be\n")
    Path("others").write_text("other\n" * 100)
    run(f"looked_up.py {inputs} -o out --runner inline")
    assert (lines_in("out"), reduce_tasks("out")) == (MARKED, expected)


@pytest.mark.long
def test_submit_uploads_inputs_named_in_the_job_file_and_broadcasts_a_small_input(
    mapreduce: Call,
) -> None:
    Path("names").write_text("be\n")
    names = str(Path("names").absolute())
    result = mapreduce("submit", "looked_up.py", names, "-o", "/out/looked", "--fetch", "got")
    assert result.exit_code == 0, result.output
    assert (lines_in("got"), reduce_tasks("got")) == (MARKED, [0, 0])

    Path("hamlet").write_text("let it be\n")
    Path("names").write_text("it\n")
    result = mapreduce("run_job", "looked_up", "--update", "--wait")
    assert result.exit_code == 0, result.output
    assert mapreduce("output", "looked_up").stdout.splitlines() == MARKED[:1]


def test_new_job_uploads_inputs_named_in_the_job_file(mapreduce: Call) -> None:
    line = "new_job named joined.py --input /texts/hamlet --output /out/named"
    assert "no input 'names'" in mapreduce(*line.split()).output
    Path("names").write_text("be\n")
    assert mapreduce(*line.split()).exit_code == 0
    assert mapreduce("run_job", "named", "--wait").exit_code == 0
    assert mapreduce("output", "named").stdout.splitlines() == MARKED


def test_small_join_input_in_the_store_is_broadcast(mapreduce: Call, config: ClusterConfig) -> None:
    with open_store(config) as store:
        files.write(store, "/names", io.BytesIO(b"be\n"))
    line = "submit joined.py hamlet -o /out/joined --set names=/names --fetch got"
    result = mapreduce(*line.split())
    assert result.exit_code == 0, result.output
    assert lines_in("got") == MARKED
    assert reduce_tasks("got") == [0, 0]


def test_wrong_uses_of_a_pipeline_are_explained() -> None:
    assert "needs an input" in run("words.py -o out", 2)
    assert "sets --reducers itself" in run("words.py hamlet -o out --reducers 2", 2)
    assert "run the job on a cluster" in run("words.py hamlet -o keys:n:", 0)
    Path("done.py").write_text("from mapreduce import Dataset\njob = lambda: [Dataset.read()]\n")
    assert "a Dataset without an action" in run("done.py hamlet -o out", 2)


def test_a_submitted_pipeline_writes_partition_folders(mapreduce: Call) -> None:
    line = "submit rows.py hamlet -o /out/rows --output-format parquet --partition-by size"
    for options in "--fetch got", "--fetch got --replace --set least=4":
        result = mapreduce(*line.split(), *options.split())
        assert result.exit_code == 0, result.output
    assert rows_in("got", "parquet") == {word: len(word) for word in COUNTS if len(word) >= 4}
    assert sorted(path.name for path in Path("got").iterdir()) == ["_SUCCESS", "size=4", "size=8"]
    assert "dynamo get -r /out/rows" in mapreduce("output", "rows").output


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize(
    "code", [["words.py"], ["--mapper", "awk '{for (n = 1; n <= NF; n++) print $n \"\\t\" 1}'"]]
)
def test_job_with_a_keys_output_writes_its_pairs_as_store_keys(
    code: list[str], mapreduce: Call, config: ClusterConfig, request: pytest.FixtureRequest
) -> None:
    name = f"keys{len(code)}"
    request.addfinalizer(lambda: mapreduce("rm", name))  # or a later `rm --output` would fail
    output = ["--input", "/texts/hamlet", "--output", f"keys:{name}:"]
    assert mapreduce("new_job", name, *code, *output).exit_code == 0
    result = mapreduce("run_job", name, "--wait")
    assert result.exit_code == 0, result.output
    with open_store(config) as store:
        found = {key: store.get(key).value for key in store.list(f"{name}:")}
    counts = COUNTS if code == ["words.py"] else dict.fromkeys(COUNTS, 1)
    assert found == {f"{name}:{word}": b"%d" % count for word, count in counts.items()}
    assert f"dynamo ls {name}:" in mapreduce("output", name).output


def test_a_command_adds_to_a_table_and_replaces_its_partitions(tmp_path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)
    Path("load.py").write_text("from mapreduce import Dataset\njob = Dataset.read()")
    for day, n, flag in (1, 1, "--append"), (2, 2, "--append"), (1, 3, "--overwrite-partitions"):
        Path("in.jsonl").write_text(f'{{"n": {n}, "day": {day}}}')
        words = f"run load.py in.jsonl -o t.jsonl --partition-by day {flag} --runner inline"
        result = CliRunner().invoke(main, words.split())
        assert result.exit_code == 0, result.output
    rows = Dataset.read("t.jsonl").collect(runner="inline")
    assert rows == [{"n": 3, "day": 1}, {"n": 2, "day": 2}]


@pytest.mark.parametrize(
    "job", ["Dataset.read()", 'Dataset.read(format="csv").to_job(format="jsonlines")']
)
def test_a_job_file_keeps_the_types_that_the_command_has_inferred(job) -> None:
    source = Path("load.py")
    source.write_text(f"from mapreduce import Dataset\njob = {job}")
    Path("in").write_text("n\n0.5\n")
    spec, code = describe("load", source, ("in",), "out.jsonl", input_format="csv")
    Path("in").write_text("n\n1\n")
    inline.run(spec, code)
    assert repr(json.loads(*lines_in("out.jsonl"))) == "{'n': 1.0}"


def test_a_job_file_infers_the_types_of_a_pipe() -> None:
    Path("load.py").write_text("from mapreduce import Dataset\njob = Dataset.read()")
    words = "run load.py - -o out.jsonl --input-format csv --runner inline"
    result = CliRunner().invoke(main, words.split(), input="n\n0.5\n")
    assert result.exit_code == 0, result.output
    assert lines_in("out.jsonl") == ['{"n":0.5}']


@pytest.mark.parametrize(
    ("read", "stored_types", "price"),
    [
        ("Dataset.read()", {}, "9"),
        ("Dataset.read().to_job(format='jsonlines')", {}, "9"),
        ("Dataset.read(infer_types=True)", {"_inferred_types": '{"0": [["price", "int"]]}'}, 9),
    ],
)
def test_a_job_file_of_plan_version_4_reads_a_file_as_it_did(read, stored_types, price) -> None:
    Path("load.py").write_text(f"from mapreduce import Dataset\njob = {read}")
    Path("in.tsv").write_text("price\tnote\n9\tone\\ntwo\n\t\n")
    spec, code = describe("load", Path("load.py"), ("in.tsv",), "out.jsonl")
    pipeline = {"_plan_version": "4", "output": "out.jsonl", **stored_types}
    inline.run(replace(spec, code=replace(spec.code, pipeline=pipeline)), code)
    rows = list(map(json.loads, lines_in("out.jsonl")))
    assert len(rows) == 2
    assert {"price": price, "note": "one\ntwo"} in rows
