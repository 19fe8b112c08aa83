"""CSV gives the same records and batches whether its lines are split or fully parsed."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from mapreduce.data import formats
from mapreduce.data.formats.delimited import comma_separated
from mapreduce.data.slices import Slice
from mapreduce.errors import BadRecord
from tests.mapreduce.data.formats.reads import BytesReader

pytestmark = pytest.mark.slow

ODD = ["", " ", "a", "a,b,c", '"x\ny",z', '"x\n1,2\n3,4\ny",z', "a\rb,c", " a,\\", "\0,\u2028", '"']
LINES = st.tuples(
    st.sampled_from(["1,2", "é,", ","] * 10 + ODD),
    st.sampled_from(["\n", "\r\n"] * 9 + ["\r\r\n", ""]),
)
OPTIONS = ["header=yes", "header=no", "pairs=yes", "trim=yes", "escapes=yes", "quotes=no"]


def batches(option, content):
    part = Slice("table.csv", 0, len(content), starts_record=True)
    try:
        found = formats.reading(f"csv:{option}").read(part, BytesReader(content))
        return [(list(batch.pairs), batch.current()) for batch in found]
    except BadRecord as error:
        return str(error)


@pytest.mark.max_cases(slow=2)
@pytest.mark.parametrize("option", OPTIONS)
@given(lines=st.lists(LINES.map("".join), max_size=12))
def test_csv_fast_path_gives_the_same_batches_as_the_csv_module(option, lines):
    content = "".join(["a,b\n", *lines]).encode()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(comma_separated, "BATCH_ROWS", 2)
        found = batches(option, content)
        patch.setattr(comma_separated, "plain_rows", lambda *_: None)
        assert found == batches(option, content)
