"""Creates map tasks from job source code given as a string."""

import zlib
from typing import Any

from dynamo.store import Store
from mapreduce.data.inputs import Slice, Split
from mapreduce.engine.plan import store_keys
from mapreduce.engine.plan.specs import Code, MapTask, StepSpec, SubjobSpec
from mapreduce.engine.scheduling.events import AttemptId, TaskId
from mapreduce.engine.usercode.shipping import source_check
from tests.mapreduce.specs import job_spec


def map_order(
    store: Store,
    source: str,
    *,
    job: str = "job",
    index: int = 0,
    number: int = 1,
    reducers: int = 1,
    slices: tuple[Slice, ...] = (),
    output: str = "/out",
    **fields: Any,
) -> tuple[SubjobSpec, MapTask]:
    """Return a subjob and a map task that reads `slices`.

    Without slices, only `setup` and `cleanup` run. Each distinct source has its own run id.
    `fields` are passed to the `JobSpec`.
    """
    [step] = source_check.check_source(
        source.encode(), Code(filename=f"{job}.py"), [StepSpec(reducers=reducers)]
    )
    run = f"{job}-{zlib.crc32(source.encode())}"
    store.put(store_keys.code(run), source.encode())
    spec = job_spec(
        job, ("/in",), output=output, code=Code(filename=f"{job}.py"), steps=(step,), **fields
    )
    attempt = AttemptId(TaskId(f"{job}.1", "map", index), number)
    phase = SubjobSpec(
        name=f"{job}.1",
        spec=spec,
        run=run,
        inputs=spec.inputs,
        input_steps=(None,),
        output=output,
        output_format="text",
    )
    return phase, MapTask(attempt=attempt, split=Split(slices))
