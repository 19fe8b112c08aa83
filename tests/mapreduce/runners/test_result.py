"""A job's result behaves like a list of pairs, for example in a notebook."""

import sys

import pytest

from mapreduce import Job, Mapper
from mapreduce.errors import JobError
from mapreduce.runners.result import RunResult


class Numbers(Mapper):
    def map(self, key, value):
        yield int(value), value


@pytest.fixture(scope="module")
def result(tmp_path_factory: pytest.TempPathFactory) -> RunResult:
    numbers = tmp_path_factory.mktemp("in") / "numbers.txt"
    numbers.write_text("".join(f"{number}\n" for number in range(1200)))
    return Job("numbers", mapper=Numbers).run(numbers, runner="inline")


def test_result_supports_len_indexing_and_slicing(result):
    pairs = list(result)
    assert len(result) == len(pairs) == 1200
    assert (result[0], result[-1]) == (pairs[0], pairs[-1])
    for chosen in (slice(3), slice(-2, None), slice(None, None, -500), slice(5, 5), slice(9, 2)):
        assert result[chosen] == pairs[chosen]
    with pytest.raises(IndexError):
        result[1200]


def test_result_repr_shows_the_first_pairs(result):
    title, *rows = repr(result).splitlines()
    assert title.startswith("<RunResult numbers succeeded in ")
    assert rows == [*map(repr, result[:10]), "and 1,190 more"]


def test_result_repr_works_after_the_output_is_deleted(result):
    def gone(part: str) -> list[bytes]:
        raise FileNotFoundError(part)

    lost = RunResult("/out", "pickle", result.summary, ["part-00000"], gone)
    assert repr(lost) == "<RunResult numbers succeeded in /out>"
    assert lost  # a result is truthy if its job succeeded


def test_result_converts_to_a_pandas_data_frame(result):
    pytest.importorskip("pandas")
    frame = result.to_pandas()
    assert list(frame.columns) == ["key", "value"]
    assert list(frame.itertuples(index=False, name=None)) == list(result)


def test_to_pandas_says_how_to_install_missing_pandas(result, monkeypatch):
    monkeypatch.setitem(sys.modules, "pandas", None)
    with pytest.raises(JobError, match="pip install pandas"):
        result.to_pandas()


@pytest.mark.slow
def test_result_reads_its_own_files_after_a_change_of_directory(tmp_path, monkeypatch):
    results = []
    for number in "12":
        (tmp_path / number).mkdir()
        (tmp_path / number / "in").write_text(number)
        monkeypatch.chdir(tmp_path / number)
        results.append(Job("numbers", mapper=Numbers).run("in", output="out", runner="inline"))
    assert [list(result) for result in results] == [[("1", "1")], [("2", "2")]]
