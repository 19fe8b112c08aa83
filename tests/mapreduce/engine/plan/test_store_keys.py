"""Tests of the store keys under which jobs keep their data."""

import pytest

from dynamo.errors import RequestError
from dynamo.store import check_key
from dynamo.values.ring import routing_part
from mapreduce.engine.plan import store_keys
from mapreduce.engine.shuffle.pieces import Piece


def test_all_piece_keys_of_a_reducer_are_routed_to_the_same_nodes() -> None:
    pieces = [Piece(7, 2, 3, 1, 2, 10, 100), Piece(8, 1, 3, 0, 1, 10, 100)]
    keys = [key for piece in pieces for key in store_keys.block_keys("wc.1", piece)]
    assert len(set(keys)) == 3
    assert {routing_part(key) for key in keys} == {routing_part(store_keys.reducer_key("wc.1", 3))}
    assert routing_part(store_keys.reducer_key("wc.1", 2)) != routing_part(
        store_keys.reducer_key("wc.1", 3)
    )
    assert all(key.startswith(store_keys.pieces("wc")) for key in keys)


def test_job_key_prefix_does_not_match_a_job_with_a_longer_name() -> None:
    assert not store_keys.code("wc2").startswith(store_keys.of_job("wc"))
    assert not store_keys.reducer_key("wc2.1", 0).startswith(store_keys.pieces("wc"))


def test_longest_job_name_fits_into_a_store_key() -> None:
    name = "n" * 100
    store_keys.check_job_name(name)
    check_key(store_keys.block(name, 99999, 99999, 99, 99, 99999))


@pytest.mark.parametrize("name", ["", "a b", "-a", "a/b", "a:b", "{a}", "é", "n" * 101, "a\n"])
def test_invalid_job_name_is_refused(name: str) -> None:
    with pytest.raises(RequestError, match="is not a valid job name"):
        store_keys.check_job_name(name)
