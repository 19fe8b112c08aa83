"""The dashboard's pages, rendered for a fake cluster."""

import html
import re
from pathlib import Path

import msgspec
import pytest

from dynamo import keyfiles
from dynamo.cli.store import ring as ring_commands
from dynamo.cli.ui import browsing
from dynamo.cli.ui.cached_queries import Answer
from dynamo.cli.views import tolerance_view
from dynamo.config import ClusterConfig
from dynamo.keyfiles import KeyFile, Role
from dynamo.protocol.messages import GetRingReply
from mapreduce.cluster.launch.loopback import write_config
from mapreduce.engine.plan.notes import Note
from mapreduce.engine.scheduling.events import JobState
from mapreduce.features.outcomes import HotLine
from mapreduce.features.report.record import StageRecord, TaskRecord
from mapreduce.features.report.summary import SkippedRecord
from tests.cli.ui.fake_cluster import TOKEN, Cluster, record, shown

pytestmark = pytest.mark.slow

MARKUP = "<img src=x onerror=alert(1)>\"'"


@pytest.fixture
def config(tmp_path: Path) -> ClusterConfig:
    return write_config(tmp_path)


@pytest.mark.parametrize("path", ["/jobs", "/jobs/wc"])
@pytest.mark.parametrize(
    ("state", "sentence"),
    [
        (JobState.NEW, "Created, but not started."),
        (JobState.RUNNING, "1 of 4 map tasks are done, about 9 s left."),
        (JobState.SUCCEEDED, "Done in 12.00 s: 0 records, 0 B."),
        (JobState.FAILED, "Failed after 12.00 s: ValueError: too large, in MyMapper.map"),
        (JobState.KILLED, "Killed after 12.00 s. None of its output is visible."),
    ],
)
def test_job_pages_summarize_each_state_in_a_sentence(
    config: ClusterConfig, path: str, state: JobState, sentence: str
) -> None:
    error = "ValueError: too large\nin MyMapper.map" if state is JobState.FAILED else ""
    reply = shown(Cluster(config, record(state, error=error)), path)
    assert reply.status == 200
    assert sentence in reply.text


@pytest.mark.parametrize("state", [JobState.FAILED, JobState.KILLED])
def test_progress_bars_show_where_a_failed_or_killed_job_stopped(
    config: ClusterConfig, state: JobState
) -> None:
    began = StageRecord(total=4, done=1, started_at=1000.0)
    cluster = Cluster(config, record(state, map=began, reduce=StageRecord(total=2)))
    bars = re.findall(r'class="bar (\w*)".*aria-label="([^"]*)"', shown(cluster, "/jobs/wc").text)
    assert bars == [(state.value, "map: 25 %"), ("", "reduce: 0 %")]
    assert f'class="bar {state.value}"' in shown(cluster, "/jobs").text


def test_markup_in_user_data_is_escaped(config: ClusterConfig) -> None:
    running = TaskRecord(attempt="map-1", worker=MARKUP, seconds=1.0, status=MARKUP)
    hostile = record(
        output=MARKUP,
        inputs=(MARKUP,),
        first_error=MARKUP,
        owner=MARKUP,
        tasks=(running,),
        counters={MARKUP: 1},
        notes=(Note(topic=MARKUP, text=MARKUP, step=1),),
        profile=(HotLine(file=MARKUP, function=MARKUP, source=MARKUP, seconds=1.0),),
    )
    cluster = Cluster(config, hostile)
    cluster.log = f"{MARKUP}</pre>{MARKUP}"
    done = Cluster(config, msgspec.structs.replace(hostile, state=JobState.SUCCEEDED))
    done.log = f"{MARKUP}\t{MARKUP}\n"
    assert "<img src=x" not in shown(done, "/jobs/wc").text
    for path in ("/jobs", "/jobs/wc", f"/jobs/wc?task={MARKUP}", f"/jobs?name={MARKUP}"):
        text = shown(cluster, path).text
        assert "&lt;img" in text
        assert "<img src=x" not in text
        assert not re.search(r"""="[^"]*onerror=alert\(1\)>["']""", text)


def test_job_pages_report_that_no_master_answers(config: ClusterConfig) -> None:
    assert "no master answers" in shown(Cluster(config, None), "/jobs").text
    reply = shown(Cluster(config, None), "/jobs/wc")
    assert reply.status == 404
    assert "no master answers" in reply.text


def test_the_cluster_is_shown_before_its_servers_answer(config: ClusterConfig) -> None:
    reply = shown(Cluster(config, None), "/cluster")
    assert reply.status == 200
    assert "Asking the cluster" in reply.text
    assert "no answer" not in reply.text and "not answer at" not in reply.text


def test_cluster_page_lists_the_problems_of_the_masters(config: ClusterConfig) -> None:
    cluster = Cluster(config, None)
    cluster.leaders = lambda: Answer({})
    cluster.workers = lambda: Answer(None, "no master answers")
    text = shown(cluster, "/cluster").text
    assert "serve some reads, writes or jobs" in text
    assert "master m1 does not answer at" in text


def test_cluster_page_shows_the_fault_tolerance(config: ClusterConfig) -> None:
    owners = ("n1", "n2", "n3", "n1")
    reply = GetRingReply(0, owners, 1, config.node_addresses, 1, 1, 1, 10.0)
    unchanged = {"change": "", "planned": [], "no_members": []}
    ring = ring_commands.describe(reply) | unchanged | tolerance_view.describe(reply, config, False)
    cluster = Cluster(config, None)
    cluster.ring = lambda: Answer(ring)
    text = shown(cluster, "/cluster").text
    assert "No node may be lost without losing data or service." in text
    assert "replicas is 1 in the cluster, but its nodes allow 3" in text


def test_pages_show_quota_warnings_and_who_wrote_each_file(config: ClusterConfig) -> None:
    cluster = Cluster(config, None)
    cluster.quota_warnings = lambda: Answer(["/lab has 90% of its quota"])
    entry = browsing.FolderItem("/notes", "notes", 5, 1000.0, "annabel")
    cluster.page = lambda prefix, after: Answer(browsing.Page([entry], ""))
    for path in ("/cluster", "/data"):
        assert "/lab has 90% of its quota" in shown(cluster, path).text
    assert "annabel" in shown(cluster, "/data").text


def test_reader_role_sees_no_kill_button(
    config: ClusterConfig, monkeypatch: pytest.MonkeyPatch
) -> None:
    key = KeyFile(cluster="c", name="ann", role=Role.READER, public="p", secret="s", servers=("s",))
    assert "Kill…" in shown(Cluster(config, record()), "/jobs/wc").text
    monkeypatch.setattr(keyfiles, "chosen", lambda: key)
    text = shown(Cluster(config, record()), "/jobs/wc").text
    assert "ann (reader)" in text
    assert "Kill…" not in text


def test_unknown_path_returns_a_404_page(config: ClusterConfig) -> None:
    reply = shown(Cluster(config, record()), "/nothing")
    assert reply.status == 404
    assert "There is no such page" in reply.text


def test_page_of_a_missing_job_says_that_the_job_does_not_exist_yet(config: ClusterConfig) -> None:
    cluster = Cluster(config, None)
    cluster.found = Answer(None, "no job 'wc'", is_missing=True)
    reply = shown(cluster, "/jobs/wc")
    assert reply.status == 404
    assert "There is no job wc yet." in reply.text


def test_job_list_shows_its_age_while_an_overdue_refresh_runs(config: ClusterConfig) -> None:
    cluster = Cluster(config, record())
    cluster.found = Answer(record(), age_s=75.0, is_overdue=True)
    assert "This is the state of 1 min 15 s ago." in shown(cluster, "/jobs").text


def test_job_page_shows_the_age_of_its_data_if_no_master_answers(config: ClusterConfig) -> None:
    cluster = Cluster(config, record())
    cluster.found = Answer(record(), "no master answers", 75.0)
    text = shown(cluster, "/jobs/wc").text
    assert "no master answers" in text
    assert "This is the state of 1 min 15 s ago." in text


def test_a_form_needs_the_token_of_its_session(config: ClusterConfig) -> None:
    cluster = Cluster(config, record())
    assert f'value="{TOKEN}"' in shown(cluster, "/jobs/wc").text
    for body in ("", "form_token=another"):
        assert shown(cluster, "/jobs/wc/pause", method="POST", body=body).status == 403
    assert cluster.paused == []
    form = {"method": "POST", "body": f"form_token={TOKEN.replace(' ', '+')}"}
    reply = shown(cluster, "/jobs/wc/pause", **form)
    assert (reply.status, reply.headers["location"]) == (303, "/jobs/wc")
    assert cluster.paused == ["wc"]
    assert "no job &#39;other&#39;" in shown(cluster, "/jobs/other/pause", **form).text
    assert shown(cluster, "/jobs/wc/explode", **form).status == 404


def test_job_list_hides_succeeded_dataset_actions_behind_a_link(config: ClusterConfig) -> None:
    name = "pipeline-1a2b3c4d"
    action = {"name": name, "output": f"/tmp/mapreduce/{name}"}
    succeeded = Cluster(config, record(JobState.SUCCEEDED, **action))
    text = shown(succeeded, "/jobs").text
    assert name not in text
    assert '/jobs?name=pipeline-">1 finished action<' in text
    assert name in shown(succeeded, "/jobs?name=pipeline-").text
    assert name in shown(Cluster(config, record(JobState.FAILED, **action)), "/jobs").text


@pytest.mark.parametrize(("text", "matches"), [("wORD", 1), ("%20count.2%20", 1), ("w*d", 0)])
def test_name_filter_ignores_case_and_has_no_wildcards(
    config: ClusterConfig, text: str, matches: int
) -> None:
    page = shown(Cluster(config, record(name="WordCount.2")), f"/jobs?name={text}").text
    assert page.count(">WordCount.2<") == matches


def test_workers_are_not_shown_as_healthy_while_no_master_answers(config: ClusterConfig) -> None:
    cluster = Cluster(config, None)
    cluster.scoreboard = lambda: Answer({"workers": [], "gone": [], "strikes": 2}, "no master")
    text = shown(cluster, "/cluster").text
    assert "The master does not answer." in text
    assert "<th>worker</th>" not in text


def test_job_list_shows_the_output_and_the_call_site(config: ClusterConfig) -> None:
    cluster = Cluster(config, record(call_site="<stdin>:12"))
    assert ">output /out/wc<" in shown(cluster, "/jobs").text
    for page in "/jobs", "/jobs/wc":
        assert "from &lt;stdin&gt;:12" in shown(cluster, page).text


def test_a_job_shows_its_skipped_records_and_its_labels(config: ClusterConfig) -> None:
    skipped = (SkippedRecord(2, "", "'be'", MARKUP),)
    job = record(JobState.SUCCEEDED, steps=2, skipped=skipped, labels={"team": "search"})
    page = shown(Cluster(config, job), "/jobs/wc").text
    assert "<strong>warning</strong><div><p>1 bad record skipped" in page
    assert f"step 2: the key 'be': {MARKUP}" in html.unescape(page)
    assert MARKUP not in page
    assert "<td>team=search</td>" in page


def test_kill_dialog_says_that_written_keys_are_kept(config: ClusterConfig) -> None:
    text = shown(Cluster(config, record(output="keys:count:")), "/jobs/wc").text
    assert "Any keys that it has written stay in the store." in text
    assert "None of its output" not in text
