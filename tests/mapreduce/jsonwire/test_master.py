"""The JSON master's state machine: the actions with which it responds to each event."""

import itertools
import random
from collections import Counter

import pytest

from dynamo.cli.jobs import json_commands
from mapreduce.jsonwire.actions import (
    CopyOutput,
    Drop,
    FilesDone,
    FilesFailed,
    Group,
    InputListed,
    ListInput,
    MakeFolders,
    Report,
    Send,
    Stop,
    Tick,
    Undelivered,
)
from mapreduce.jsonwire.master import Master
from mapreduce.jsonwire.messages import (
    Heartbeat,
    NewMasterJob,
    NewSortJob,
    NewWorkerJob,
    Register,
    RegisterAck,
    Shutdown,
    Status,
)
from mapreduce.jsonwire.tables import distribute
from tests.mapreduce.jsonwire.playing import (
    JOB,
    SimulatedMaster,
    answer,
    map_order,
    orders,
    reduce_order,
    register,
    sort_order,
)

HOST = "127.0.0.1"
LIST = ListInput(0, "in", ("map.py", "reduce.py"))


class TestRegistration:
    def test_a_worker_is_acknowledged_at_its_own_port_and_is_ready(self):
        play = SimulatedMaster()
        [ack] = play.tell(register(1))
        assert ack == Send(HOST, 6001, RegisterAck(HOST, 6001, 1), timeout_s=12.0)
        assert play.states() == {1: "ready"}

    def test_a_worker_with_a_task_is_busy_until_it_has_answered(self):
        play = SimulatedMaster(1)
        given = play.given(JOB)
        assert play.states() == {1: "busy"}
        rounds = itertools.count()
        while given and next(rounds) < 9:
            given = play.finish(given)
        assert play.states() == {1: "ready"}

    def test_worker_that_registers_again_is_resent_its_tasks(self):
        play = SimulatedMaster(1)
        given = play.given(JOB)
        ack, *again = [a for a in play.tell(register(1)) if not isinstance(a, Drop)]
        assert isinstance(ack.message, RegisterAck)
        assert orders(again) == given

    def test_worker_that_registers_during_a_phase_gets_tasks_in_the_next_phase(self):
        play = SimulatedMaster(1)
        given = play.given(JOB)
        assert play.given(register(2)) == []
        assert {pid for pid, _ in play.finish(given)} == {1, 2}


class TestJobPhases:
    def test_new_job_creates_its_folders_and_lists_its_input(self):
        folders = [f"var/job-0/{name}-output" for name in ("mapper", "grouper", "reducer")]
        assert SimulatedMaster(1).tell(JOB) == [MakeFolders(folders), LIST]

    def test_five_files_are_spread_over_four_map_tasks_and_two_workers(self):
        """As in the specification's example, three tasks get one file and one task gets two."""
        assert SimulatedMaster(1, 2).given(JOB) == [
            map_order(1, ["in/f0", "in/f4"]),
            map_order(2, ["in/f1"]),
            map_order(1, ["in/f2"]),
            map_order(2, ["in/f3"]),
        ]

    def test_each_phase_starts_when_all_tasks_of_the_previous_phase_finish(self):
        play = SimulatedMaster(1, 2)
        *most, last = play.given(JOB)
        assert play.finish(most) == []
        sorting = play.finish([last])
        assert {pid for pid, _ in sorting} == {1, 2}
        assert {order.output_file for _, order in sorting} == {
            "var/job-0/grouper-output/sorted_0",
            "var/job-0/grouper-output/sorted_1",
        }
        files = [file for _, order in sorting for file in order.input_files]
        assert sorted(files) == [f"var/job-0/mapper-output/f{i}" for i in range(5)]
        assert sorted(len(order.input_files) for _, order in sorting) == [2, 3]

        assert play.tell(answer(*sorting[0])) == []
        [group] = play.tell(answer(*sorting[1]))
        sorted_files = ["var/job-0/grouper-output/sorted_0", "var/job-0/grouper-output/sorted_1"]
        groups = ["var/job-0/grouper-output/input_0", "var/job-0/grouper-output/input_1"]
        assert group == Group(0, sorted_files, groups, "var/job-0", files)

        reducing = orders(play.tell(FilesDone(0)))
        first = reducing[0][0]
        assert reducing == [reduce_order(first, 0), reduce_order(3 - first, 1)]
        assert play.tell(answer(*reducing[0])) == []
        [copy] = play.tell(answer(*reducing[1]))
        results = ["var/job-0/reducer-output/input_0", "var/job-0/reducer-output/input_1"]
        assert copy == CopyOutput(0, results, "out")
        assert play.tell(FilesDone(0)) == []
        assert play.states() == {1: "ready", 2: "ready"}

    def test_map_tasks_without_input_files_are_still_assigned(self):
        play = SimulatedMaster(1)
        play.files = ["in/a"]
        given = play.given(JOB)
        assert given == [map_order(1, ["in/a"]), *[map_order(1, [])] * 3]
        assert play.finish(given) == [sort_order(1, ["a"], 0)]

    def test_a_job_over_an_empty_folder_reduces_empty_files(self):
        play = SimulatedMaster(1)
        play.files = []
        given = play.given(JOB)
        assert [order.input_files for _, order in given] == [[]] * 4
        assert play.finish(given) == [reduce_order(1, 0), reduce_order(1, 1)]

    def test_fewer_mapped_files_than_workers_leave_some_idle_while_sorting(self):
        play = SimulatedMaster(1, 2, 3)
        play.files = ["in/a", "in/b"]
        sorting = play.finish(play.given(JOB))
        assert len({pid for pid, _ in sorting}) == len(sorting) == 2

    def test_trailing_slash_on_the_input_folder_does_not_change_output_paths(self):
        play = SimulatedMaster(1)
        play.files = ["in//a"]
        given = play.given(JOB)
        assert play.finish(given) == [sort_order(1, ["a"], 0)]

    @pytest.mark.parametrize("files", range(9))
    @pytest.mark.parametrize("tasks", range(1, 5))
    def test_files_are_distributed_evenly_and_exactly_once(self, files: int, tasks: int):
        dealt = distribute([str(i) for i in range(files)], tasks)
        assert len(dealt) == tasks
        assert sorted(itertools.chain(*dealt)) == sorted(str(i) for i in range(files))
        sizes = list(map(len, dealt))
        assert max(sizes) - min(sizes) <= 1

    @pytest.mark.parametrize("workers", [1, 2, 3, 7])
    def test_no_worker_gets_two_tasks_more_than_another(self, workers: int):
        play = SimulatedMaster(*range(1, workers + 1))
        wanted = NewMasterJob("in", "out", "m", "r", num_mappers=17, num_reducers=5)
        given = play.given(wanted)
        while given:
            counts = Counter(dict.fromkeys(play.master.workers, 0))
            counts.update(pid for pid, _ in given)
            assert max(counts.values()) - min(counts.values()) <= 1
            given = play.finish(given)


class TestJobQueue:
    def test_job_submitted_without_workers_starts_when_a_worker_registers(self):
        play = SimulatedMaster()
        assert [type(a) for a in play.tell(JOB)] == [MakeFolders]
        ack, begin = play.tell(register(1))
        assert isinstance(ack.message, RegisterAck)
        assert begin == LIST

    def test_jobs_get_their_folders_at_once_and_are_done_one_after_the_other(self):
        play = SimulatedMaster(1)
        first = play.given(JOB)
        for number in (1, 2):
            [make] = play.tell(JOB)
            assert make.folders[0] == f"var/job-{number}/mapper-output"
        given, seen = first, []
        while given:
            seen += [order for _, order in given]
            given = play.finish(given)
        folders = [getattr(o, "output_directory", None) or o.output_file for o in seen]
        jobs = [folder.split("/")[1] for folder in folders]
        assert jobs == sorted(jobs)
        assert set(jobs) == {"job-0", "job-1", "job-2"}

    @pytest.mark.parametrize("failing", [ListInput, Group, CopyOutput])
    def test_job_is_abandoned_after_a_file_error_and_the_next_job_starts(self, failing: type):
        play = SimulatedMaster(1)
        done, failed = play.done, []

        def fail_once(action):
            if isinstance(action, failing) and not failed:
                failed.append(action)
                return [FilesFailed(action.job, "no such folder")]
            return done(action)

        play.done = fail_once  # type: ignore[method-assign]
        given = play.given(JOB, JOB)
        while given and not failed:
            given = play.finish(given)
        assert failed
        assert [order.output_directory for _, order in given] == ["var/job-1/mapper-output"] * 4

    def test_file_events_for_another_job_or_phase_are_ignored(self):
        play = SimulatedMaster(1)
        play.given(JOB)
        assert play.tell(FilesDone(7), FilesFailed(7, "late"), InputListed(7, ["x"])) == []
        assert play.tell(FilesDone(0), InputListed(0, ["x"])) == []
        assert play.states() == {1: "busy"}


class TestWorkerFailures:
    def test_the_command_waits_twelve_seconds_for_a_heartbeat_by_default(self):
        options = json_commands.master.make_context("master", ["6000"]).params
        assert Master(options["heartbeat_s"], options["missed"]).timeout_s == 12.0

    def test_worker_is_declared_dead_after_more_than_five_missed_heartbeats(self):
        play = SimulatedMaster(1, 2)
        given = play.given(JOB)
        assert play.sleep(12, 2) == []
        assert play.states()[1] == "busy"
        again = orders(play.sleep(1, 2))
        assert play.states() == {1: "dead", 2: "busy"}
        lost = [order.input_files for pid, order in given if pid == 1]
        assert again == [map_order(2, files) for files in lost]

    def test_tasks_of_a_dead_worker_are_spread_evenly_over_live_workers(self):
        play = SimulatedMaster(1, 2, 3)
        wanted = NewMasterJob("in", "out", "map.py", "r", num_mappers=12, num_reducers=1)
        play.given(wanted)
        again = orders(play.sleep(13, 2, 3))
        assert Counter(pid for pid, _ in again) == {2: 2, 3: 2}

    @pytest.mark.parametrize("phase", ["map", "group", "reduce"])
    def test_job_continues_after_a_worker_dies_in_any_phase(self, phase: str):
        play = SimulatedMaster(1, 2)
        given = play.given(JOB)
        for _ in range(["map", "group", "reduce"].index(phase)):
            given = play.finish(given)
        lost = [order for pid, order in given if pid == 1]
        assert lost
        again = orders(play.sleep(13, 2))
        assert [order.input_files for _, order in again] == [order.input_files for order in lost]
        given = [*(pair for pair in given if pair[0] == 2), *again]
        while given:
            given = play.finish(given)
        assert play.states() == {1: "dead", 2: "ready"}

    def test_late_status_from_a_dead_worker_is_ignored(self):
        play = SimulatedMaster(1, 2)
        given = play.given(JOB)
        again = orders(play.sleep(13, 2))
        late = [pair for pair in given if pair[0] == 1]
        assert play.finish(late) == []
        assert play.finish([pair for pair in given if pair[0] == 2]) == []
        assert len(play.finish(again)) == 1

    def test_dead_worker_stays_listed_and_its_pending_messages_are_dropped(self):
        play = SimulatedMaster(1)
        assert play.sleep(13) == [Drop(HOST, 6001)]
        assert play.states() == {1: "dead"}

    def test_heartbeat_revives_a_dead_worker_without_its_old_tasks(self):
        play = SimulatedMaster(1, 2)
        given = play.given(JOB)
        play.sleep(13, 2)
        play.tell(Heartbeat(1))
        assert play.states()[1] == "ready"
        assert play.finish([pair for pair in given if pair[0] == 1]) == []

    def test_new_worker_receives_all_tasks_if_all_other_workers_are_dead(self):
        play = SimulatedMaster(1)
        given = play.given(JOB)
        play.sleep(13)
        again = play.given(register(2))
        assert [order.input_files for _, order in again] == [o.input_files for _, o in given]
        while again:
            again = play.finish(again)

    def test_no_job_starts_while_all_workers_are_dead(self):
        play = SimulatedMaster(1)
        play.sleep(13)
        assert [type(a) for a in play.tell(JOB)] == [MakeFolders]
        assert play.given(Heartbeat(1))

    def test_worker_that_refuses_connections_is_dead_despite_heartbeats(self):
        play = SimulatedMaster(1, 2)
        given = play.given(JOB)
        again = orders(play.tell(Undelivered(HOST, 6001, "refused")))
        assert len(again) == sum(1 for pid, _ in given if pid == 1)
        play.tell(Heartbeat(1))
        assert play.states()[1] == "dead"
        play.tell(register(1))
        assert play.states()[1] == "ready"

    def test_new_worker_on_the_same_port_replaces_the_old_worker_at_once(self):
        play = SimulatedMaster(1)
        lost = [order.input_files for _, order in play.given(JOB)]
        drop, ack, *given = play.tell(Register(HOST, 6001, 2))
        assert drop == Drop(HOST, 6001), "what still waits for being sent to the first"
        assert ack.message == RegisterAck(HOST, 6001, 2)
        assert orders(given) == [map_order(2, files) for files in lost]
        play.tell(Heartbeat(1))
        assert play.states() == {1: "dead", 2: "busy"}

    def test_job_is_abandoned_if_a_task_kills_more_than_twenty_workers(self):
        play = SimulatedMaster()
        play.tell(NewMasterJob("in", "out", "map.py", "r", 1, 1), JOB)
        for pid in range(1, 22):
            [given] = play.given(register(pid))
            assert given[1].output_directory == "var/job-0/mapper-output"
            play.sleep(13)
        given = play.given(register(22))
        assert {order.output_directory for _, order in given} == {"var/job-1/mapper-output"}


class TestStatusMessages:
    @pytest.mark.parametrize(
        "written",
        [
            lambda path: f"./{path}",
            lambda path: f"/home/me/{path}",
            lambda path: path.replace("/mapper-output/", "/mapper-output//"),
        ],
        ids=["dot", "absolute", "two slashes"],
    )
    def test_status_may_use_an_equivalent_spelling_of_output_paths(self, written):
        play = SimulatedMaster(1)
        [*most, last] = play.given(JOB)
        play.finish(most)
        files = [written(path) for path in last[1].outputs]
        told = Status(output_files=files, status="finished", worker_pid=1)
        assert len(play.given(told)) == 1

    def test_status_may_use_output_file_or_output_files_for_any_task(self):
        play = SimulatedMaster(1)
        play.files = ["in/a"]
        play.given(NewMasterJob("in", "out", "map.py", "reduce.py", 1, 1))
        told = Status(output_file="var/job-0/mapper-output/a", status="finished", worker_pid=1)
        [(_, sort)] = play.given(told)
        assert isinstance(sort, NewSortJob)
        told = Status(output_files=[sort.output_file], status="finished", worker_pid=1)
        assert play.given(told) == [reduce_order(1, 0)]

    def test_task_statuses_may_arrive_in_any_order(self):
        play = SimulatedMaster(1)
        given = play.given(JOB)
        assert len(play.finish(given[::-1])) == 1

    def test_repeated_task_status_is_counted_once(self):
        play = SimulatedMaster(1, 2)
        given = play.given(JOB)
        assert play.finish([given[0]] * 9) == []

    @pytest.mark.parametrize(
        "told",
        [
            Status(output_files=["var/job-0/mapper-output/f0"], status="failed", worker_pid=1),
            Status(output_files=["var/job-0/mapper-output/f0"], status="finished", worker_pid=9),
            Status(output_files=["f0"], status="finished", worker_pid=1),
            Status(output_files=[], status="finished", worker_pid=1),
            Heartbeat(9),
            RegisterAck(HOST, 6001, 1),
            NewWorkerJob([], "map.py", "out", 1),
            Undelivered(HOST, 9, "refused"),
            Tick(),
        ],
    )
    def test_irrelevant_events_do_not_change_the_masters_state(self, told):
        play = SimulatedMaster(1)
        play.files = ["in/f0"]
        play.given(NewMasterJob("in", "out", "map.py", "reduce.py", 1, 1))
        before = play.states()
        assert play.tell(told) == []
        assert play.states() == before


class TestShutdown:
    def test_master_sends_shutdown_to_live_and_dead_workers_and_then_stops(self):
        play = SimulatedMaster(1, 2)
        play.sleep(13, 2)
        *told, stop = play.tell(Shutdown())
        sent = [action for action in told if isinstance(action, Send)]
        assert [(s.port, s.message, s.timeout_s > 0) for s in sent] == [
            (6001, Shutdown(), False),
            (6002, Shutdown(), True),
        ]
        assert isinstance(stop, Stop)

    def test_shutdown_is_sent_once_per_port_and_replaces_pending_messages(self):
        play = SimulatedMaster(1, 2)
        play.tell(Register(HOST, 6001, 3))
        *told, _ = play.tell(Shutdown())
        assert told == [
            Drop(HOST, 6001),
            Send(HOST, 6001, Shutdown(), timeout_s=1.0),
            Drop(HOST, 6002),
            Send(HOST, 6002, Shutdown(), timeout_s=1.0),
        ]

    def test_master_stops_on_shutdown_despite_a_queued_job(self):
        play = SimulatedMaster()
        play.tell(JOB)
        assert play.tell(Shutdown())[-1] == Stop(flush_s=2.0)


class TestReports:
    def test_job_is_reported_incomplete_if_a_workers_output_is_missing(self):
        play = SimulatedMaster(1)
        done = play.done
        play.done = lambda action: [  # type: ignore[method-assign]
            FilesDone(0, missing=("sorted_0",)) if isinstance(event, FilesDone) else event
            for event in done(action)
        ]
        given = play.given(JOB)
        while given and not isinstance(given[0][1], NewSortJob):
            given = play.finish(given)
        *most, last = play.finish(given)
        play.finish(most)
        [copy] = play.tell(answer(*last))
        assert isinstance(copy, CopyOutput)
        texts = [a.text for a in play.master.handle(FilesDone(0, older=("input_2",)), 0.0)]
        assert texts[0].startswith("job-0 is done")
        assert "incomplete: workers finished sorted_0" in texts[1]
        assert texts[2] == "out also has input_2, which job-0 did not write"

    def test_executable_missing_on_the_master_is_reported_but_the_job_starts(self):
        play = SimulatedMaster(1)
        play.tell(JOB)
        report, *_ = play.master.handle(InputListed(0, ["in/f0"], lacking=("map.py",)), 0.0)
        assert "job-0: 'map.py' is neither an executable file here" in report.text
        assert play.states() == {1: "busy"}

    def test_failed_output_copy_reports_where_the_results_are(self):
        play = SimulatedMaster(1)
        given = play.given(JOB)
        while not given[0][1].input_files[0].endswith("input_0"):
            given = play.finish(given)
        play.tell(*(answer(*one) for one in given))
        [report] = play.master.handle(FilesFailed(0, "out: File exists"), 0.0)
        assert report.text.endswith("out: File exists; its results are in var/job-0/reducer-output")

    def test_master_reports_registrations_phases_and_ignored_messages(self):
        master = Master()
        told = [
            action.text
            for event in (
                register(1),
                JOB,
                InputListed(0, []),
                Status(output_files=["x"], status="finished", worker_pid=5),
            )
            for action in master.handle(event, 0.0)
            if isinstance(action, Report)
        ]
        assert told == [
            "worker 1 at 127.0.0.1:6001 has registered",
            "job-0: map, 4 tasks",
            "ignored a status of unknown worker 5, which has no such task: ['x']",
        ]


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(40))
def test_jobs_finish_despite_worker_failures_and_no_task_has_two_live_workers(seed: int) -> None:
    """Workers randomly register, fall silent, wake up and answer late."""
    chance = random.Random(seed)
    play = SimulatedMaster(1, 2)
    play.files = [f"in/f{i}" for i in range(chance.randrange(6))]
    held: dict[int, list] = {1: [], 2: []}
    silent: set[int] = set()
    copied: list[int] = []

    done = play.done

    def note(action):
        if isinstance(action, CopyOutput):
            copied.append(action.job)
        return done(action)

    play.done = note  # type: ignore[method-assign]

    def take(given) -> None:
        for pid, order in given:
            held[pid].append(order)

    take(play.given(JOB, JOB, JOB))
    for _ in range(2000):
        if len(copied) == 3:
            break
        play.now += 1.0
        if chance.random() < 0.05 and len(silent) < len(held):
            silent.add(chance.choice(sorted(held)))
        if silent and chance.random() < 0.05:
            silent.remove(chance.choice(sorted(silent)))
        if len(held) < 8 and chance.random() < 0.05:
            held[len(held) + 1] = []
            take(play.given(register(len(held))))
        take(play.given(*(Heartbeat(pid) for pid in held if pid not in silent), Tick()))
        for pid in held:
            if pid not in silent and held[pid] and chance.random() < 0.3:
                order = held[pid].pop(0)
                take(play.given(answer(pid, order)))
        tasks = Counter(
            task.task for worker in play.master.workers.values() for task in worker.tasks
        )
        assert max(tasks.values(), default=0) <= 1
    assert copied == [0, 1, 2]
