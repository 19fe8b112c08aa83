"""Jobs are shown in notebooks as well-formed HTML in which user text is escaped."""

import sys
import types
from html.parser import HTMLParser

import msgspec

from mapreduce.engine.scheduling.events import JobState
from mapreduce.features.report.record import JobRecord, StageRecord
from mapreduce.runners.cluster import notebook

RECORD = JobRecord(
    name="wc",
    state=JobState.RUNNING,
    inputs=("/books",),
    output="/out/<wc>",
    output_format="text",
    created_at=0.0,
    started_at=1.0,
    ended_at=3.5,
    error="Traceback: a < b & c",
    map=StageRecord(total=4, done=3, running=1, seconds=2.0),
    counters={"words & more": 1200},
)


class Reader(HTMLParser):
    """A parser that collects a page's text and progress bars, and checks that tags are closed."""

    def __init__(self, page: str) -> None:
        super().__init__()
        self.texts: list[str] = []
        self.bars: list[dict] = []
        self.open: list[str] = []
        self.feed(page)
        assert self.open == []

    def handle_starttag(self, tag, attributes):
        self.open.append(tag)
        if tag == "progress":
            self.bars.append(dict(attributes))

    def handle_endtag(self, tag):
        assert self.open.pop() == tag

    def handle_data(self, data):
        self.texts.append(data)


def test_job_html_shows_progress_only_for_stages_with_tasks():
    page = Reader(notebook.job(RECORD))
    assert page.bars == [{"value": "3", "max": "4"}]
    assert [text for text in page.texts if text in ("map", "reduce")] == ["map"]
    for text in ("wc", " 3 of 4", "words & more", "1,200", "Traceback: a < b & c"):
        assert text in page.texts


def test_job_list_is_rendered_as_an_html_table():
    new = JobRecord(name="new", state=JobState.NEW, inputs=(), output="/out", output_format="text",
                    created_at=0.0)  # fmt: skip
    texts = Reader(notebook.jobs([RECORD, new])).texts
    assert texts[: len(notebook.JOB_COLUMNS)] == list(notebook.JOB_COLUMNS)
    assert {"wc", "3/4", "2.50", "/out/<wc>", "new", "-"} <= set(texts)


def test_running_job_updates_a_single_notebook_display(monkeypatch):
    shown = []

    class Handle:
        def update(self, view):
            shown.append(view)

    def display(view, display_id):
        shown.append(view)
        return Handle()

    module = types.SimpleNamespace(display=display, HTML=str)
    monkeypatch.setitem(sys.modules, "IPython.display", module)
    monkeypatch.setitem(sys.modules, "IPython", types.SimpleNamespace(display=module))
    with notebook.live(RECORD) as show:
        show(msgspec.structs.replace(RECORD, map=StageRecord(total=4, done=4)))
    assert [Reader(page).bars[0]["value"] for page in shown] == ["3", "4", "4"]
    assert "no longer followed" in shown[-1]
