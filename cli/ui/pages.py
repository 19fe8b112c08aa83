"""The dashboard's routes and request handlers.

Each page is complete without JavaScript. `static/live.js` asks for the same page again and changes
what differs.
"""

from functools import partial
from pathlib import Path
from typing import Any
from urllib.parse import parse_qs, quote

import jinja2
from starlette.applications import Starlette
from starlette.concurrency import run_in_threadpool
from starlette.requests import Request
from starlette.responses import HTMLResponse, RedirectResponse, Response, StreamingResponse
from starlette.routing import Mount, Route
from starlette.staticfiles import StaticFiles

from dynamo import keyfiles
from dynamo.cli.cluster import scoreboard
from dynamo.cli.health import diagnosis
from dynamo.cli.health.observation import Observation
from dynamo.cli.ui import browsing, cluster_page, job_page, job_result, step_graph, timeline
from dynamo.cli.ui.cached_queries import Answer, JobList, Questions, ask_in_parallel
from dynamo.cli.views import explanation, job_view, node_view, show, usage_view
from dynamo.errors import DynamoError
from dynamo.keyfiles import Role
from mapreduce.engine.scheduling.events import JobState

HERE = Path(__file__).parent
FORM_BYTES = 10_000
ACTIONS = {"kill": "kill_job", "pause": "pause_job", "resume": "resume_job", "run": "run_job"}
"""The master's method for each job action that the dashboard offers."""
STATES = ("running", "paused", "new", "succeeded", "failed", "killed")


class Pages:
    """Answers requests with pages about one cluster."""

    def __init__(self, questions: Questions, base: str = "") -> None:
        """Set up the templates. Behind a proxy, `base` is the path prefix of all links."""
        self._ask = questions
        self._key = keyfiles.chosen()
        self._templates = jinja2.Environment(
            loader=jinja2.FileSystemLoader(HERE / "templates"),
            autoescape=True,
            trim_blocks=True,
            lstrip_blocks=True,
            undefined=jinja2.StrictUndefined,
        )
        self._templates.globals["base"] = base
        self._templates.filters |= {
            "size": show.size,
            "duration": show.duration,
            "moment": show.moment,
            "sign": cluster_page.sign,
            "usage_cells": usage_view.cells,
            "segment": lambda text: quote(text, safe=""),
        }

    def app(self) -> Starlette:
        return Starlette(
            routes=[
                Route("/", lambda request: RedirectResponse("/jobs", 303)),
                Route("/jobs", self.jobs),
                Route("/jobs/{name}", self.job),
                Route("/jobs/{name}/runs", self.runs),
                Route("/jobs/{name}/{action}", self.change_job, methods=["POST"]),
                Route("/cluster", self.cluster),
                Route("/data", self.data),
                Route("/data/item", self.item),
                Route("/data/download", self.download),
                Mount("/static", StaticFiles(directory=HERE / "static")),
            ],
            exception_handlers={404: self.missing},
            max_body_size=FORM_BYTES,
        )

    def _page(self, request: Request, template: str, status: int = 200, **shown: Any) -> Response:
        may_write = self._key is None or self._key.role.includes(Role.USER)
        text = self._templates.get_template(template).render(
            cluster=self._ask.config.name,
            me=self._key,
            may_write=may_write,
            form_token=request.state.form_token,
            section=request.url.path.split("/")[1],
            **shown,
        )
        return HTMLResponse(text, status, {"Cache-Control": "no-store"})

    def _message(self, request: Request, title: str, text: str, status: int) -> Response:
        back = request.url.path.rpartition("/")[0]
        return self._page(request, "message.html", status, title=title, text=text, back=back)

    def _forget_data_on_load(self, request: Request) -> None:
        if "text/html" in request.headers.get("accept", ""):  # `live.js` does not send this type
            self._ask.forget_data()

    # Jobs ----------------------------------------------------------------------------------------

    def jobs(self, request: Request) -> Response:
        """Render the job list, newest first, filtered by name and state."""
        text = request.query_params.get("name", "").strip()
        state = request.query_params.get("state", "")
        answer = self._ask.jobs(text, state)
        listing = answer.value or JobList()
        jobs = [job_page.describe(record) for record in listing.records]
        return self._page(
            request,
            "jobs.html",
            answer=answer,
            problems=diagnosis.problems(self._observe(), self._ask.config),
            jobs=jobs,
            owned=any(job["owner"] for job in jobs),
            more=listing.older,
            actions=listing.hidden_actions,
            name=text,
            state=state,
            states=STATES,
        )

    def job(self, request: Request) -> Response:
        """Render a job's page: its steps, attempts, profile, errors, counters and logs."""
        name = request.path_params["name"]
        task = request.query_params.get("task", "").strip().lower()
        self._forget_data_on_load(request)
        answer = self._ask.job(name)
        record = answer.value
        if record is None:
            status = 404 if answer.error else 200
            return self._page(request, "no_job.html", status, name=name, answer=answer)
        spec, tasks, logs, result = ask_in_parallel(
            lambda: self._ask.spec(record),
            lambda: self._ask.tasks(record),
            lambda: self._ask.logs(record, task),
            lambda: (
                self._ask.result(record) if record.state is JobState.SUCCEEDED else Answer(None)
            ),
        )
        is_shared = bool(result.value and result.value.is_shared)
        return self._page(
            request,
            "job.html",
            answer=answer,
            record=record,
            job=job_page.describe(record),
            counters=job_page.counters(record.counters),
            graph=spec.value and step_graph.of_job(record, spec.value),
            usages=job_view.usages(record),
            profile=usage_view.profile_rows(record.profile),
            tasks=tasks,
            timeline=timeline.of_run(record, tasks.value or ()),
            logs=logs,
            result=result,
            output_prefix=job_result.output_prefix(record),
            pandas_code=job_page.pandas_code(record, self._ask.config.path.resolve(), is_shared),
            task=task,
        )

    def runs(self, request: Request) -> Response:
        name = request.path_params["name"]
        answer = self._ask.runs(name)
        records = (answer.value or [])[: job_page.RUNS]
        tasks = ask_in_parallel(
            *(partial(self._ask.past_tasks, name, record.run) for record in records)
        )
        return self._page(
            request,
            "runs.html",
            answer=answer,
            name=name,
            runs=job_page.describe_runs(records, [past.value or () for past in tasks]),
            tasks=tasks,
            rows=job_page.compare_runs(records),
            more=max(0, len(answer.value or ()) - job_page.RUNS),
        )

    async def change_job(self, request: Request) -> Response:
        """Kill, pause, resume or start a job, and show it."""
        form = parse_qs((await request.body()).decode(errors="replace"))
        if form.get("form_token") != [request.state.form_token]:
            return self._message(request, "This form has expired", "Load the page again.", 403)
        name = request.path_params["name"]
        action = request.path_params["action"]
        if action not in ACTIONS:
            return self._message(request, "There is no such page", request.url.path, 404)

        try:
            await run_in_threadpool(getattr(self._ask.master, ACTIONS[action]), name)
        except DynamoError as refused:
            return self._message(request, f"Could not {action} {name}", str(refused), 409)
        self._ask.changed(name)
        return RedirectResponse(f"/jobs/{quote(name, safe='')}", 303)

    async def missing(self, request: Request, _: Exception) -> Response:
        return self._message(request, "There is no such page", request.url.path, 404)

    # The cluster ---------------------------------------------------------------------------------

    def _observe(self) -> Observation:
        """Return the latest answers of the servers, from which their problems are computed."""
        ask = self._ask
        nodes, leaders, workers, gateways, ring, quotas = ask_in_parallel(
            ask.nodes, ask.leaders, ask.workers, ask.gateways, ask.ring, ask.quota_warnings
        )
        has_silent_nodes = bool(node_view.silent(nodes.value or {}))
        has_silent_masters = len(leaders.value or ()) < len(ask.config.masters)
        return Observation(
            nodes=nodes.value,
            ring=ring.error or ring.value,
            unlisted=ask.unlisted(ring.value).value if ring.value else None,
            quota_warnings=quotas.value or (),
            masters=leaders.value,
            workers=workers.error or workers.value,
            gateways=gateways.value or (),
            refusals=(ask.refusals().value or {}) if has_silent_nodes or has_silent_masters else {},
        )

    def cluster(self, request: Request) -> Response:
        ask = self._ask
        config = self._ask.config
        nodes, board, ring, load = ask_in_parallel(ask.nodes, ask.scoreboard, ask.ring, ask.load)
        observation = self._observe()
        statuses = nodes.value or {}
        if board.error:  # an old report would show the workers as healthy
            board = board._replace(value=None)
        report = board.value
        chosen = request.query_params.get("node", "")
        return self._page(
            request,
            "cluster.html",
            nodes=nodes,
            scoreboard=board,
            ring=ring,
            summary=cluster_page.summary(observation, config),
            problems=diagnosis.problems(observation, config),
            tolerance=diagnosis.tolerance(observation, config),
            details=cluster_page.details(statuses, ring.value),
            silent=node_view.silent(statuses),
            picture=cluster_page.draw_ring(ring.value, chosen) if ring.value else None,
            chosen=chosen,
            load=load,
            tables=[
                *([cluster_page.nodes(statuses, config)] if statuses else ()),
                *([scoreboard.workers(report, config)] if report else ()),
                *([cluster_page.masters(observation.masters, config)] if config.masters else ()),
            ],
        )

    # Data ----------------------------------------------------------------------------------------

    def data(self, request: Request) -> Response:
        prefix = request.query_params.get("at", "/")
        cursors = request.query_params.getlist("after") or [""]
        self._forget_data_on_load(request)
        answer = self._ask.page(prefix, cursors[-1])
        next_after = answer.value.next_after if answer.value else ""
        return self._page(
            request,
            "data.html",
            answer=answer,
            prefix=prefix,
            after=cursors[-1],
            page_links=browsing.page_links(prefix, cursors, next_after),
            above=browsing.folders_above(prefix),
            warnings=self._ask.quota_warnings().value or (),
        )

    def item(self, request: Request) -> Response:
        key = request.query_params.get("key", "")
        self._forget_data_on_load(request)
        answer = self._ask.item(key)
        return self._page(
            request,
            "item.html",
            answer=answer,
            key=key,
            above=browsing.folders_above(key),
            lines=explanation.lines(answer.value.explained) if answer.value else (),
        )

    def download(self, request: Request) -> Response:
        key = request.query_params.get("key", "")
        try:
            sibling = int(request.query_params.get("sibling", 0))
            size_bytes, blocks = browsing.contents(self._ask.store, key, sibling)
        except (DynamoError, ValueError) as error:
            return self._message(request, "This can't be downloaded", str(error), 404)
        name = quote(key.rpartition("/")[2] or "value", safe="")
        headers = {
            "Content-Disposition": f"attachment; filename*=UTF-8''{name}",
            "Content-Length": str(size_bytes),
        }
        return StreamingResponse(blocks, 200, headers, "application/octet-stream")
