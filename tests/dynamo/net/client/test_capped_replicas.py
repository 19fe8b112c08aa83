"""Tests for calls that request more replicas than the cluster keeps."""

import pytest


@pytest.mark.slow
def test_excessive_replica_count_is_capped_with_one_warning(client, caplog):
    client.put("cart", b"pen", n=3, w=3)
    assert "capped" not in caplog.text
    client.put("cart", b"book", n=5, w=5)
    assert client.get("cart", n=5, r=5).value == b"book"
    assert list(client.list("cart", n=5, r=5)) == ["cart"]
    assert caplog.text.count("n, r and w are capped at 3") == 1
