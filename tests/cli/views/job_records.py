"""A sample job record for the tests of views."""

from mapreduce.engine.scheduling.events import JobState
from mapreduce.features.report.record import JobRecord, StageRecord, TaskRecord

RUNNING = JobRecord(
    name="wc",
    state=JobState.RUNNING,
    inputs=("/books",),
    output="/out/wc",
    output_format="text",
    created_at=0.0,
    started_at=10.0,
    map=StageRecord(
        total=10,
        done=4,
        running=2,
        waiting=4,
        waits={"for a free slot": 3, "for another try after it failed": 1},
        rate=0.5,
        seconds_left=12.0,
        seconds=8.0,
        failed_attempts=1,
        localities={"node": 3, "remote": 1},
    ),
    tasks=(TaskRecord(attempt="map-00004.1", worker="w1", seconds=3.0, progress=0.25),),
    slowest=(TaskRecord(attempt="1/map-00002.1", worker="w2", seconds=70.0),),
    first_error="map-00001 on w2: Traceback (most recent call last):\nValueError: my own",
    set_aside=("w2",),
    backups=1,
)
