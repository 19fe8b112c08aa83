"""Tests that the patterns for the cluster's internal keys match the keys that it generates."""

import pytest

from dynamo import own_keys
from dynamo.files.catalog import keys as catalog
from mapreduce.engine.plan import store_keys
from mapreduce.engine.scheduling.events import AttemptId, TaskId

JOB, RUN = "my.job-2", "my.job-2-0a1b2c3d"
SUBJOBS = (
    store_keys.subjob(RUN, 0),
    store_keys.subjob(RUN, 11, sampling=True),
    store_keys.errand(RUN, 7, 1),
    store_keys.whole(RUN),
)


def test_job_and_file_keys_are_recognized_as_internal() -> None:
    keys = [
        *(make(JOB) for make in (store_keys.spec, store_keys.status, store_keys.replaced)),
        store_keys.code(JOB, "0a1b2c3d"),
        store_keys.code(RUN),
        store_keys.past_run(JOB, RUN),
        store_keys.past_tasks(JOB, RUN, SUBJOBS[1]) + "00000",
        store_keys.split_points(RUN, 0),
        store_keys.inline_output(RUN),
        store_keys.output_digests(RUN) + "part-00000",
        store_keys.server_log(RUN, "worker-w1", "9f3c", 12),
        store_keys.WORKERS,
        catalog.deleted("/two\nlines", b""),
        *own_keys.OF_ADMINS,
    ]
    for subjob in SUBJOBS:
        keys += [
            store_keys.subjob_state(subjob, 7),
            store_keys.subjob_result(subjob),
            store_keys.plan(subjob, 7, 0),
            store_keys.journal(subjob, 7, 0),
            store_keys.listing(RUN, subjob, 7, 0),
            store_keys.log(AttemptId(TaskId(subjob, "map", 3), 1)),
            store_keys.block(subjob, 2, 17, 1, 0, 3),
        ]
    assert [key for key in keys if not own_keys.is_own(key)] == []


@pytest.mark.parametrize(
    "key",
    [
        "job:42",
        "job:report:owner",
        "job:42:result",
        "job:42:log:1",
        "job:42:history:1",
        "job:42:status:old",
        "job:scan-20240101.pdf",
        "piece:rook",
        "piece:{a}:1",
        "file:1",
        "file:{mine}:1",
        "file-meta:1",
        "access:ann",
        "access:people:ann",
        "cart:/a",
    ],
)
def test_application_key_with_an_internal_prefix_is_not_internal(key: str) -> None:
    assert not own_keys.is_own(key)
    assert not own_keys.is_transient(key)
