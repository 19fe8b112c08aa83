"""A stand-in for the dashboard's cluster, and helpers that request pages about it."""

from typing import Any

import msgspec
from starlette.types import ASGIApp, Receive, Scope, Send

from dynamo.cli.ui.cached_queries import Answer, search_jobs
from dynamo.cli.ui.job_result import Result
from dynamo.cli.ui.pages import Pages
from dynamo.cli.ui.preview import preview
from dynamo.config import ClusterConfig
from dynamo.errors import DynamoError
from mapreduce.cluster.history import PastAttempt, PastTask
from mapreduce.cluster.master.job_table import JobQuery, JobTable
from mapreduce.engine.plan.specs import JobSpec, StepSpec
from mapreduce.engine.scheduling.events import JobState
from mapreduce.features.report.record import JobRecord, StageRecord, of_reply
from mapreduce.runners.cluster.logs import Log
from tests.cli.ui.asking import Reply, ask
from tests.mapreduce.specs import job_spec

TOKEN = "the token of this session"


def record(state: JobState = JobState.RUNNING, **others: Any) -> JobRecord:
    known = {
        "name": "wc",
        "run": "wc-1",
        "inputs": ("/docs",),
        "output": "/out/wc",
        "output_format": "text",
        "created_at": 1000.0,
        "started_at": 1000.0,
        "ended_at": 1012.0 if state.ended else None,
        "map": StageRecord(total=4, done=1, running=1, waiting=2, seconds_left=8.0),
    }
    return of_reply(msgspec.to_builtins(JobRecord(state=state, **{**known, **others})))


class Cluster:
    """A fake of `dynamo.cli.ui.cached_queries.Questions` that returns fixed answers."""

    def __init__(self, config: ClusterConfig, job: JobRecord | None) -> None:
        self.config = config
        self.master = self
        self.found: Answer[Any] = Answer(job, "" if job else "no master answers")
        self.paused: list[str] = []
        self.log = "hello\n"

    def pause_job(self, name: str) -> None:
        if name != "wc":
            raise DynamoError(f"no job {name!r}")
        self.paused.append(name)

    kill_job = resume_job = run_job = pause_job

    def changed(self, name: str) -> None: ...

    def list_jobs(self, limit: int, **query: Any) -> dict[str, Any]:
        table = JobTable()
        table[self.found.value.name] = self.found.value
        return msgspec.to_builtins(table.page(msgspec.convert(query, JobQuery)))

    def jobs(self, text: str, state: str) -> Answer[Any]:
        return self.found._replace(value=self.found.value and search_jobs(self, text, state))

    def job(self, name: str) -> Answer[Any]:
        return self.found

    def spec(self, record: JobRecord) -> Answer[JobSpec]:
        steps = (StepSpec(mapper=record.output),)
        return Answer(job_spec(inputs=record.inputs, steps=steps))

    def tasks(self, record: JobRecord) -> Answer[list[PastTask]]:
        attempt = PastAttempt(
            number=1,
            worker="w1",
            locality="node",
            state="failed",
            started_at=1001.0,
            ended_at=1002.0,
        )
        return Answer([PastTask(step="1", task="map-00000", state="done", attempts=(attempt,))])

    def logs(self, record: JobRecord, task: str) -> Answer[list[Log]]:
        return Answer([Log("1", "map-00000.1", self.log)])

    def result(self, record: JobRecord) -> Answer[Result]:
        content = self.log.encode()
        return Answer(Result(f"{record.output}/part-00000", preview("", content, len(content))))

    def not_known(self) -> Answer[Any]:
        return Answer(None)

    nodes = scoreboard = leaders = workers = gateways = ring = load = quota_warnings = not_known
    refusals = not_known

    def unlisted(self, ring: dict[str, Any]) -> Answer[Any]:
        return Answer({})


def shown(cluster: Cluster, path: str, **request: str) -> Reply:
    app = Pages(cluster).app()  # type: ignore[arg-type]
    return ask(with_token(app), path, **request)


def with_token(app: ASGIApp) -> ASGIApp:
    """Wrap `app` to set the form token, as the guard does for a logged-in browser."""

    async def logged_in(scope: Scope, receive: Receive, send: Send) -> None:
        scope["state"]["form_token"] = TOKEN
        await app(scope, receive, send)

    return logged_in
