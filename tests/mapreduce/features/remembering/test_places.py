"""Remembered functions on a cluster and on Spark, and the story of the models guide."""

import multiprocessing
import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from dynamo import files
from mapreduce import Cluster, Dataset
from mapreduce.errors import JobError, JobFailed
from tests.mapreduce.features.remembering.service import Service
from tests.support.spark import needs_spark, stop_java
from tests.support.waiting import DEADLINE_S

pytestmark = pytest.mark.slow


@pytest.fixture
def cluster(common_cluster, monkeypatch):
    monkeypatch.setenv("DYNAMO_CONFIG", str(common_cluster.path))
    with Cluster(common_cluster.path) as cluster:
        yield cluster


def answers(ask, texts="ab", **options):
    return "".join(Dataset.from_items(list(texts)).map(ask).collect(**options))


@pytest.mark.long
def test_program_local_runner_and_cluster_share_a_dynamo_url(cluster):
    service = Service("dynamo:///shared")
    assert service.ask("a") == "A"
    assert answers(service.ask, "ab") == "AB"
    assert answers(service.ask, "abc", cluster=cluster) == "ABC"
    assert answers(Service("/shared").ask, "abcd", cluster=cluster) == "ABCD"
    assert answers(service.ask_async, "e", cluster=cluster) == "E"
    assert service.paid() == list("abcde")
    assert len(files.paths_under(cluster.store, "/shared")) == 5


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize("is_absolute", [False, True])
def test_local_answers_are_refused_on_a_cluster_until_the_remedy_is_followed(
    cluster, tmp_path, is_absolute
):
    place = str(tmp_path / "answers") if is_absolute else "_answers"
    service = Service(place)
    service.ask("a")
    with pytest.raises(JobFailed, match="can't keep the answers") as refusal:
        answers(service.ask, cluster=cluster)
    assert service.paid() == ["a"]
    command = refusal.value.error.rpartition("`dynamo ")[2].partition("`")[0].split()
    subprocess.run([Path(sys.executable).with_name("dynamo"), *command], check=True)
    service = Service(place if is_absolute else "dynamo:///_answers")
    assert answers(service.ask, cluster=cluster) == "AB"
    assert service.paid() == ["b"]


def test_file_url_must_be_visible_to_the_workers(cluster, tmp_path):
    service = Service(f"file://{tmp_path}/answers")
    assert answers(service.ask, cluster=cluster) == answers(service.ask, runner="inline") == "AB"
    assert service.paid() == ["a", "b"]

    def ask_in_new_place(text):  # as if the worker did not share the program's disk
        return Service(f"file://{tmp_path}/unshared", tmp_path / "bill").ask(text)

    with pytest.raises(JobFailed, match=r"does not see .*unshared"):
        answers(ask_in_new_place, cluster=cluster)
    assert service.paid() == []


def test_child_process_of_a_task_does_not_take_a_store_path_for_a_local_one(cluster, tmp_path):
    ask = Service(tmp_path / "answers").ask

    def ask_in_child(text):
        child = multiprocessing.get_context("fork").Process(target=ask, args=[text])
        child.start()
        child.join()
        return str(child.exitcode)

    assert answers(ask_in_child, "a", cluster=cluster) == "1"
    assert not Path("answers").exists()


def test_password_in_a_place_is_not_sent_to_a_cluster(cluster):
    service = Service("ftp://ann:secret@localhost/answers")
    with pytest.raises(JobError, match="has a password") as refusal:
        answers(service.ask, cluster=cluster)
    assert "secret" not in str(refusal.value)
    assert answers(str.upper, cluster=cluster) == "AB"


JOB_FILE = """
from pathlib import Path
from mapreduce import Mapper, remembered

@remembered({place})
def ask(text):
    return text.upper()

class MyMapper(Mapper):
    def map(self, position, line):
        yield line, ask(line)
"""


@pytest.mark.long
def test_submitted_job_file_prints_its_counts_or_the_remedy(cluster):
    def submit(name, place):
        Path("asks.py").write_text(JOB_FILE.format(place=place))
        command = ["submit", "asks.py", "texts", "-o", f"/{name}", "--name", name, "--reducers=0"]
        run = subprocess.run(
            [sys.executable, "-m", "mapreduce", *command], capture_output=True, text=True
        )
        return " ".join((run.stdout + run.stderr).split())

    Path("texts").write_text("a\nb\na\n")
    printed = submit("counted", "'/of-file'")
    assert "remembered_calls_made 2" in printed and "remembered_answers_found 1" in printed
    assert "need a folder in the store" in submit("refused", "'answers'")


@pytest.mark.long
@pytest.mark.parametrize("is_sent_as_file", [False, True])
def test_function_of_an_own_module_is_remembered_on_a_cluster(cluster, is_sent_as_file):
    def run(place):
        Path("asks.py").write_text(JOB_FILE.format(place=place))
        action = f"collect(runner='cluster', modules={['asks.py'] * is_sent_as_file})"
        code = f"import asks, mapreduce as m; m.Dataset.from_items(['a']).map(asks.ask).{action}"
        return subprocess.run([sys.executable, "-Bc", code], capture_output=True, text=True).stderr

    place = f"'/of-module-{is_sent_as_file}'"
    assert "calls made 1, answers found 0" in run(place)
    assert "calls made 0, answers found 1" in run(place)
    if is_sent_as_file:
        assert "deleted with the task" in run("Path(__file__).parent / 'answers'")


PROGRAM = """
import os, signal, sys
from mapreduce import Dataset, remembered

@remembered("dynamo:///story")
def ask(text):
    with open({bill!r}, "a") as bill:
        print(text, file=bill)
    return len(text)

def label(text):
    if text == os.environ.get("KILL_AT"):
        os.killpg(0, signal.SIGKILL)
    return ask(text)

count, step, runner = int(sys.argv[1]), int(sys.argv[2]), sys.argv[3]
documents = Dataset.from_items([str(number) for number in range(count)])
print(documents.filter(lambda text: int(text) % step == 0).map(label).sum(runner=runner))
"""


@pytest.mark.long
def test_figures_of_the_models_guide(cluster, tmp_path):
    Path("label.py").write_text(PROGRAM.format(bill=str(tmp_path / "bill")))

    def calls(*arguments, status=0, **variables):
        Path("bill").write_text("")
        command = [sys.executable, "label.py", *map(str, arguments)]
        options = {"env": os.environ | variables, "timeout": DEADLINE_S, "start_new_session": True}
        assert subprocess.run(command, check=False, **options).returncode == status
        return len(Path("bill").read_text().split())

    assert calls(400, 2, "local") == 200
    assert calls(420, 2, "local") == 10
    assert calls(420, 1, "inline", KILL_AT="201", status=-signal.SIGKILL) == 100
    assert calls(420, 1, "local") == 110
    assert calls(420, 1, "cluster") == 0


@needs_spark
@pytest.mark.long
def test_spark_shares_a_local_place():
    service = Service("answers")
    try:
        assert answers(service.ask, runner="spark") == answers(service.ask) == "AB"
    finally:
        stop_java()
    assert service.paid() == ["a", "b"]
