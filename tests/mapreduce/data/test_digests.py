"""A verifier returns the bytes that were written, and no others."""

from unittest import mock

import pytest
from hypothesis import assume, given
from hypothesis import strategies as st

from mapreduce.data import digests
from mapreduce.errors import OutputChanged

pytestmark = pytest.mark.slow


def digests_of(writes):
    with mock.patch.object(digests, "BLOCK_BYTES", 5):
        hasher = digests.Hasher()
        for data in writes:
            hasher.add(data)
        return hasher.finish()


@given(st.lists(st.lists(st.binary())), st.lists(st.tuples(st.integers(0, 40), st.integers(0, 40))))
def test_verifier_returns_any_range_of_concatenated_files(files, ranges):
    content = b"".join(map(b"".join, files))
    verifier = digests.Verifier("file", b"".join(map(digests_of, files)))
    assert b"".join(verifier.whole([content])) == content
    for start, stop in ranges:
        blocks = verifier.between(lambda a, b: iter([content[a:b]]), start, stop)
        assert b"".join(blocks) == content[start:stop]


@given(st.binary(), st.binary(), st.binary())
def test_verifier_raises_before_returning_a_changed_byte(same, written, found):
    assume(written != found)
    returned = []
    with pytest.raises(OutputChanged):
        returned.extend(digests.Verifier("file", digests_of([same, written])).whole([same, found]))
    assert (same + written).startswith(b"".join(returned))
