"""A test set contains no training rows: `split(key=...)`, and the refusal of random numbers."""

import contextlib
import datetime
import hashlib
import random
import tempfile
import uuid
import zoneinfo
from decimal import Decimal

import numpy
import pandas
import pyarrow
import pyarrow.parquet
import pytest

from mapreduce import Dataset
from mapreduce.dataset.base.draws import Draws
from mapreduce.errors import JobError

pytestmark = pytest.mark.slow

INLINE = {"runner": "inline"}
FRACTIONS = [0.6, 0.3, 0.1]
VISITS = [{"user": f"user {n % 100}", "page": n} for n in range(300)]


def visits(per_task=300):
    return Dataset.from_items(VISITS, per_task=per_task)


def users_in(parts):
    return [{row["user"] for row in part.collect(**INLINE)} for part in parts]


def expected_users(seed):
    """Compute the parts from the definition of the hash, which no release may change."""
    salt = f"split by key {seed} (0.0, 0.6, 0.9, 1.0)"
    seeded = hashlib.blake2b(salt.encode(), digest_size=6)
    parts = [set(), set(), set()]
    for row in VISITS:
        hashed = seeded.copy()
        hashed.update(row["user"].encode())
        number = int.from_bytes(hashed.digest()) / 2**48
        parts[(number >= 0.6) + (number >= 0.9)].add(row["user"])
    return parts


@pytest.mark.max_cases(slow=2)
@pytest.mark.parametrize("key", ["user", ["user"], lambda row: row["user"]])
def test_part_depends_only_on_key_seed_and_fractions(key):
    assert users_in(visits().split(FRACTIONS, key=key)) == expected_users(0)
    changed = visits(100).filter(lambda row: True).map(lambda row: {**row, "page": 0})
    parts = changed.split([1 - 0.4, 1 - 0.7, 0.1], key=key, seed=numpy.int64(7))
    assert users_in(parts) == expected_users(7)


def test_numbers_of_other_types_give_the_same_parts_and_shards():
    parts = visits().split(numpy.array(FRACTIONS), key="user", seed=7.0)
    assert users_in(parts) == expected_users(7)

    def batches(rank, count, seed):
        options = {"shard": (rank, count), "shuffle_seed": seed, "runner": "inline"}
        return list(Dataset.range(20).iter_batches(4, **options))

    assert batches(numpy.int64(1), 2.0, numpy.float32(4)) == batches(1, 2, 4)


def test_numbers_of_keys_never_change():
    keys = [7, -2.5, None, b"a", ("a", 1), datetime.date(2024, 5, 6), datetime.datetime(2024, 5, 6)]
    drawn = [round(Draws("salt", "").of_key(key), 6) for key in keys]
    assert drawn == [0.952105, 0.257853, 0.150577, 0.094605, 0.269207, 0.544604, 0.730358]
    moment = datetime.datetime(2024, 5, 6, tzinfo=datetime.UTC)
    keys = ["é", 2**70, Decimal("0.1"), uuid.UUID(int=1), datetime.timedelta(1), moment]
    drawn = [round(Draws("salt", "").of_key(key), 6) for key in keys]
    assert drawn == [0.156167, 0.307844, 0.629175, 0.703897, 0.856178, 0.104153]


@pytest.mark.parametrize(
    ("key", "expected"),
    [
        ("value", [[2, 3, 7, 8, 9, 10, 11], [0, 4, 5, 6], [1]]),
        (None, [[1, 4, 6, 7, 8, 11], [2, 3, 5, 9], [0, 10]]),
    ],
)
def test_parts_never_change(key, expected):
    parts = Dataset.range(12, per_task=12).split(FRACTIONS, key=key)
    assert [part.collect(**INLINE) for part in parts] == expected


def test_keys_that_are_equal_in_group_by_share_a_part():
    def spellings(n):
        moment = datetime.datetime(2024, 1, 1 + n, tzinfo=datetime.UTC)
        tokyo = moment.astimezone(zoneinfo.ZoneInfo("Asia/Tokyo"))
        yield n, moment
        yield float(n), tokyo
        yield Decimal(f"{n}.00"), pandas.Timestamp(tokyo)
        yield numpy.int8(n), moment

    rows = Dataset.range(30, per_task=30).flat_map(spellings)
    part, _ = rows.split([0.5, 0.5], key=["key", "value"])
    assert {len(group) for _, group in part.group_by(tuple).collect(**INLINE)} == {4}


def test_key_column_is_read_although_no_later_operation_uses_it(tmp_path):
    pyarrow.parquet.write_table(pyarrow.Table.from_pylist(VISITS), tmp_path / "visits.parquet")
    parts = Dataset.read(tmp_path / "visits.parquet").split(FRACTIONS, key="user")
    assert [part.count(**INLINE) for part in parts] == [3 * len(u) for u in expected_users(0)]


def test_same_split_of_a_part_is_refused():
    train, _ = visits().split([0.5, 0.5], key="user")
    for earlier in train, train.map(dict).persist(**INLINE).persist(**INLINE):
        with pytest.raises(JobError, match="pass another seed than 0"):
            earlier.split([0.5, 0.5], key="user")
    assert all(users_in(train.split([0.5, 0.5], key="user", seed=1)))
    assert all(users_in(train.split([0.6, 0.4], key="user")))


@pytest.mark.parametrize(
    ("key", "message"),
    [("usr", "no field 'usr'"), (lambda row: float("nan"), "nan can't"), (list, "not hashable")],
)
def test_invalid_key_fails_the_job(key, message):
    with pytest.raises((JobError, TypeError), match=message):
        visits().split(FRACTIONS, key=key)[0].count(**INLINE)


GENERATOR = numpy.random.default_rng(1)


def noisy(item):
    return item, random.random()


async def noisy_async(item):
    return noisy(item)


def numbers():
    return Dataset.range(300, per_task=300)


def seeded_by(number):
    return random.Random(number).random() + numpy.random.default_rng(number).random()


def with_temporary_name(number):
    with tempfile.NamedTemporaryFile():
        return number


def first_part(dataset):
    return dataset.split([0.5, 0.5])[0]


DRAWS_BEFORE = {
    "random": lambda: first_part(numbers().map(noisy)),
    "numpy": lambda: first_part(numbers().filter(lambda n: numpy.random.random() < 0.9)),
    "own generator": lambda: first_part(numbers().map(lambda n: GENERATOR.random())),
    "unseeded numpy": lambda: first_part(
        numbers().map(lambda n: numpy.random.default_rng().random())
    ),
    "unseeded random": lambda: first_part(numbers().map(lambda n: random.Random().random())),
    "uuid": lambda: first_part(numbers().map(lambda n: str(uuid.uuid4()))).map(str),
    "one item": lambda: first_part(numbers().map(lambda n: noisy(n) if n == 234 else n)),
    "second function": lambda: first_part(numbers().filter(seeded_by).map(noisy)),
    "async": lambda: first_part(numbers().map(noisy_async)),
    "also after": lambda: first_part(numbers().map(noisy)).map(noisy),
    "earlier step": lambda: first_part(numbers().map(noisy, per_task=200).sort()),
    "small side": lambda: first_part(
        numbers().map(lambda n: (n, n)).join(numbers().map(noisy), broadcast=True)
    ),
    "key": lambda: numbers().map(noisy).split([0.5, 0.5], key="value")[0],
}
NO_DRAWS_BEFORE = {
    "persisted": lambda: first_part(numbers().map(noisy).persist(**INLINE)),
    "seeded by the item": lambda: first_part(numbers().map(seeded_by)),
    "RandomState": lambda: first_part(numbers().map(lambda n: numpy.random.RandomState(n).rand())),
    "a library's names": lambda: first_part(numbers().map(with_temporary_name)),
    "uuid after": lambda: first_part(numbers().map(str)).map(lambda n: str(uuid.uuid4())),
    "after": lambda: first_part(numbers().map(str)).map(noisy),
    "async after": lambda: first_part(numbers().map(str)).map(noisy_async),
    "later step": lambda: first_part(numbers().map(str)).sort().map(noisy),
    "combiner": lambda: first_part(numbers().map(lambda n: (0, n))).reduce_by_key(
        lambda a, b: random.choice([a, b])
    ),
    "other branch": lambda: first_part(numbers().map(str)).union(numbers().map(noisy)),
    "shuffle": lambda: first_part(numbers().map(str).sample(0.9).shuffle()),
}


@pytest.mark.max_cases(slow=7)
@pytest.mark.parametrize("name", [*DRAWS_BEFORE, *NO_DRAWS_BEFORE])
def test_only_numbers_that_are_drawn_before_a_split_fail_the_job(name):
    refused = pytest.raises(JobError, match=r"persist\(\)\.split")
    with refused if name in DRAWS_BEFORE else contextlib.nullcontext():
        assert (DRAWS_BEFORE | NO_DRAWS_BEFORE)[name]().count(**INLINE)


@pytest.mark.long
def test_appending_a_split_keeps_earlier_steps_reusable(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    calls = tmp_path / "calls"
    slow = numbers().map(lambda n: calls.touch() or n, per_task=300)
    slow.filter(bool).write(tmp_path / "all", reuse=True, **INLINE)
    calls.unlink()
    first_part(slow).write(tmp_path / "part", reuse=True, **INLINE)
    assert not calls.exists()
