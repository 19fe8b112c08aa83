"""Tests for parsing sizes such as "4G" in cluster.ini and in jobs."""

import pytest

from dynamo import sizes
from dynamo.config import keys
from mapreduce import Step


@pytest.mark.parametrize(
    ("text", "size_bytes"),
    [
        ("4G", 4 << 30),
        ("4g", 4 << 30),
        ("4 Gi", 4 << 30),
        ("1.5GiB", 3 << 29),
        ("4 GB", 4 * 10**9),
        ("512M", 512 << 20),
        ("2048K", 2 << 20),
        ("1P", 1 << 50),
        ("4000000000", 4 * 10**9),
    ],
)
def test_config_and_step_parse_memory_sizes_identically(text, size_bytes):
    assert keys.size(text) == Step(memory=text).memory == size_bytes


def test_node_capacity_units_stay_compatible_with_stored_rings():
    texts = ["500G", "500 GB", "2 TiB", "1M", "2", "0.5"]
    assert list(map(keys.capacity, texts)) == [5e11, 5e11, 2 << 40, 1e6, 2, 0.5]
    for text in ["0", "0 GB", "5000000", "0.5 MB", "1e3", "-1", ""]:
        with pytest.raises(ValueError, match="expected a size"):
            keys.capacity(text)


@pytest.mark.parametrize("text", ["", "G", "-1G", "4X", "4 G B", "1,5G", "nan", "9" * 400])
def test_malformed_size_is_rejected(text):
    with pytest.raises(ValueError, match="is not a size"):
        sizes.parse(text)
