"""A job is interrupted before and after each call of its leader to the store and to Raft.

Whatever the interruption, and whatever users do once they have seen the job end:

- the announced end is final, and the output is that of the jobs that have succeeded;
- no file, even in the trash, loses a chunk;
- on a full store, the job can be killed and removed, and it frees its space;
- after an upgrade, no task runs for a run that the earlier release began.
"""

import contextlib
import random
from typing import NamedTuple

import gevent
import pytest

from dynamo import files, release
from dynamo.files.catalog import keys, sharing, trash
from dynamo.files.catalog.collector import GarbageCollector
from dynamo.files.catalog.scan import Scan
from mapreduce.cluster import inline_output, records
from mapreduce.cluster.consensus.election import Undecided
from mapreduce.cluster.master.run_driver import RunDriver
from mapreduce.data.outputs.store import StoreOutput
from mapreduce.engine.plan import store_keys
from mapreduce.engine.plan.specs import StepSpec
from mapreduce.engine.runs.run import End
from mapreduce.engine.scheduling.events import JobState
from mapreduce.errors import TermOver
from mapreduce.features.reuse.cluster import entries
from mapreduce.features.reuse.cluster.entries import ENTRIES, CacheEntry
from tests.mapreduce.cluster.master.interruptions import (
    FillableStore,
    Moment,
    Tripwire,
    TripwireElection,
    TripwireStore,
    Worker,
)
from tests.mapreduce.cluster.master.succession import SOURCE, parts, succession, with_input_files
from tests.mapreduce.specs import job_spec
from tests.support import lengths
from tests.support.waiting import DEADLINE_S, FOREVER_S, yield_until

FOLDER = "/out/wc"
STEP = StepSpec(reducers=2)
SAMPLED_MOMENTS = 1
"""How many random moments CI tries, besides those around Raft calls."""
NEVER = Moment(-1)


class Job(NamedTuple):
    """The job to interrupt, how it ends if left alone, and a job that runs before it."""

    options: dict
    state: JobState = JobState.SUCCEEDED
    earlier: dict | None = None
    commit_fails: bool = False


class Fault(NamedTuple):
    kills_leader: bool
    fills_store: bool
    loses_raft_message: bool = False
    upgrades: bool = False
    """Whether the next leaders have a higher `worker` protocol number."""


JOBS = {
    "one step": Job({}),
    "two steps": Job({"steps": (STEP, STEP)}),
    "overwrite": Job({"overwrite": True}, earlier={}),
    "append": Job({"append": True}, earlier={"append": True}),
    "keys": Job({"output": "keys:n:"}),
    "collect": Job({"is_attached": True, "accepts_inline_output": True}),
    "reuse": Job({"reuse": True}),
    "all reused": Job({"reuse": True}, earlier={"reuse": True, "output": "/other", "text": "job"}),
    "failed task": Job({"steps": (STEP, STEP), "last_task": "fail"}, JobState.FAILED),
    "failed commit": Job({}, JobState.FAILED, commit_fails=True),
    "failed overwrite": Job({"overwrite": True}, JobState.FAILED, earlier={}, commit_fails=True),
    "kill": Job({"last_task": "hang"}, JobState.KILLED),
}
FAULTS = {
    "takeover": Fault(kills_leader=True, fills_store=False),
    "full store": Fault(kills_leader=False, fills_store=True),
    "both": Fault(kills_leader=True, fills_store=True),
}
UPGRADE = Fault(kills_leader=True, fills_store=False, upgrades=True)
SEQUELS = ["nothing", "overwrite", "append", "rm"]


@pytest.fixture
def masters(tmp_path, monkeypatch):
    with succession(FillableStore(), tmp_path) as masters, monkeypatch.context() as patch:
        for name, value in {
            "cluster.master.calls.worker_service.HOLD_S": 0.001,
            "cluster.master.calls.queries.POLL_S": 0.001,
            "cluster.master.dispatcher.RESTART_S": 0.01,
            "cluster.master.masterlog.SAVE_S": FOREVER_S,
            "cluster.master.run_driver.OUTAGE_S": FOREVER_S,
            "cluster.master.run_driver.RETRY_S": 0.01,
            "cluster.master.stored.decisions.RETRY_S": 0.001,
            "cluster.master.stored.journal.LINGER_S": 0.002,
            "cluster.master.stored.journal.RETRY_S": 0.01,
            "cluster.master.stored.runs.COMMIT_TRIES": 1,
            "engine.runs.cleanup.LATE_CLEANUP_S": 0.0,
        }.items():
            patch.setattr(f"mapreduce.{name}", value)
        patch.setattr(release, "PROTOCOLS", dict(release.PROTOCOLS))
        yield masters


class Trial:
    """A single run of a job with one interruption, in a fresh store."""

    def __init__(self, masters, job: Job, fault: Fault, sequel: str) -> None:
        self.masters = masters
        self.job = job
        self.fault = fault
        self.sequel = sequel
        self.output = job.options.get("output", FOLDER)
        self.store = with_input_files(FillableStore())
        self.worker = Worker(self.store)
        self.tripwire = Tripwire()
        self.term = masters.lead(
            TripwireStore(self.store, self.tripwire),
            TripwireElection(masters.election, self.tripwire),
        )
        self.announced = None
        """The job's record when a user first saw that the job had ended."""
        self.has_sequel_begun = False
        self.second_tripwire = Tripwire()
        self.awaits_dropped_decisions = False

    def run(self, moment: Moment | None, second: Moment | None = None) -> list[Moment]:
        """Interrupt the job at `moment` and check the invariants.

        With `second`, the next leader dies at that moment of its own term. Return the moments at
        which the first leader could have been interrupted so far.
        """
        try:
            self.start(moment)
            self.work_until(lambda: self.tripwire.tripped_at or self.is_cleaned_up(), "the moment")
            moments = self.tripwire.moments
            self.tripwire.arm(None, lambda: None)
            self.store.is_full = self.fault.fills_store
            if self.fault.kills_leader:
                self.take_over(second)
            if self.fault.fills_store:
                self.free_space()
            self.work_until(lambda: self.announced, "the end of the job")
            self.begin_sequel()
            self.work_until(self.is_cleaned_up, "the final records")
            self.check_record()
            self.check_output()
            self.check_chunks()
            if self.fault.upgrades:
                self.check_upgrade()
        except Exception as error:
            error.add_note(f"interrupted at moment {moment}: {self.tripwire.tripped_at}")
            error.add_note(f"and the next leader at {second}: {self.second_tripwire.tripped_at}")
            raise
        finally:
            self.term.dispatcher.stop()
            self.tripwire.death.set()
            del self.masters.terms[:-1]  # free the stores of earlier trials
        return moments

    # Driving the job and its faults --------------------------------------------------------------

    def start(self, moment: Moment | None) -> None:
        self.worker.step(self.term)
        if self.job.earlier is not None:
            self.submit("earlier", **self.job.earlier)
            self.work_until(self.is_cleaned_up, "the earlier job")
        self.run_id = self.submit("job", **self.job.options).run
        if self.job.commit_fails:
            self.store.failing_run = "job-"  # an upgrade changes the rest of the id
        self.tripwire.arm(moment, self.interrupt)

    def submit(self, name, text="", last_task="", **options):
        options = {"output": self.output, "steps": (STEP,), "max_attempts": 1, **options}
        params = {"text": text or name, "last_task": last_task}
        spec = job_spec(name, params=params, slow_start=1.0, backups=False, **options)
        return self.term.requests.submit_job(spec, SOURCE)

    def interrupt(self) -> None:
        self.store.is_full = self.fault.fills_store
        if self.fault.loses_raft_message:
            raise Undecided("no majority has answered")
        if self.fault.kills_leader:  # the call hangs, so that users can act before the leader dies
            assert self.tripwire.death.wait(DEADLINE_S)

    def take_over(self, second: Moment | None = None) -> None:
        if self.announced and not self.store.is_full and self.sequel in ("overwrite", "append"):
            self.begin_sequel()
            self.work_until(lambda: self.has_ended_or_waits("later"), "the later job")
        self.watch()
        self.end_term(self.tripwire)
        if self.fault.upgrades:
            self.upgrade()
        if second:
            self.lead_until(second)
        self.term = self.masters.lead(self.store)
        self.watch()

    def upgrade(self) -> None:
        release.PROTOCOLS["worker"] += 1
        is_decided = bool(self.masters.election.decided.get(f"end:{self.last_subjob()}"))
        self.must_restart = not (is_decided or records.read(self.store, "job").state.ended)
        self.old_attempts = len(self.worker.assigned)
        self.old_entries = set(self.store.list(ENTRIES))

    def last_subjob(self) -> str:
        return store_keys.subjob(self.run_id, len(self.job.options.get("steps", [STEP])) - 1)

    def lead_until(self, moment: Moment) -> None:
        """Let a master lead until it dies at `moment`, which may be while it takes over."""
        tripwire = self.second_tripwire
        tripwire.arm(moment, tripwire.death.set)
        with contextlib.suppress(TermOver):
            self.term = self.masters.lead(
                TripwireStore(self.store, tripwire),
                TripwireElection(self.masters.election, tripwire),
            )
            self.work_until(lambda: tripwire.tripped_at or self.is_cleaned_up(), "the next moment")
        self.end_term(tripwire)

    def end_term(self, tripwire: Tripwire) -> None:
        dispatcher = self.masters.terms[-1].dispatcher
        dispatcher.stop()
        tripwire.death.set()
        dispatcher.threads._pool.join()

    def free_space(self) -> None:
        """End the job on the full store, and accept puts once the job has freed its space."""
        self.work_until(lambda: self.has_ended_or_waits("job"), "the job to end or wait")
        if not self.announced:
            self.term.requests.kill_job("job")
        # Restoring an old output needs puts, so such a job may end only when there is space.
        if not self.record().replaces_output:
            self.work_until(lambda: self.announced, "the end of the job on a full store")
        if self.announced and self.sequel == "rm":
            self.begin_sequel()
            assert files.paths_under(self.store, records.work_folder(self.run_id)) == []
        elif self.job.options.get("reuse"):
            self.term.requests.clear_cache(["*"], False)
        self.work_until(lambda: not self.garbage(), "the job to free its space")
        self.store.is_full = False
        self.worker.is_stuck = False

    def begin_sequel(self) -> None:
        if self.has_sequel_begun:
            return
        self.has_sequel_begun = True
        if self.sequel == "rm":
            with gevent.Timeout(DEADLINE_S):
                self.term.requests.remove_job("job", self.removes_output)
        elif self.sequel != "nothing":
            self.submit("later", **({self.sequel: True} if self.output == FOLDER else {}))

    def work_until(self, condition, what: str) -> None:
        def step():
            self.worker.step(self.term)
            if self.worker.is_stuck:  # in the background, because the kill may be interrupted
                self.term.dispatcher.spawn(self.kill)
            self.watch()
            return condition()

        yield_until(step, what)

    def kill(self) -> None:
        if (record := self.record()) and not (record.state.ended or record.kill_wanted):
            self.term.requests.kill_job("job")

    # Observing the job as a user -----------------------------------------------------------------

    @property
    def removes_output(self) -> bool:
        return self.sequel == "rm" and self.output == FOLDER and "append" not in self.job.options

    def record(self, name="job"):
        is_known = name in self.term.dispatcher.records
        return self.term.requests.await_job(name, 0.0) if is_known else None

    def has_ended_or_waits(self, name: str) -> bool:
        record = self.record(name)
        return bool(record.state.ended or record.commit_waits_for)

    def is_cleaned_up(self) -> bool:
        """Return whether all jobs have ended, and their cleanup is over."""
        # The decisions vanish just before the moment after the call that drops them.
        has_decisions = self.masters.election.decided or self.tripwire.raft_calls_in_progress
        if self.awaits_dropped_decisions and has_decisions:
            return False
        stored = records.read(self.store, "job")
        if self.fault.upgrades and stored and not stored.state.ended:  # a restart is not tracked
            return False
        lives = self.term.dispatcher.tracker._lives.values()
        return all(life.run.is_closed and life.is_idle for life in lives)

    def garbage(self) -> list[str]:
        """Return the run's pieces, and its uploads that nothing else refers to.

        Uploads that the collector would delete are left out, if no leader has taken over the run.
        """
        found = Scan(self.store).run()
        unused = found.chunks.keys() - found.of_files - found.of_deleted - found.marks.keys()
        if not (run := self.term.dispatcher.tracker.run(self.run_id)):
            unused -= found.unnamed  # the leader died after it had stored the final record
        uploads = [upload for upload in unused if keys.owner_of(upload) == self.run_id]
        if run and run.takeovers and run.keep_parts and run.end == End(JobState.SUCCEEDED):
            # The former leader may have died between deleting a file and deleting its chunks. The
            # new leader can't prove that they were never published, so the collector frees them.
            uploads = uploads[1:]
        return [*self.store.list(store_keys.pieces(self.run_id)), *uploads]

    # Checking the invariants ---------------------------------------------------------------------

    def watch(self) -> None:
        record = self.record()
        if record and self.announced:
            assert outcome(record) == outcome(self.announced)
        elif record and record.state.ended:
            self.announced = record

    def check_record(self) -> None:
        was_killed = self.fault.fills_store and self.announced.state is JobState.KILLED
        assert was_killed or self.announced.state is self.job.state, self.announced.error
        stored = records.read(self.store, "job")
        if self.sequel == "rm":
            assert stored is None
            assert records.keys_of(self.store, "job") == []
            return
        assert outcome(stored) == outcome(self.announced)
        if stored.has_inline_output:
            read = StoreOutput(self.store, FOLDER).read_part
            inline = inline_output.read(self.store, stored)
            assert [b"".join(read(part)) for part in inline] == [b"job"] * 2

    def check_output(self) -> None:
        has_succeeded = self.announced.state is JobState.SUCCEEDED
        writers = [b"earlier"] if self.announced.replaces_output else []
        if has_succeeded and not self.announced.has_inline_output:
            writers = [*writers, b"job"] if self.announced.updates_table else [b"job"]
        if has_succeeded and self.removes_output:
            writers = []
        elif self.sequel == "append" and self.output == FOLDER:
            writers.append(b"later")
        elif self.sequel in ("overwrite", "append"):
            writers = [b"later"]
        if self.output == FOLDER:
            assert sorted(map(bytes.strip, parts(self.store))) == sorted(writers * 2)
            assert StoreOutput(self.store, FOLDER).exists("_SUCCESS") == bool(writers)
        elif writers:  # a killed job may have written some of its keys
            assert [self.store.get(f"n:{n}").value.strip() for n in range(2)] == writers * 2

    def check_upgrade(self) -> None:
        attempts = self.worker.assigned[self.old_attempts :]
        assert self.run_id not in {store_keys.run_of(attempt.task.job) for attempt in attempts}
        if not self.fault.fills_store:
            assert self.announced.restarted_runs == ((self.run_id,) if self.must_restart else ())
        saved = entries.read(self.store, {*self.store.list(ENTRIES)} - self.old_entries, CacheEntry)
        assert self.run_id not in {entry.run for _, entry in saved}
        if self.must_restart:
            assert files.paths_under(self.store, records.work_folder(self.run_id)) == []
            assert records.journal_keys(self.store, self.run_id) == []

    def check_chunks(self) -> None:
        assert Scan(self.store).run().incomplete == []
        deleted = (record.manifest for _, record in trash.records_under(self.store))
        assert sharing.missing_chunks(self.store, deleted) == set()


def outcome(record) -> tuple:
    """Return the fields of a job's record on which all leaders must agree."""
    if record.state is not JobState.SUCCEEDED:
        return record.state, record.error
    return (
        record.state,
        record.ended_at,
        record.output_parts,
        record.output_bytes,
        record.written_keys,
        record.has_inline_output,
    )


def at_raft(moments: list[Moment]) -> list[Moment]:
    return [moment for moment in moments if moment.raft_point]


def at_any_call(moments: list[Moment]) -> list[Moment]:
    return [moment for moment in moments if not moment.raft_point]


def sample(moments: list[Moment], seed: str) -> list[Moment]:
    """Return the moments around all Raft calls, and a few random ones.

    A decision changes what the next leader must do, and a random sample would rarely hit the short
    window around it.
    """
    count = len(at_any_call(moments))
    # Users can see that the job has ended only late in the run, so favour late interruptions.
    dice = random.Random(seed)
    late = (Moment(int(dice.triangular(0, count, count))) for _ in range(SAMPLED_MOMENTS))
    return [*at_raft(moments), *late]


@pytest.mark.max_cases(slow=24)
@pytest.mark.slow
@lengths.pairs(job=JOBS, fault=FAULTS, sequel=SEQUELS)
def test_job_invariants_hold_at_sampled_interruption_points(masters, job, fault, sequel, request):
    for moment in sample(Trial(masters, job, fault, sequel).run(None), request.node.name):
        Trial(masters, job, fault, sequel).run(moment)


@pytest.mark.long
@pytest.mark.parametrize("sequel", SEQUELS)
@pytest.mark.parametrize("fault", FAULTS)
@pytest.mark.parametrize("job", JOBS)
def test_job_invariants_hold_at_every_interruption_point(masters, job, fault, sequel):
    arguments = masters, JOBS[job], FAULTS[fault], sequel
    for moment in at_any_call(Trial(*arguments).run(None)):
        Trial(*arguments).run(moment)


def moments_of_second_leader(arguments: tuple, first: Moment) -> list[Moment]:
    trial = Trial(*arguments)
    trial.run(first, second=NEVER)
    return trial.second_tripwire.moments


@pytest.mark.slow
@pytest.mark.max_cases(slow=4)
@lengths.each(job=JOBS, sequel=SEQUELS)
def test_job_invariants_hold_after_two_sampled_takeovers(masters, job, sequel, request):
    arguments = masters, job, FAULTS["takeover"], sequel
    first = random.Random(request.node.name).choice(at_raft(Trial(*arguments).run(None)))
    for second in sample(moments_of_second_leader(arguments, first), request.node.name):
        Trial(*arguments).run(first, second)


@pytest.mark.long
@pytest.mark.parametrize(("job", "sequel"), list(zip(JOBS, SEQUELS[::-1] * len(JOBS))))
def test_job_invariants_hold_wherever_the_second_leader_dies(masters, job, sequel):
    arguments = masters, JOBS[job], FAULTS["takeover"], sequel
    for first in at_raft(Trial(*arguments).run(None)):
        for second in at_any_call(moments_of_second_leader(arguments, first)):
            Trial(*arguments).run(first, second)


@pytest.mark.slow
@pytest.mark.max_cases(slow=3)
@pytest.mark.parametrize("job", ["append", "failed overwrite", "keys", "kill", "two steps"])
def test_job_invariants_hold_if_leaders_drop_decisions_at_once(masters, job, monkeypatch, request):
    for name in "FORGET_S", "SECOND_LOAD_S":
        monkeypatch.setattr(f"mapreduce.cluster.master.dispatcher.{name}", 0.002)

    def run(moment):
        trial = Trial(masters, JOBS[job], FAULTS["takeover"], "overwrite")
        trial.awaits_dropped_decisions = True
        return trial.run(moment), trial.tripwire.tripped_at

    moments, _ = run(None)
    interrupted = [run(moment)[1] for moment in sample(moments, request.node.name)]
    assert any(call.startswith("after forget") for call in interrupted)


@pytest.mark.slow
@pytest.mark.parametrize("job", ["append", "failed overwrite"])
def test_job_invariants_hold_if_a_raft_request_or_its_answer_is_lost(masters, job):
    fault = Fault(kills_leader=False, fills_store=False, loses_raft_message=True)
    arguments = masters, JOBS[job], fault, "nothing"
    for moment in at_raft(Trial(*arguments).run(None)):
        Trial(*arguments).run(moment)


@pytest.mark.max_cases(slow=6)
@pytest.mark.slow
@pytest.mark.parametrize("job", JOBS)
def test_job_invariants_hold_after_an_upgrade_at_sampled_points(masters, job, request):
    arguments = masters, JOBS[job], UPGRADE, "nothing"
    for moment in [Moment(0), *sample(Trial(*arguments).run(None), request.node.name)]:
        Trial(*arguments).run(moment)


@pytest.mark.long
@pytest.mark.parametrize("fills_store", [False, True])
@pytest.mark.parametrize("job", JOBS)
def test_job_invariants_hold_after_an_upgrade_at_every_point(masters, job, fills_store):
    arguments = masters, JOBS[job], UPGRADE._replace(fills_store=fills_store), "nothing"
    for moment in at_any_call(Trial(*arguments).run(None)):
        Trial(*arguments).run(moment)


@pytest.mark.long
@pytest.mark.parametrize("job", ["append", "keys", "overwrite", "reuse", "two steps"])
def test_job_invariants_hold_wherever_a_leader_dies_during_a_restart(masters, job):
    arguments = masters, JOBS[job], UPGRADE, "nothing"
    last_before_decision = Moment(len(JOBS[job].options.get("steps", [STEP])) - 1, "before decide")
    moments = moments_of_second_leader(arguments, last_before_decision)
    restarted = moments.index(Moment(0, "after confirm"))
    for second in at_any_call(moments[:restarted]):
        Trial(*arguments).run(last_before_decision, second)


def ended_on_full_store(masters, job: Job) -> Trial:
    """Run a job, and fill the store just as the job's end is announced."""
    trial = Trial(masters, job, FAULTS["full store"], "nothing")
    announce = RunDriver.ended

    def fill_and_announce(driver):
        trial.store.is_full = True
        announce(driver)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(RunDriver, "ended", fill_and_announce)
        trial.start(None)
        trial.work_until(lambda: trial.announced, "the end of the job")
    assert trial.announced.state is job.state
    assert records.read(trial.store, "job").state is JobState.RUNNING
    return trial


@pytest.mark.slow
@pytest.mark.parametrize("loses_journal", [False, True])
def test_takeover_after_success_keeps_the_end_time_and_writes_no_keys(masters, loses_journal):
    trial = ended_on_full_store(masters, Job({"output": "keys:n:", "overwrite": True}))
    store = trial.store
    assert list(store.list("n:")) == ["n:0", "n:1"]
    store.multi_delete(["n:0", "n:1"])
    if loses_journal:
        store.multi_delete(records.journal_keys(store, trial.run_id))
    announced = trial.announced

    trial.tripwire.death.set()
    trial.term.dispatcher.stop()
    trial.term.dispatcher.threads._pool.join()
    store.is_full = False
    masters.lead(store)
    yield_until(lambda: records.read(store, "job").state.ended, "the final record")

    stored = records.read(store, "job")
    assert stored.state is JobState.SUCCEEDED
    assert (stored.started_at, stored.ended_at) == (announced.started_at, announced.ended_at)
    assert list(store.list("n:")) == []


def uploads_after_collection(trial: Trial) -> set[str]:
    """Return the run's uploads that are left after two rounds of the collector."""
    collector = GarbageCollector(trial.store, lease_s=FOREVER_S, keep_deleted_s=FOREVER_S)
    for _ in range(2):
        collector.collect(is_short_of_space=True)
    return {u for u in Scan(trial.store).run().chunks if keys.owner_of(u) == trial.run_id}


@pytest.mark.slow
@pytest.mark.parametrize("takes_over", [False, True])
@pytest.mark.parametrize(
    ("job", "kept_parts"),
    [
        (Job({"reuse": True, "last_task": "fail"}, JobState.FAILED), 0),
        (Job({"reuse": True, "steps": (STEP, STEP)}), 2),
    ],
    ids=["failed", "succeeded"],
)
def test_clearing_the_cache_frees_cached_files_on_a_full_store(
    masters, job, kept_parts, takes_over
):
    trial = ended_on_full_store(masters, job)
    if takes_over:
        trial.take_over()
    run = trial.term.dispatcher.tracker.run(trial.run_id)
    trial.work_until(lambda: run.is_swept, "the cleanup")
    assert len(uploads_after_collection(trial)) > kept_parts

    assert trial.term.requests.clear_cache(["*"], False).entries

    assert len(uploads_after_collection(trial)) == kept_parts
    assert records.read(trial.store, "job").state is JobState.RUNNING
    trial.take_over()
    trial.store.is_full = False
    trial.work_until(trial.is_cleaned_up, "the final record")
    trial.check_record()
    trial.check_output()
    trial.check_chunks()
    yield_until(lambda: not any(trial.store.list("piece:")), "the cache's last keys to go")


@pytest.mark.slow
@pytest.mark.parametrize("clears_cache_first", [False, True])
@pytest.mark.parametrize(
    ("job", "with_output", "kept_parts"),
    [
        (
            Job({"reuse": True, "steps": (STEP, STEP), "last_task": "fail"}, JobState.FAILED),
            False,
            0,
        ),
        (Job({"reuse": True, "steps": (STEP, STEP)}), False, 2),
        (Job({"reuse": True, "steps": (STEP, STEP)}), True, 0),
    ],
    ids=["failed", "output kept", "output removed"],
)
def test_rm_frees_cached_files_on_a_full_store(
    masters, job, with_output, kept_parts, clears_cache_first
):
    trial = ended_on_full_store(masters, job)
    store = trial.store
    if clears_cache_first:
        assert trial.term.requests.clear_cache(["*"], False).entries
    else:
        assert len(uploads_after_collection(trial)) > kept_parts

    trial.term.requests.remove_job("job", with_output)

    assert len(uploads_after_collection(trial)) == kept_parts
    assert list(store.list("piece:")) == []
    assert [part.strip() for part in parts(store)] == [b"job"] * kept_parts
