"""`mapreduce output --merged`: which outputs can be merged, and in which order."""

from pathlib import Path
from typing import Any

import msgspec
import pytest

from dynamo.cli.jobs.output import _merged, check_mergeable
from dynamo.errors import RequestError
from mapreduce.data import formats
from mapreduce.data.outputs.folder import FolderOutput
from mapreduce.engine.plan.specs import StepSpec
from mapreduce.runners.output_decoder import OutputDecoder
from tests.mapreduce.specs import job_spec

REFUSED: dict[str, tuple[dict[str, Any], dict[str, Any], str]] = {
    "no reducers": ({"reducers": 0}, {}, "has no reducers, so its output is not sorted"),
    "an order of its own": (
        {"sort_key": "length"},
        {},
        "its own `sort_key`, length",
    ),
    "groups of its own": ({"group_key": "of"}, {}, "its own `group_key`, of, which this command"),
    "parts in one file": ({}, {"merged": True}, "already concatenated the files"),
    "keys left out": ({}, {"output_format": "text:keys=no"}, "text:keys=no, has no keys"),
}
MERGEABLE: dict[str, tuple[dict[str, Any], dict[str, Any]]] = {
    "reducers": ({}, {}),
    "descending": ({"descending": True}, {"output_format": "jsonlines:compress=gzip"}),
    "total order": ({"sort_key": "length", "total_order": True}, {"merged": True}),
    "one reducer": ({"sort_key": "length", "reducers": 1}, {}),
}


@pytest.mark.parametrize(("step", "job", "message"), REFUSED.values(), ids=REFUSED.keys())
def test_merge_is_refused_if_the_output_order_is_unknown(
    step: dict[str, Any], job: dict[str, Any], message: str
) -> None:
    spec = msgspec.structs.replace(job_spec(**job), steps=(StepSpec(**{"reducers": 2, **step}),))
    with pytest.raises(RequestError, match=message):
        check_mergeable(spec)


@pytest.mark.parametrize(("step", "job"), MERGEABLE.values(), ids=MERGEABLE.keys())
def test_merge_is_allowed_if_the_output_order_is_known(
    step: dict[str, Any], job: dict[str, Any]
) -> None:
    spec = msgspec.structs.replace(job_spec(**job), steps=(StepSpec(**{"reducers": 2, **step}),))
    check_mergeable(spec)


@pytest.mark.parametrize(
    ("output_format", "first"),
    [("text:separator=comma:key_fields=2:none=-", b"-"), ("tsv:key_fields=2", b"None")],
)
def test_merge_orders_composite_keys_field_by_field(
    output_format: str, first: bytes, tmp_path: Path
) -> None:
    keys = [("a", number) for number in (None, *range(8, 12))]
    names = ["part-00000", "part-00001"]
    for number, name in enumerate(names):
        pairs = [(key, 1) for key in keys[number::2]]
        content = b"".join(block for block, _ in formats.encode(output_format, pairs))
        (tmp_path / name).write_bytes(content)
    step = StepSpec(reducers=2)
    spec = msgspec.structs.replace(job_spec(output_format=output_format), steps=(step,))
    read = FolderOutput(tmp_path).read
    decoder = OutputDecoder(spec.output, spec.output_format)
    lines = b"".join(_merged(read, dict.fromkeys(names, 1), spec, decoder, lambda moved: None))
    assert lines == b"a\t" + first + b"\t1\na\t8\t1\na\t9\t1\na\t10\t1\na\t11\t1\n"
