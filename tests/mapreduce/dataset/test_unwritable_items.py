"""An item that can't be written fails its job without repeating any call."""

import pytest

from mapreduce import Dataset
from mapreduce.errors import JobFailed

pytestmark = pytest.mark.slow


def answers(bill, last):
    def ask(number):
        with bill.open("a") as file:
            file.write(".")
        return last if number == 9 else {"score": 0.5}

    return Dataset.from_items(range(10), per_task=10).map(ask)


@pytest.mark.parametrize(
    ("name", "last"),
    [
        ("out.parquet", {"score": "unknown"}),
        pytest.param("out.csv", {"score": 1, "unknown": 2}, marks=pytest.mark.long),
        pytest.param("out.jsonl", {"unknown": object()}, marks=pytest.mark.long),
    ],
)
def test_unwritable_item_is_shown_after_one_call_for_each_item(name, last, tmp_path):
    with pytest.raises(JobFailed, match="unknown"):
        answers(tmp_path / "bill", last).write(tmp_path / name)
    assert (tmp_path / "bill").read_text() == "." * 10


@pytest.mark.long
def test_unwritable_item_can_still_be_skipped(tmp_path):
    rows = answers(tmp_path / "bill", {"score": object()})
    assert len(rows.write(tmp_path / "out.jsonl", skip_bad_records=1)) == 9
