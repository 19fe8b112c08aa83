"""Fingerprints of pickled, Hadoop-style, multi-step and executable jobs, and of libraries."""

import decimal
import json
import os
import subprocess
import sys
import time
from collections import defaultdict
from collections.abc import Iterator, Mapping
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import msgspec
import pytest

from mapreduce.engine.usercode.fingerprints import libraries, settings
from mapreduce.engine.usercode.fingerprints.prints import CodePrint, StepPrints
from mapreduce.engine.usercode.fingerprints.values import Digests
from mapreduce.engine.usercode.settings import of_python
from tests.mapreduce.engine.usercode.fingerprints.taking import source_fingerprints, write
from tests.support.paths import ROOT

PROGRAM = """
import dataclasses, enum, sys, msgspec, mapreduce, text
from tests.mapreduce.engine.usercode.fingerprints.taking import of_job
STOP = {"a", "the", "of", "and", ("to", "be"), None}
class Kind(enum.Enum):
    WORD = 1
@dataclasses.dataclass(frozen=True)
class Word:
    text: str
    kind: Kind = Kind.WORD
RARE = {Word("whale"), Word("ship"), Word("sea")}
class Words(mapreduce.Mapper):
    def map(self, key, value):
        return [(Word(w) in RARE, 1) for w in text.tokenize(value) if w not in STOP | {"x", "y"}]
class Sum(mapreduce.Reducer):
    def reduce(self, key, values):
        yield key, sum(values)
job = mapreduce.Job("job", mapper=Words, reducer=Sum)
sent = [job._pickled("in", output="o", as_objects=False, same_machine=one) for one in (True, False)]
print(msgspec.json.encode([of_job(*one)[0] for one in sent]).decode())
"""


def in_a_program(folder: Path, program: str, case: str, seed: int) -> list[StepPrints]:
    write(folder, {"main.py": program, "text.py": f"def tokenize(x): return x.{case}().split()"})
    variables = {"PYTHONHASHSEED": str(seed), "PYTHONPATH": str(ROOT)}
    printed = subprocess.check_output(
        [sys.executable, "main.py"], cwd=folder, env={**os.environ, **variables}
    )
    return msgspec.json.decode(printed, type=list[StepPrints])


@pytest.mark.slow
def test_pickled_code_fingerprints_differ_across_processes_only_by_edits(tmp_path: Path) -> None:
    old = in_a_program(tmp_path / "old", PROGRAM, "lower", seed=1)
    edited = "\n\n" + PROGRAM.replace("sum(values)", "max(values)")
    new = in_a_program(tmp_path / "new", edited, "upper", seed=2)
    for before, after in zip(old, new, strict=True):
        assert after.maps[0].changes(before.maps[0]) == ["`tokenize` in text.py changed"]
        assert after.reduce.changes(before.reduce) == ["`Sum.reduce` in the main program changed"]


def changes(
    folder: Path, files: Mapping[str, str], old: str, new: str, /, **options: Any
) -> list[list[str]]:
    """Replace `old` by `new`, and return the fingerprint changes of each mapper and reducer."""

    def sides(files: Mapping[str, str]) -> list[CodePrint]:
        steps = source_fingerprints(folder, files, **options)
        return [side for step in steps for side in (*step.maps.values(), step.reduce)]

    before = sides(files)
    assert not any(side.never for side in before)
    after = sides({name: text.replace(old, new) for name, text in files.items()})
    return [side.changes(earlier) for side, earlier in zip(after, before, strict=True)]


STEPS = """
from mapreduce import Input, Job, Mapper, Reducer, Step
def mapper(text):
    class One(Mapper):
        def map(self, key, value): yield key, text
    return One
class Last(Reducer):
    def reduce(self, key, values): yield key, "reduced"
first = Step(mapper=mapper("first"), reducer="count", sort_key=lambda key: "sorted")
inputs = [first, Input("other", mapper=mapper("joined"))]
job = Job("job", steps=[first, Step(inputs=inputs, reducer=Last, do_hash=lambda key: 77)])
"""


@pytest.mark.max_cases(slow=4)
@pytest.mark.slow
@pytest.mark.parametrize(
    ("old", "new", "changed"),
    [
        ('"first"', '"1st"', [0]),
        ('"count"', '"list"', [0, 1]),  # Map tasks compute partial counts.
        ('"sorted"', '"ranked"', [0, 1]),
        ('"joined"', '"added"', [3]),
        ("77", "78", [2, 3]),
        ('"reduced"', '"folded"', [4]),
        ("Last", "Renamed", [4]),
        ('Job("job",', 'Job("job", priority=2, time_limit_s=9,', []),
    ],
)
def test_edit_changes_only_the_fingerprints_of_stages_that_run_the_code(
    tmp_path: Path, old: str, new: str, changed: list[int]
) -> None:
    found = changes(tmp_path, {"job.py": STEPS}, old, new)
    assert [index for index, side in enumerate(found) if side] == changed


@pytest.mark.slow
def test_hadoop_mapper_and_reducer_have_separate_fingerprints(tmp_path: Path) -> None:
    example = (ROOT / "examples/hadoop_wordcount.py").read_text()
    maps, reduce = changes(tmp_path, {"job.py": example}, "sum(", "max(")
    assert maps and reduce, "the reducer is the combiner too"
    alone = "\n".join(line for line in example.splitlines() if "set_combiner_class" not in line)
    maps, reduce = changes(tmp_path, {"job.py": alone}, "sum(", "max(")
    assert not maps and reduce


PLAIN = "from mapreduce import Mapper as MyMapper, Reducer as MyReducer\n"


@pytest.mark.slow
def test_fingerprint_includes_the_content_of_side_files(tmp_path: Path) -> None:
    files = {"job.py": PLAIN, "stop.txt": "the"}
    found = changes(tmp_path, files, "the", "and", files=["stop.txt"])
    assert found == [["the side file stop.txt changed"]] * 2


@pytest.mark.slow
def test_code_fingerprint_includes_input_items_only_if_they_are_functions(tmp_path: Path) -> None:
    source = """
        from mapreduce import Items, Job, Mapper, Reducer
        def score(): return 77
        job = Job("job", inputs=Items([1, 2, 88, score]), mapper=Mapper, reducer=Reducer)
    """
    files = {"job.py": source}
    assert changes(tmp_path, files, "77", "78") == [["`score` in job.py changed"], []]
    assert changes(tmp_path, files, "88", "89") == [[], []], "they are the input's version"


SCRIPTS = {
    "map.py": "#!/usr/bin/env python3\n# For fold.sh.\nimport words\nprint('mapped')",
    "words.py": "WORDS = 'listed'",
    "fold.sh": "#!/bin/sh\nour-tool folded",
    "bin/our-tool": "#!/bin/sh\necho installed",
}


@pytest.mark.max_cases(slow=2)
@pytest.mark.slow
@pytest.mark.parametrize(
    ("old", "maps", "reduce"),
    [
        ("mapped", ["the side file map.py changed"], []),
        ("For", [], []),
        ("/usr/bin/env python3", ["the side file map.py changed"], []),
        ("listed", ["the side file words.py changed"], ["the side file words.py changed"]),
        ("folded", [], ["the side file fold.sh changed"]),
        ("installed", [], ["the program our-tool changed"]),
    ],
)
def test_executables_fingerprint_includes_its_scripts_and_programs(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, old: str, maps: list[str], reduce: list[str]
) -> None:
    monkeypatch.setenv("PATH", str(tmp_path / "bin"), prepend=os.pathsep)
    options = {"mapper": "./map.py", "reducer": "./fold.sh", "files": ["words.py"]}
    found = changes(tmp_path, SCRIPTS, old, "edited", **options)
    assert [[one for one in side if "is gone" not in one] for side in found] == [maps, reduce]


BESIDE = {
    "tools/map.py": "#!/usr/bin/env python3\n# A remark.\nimport words\nHERE + '/rates.db'",
    "tools/words.py": "from lists import stop",
    "tools/lists/__init__.py": "",
    "tools/lists/stop.py": "import os\nWORDS = os.getenv('STOP_WORDS', 'listed')",
    "tools/lists/more": "stored",
    "tools/unused.py": "WORDS = 'spare'",
    "tools/rates.db": "",
}


@pytest.mark.max_cases(slow=1)
@pytest.mark.slow
@pytest.mark.parametrize("is_absolute", [False, True])
def test_scripts_fingerprint_includes_what_the_modules_beside_it_use(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_absolute: bool
) -> None:
    options = {"mapper": f"{tmp_path if is_absolute else '.'}/tools/map.py", "reducers": 0}
    for irrelevant in ("remark", "spare"):
        assert changes(tmp_path, BESIDE, irrelevant, "edited", **options)[0] == []
    found = changes(tmp_path, BESIDE, "listed", "edited", **options)
    assert found[0] == ["the module lists/stop.py changed"]
    found = changes(tmp_path, BESIDE, "stored", "edited", **options)
    assert found[0] == ["the file lists/more changed"]
    monkeypatch.setenv("STOP_WORDS", "the")
    [step] = source_fingerprints(tmp_path, BESIDE, **options)
    assert "the variable STOP_WORDS" in step.maps[0].ingredients
    assert {Path(path).name for path in step.maps[0].named} == {"rates.db"}


@pytest.mark.max_cases(slow=2)
@pytest.mark.slow
@pytest.mark.parametrize(
    ("command", "change"),
    [
        ("map.py", "the module lists/stop.py"),
        ("sh -c 'cd FOLDER/tools && python3 map.py'", "the module lists/stop.py"),
        ("sh -c 'TOP=FOLDER; python3 $TOP/tools/map.py'", "the module lists/stop.py"),
        ("sh -c 'python3 ~/tools/map.py'", "the module lists/stop.py"),
        ("sh -c 'python3 \"$HOME\"/tools/map.py'", "the module lists/stop.py"),
        ("python3 -u -m lists.stop", "the library lists"),
    ],
)
def test_commands_fingerprint_includes_a_script_however_the_command_finds_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, command: str, change: str
) -> None:
    write(tmp_path, BESIDE)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("PATH", str(tmp_path / "tools"), prepend=os.pathsep)
    monkeypatch.syspath_prepend(tmp_path / "tools")
    options = {"mapper": command.replace("FOLDER", str(tmp_path)), "reducers": 0}
    assert changes(tmp_path, BESIDE, "listed", "edited", **options)[0] == [f"{change} changed"]


def test_fingerprint_includes_a_command_and_the_task_variables_it_reads(tmp_path: Path) -> None:
    commands = ("cut -f 1", "printenv mapreduce_task_partition mapreduce_job_name")
    cut, printenv = (
        source_fingerprints(tmp_path, {}, mapper=one, reducer="cat")[0] for one in commands
    )
    assert "the mapper changed" in printenv.maps[0].changes(cut.maps[0])
    assert (cut.maps[0].sees_task, printenv.maps[0].sees_task) == (False, True)
    assert "the job's name is new" in printenv.maps[0].changes(cut.maps[0])


def test_commands_fingerprint_includes_its_locale_and_file_arguments(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    taken = []
    for name in ("C", "POSIX"):
        monkeypatch.setenv("LC_COLLATE", name)
        taken += source_fingerprints(
            tmp_path, {"stop": name}, mapper=f"grep -vf {tmp_path}/stop", reducers=0
        )
    expected = [f"the file {tmp_path}/stop changed", "the locale changed"]
    assert taken[1].maps[0].changes(taken[0].maps[0]) == expected


def test_mappers_fingerprint_includes_a_reducer_script_that_it_may_open(tmp_path: Path) -> None:
    source = """
        from mapreduce import Executable, Job, Mapper
        class Reads(Mapper):
            def setup(self): self.context.file("fold.sh")
        job = Job("job", mapper=Reads, reducer=Executable("./fold.sh"))
    """
    [maps, _] = changes(tmp_path, {**SCRIPTS, "job.py": source}, "folded", "edited")
    assert maps == ["the side file fold.sh changed"]


@pytest.mark.max_cases(quick=1)
@pytest.mark.parametrize(
    "source",
    [
        PLAIN + "print(end='' * 77)",
        "import decimal, mapreduce\ndef job():\n decimal.getcontext().Emax = 77\n"
        " return mapreduce.Job('job', mapper=mapreduce.Mapper)",
    ],
)
def test_fingerprint_includes_side_effects_of_a_job_file_without_task_code(
    tmp_path: Path, source: str
) -> None:
    with decimal.localcontext():
        [[change, *_], _] = changes(tmp_path, {"job.py": source}, "77", "78")
    assert change.startswith(("`print(", "`job` in job.py"))


def test_identity_mappers_fingerprint_depends_on_the_steps_other_mappers(tmp_path: Path) -> None:
    source = """
        from mapreduce import JOB_INPUTS, Input, Job, Mapper, Step
        class Other(Mapper): ...
        inputs = [JOB_INPUTS, Input("other", mapper=Mapper or Other)]
        job = Job("job", steps=[Step(inputs=inputs)])
    """
    [copying, *_] = changes(tmp_path, {"job.py": source}, "Mapper or ", "")
    assert copying


# Versions and settings ---------------------------------------------------------------------------

USES_A_LIBRARY = {"job.py": PLAIN + "class MyMapper(MyMapper):\n def setup(self): import stemming"}


def install(site: Path, name: str, version: str, *needs: str) -> None:
    lines = [f"Name: {name}", f"Version: {version}", *(f"Requires-Dist: {one}" for one in needs)]
    write(site, {f"{name}.py": "1 / 0", f"{name}.dist-info/METADATA": "\n".join(lines)})
    write(site, {f"{name}.dist-info/RECORD": f"{name}.py,sha256=first,5"})


@pytest.fixture
def site(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    folder = tmp_path / "site-packages"
    install(folder, "stemming", "1.0", "suffixes>=1", 'plots; extra == "all"')
    install(folder, "suffixes", "1.0")
    install(folder, "plots", "1.0")
    monkeypatch.syspath_prepend(folder)
    return folder


@pytest.mark.max_cases(slow=2)
@pytest.mark.slow
@pytest.mark.parametrize(("name", "counts"), [("stemming", 1), ("suffixes", 1), ("plots", 0)])
def test_fingerprint_includes_a_library_and_its_required_dependencies(
    site: Path, name: str, counts: int
) -> None:
    [old] = source_fingerprints(site.parent / "job", USES_A_LIBRARY)
    metadata = site / f"{name}.dist-info/METADATA"
    metadata.write_text(metadata.read_text().replace("1.0", "1.1"))
    [new] = source_fingerprints(site.parent / "job", USES_A_LIBRARY)
    assert new.maps[0].changes(old.maps[0]) == [f"the library {name} changed"] * counts
    assert new.reduce == old.reduce


@pytest.mark.slow
@pytest.mark.parametrize(
    ("source", "options"),
    [
        ("import click\ndo_hash = lambda key: click.unstyle(key)", {}),
        ("from click import unstyle as do_hash", {}),
        ("from zmq import zmq_version_info as do_hash", {}),
        ("", {"mapper": "./map.py", "reducers": 0}),
    ],
)
def test_fingerprint_includes_a_library_however_it_is_imported(
    tmp_path: Path, source: str, options: Mapping[str, Any]
) -> None:
    files = {"job.py": PLAIN + source} if source else {"map.py": "#!/bin/python\nimport click"}
    [step] = source_fingerprints(tmp_path, files, **options)
    assert {"the library click", "the library pyzmq"} & step.maps[0].ingredients.keys()


@pytest.mark.slow
def test_library_installed_from_a_url_is_fingerprinted_by_its_files(site: Path) -> None:
    write(site, {"stemming.dist-info/direct_url.json": json.dumps({"url": "file:///stemming"})})
    [old] = source_fingerprints(site.parent / "job", USES_A_LIBRARY)
    write(site, {"stemming.dist-info/RECORD": "stemming.py,sha256=second,5"})
    [new] = source_fingerprints(site.parent / "job", USES_A_LIBRARY)
    assert new.maps[0].changes(old.maps[0]) == ["the library stemming changed"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("place", "cause"), [("checkout", "stemming.py"), ("site-packages", "the library")]
)
def test_module_without_package_metadata_is_fingerprinted_by_its_code(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, place: str, cause: str
) -> None:
    monkeypatch.syspath_prepend(tmp_path / place)
    monkeypatch.setattr(sys, "dont_write_bytecode", True)
    job = USES_A_LIBRARY["job.py"] + "; stemming.N"
    files = {"job/job.py": job, f"{place}/stemming.py": "N = 77"}
    taken = []
    for number in ("77", "78"):
        write(tmp_path, {name: text.replace("77", number) for name, text in files.items()})
        taken.append(source_fingerprints(tmp_path / "job", {"job.py": job})[0].maps[0])
    [change] = taken[1].changes(taken[0])
    assert change.startswith(cause)


@pytest.fixture
def patch() -> Iterator[pytest.MonkeyPatch]:
    with pytest.MonkeyPatch.context() as patch:
        yield patch
    libraries._own_version.cache_clear()
    time.tzset()


@pytest.mark.slow
def test_fingerprint_includes_versions_time_zone_locale_and_decimal_context(
    tmp_path: Path, patch: pytest.MonkeyPatch
) -> None:
    def maps() -> CodePrint:
        libraries._own_version.cache_clear()
        return source_fingerprints(tmp_path, {"job.py": PLAIN})[0].maps[0]

    write(tmp_path, {"checkout/__init__.py": "", "checkout/tasks.py": "N = 1"})
    patch.setattr("dynamo.__file__", str(tmp_path / "checkout/__init__.py"))
    old = maps()
    write(tmp_path, {"checkout/tasks.py": "N = 2"})
    patch.setattr("platform.python_version", lambda: "3.99.0")
    patch.setattr("locale.getencoding", lambda: "latin-1")
    patch.setenv("TZ", "XYZ-7")
    with decimal.localcontext(prec=3):
        new = maps()
    names = ("the version of Python", "the version of dynamo-mapreduce")
    others = ("the time zone", "the locale", "the context of decimal")
    assert new.changes(old) == [f"{name} changed" for name in (*names, *others)]
    assert "the library pyarrow" in new.ingredients
    patch.setattr(of_python, "locales", lambda: defaultdict(lambda: "sv_SE"))
    assert "the locale changed" in maps().changes(new)


def test_code_digest_includes_the_exception_table() -> None:
    code = compile("try: one()\nexcept OSError: pass", "", "exec")
    other = code.replace(co_exceptiontable=b"")
    assert Digests(repr).of("", code) != Digests(repr).of("", other)


@pytest.mark.max_cases(slow=1)
@pytest.mark.slow
@pytest.mark.parametrize("source", ["do_hash = hash", "do_hash = lambda key: hash(key)"])
def test_fingerprint_includes_the_hash_seed_only_where_hash_is_called(
    tmp_path: Path, source: str
) -> None:
    [step] = source_fingerprints(tmp_path, {"job.py": PLAIN + source})
    assert step.maps[0].ingredients["the seed of hash()"] == str(hash("seed"))
    assert step.reduce.ingredients["the seed of hash()"] != str(hash("seed"))


@pytest.mark.slow
def test_fingerprint_depends_on_hash_randomization(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Inline runs can't share results with task processes, because their set order differs."""
    taken = []
    for is_random in (0, 1):
        flags = SimpleNamespace(flags=SimpleNamespace(hash_randomization=is_random, utf8_mode=0))
        monkeypatch.setattr(settings, "sys", flags)
        taken += source_fingerprints(tmp_path, {"job.py": PLAIN})
    assert taken[1].reduce.changes(taken[0].reduce) == ["the seed of hash() changed"]


def test_fingerprint_depends_on_utf8_mode_if_the_locale_has_another_encoding(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fingerprint(encoding, utf8_mode):
        flags = SimpleNamespace(hash_randomization=0, utf8_mode=utf8_mode)
        monkeypatch.setattr(of_python, "sys", SimpleNamespace(flags=flags, modules=sys.modules))
        monkeypatch.setattr("locale.getencoding", lambda: encoding)
        return source_fingerprints(tmp_path, {"job.py": PLAIN})[0].reduce

    assert fingerprint("UTF-8", 1).changes(fingerprint("UTF-8", 0)) == []
    assert fingerprint("ISO-8859-1", 1).changes(fingerprint("ISO-8859-1", 0)) == [
        f"{settings.LOCALE} changed"
    ]


def test_users_compiled_module_is_fingerprinted_by_its_bytes(tmp_path: Path) -> None:
    """A copy of a standard extension module stands in for the user's compiled module."""
    compiled = Path(pytest.importorskip("_bisect").__spec__.origin)
    if not compiled.is_file():
        pytest.skip("does not apply: this Python has the module built in")
    files = {
        "job.py": PLAIN + "from pack._bisect import bisect_left as do_hash",
        "pack/__init__.py": "",
    }
    write(tmp_path, files)
    taken = []
    for ending in (b"", b"rebuilt"):
        (tmp_path / "pack" / compiled.name).write_bytes(compiled.read_bytes() + ending)
        taken += source_fingerprints(tmp_path, files)
    assert "the compiled module pack._bisect changed" in taken[1].maps[0].changes(taken[0].maps[0])


def test_large_plain_values_are_not_digested_item_by_item(monkeypatch: pytest.MonkeyPatch) -> None:
    numpy = pytest.importorskip("numpy")
    table = {f"word {number}": (number, [0.5]) for number in range(10_000)}
    calls, add = [], Digests._add
    monkeypatch.setattr(Digests, "_add", lambda *both: calls.append(add(*both)))
    Digests(repr).of("", [table, set(table), numpy.ones(10_000), list(numpy.ones(1000))])
    assert len(calls) < 100
