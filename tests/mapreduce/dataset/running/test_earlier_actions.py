"""Two actions on one dataset see the same random numbers, or the second action fails."""

import random
import uuid
from pathlib import Path
from random import uniform

import pytest

from mapreduce import Dataset
from mapreduce.data.formats.delimited import comma_separated
from mapreduce.errors import JobError, JobFailed

COUNT = 60
REFUSAL = r"map\(with_number\) draws random numbers.* earlier action.*persist"
INLINE = {"runner": "inline"}


@pytest.fixture(autouse=True)
def in_own_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def with_number(row):
    return row | {"x": random.random()}


def rows():
    return Dataset.from_items([{"n": n} for n in range(COUNT)], per_task=20)


def csv_rows(count=COUNT):
    Path("rows.csv").write_text("n\n" + "".join(f"{n}\n" for n in range(count)))
    return Dataset.read("rows.csv")


def labels():
    return Dataset.range(COUNT).map(lambda n: {"n": n, "label": n % 2})


def numbers(dataset):
    return {row["n"]: row["x"] for row in dataset.collect(**INLINE) if "x" in row}


SOURCES = {
    "items": rows,
    "file": csv_rows,
    "sorted": lambda: rows().sort("n"),
    "numbered": lambda: rows().zip_with_index().map(lambda pair: pair[0]),
    "function": lambda: rows().map(dict),
    "lambda": lambda: rows().map(lambda row: row),
    "persisted": lambda: rows().persist(**INLINE),
}
KEEPING = {
    "filter": lambda noisy, source: noisy.filter(bool),
    "sort": lambda noisy, source: noisy.sort("x"),
    "small right side": lambda noisy, source: noisy.join(labels(), on="n", broadcast=True),
    "small left side": lambda noisy, source: labels().join(noisy, on="n", broadcast=True),
    "shuffled side": lambda noisy, source: noisy.join(labels().distinct(), on="n", broadcast=True),
}
CHANGING = {
    "union": lambda noisy, source: labels().union(noisy),
    "large sides": lambda noisy, source: noisy.join(labels(), on="n", broadcast=False),
    "own source": lambda noisy, source: noisy.join(source, on="n"),
    "persisted side": lambda noisy, source: noisy.join(labels().persist(**INLINE), on="n"),
    "batches": lambda noisy, source: noisy.map_batches(list, size=7),
    "per_task": lambda noisy, source: noisy.map(dict, per_task=7),
}


@pytest.mark.max_cases(slow=7)
@pytest.mark.slow
@pytest.mark.parametrize("source_name", SOURCES)
@pytest.mark.parametrize("name", KEEPING)
def test_later_operation_keeps_the_numbers(name, source_name):
    source = SOURCES[source_name]()
    noisy = source.map(with_number)
    assert numbers(KEEPING[name](noisy, source)) == numbers(noisy)


@pytest.mark.max_cases(slow=12)
@pytest.mark.slow
@pytest.mark.parametrize("source_name", SOURCES)
@pytest.mark.parametrize("name", CHANGING)
@pytest.mark.parametrize("order", [1, -1])
def test_second_action_has_the_same_numbers_or_fails(order, name, source_name):
    source = SOURCES[source_name]()
    noisy = source.map(with_number)
    first, second = [noisy, CHANGING[name](noisy, source)][::order]
    expected = numbers(first)
    try:
        result = numbers(second)
    except JobError as error:
        result = str(error)
    assert result == expected or "earlier action" in result


@pytest.mark.slow
def test_refused_action_writes_nothing_and_persist_is_the_remedy():
    noisy = rows().map(with_number)
    noisy.filter(lambda row: row["x"] < 0.5).union(labels()).write("low", **INLINE)
    for _ in range(2):
        with pytest.raises(JobError, match=REFUSAL):
            noisy.filter(lambda row: row["x"] >= 0.5).write("high", **INLINE)
    assert not list(Path().glob("high/*"))

    stored = noisy.persist(**INLINE)
    assert numbers(stored.union(labels())) == numbers(stored)


@pytest.mark.slow
def test_persisting_a_new_part_is_refused():
    noisy = rows().map(with_number)
    numbers(noisy.union(labels()))
    with pytest.raises(JobError, match=REFUSAL):
        noisy.filter(bool).persist(**INLINE)


@pytest.mark.slow
def test_written_csv_is_refused_only_if_other_actions_split_it(monkeypatch):
    small = csv_rows().map(with_number)
    small.write("small", format="jsonlines", **INLINE)
    assert numbers(small) == numbers(Dataset.read("small"))

    monkeypatch.setattr(comma_separated, "LARGE_BYTES", 100)
    large = csv_rows().map(with_number)
    large.write("large", format="jsonlines", **INLINE)
    with pytest.raises(JobError, match=REFUSAL):
        numbers(large)


@pytest.mark.slow
def test_previews_and_summaries_are_not_compared():
    noisy = rows().map(with_number)
    assert len(noisy.take(3, **INLINE)) == 3
    assert noisy.count(**INLINE) == COUNT
    assert 0 < noisy.mean("x", **INLINE) < 1
    assert "x" in noisy.reduce(lambda first, second: first, **INLINE)
    assert len(numbers(noisy.union(labels()))) == COUNT


@pytest.mark.slow
def test_other_params_ask_for_other_numbers():
    noisy = rows().map(with_number)
    numbers(noisy)
    assert len(noisy.union(noisy.select("n")).collect(params={"run": 2}, **INLINE)) == 2 * COUNT


@pytest.mark.slow
def test_action_may_be_repeated_on_a_changed_file():
    noisy = csv_rows().map(with_number)
    numbers(noisy.filter(bool))
    csv_rows(COUNT + 1)
    assert len(numbers(noisy.filter(bool))) == COUNT + 1


@pytest.mark.slow
def test_only_the_recomputed_functions_must_not_draw():
    plain = rows().map(lambda row: row | {"scratch": len(uuid.uuid4().hex)})
    plain.collect(**INLINE)
    assert len(numbers(plain.map(with_number).union(labels()))) == COUNT


@pytest.mark.slow
def test_new_dataset_may_call_a_recomputed_function_after_it_draws():
    plain = rows().map(dict)
    plain.collect(**INLINE)
    assert len(numbers(plain.union(rows().map(with_number).map(dict)))) == COUNT


def with_rare_number(row):
    return with_number(row) if row["n"] == 17 else row


async def with_number_async(row):
    return with_number(row)


@pytest.mark.slow
@pytest.mark.parametrize("function", [with_rare_number, with_number_async])
def test_rare_and_async_draws_are_refused_before_another_function(function):
    noisy = rows().map(function)
    numbers(noisy)
    with pytest.raises(JobError, match="earlier action"):
        numbers(noisy.filter(lambda row: row).join(labels().persist(**INLINE), on="n"))


@pytest.mark.slow
def test_random_sort_key_is_refused():
    shuffled = rows().sort(lambda row: random.random())
    shuffled.collect(**INLINE)
    with pytest.raises(JobError, match=r"sort\(lambda\) draws random numbers"):
        shuffled.join(labels().persist(**INLINE), on="n").collect(**INLINE)


@pytest.mark.slow
def test_function_that_could_draw_is_not_blamed_for_a_later_function():
    quiet = rows().map(lambda row: with_number(row) if row["n"] < 0 else row)
    numbers(quiet)
    assert len(numbers(quiet.map(with_number).union(labels()))) == COUNT


@pytest.mark.slow
@pytest.mark.parametrize(
    "drawing",
    [lambda rows: rows.map(with_number_async), lambda rows: rows.sort(lambda _: random.random())],
    ids=["async", "key"],
)
def test_function_that_could_draw_is_not_blamed_for_one_that_shares_its_generator(drawing):
    quiet = rows().map(lambda row: with_number(row) if row["n"] < 0 else row)
    assert sum(len(drawing(part).collect(**INLINE)) for part in quiet.split([0.5, 0.5])) == COUNT


@pytest.mark.slow
def test_action_may_ask_for_other_splits():
    noisy = csv_rows().map(with_number)
    numbers(noisy)
    assert len(noisy.collect(split_bytes=100, **INLINE)) == COUNT


@pytest.mark.slow
def test_second_part_is_refused_after_the_program_has_used_the_generator():
    generator = random.Random(1)
    noisy = rows().map(lambda row: row | {"x": generator.random()})
    low = numbers(noisy.filter(lambda row: row["x"] < 0.5))
    high = numbers(noisy.filter(lambda row: row["x"] >= 0.5))
    assert sorted([*low, *high]) == list(range(COUNT))

    generator.random()
    with pytest.raises(JobError, match="earlier action"):
        numbers(noisy.filter(lambda row: row["x"] >= 0.5))


@pytest.mark.slow
def test_whole_dataset_is_refused_after_a_part_if_the_program_has_used_the_generator():
    generator = random.Random(1)
    noisy = rows().map(lambda row: row | {"x": generator.random()})
    numbers(noisy.filter(bool))
    generator.random()
    with pytest.raises(JobError, match="earlier action"):
        numbers(noisy)


def with_uniform_number(row):
    return row | {"x": uniform(0, 1)}


@pytest.mark.max_cases(slow=0)
@pytest.mark.parametrize("runner", ["inline", pytest.param("local", marks=pytest.mark.slow)])
def test_program_may_use_the_random_module_from_which_a_module_imports_a_function(runner):
    noisy = rows().map(with_uniform_number)
    first = noisy.collect(runner=runner, processes=1)
    random.random()
    assert noisy.filter(bool).collect(runner=runner, processes=1) == first


@pytest.mark.slow
def test_function_imported_from_random_keeps_its_numbers_if_the_program_draws_too():
    noisy = rows().map(lambda row: row | {"x": uniform(0, 1)})
    first = noisy.collect(processes=1)
    random.random()
    assert noisy.filter(bool).collect(processes=1) == first


@pytest.mark.slow
def test_program_may_reseed_its_generator_and_repeat_an_action():
    generator = random.Random(1)
    noisy = rows().map(lambda row: row | {"x": generator.random()})
    first = numbers(noisy)
    generator.seed(2)
    assert numbers(noisy) != first


@pytest.mark.slow
def test_loop_may_apply_one_function_again():
    state = rows()
    for _ in range(3):
        state = state.map(with_number).sort("n")
        assert len(numbers(state)) == COUNT


@pytest.mark.slow
def test_equal_sides_of_a_join_draw_other_numbers():
    left, right = (rows().map(with_number).map(lambda row: (row["n"], row["x"])) for _ in range(2))
    assert all(x != y for _, (x, y) in left.join(right).collect(**INLINE))


@pytest.mark.long
def test_task_processes_refuse_without_further_attempts():
    noisy = rows().map(with_number)
    noisy.collect()
    with pytest.raises(JobFailed, match=REFUSAL) as failure:
        noisy.union(labels()).collect()
    assert "4 attempts" not in str(failure.value)
    assert "Traceback" not in str(failure.value)
