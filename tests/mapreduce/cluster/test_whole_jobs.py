"""Jobs on a real master and real workers, each a process, over loopback."""

import re
import signal
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
import zerorpc

from dynamo import files
from dynamo.config import MasterConfig
from dynamo.errors import DynamoError, NodeFailed, RequestError, Unreachable
from mapreduce.cluster import serverlog
from mapreduce.cluster.connection import Connection
from mapreduce.cluster.master import server as master
from mapreduce.engine.plan import store_keys
from mapreduce.errors import JobError
from tests.mapreduce.cluster.serving import TEXT, Cluster, cluster_with_books
from tests.mapreduce.cluster.wordcount import (
    WORDCOUNT,
    ended,
    expected,
    live_pids_in,
    output_of,
    run,
    spec,
)
from tests.support.waiting import DEADLINE_S, wait_until

SLOW = WORDCOUNT.replace(b"    def map", b"""
    def setup(self):
        import time
        time.sleep(0.4)

    def map""")  # fmt: skip


def server_log(cluster: Cluster, record: dict, server: str) -> str:
    """Return a run's log lines from all servers whose names start with `server`."""
    lines = serverlog.read(cluster.store, record["run"])
    return "".join(f"{line.text}\n" for line in lines if line.server.startswith(server))


def logs(cluster: Cluster, run_id: str) -> list[bytes]:
    """Return the logs of a run's attempts, which workers store in the background."""
    keys = cluster.store.list(store_keys.run_keys(run_id))
    return [cluster.store.get(key).value or b"" for key in keys if ":log:" in key]


def endless(marker: Path) -> bytes:
    """Return the source of an endless job whose processes write their pids to `marker`."""
    return WORDCOUNT.replace(
        b'        self.context.count("lines")',
        b"        import os\n"
        b'        with open("%s", "a") as f: print(os.getpid(), file=f)\n'
        b"        while True: pass\n" % str(marker).encode(),
    )


def busy(cluster: Cluster, worker: str) -> bool:
    return any(w["name"] == worker and w["running"] for w in cluster.connection.workers())


class TestJobs:
    def test_word_count_job_matches_a_sequential_count(self, cluster):
        record = run(cluster, "wordcount")
        assert record["state"] == "succeeded", record["error"]
        assert output_of(cluster, "wordcount") == expected()
        assert record["map"]["done"] == record["map"]["total"] == 8
        assert record["reduce"]["done"] == 2
        assert record["map"]["localities"] == {"node": 8}
        assert record["counters"]["lines"] == sum(TEXT[p * 17 :].count("\n") for p in range(8))
        assert record["output_records"] == len(expected())
        assert record["started_at"] <= record["ended_at"] <= time.time()
        assert record["map"]["seconds"] > 0

    def test_intermediate_keys_are_deleted_after_the_job(self, cluster):
        record = run(cluster, "tidy")
        wait_until(lambda: not list(cluster.store.list(store_keys.pieces(record["run"]))), "sweep")

    @pytest.mark.long
    def test_a_job_without_reducers_writes_the_mappers_pairs(self, cluster):
        record = run(cluster, "maponly", reducers=0)
        assert record["state"] == "succeeded", record["error"]
        assert record["output_records"] == sum(expected().values())
        assert record["reduce"]["total"] == 0

    @pytest.mark.slow
    def test_job_reads_keys_and_urls_and_writes_to_a_url(self, cluster, tmp_path):
        for number in range(3):
            cluster.store.put(f"line-{number}", TEXT.encode())
        (tmp_path / "more.txt").write_text(TEXT)
        record = run(
            cluster,
            "elsewhere",
            inputs=("keys:line-", f"file://{tmp_path}/*.txt"),
            output=f"file://{tmp_path}/out",
            merged=True,
        )
        assert record["state"] == "succeeded", record["error"]
        out = tmp_path / "out"
        assert sorted(path.name for path in out.iterdir()) == ["_SUCCESS", "merged"]
        counts = dict(line.split("\t") for line in (out / "merged").read_text().splitlines())
        assert counts == {word: str(4 * count) for word, count in Counter(TEXT.split()).items()}

    def test_a_job_that_fails_leaves_nothing_at_its_url(self, cluster, tmp_path):
        code = WORDCOUNT.replace(b"yield key, sum(values)", b"yield key, 1; yield 1 / 0, 1")
        record = run(
            cluster, "nowhere", code, output=f"file://{tmp_path}/out", max_attempts=1, reducers=1
        )
        assert record["state"] == "failed"
        wait_until(lambda: not (tmp_path / "out").exists(), "the output to be removed")

    @pytest.mark.slow
    def test_a_task_that_raises_is_tried_again(self, cluster, tmp_path):
        first = tmp_path / "first"
        code = WORDCOUNT.replace(
            b'        self.context.count("lines")',
            b'        self.context.count("lines")\n'
            b"        import os\n"
            b'        if key == 0 and not os.path.exists("%s"):\n'
            b'            open("%s", "w").close()\n'
            b'            raise OSError("the first try fails")' % ((str(first).encode(),) * 2),
        )
        record = run(cluster, "retried", code)
        assert record["state"] == "succeeded", record["error"]
        assert record["map"]["failed_attempts"] >= 1
        assert output_of(cluster, "retried") == expected()
        wait_until(
            lambda: b"the first try fails" in b"".join(logs(cluster, record["run"])), "its log"
        )
        wait_until(lambda: "run succeeded" in server_log(cluster, record, "master"), "it")
        error = r"OSError: the first try fails, in MyMapper\.map \(wc\.py, line "
        by_master = server_log(cluster, record, "master")
        failure = re.search(rf"(map-\d+)\.1 failed on (w\d): {error}", by_master)
        assert failure, by_master
        task, worker = failure.groups()
        name = f"worker-{worker}"
        failed = f"{task}.1 failed: OSError: the first try fails, in "
        wait_until(lambda: failed in server_log(cluster, record, name), "the log of the worker")
        assert f"{task}.1 accepted\n" in server_log(cluster, record, name)
        assert re.search(rf"assigned {task}\.2 to w\d", server_log(cluster, record, "master"))
        # A busy worker may hand back the second attempt unstarted, so accept any later attempt.
        again = re.compile(rf"{task}\.([2-9]|\d\d+) done\n")
        wait_until(lambda: again.search(server_log(cluster, record, "worker")), "its end")

    @pytest.mark.slow
    def test_reduces_begin_while_a_map_still_runs(self, cluster, tmp_path):
        go_on = tmp_path / "go on"
        code = WORDCOUNT.replace(
            b'        self.context.count("lines")',
            b"        import os, time\n"
            b"        if '7.txt' in self.context.input:\n"
            b'            while not os.path.exists("%s"): time.sleep(0.01)' % str(go_on).encode(),
        )
        cluster.connection.new_job(spec("early", slow_start=0.05), code)
        cluster.connection.run_job("early")

        def early() -> bool:
            return cluster.connection.job_status("early")["reduce"]["running"] == 2

        wait_until(early, "the reduces")
        assert cluster.connection.job_status("early")["map"]["done"] < 8
        go_on.touch()
        assert ended(cluster, "early")["state"] == "succeeded"
        assert output_of(cluster, "early") == expected()

    @pytest.mark.slow
    def test_task_log_can_be_read_while_the_task_runs(self, cluster, tmp_path):
        go_on = tmp_path / "go on"
        code = WORDCOUNT.replace(
            b'        self.context.count("lines")',
            b"        import os, time\n"
            b'        if key == 0: print("so far")\n'
            b'        while not os.path.exists("%s"): time.sleep(0.01)' % str(go_on).encode(),
        )
        cluster.connection.new_job(spec("talks"), code)
        run_id = cluster.connection.run_job("talks")["run"]

        wait_until(lambda: b"so far\n" in logs(cluster, run_id), "what it has printed")
        assert cluster.connection.job_status("talks")["state"] == "running"
        go_on.touch()
        assert ended(cluster, "talks")["state"] == "succeeded"

    @pytest.mark.slow
    def test_a_failing_job_shows_the_users_traceback_and_may_run_again(self, cluster):
        code = WORDCOUNT.replace(b"yield key, sum(values)", b'raise ValueError("my own mistake")')
        record = run(cluster, "failing", code, max_attempts=2)
        assert record["state"] == "failed"
        assert 'File "wc.py", line 12, in reduce' in record["error"]
        assert "ValueError: my own mistake" in record["error"]
        assert files.paths_under(cluster.store, "/out/failing") == []
        cluster.connection.run_job("failing")
        again = ended(cluster, "failing")
        assert again["state"] == "failed"
        assert again["run"] != record["run"]

    @pytest.mark.slow
    def test_killing_a_job_ends_its_endless_processes(self, cluster, tmp_path):
        marker = tmp_path / "pids"
        cluster.connection.new_job(spec("endless"), endless(marker))
        cluster.connection.run_job("endless")
        wait_until(lambda: marker.exists() and live_pids_in(marker), "the job's start")
        assert cluster.connection.kill_job("endless")["state"] == "killed"
        wait_until(lambda: not live_pids_in(marker), "the end of its processes")
        assert cluster.connection.job_status("endless")["state"] == "killed"

    @pytest.mark.slow
    def test_killing_a_worker_changes_nothing_in_the_output(self, cluster):
        cluster.start_worker("w3")
        cluster.wait_for_workers(3)
        cluster.connection.new_job(spec("murder"), SLOW)
        cluster.connection.run_job("murder")

        wait_until(lambda: busy(cluster, "w3"), "w3 to work")
        cluster.end("w3", signal.SIGKILL)
        record = ended(cluster, "murder")
        assert record["state"] == "succeeded", record["error"]
        assert record["map"]["lost_attempts"] + record["reduce"]["lost_attempts"] >= 1
        assert record["map"]["failed_attempts"] == 0
        assert output_of(cluster, "murder") == expected()
        assert record["counters"]["lines"] == sum(TEXT[p * 17 :].count("\n") for p in range(8))


class TestServers:
    @pytest.mark.long
    def test_worker_stops_its_tasks_and_deregisters_on_sigterm(self, cluster, tmp_path):
        marker = tmp_path / "pids"
        cluster.start_worker("w4")
        cluster.wait_for_workers(3)
        cluster.connection.new_job(spec("leaving"), endless(marker))
        cluster.connection.run_job("leaving")
        wait_until(lambda: marker.exists() and len(live_pids_in(marker)) == 6, "6 tasks")
        assert cluster.end("w4", signal.SIGTERM) == 0
        assert len(live_pids_in(marker)) == 4
        board = cluster.connection.scoreboard()
        assert [(w["name"], w["state"]) for w in board["workers"]] == [
            ("w1", "mapping"),
            ("w2", "mapping"),
        ]
        gone = {w["name"]: (w["state"], w["strikes"]) for w in board["gone"]}
        assert gone["w4"] == ("stopped", 0)
        assert cluster.connection.job_status("leaving")["map"]["lost_attempts"] == 0
        cluster.connection.kill_job("leaving")

    @pytest.mark.slow
    def test_job_succeeds_after_a_worker_is_killed_and_restarted(self, cluster):
        cluster.start_worker("w5")
        cluster.wait_for_workers(3)
        cluster.connection.new_job(spec("reborn"), SLOW)
        cluster.connection.run_job("reborn")
        wait_until(lambda: busy(cluster, "w5"), "w5 to work")
        cluster.end("w5", signal.SIGKILL)
        cluster.start_worker("w5")
        record = ended(cluster, "reborn")
        assert record["state"] == "succeeded", record["error"]
        assert output_of(cluster, "reborn") == expected()
        cluster.wait_for_workers(3)
        cluster.end("w5", signal.SIGTERM)

    @pytest.mark.slow
    def test_a_second_worker_of_the_same_name_is_refused(self, cluster):
        original = cluster.processes.pop("w1")
        try:
            cluster.start_worker("w1")
            wait_until(lambda: "is already running" in cluster.log("w1"), "the rejection")
        finally:
            cluster.end("w1", signal.SIGTERM)
            cluster.processes["w1"] = original
        assert len(cluster.connection.workers()) == 2

    @pytest.mark.slow
    def test_restarted_master_continues_a_job_without_repeating_tasks(self, tmp_path):
        ran = tmp_path / "ran"
        code = SLOW.replace(
            b"        time.sleep(0.4)",
            b"        time.sleep(0.4)\n"
            b'        task = self.context.task.partition(".")[0]\n'
            b'        with open("%s", "a") as f: print(task, file=f)\n' % str(ran).encode(),
        )
        with cluster_with_books(tmp_path / "store", workers=1) as cluster:
            run(cluster, "before")
            cluster.connection.new_job(spec("interrupted"), code)
            cluster.connection.run_job("interrupted")
            wait_until(lambda: ran.exists(), "its first task")
            cluster.end("m1", signal.SIGKILL)
            with pytest.raises(Unreachable, match="start it with `mapreduce up`"):
                cluster.connection.jobs()
            cluster.start_master()
            cluster.wait_for_leader()
            states = {job["name"]: job["state"] for job in cluster.connection.jobs()}
            assert states == {"before": "succeeded", "interrupted": "running"}
            record = ended(cluster, "interrupted")
            assert record["state"] == "succeeded", record["error"]
            assert output_of(cluster, "interrupted") == expected()
            assert record["counters"]["lines"] == sum(TEXT[p * 17 :].count("\n") for p in range(8))
            assert record["takeovers"] == 1
            assert sorted(ran.read_text().split()) == sorted(set(ran.read_text().split()))

    def test_master_reports_a_port_in_use(self, cluster, tmp_path):
        other = MasterConfig("m2", cluster.address, "", tmp_path)
        with pytest.raises(NodeFailed, match=f"m2 can't listen on {cluster.address}"):
            master.serve(other, [other], cluster.store, lambda: None)

    def test_master_without_keys_refuses_non_loopback_addresses(self, cluster, tmp_path):
        for host in ("0.0.0.0", "192.0.2.1", "example.org"):
            for addresses in ((f"{host}:1", ""), ("127.0.0.1:1", f"{host}:1")):
                other = MasterConfig("m2", *addresses, tmp_path)
                with pytest.raises(NodeFailed, match="does not listen on"):
                    master.serve(other, [other], cluster.store, lambda: None)


class TestBadInput:
    def keys(self, cluster: Cluster, job: str) -> set[str]:
        """Return the keys of all files and of `job`, since other keys can change at any time."""
        return {*cluster.store.list("/"), *cluster.store.list(store_keys.JOBS + job)}

    @pytest.mark.slow
    @pytest.mark.parametrize(
        ("changes", "code", "says"),
        [
            ({"inputs": ("/nowhere",)}, WORDCOUNT, "no input '/nowhere'"),
            ({"inputs": ()}, WORDCOUNT, "needs an input"),
            ({"inputs": ("books",)}, WORDCOUNT, "can't name a file"),
            ({"output": "/books"}, WORDCOUNT, "'/books' exists already"),
            ({"output": "out"}, WORDCOUNT, "can't name a file"),
            ({"name": "no/name"}, WORDCOUNT, "is not a valid job name"),
            ({"reducers": -1}, WORDCOUNT, "reducers must be from 0 to 10,000, not -1"),
            ({"max_attempts": 0}, WORDCOUNT, "max_attempts must be from 1"),
            ({"split_bytes": 0}, WORDCOUNT, "split_bytes must be from 1"),
            ({"input_format": "xml"}, WORDCOUNT, "no input format .xml.; there are text"),
            ({"output_format": "raw:size=1"}, WORDCOUNT, "no option .size=1."),
            ({}, b"class MyMapper: ...", "wc.py has no class MyReducer"),
            ({}, b"def broken(:", "wc.py, line 1"),
        ],
    )
    def test_invalid_job_is_refused_before_anything_is_stored(self, cluster, changes, code, says):
        bad = spec(**{"name": "bad", **changes})
        before = self.keys(cluster, bad.name)
        with pytest.raises(RequestError, match=says) as caught:
            cluster.connection.new_job(bad, code)
        assert "\n" not in str(caught.value)
        # The cleanup of finished jobs may delete some keys meanwhile.
        assert self.keys(cluster, bad.name) <= before

    def test_duplicate_job_name_is_refused(self, cluster):
        cluster.connection.new_job(spec("taken"), WORDCOUNT)
        with pytest.raises(JobError, match="there is a job 'taken' already"):
            cluster.connection.new_job(spec("taken", output="/out/other"), WORDCOUNT)

    def test_only_one_of_several_concurrent_jobs_with_the_same_name_is_stored(self, cluster):
        def create(number: int) -> str:
            try:
                Connection(cluster.address).new_job(spec("twin", reducers=number), WORDCOUNT)
            except JobError as error:
                return str(error)
            return "stored"

        with ThreadPoolExecutor(4) as threads:
            answers = list(threads.map(create, range(1, 5)))
        assert answers.count("stored") == 1
        assert sum("there is a job 'twin' already" in answer for answer in answers) == 3

    def test_calls_about_an_unknown_job_are_refused(self, cluster):
        for call in ("run_job", "kill_job", "job_status", "output"):
            with pytest.raises(JobError, match="no job 'nobody'"):
                getattr(cluster.connection, call)("nobody")

    @pytest.mark.slow
    def test_calls_are_refused_if_the_job_is_in_the_wrong_state(self, cluster):
        cluster.connection.new_job(spec("idle"), WORDCOUNT)
        with pytest.raises(JobError, match="not running, it is new"):
            cluster.connection.kill_job("idle")
        with pytest.raises(JobError, match="has no output, it is new"):
            cluster.connection.output("idle")
        cluster.hold_commits()
        cluster.connection.run_job("idle")
        with pytest.raises(JobError, match="is running already"):
            cluster.connection.run_job("idle")
        cluster.let_commits_go_on()
        ended(cluster, "idle")
        with pytest.raises(JobError, match="has succeeded"):
            cluster.connection.run_job("idle")

    def test_run_job_refuses_an_output_that_appeared_after_new_job(self, cluster):
        cluster.connection.new_job(spec("late"), WORDCOUNT)
        cluster.store.put("/out/late/part", b"")
        with pytest.raises(JobError, match="exists already"):
            cluster.connection.run_job("late")
        assert cluster.connection.job_status("late")["state"] == "new"

    @pytest.mark.parametrize(
        ("changes", "says"),
        [({"inputs": ("/nothing",)}, "/nothing"), ({"output": "/books"}, "exists already")],
    )
    def test_submitted_job_that_cannot_start_leaves_no_keys(self, cluster, changes, says):
        with pytest.raises(JobError, match=says):
            cluster.connection.submit_job(spec("hasty", **changes), WORDCOUNT)
        assert list(cluster.store.list("job:hasty")) == []

    @pytest.mark.slow
    def test_await_job_returns_when_the_job_ends_and_refuses_unknown_jobs(self, cluster):
        cluster.connection.submit_job(spec("awaited"), WORDCOUNT)
        while cluster.connection.await_job("awaited")["state"] == "running":
            pass
        assert cluster.connection.job_status("awaited")["state"] == "succeeded"
        with pytest.raises(JobError, match="no job 'nobody'"):
            cluster.connection.await_job("nobody")

    @pytest.mark.slow
    def test_job_cannot_start_without_a_live_worker(self, tmp_path):
        with cluster_with_books(tmp_path / "store", workers=0) as lonely:
            lonely.connection.new_job(spec("wc"), WORDCOUNT)
            for start in (
                lambda: lonely.connection.run_job("wc"),
                lambda: lonely.connection.submit_job(spec("hasty"), WORDCOUNT),
            ):
                with pytest.raises(DynamoError, match="no worker is alive"):
                    start()
            assert lonely.connection.job_status("wc")["state"] == "new"

    def test_client_raises_unreachable_if_no_master_answers(self):
        with pytest.raises(Unreachable, match=r"no master answers at 127\.0\.0\.1:1 "):
            Connection("127.0.0.1:1").jobs()


class TestAnyClient:
    """Calls to the master from a plain zerorpc client that does not use this package."""

    @pytest.fixture
    def client(self, cluster):
        client = zerorpc.Client(f"tcp://{cluster.address}", timeout=DEADLINE_S, heartbeat=None)
        yield client
        client.close()

    def test_zerorpc_client_runs_a_job_with_a_minimal_specification(self, cluster, client):
        given = {"name": "plain", "inputs": ["/books/0.txt"], "output": "/out/plain"}
        assert client.new_job(given, WORDCOUNT)["state"] == "new"
        assert client.run_job("plain")["state"] == "running"
        assert ended(cluster, "plain")["state"] == "succeeded"
        assert [f["path"] for f in client.output("plain")["files"]] == ["/out/plain/part-00000"]

    @pytest.mark.slow
    def test_zerorpc_client_can_watch_list_and_kill_a_job(self, cluster, client, tmp_path):
        given = {"name": "plain-endless", "inputs": ["/books/0.txt"], "output": "/out/endless"}
        client.new_job(given, endless(tmp_path / "pids"))
        client.run_job("plain-endless")
        wait_until(lambda: client.job_status("plain-endless")["map"]["running"], "a task")
        states = {record["name"]: record["state"] for record in client.jobs()}
        assert states["plain-endless"] == "running"
        assert client.kill_job("plain-endless")["state"] == "killed"
        assert client.job_status("plain-endless")["state"] == "killed"
        wait_until(lambda: client.history("plain-endless"), "the history")
        assert [record["state"] for record in client.history("plain-endless")] == ["killed"]

    @pytest.mark.slow
    @pytest.mark.parametrize(
        ("call", "arguments", "says"),
        [
            ("run_job", (), "the call is run_job(name: str), it was given nothing"),
            ("run_job", (3,), "it was given int"),
            ("jobs", (1,), "the call is jobs()"),
            ("new_job", ("x", "y"), "the call is new_job(spec: dict, code: bytes)"),
            ("new_job", ({"name": 3, "inputs": []}, b""), "the job's specification is wrong"),
            ("new_job", ({"name": "wc"}, b""), "`inputs` must be a list of paths"),
            ("report", (b"rubbish",), "not a worker's report"),
        ],
    )
    def test_error_for_wrong_arguments_explains_what_the_call_expects(
        self, client, call, arguments, says
    ):
        with pytest.raises(zerorpc.RemoteError) as caught:
            client(call, *arguments)
        assert caught.value.name == "RequestError"
        assert says in caught.value.msg

    def test_master_exposes_only_the_intended_calls(self, client):
        published = set(client._zerorpc_list())
        assert published == {
            *("run_job_with", "interrupt_job", "preview_job", "preview_run"),
            *("resubmit_job", "interrupt_run"),
            *("cache_usage", "clear_cache"),
            "new_job", "replace_job", "run_job", "kill_job", "job_status", "jobs", "output",
            "list_jobs",
            "workers", "leader",
            "report", "kill_task", "pause_job", "resume_job", "remove_job", "drain_worker",
            "history", "submit_job", "await_job", "await_workers", "scoreboard", "latest_tasks",
            "relay", "describe", "forward", "call_for", "hand_over", "reserve_turns",
        }  # fmt: skip
