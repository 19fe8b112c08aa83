"""The stored results of subjobs."""

import random

import pytest

from dynamo.store import VALUE_LIMIT_BYTES, MemoryStore
from mapreduce import Dataset
from mapreduce.cluster.master.stored import saved_subjobs
from mapreduce.data.inputs.sources import SPLITS_LIMIT
from mapreduce.data.outputs.parts import portion_name
from mapreduce.engine.plan import store_keys
from mapreduce.engine.runs.run import Run
from mapreduce.engine.scheduling.scheduler import Scheduler
from mapreduce.features.report.reporter import FullSubjobResult


@pytest.mark.slow
def test_step_result_with_the_maximum_number_of_splits_fits_in_one_value():
    spec, _ = Dataset.range(1).to_job()._pickled(output="/out", as_objects=True)
    run, store = Run("job", spec, Scheduler(), "store", "/work"), MemoryStore()
    draw = random.Random(1)
    names = [portion_name(index, f"map {index}", 0) for index in range(SPLITS_LIMIT)]
    result = FullSubjobResult(
        sizes={name: draw.randrange(1 << 20) for name in names},
        versions={name: draw.randbytes(16).hex() for name in names},
    )
    saved_subjobs.save_result(store, run.last, result)
    assert len(store.get(store_keys.subjob_result(run.last.name)).value) < VALUE_LIMIT_BYTES
    assert saved_subjobs.read_results(store, run) == {run.last.name: result}
