"""An archive is read in the same way whether or not its URL ends with its file name."""

import gzip
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from mapreduce import Dataset
from tests.mapreduce.data.inputs.places import WithRanges, served

pytestmark = pytest.mark.slow

MEMBERS = ["town=Oslo/order #1.csv", "town=Rome/order.csv"]
ROWS = [{"price": 3, "town": "Oslo"}, {"price": 3, "town": "Rome"}]


@pytest.fixture(scope="module")
def address(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    content = tmp_path_factory.mktemp("content")
    for name in MEMBERS:
        (content / name).parent.mkdir()
        (content / name).write_text("price\n3\n")
    site = tmp_path_factory.mktemp("site")
    shutil.make_archive(str(site / "orders"), "zip", content)
    Path(shutil.make_archive(str(site / "orders"), "gztar", content)).rename(site / "orders.tgz")
    shutil.make_archive(str(site / "outer"), "zip", site, "orders.tgz")
    (site / "large.csv.gz").write_bytes(gzip.compress(b"town\n" + b"Oslo\n" * (3 << 20)))
    with served(WithRanges, site) as url:
        yield url


@pytest.mark.max_cases(slow=2)
@pytest.mark.parametrize(
    "url",
    [
        "{}/orders.zip",
        "{}/orders.zip?download=1",
        "{}/orders.tgz?signature=a/b=",
        "{}/outer.zip?download=1",
        "zip://orders.tgz::{}/outer.zip",
    ],
)
def test_archive_members_keep_their_formats_and_partition_columns(address: str, url: str) -> None:
    orders = Dataset.read(url.format(address), infer_types=True)
    assert orders.sort("town").collect(runner="inline") == ROWS


def test_member_path_begins_with_the_url_and_ends_with_the_name(address: str) -> None:
    url = f"{address}/orders.zip?year=2024"
    files = dict(Dataset.read(url, format="whole").collect(runner="inline"))
    assert sorted(files) == [f"{url}#!/{name}" for name in MEMBERS]


def test_join_estimates_the_size_of_a_gzip_url_despite_a_query_string(address: str) -> None:
    def small_sides(url: str) -> Any:
        return Dataset.read().join(Dataset.read(url), on="town").small_sides()

    url = f"{address}/large.csv.gz"
    assert small_sides(f"{url}?download=1") == small_sides(url)
