"""The store keys of MapReduce.

    job:NAME:spec                    the job's `JobSpec` as msgpack
    job:NAME:code                    its source file or its pickled classes; job:RUN:code of a run
    job:NAME:spec:REVISION, job:NAME:code:REVISION
                                     the same of a job that has replaced another one
    job:NAME:replaced                the rest of that one: `cluster.master.calls.replacement`
    job:NAME:status                  its current record
    job:NAME:history:RUN:record      the record of an ended run, as JSON
    job:NAME:history:RUN:tasks:STEP:PART
                                     the times of its tasks, in parts; STEP may be "2.sample"
    job:RUN:borders:STEP             the split points of a total order
    job:RUN.digests:output:FILE, job:RUN.digests:step:STEP:FILE
                                     the digests of a pickled file: see
                                     `mapreduce.engine.plan.provenance`
    job:RUN.backup:FILE              the output that the run replaces, during its commit: see
                                     `mapreduce.data.outputs.store_backup`
    job:RUN.output                   a small output, for a day: `mapreduce.cluster.inline_output`
    job:RUN.keys                     marks the commit of an output keys:PREFIX as complete
    job:RUN.keys:progress            the state of that commit: `mapreduce.data.outputs.keys_commit`
    job:SUBJOB:begun:TERM            stored when the subjob begins: see
                                     `mapreduce.cluster.master.stored.saved_subjobs`
    job:RUN.whole:begun:TERM, job:RUN.whole:journal:TERM:SEQ
                                     the results of the subjobs that are reused as a whole
    job:SUBJOB:result                its `SubjobResult` as msgpack, once it has finished
    job:SUBJOB:plan:TERM:SEQ         the splits of its map tasks as msgpack, in parts; the highest
                                     term is valid
    job:RUN.listing:SUBJOB:TERM:SEQ  the files of its inputs: `mapreduce.engine.runs.listings`
    job:SUBJOB:journal:TERM:SEQ      the progress of its tasks: `cluster.master.stored.journal`
    job:SUBJOB:log:KIND-INDEX.ATTEMPT
                                     the output that an attempt printed
    job:.workers                     the names of the live workers: see
                                     `mapreduce.cluster.master.stored.roster`
    job:RUN.servers:SERVER:INCARNATION:SEQ
                                     a server's log of the run: see `mapreduce.cluster.serverlog`
    piece:{SUBJOB:REDUCER}:MAP.ATTEMPT.RUN:BLOCK
                                     one block of a sorted run from one map attempt to one reducer
    piece:deleting:RANDOM            keys of blocks that a replica may still have, as compressed
                                     lines: see `mapreduce.engine.runs.piece_deletion`
    piece:dropping:PREFIX            a node may still have blocks with this prefix: see there too
    piece:cache:...                  finished work: see `mapreduce.features.reuse.cluster.entries`

NAME is a job's name (`check_job_name`). The name of a run begins with the name of its job. SUBJOB
is RUN.STEP, or RUN.STEP.sample. Numbers are decimal and padded, so that keys sort numerically. STEP
and ATTEMPT count from 1; RUN (of a piece), BLOCK and SEQ count from 0. TERM is the term of the
master that wrote the key (`mapreduce.cluster.consensus.election`). All pieces for one reducer share
the routing part in braces, so they are stored on the nodes of its `reducer_key`. REDUCER is five
digits for the reducer's index, preceded by its salt unless that is 0.

If the last arguments of a function are left out, it returns the prefix of all such keys. A new kind
of key also needs its form in `dynamo.own_keys`.
"""

import functools
import re
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from dynamo.errors import RequestError
from dynamo.files import chunks_prefix
from mapreduce.engine.scheduling.events import AttemptId
from mapreduce.engine.shuffle.pieces import Piece

JOBS = "job:"
"""The prefix of all keys about jobs."""
WORKERS = f"{JOBS}.workers"
PENDING_DELETIONS = "piece:deleting:"
PENDING_DROPS = "piece:dropping:"

_BLOCK = re.compile(r"piece:\{([^:]+):[0-9]*([0-9]{5})\}:([0-9]+)\.([0-9]+)\.([0-9]+):([0-9]+)")
_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,99}")


def check_job_name(name: str) -> None:
    """Raise `RequestError` if `name` is not a valid job name.

    >>> check_job_name("wordcount-2")
    """
    if not _NAME.fullmatch(name):
        raise RequestError(
            f"{name!r} is not a valid job name: use 1 to 100 letters, digits, '.', '_' or '-', "
            "and begin with a letter or digit"
        )


def of_job(job: str) -> str:
    """The prefix of all keys about a job, except for pieces."""
    return f"{JOBS}{job}:"


def spec(job: str, revision: str = "") -> str:
    """The key of a job's specification. `revision` is that of its record.

    >>> spec("wc"), spec("wc", "1a2b")
    ('job:wc:spec', 'job:wc:spec:1a2b')
    """
    return f"{JOBS}{job}:spec" + (f":{revision}" if revision else "")


def code(job: str, revision: str = "") -> str:
    """The key of the code of a job, or of a run."""
    return f"{JOBS}{job}:code" + (f":{revision}" if revision else "")


def replaced(job: str) -> str:
    return f"{JOBS}{job}:replaced"


def status(job: str) -> str:
    return f"{JOBS}{job}:status"


def past_run(job: str, run: str = "") -> str:
    return f"{JOBS}{job}:history:" + (f"{run}:record" if run else "")


def past_tasks(job: str, run: str, subjob: str = "") -> str:
    """The prefix of the task times of one subjob.

    >>> past_tasks("wc", "wc-1a2b", "wc-1a2b.2.sample")
    'job:wc:history:wc-1a2b:tasks:2.sample:'
    """
    prefix = f"{past_run(job)}{run}:tasks:"
    return f"{prefix}{subjob.removeprefix(run + '.')}:" if subjob else prefix


def subjob(run: str, step: int, sampling: bool = False) -> str:
    """The name of a subjob for the scheduler. `step` counts from 0.

    >>> subjob("wc-1a2b", 0), subjob("wc-1a2b", 1, sampling=True)
    ('wc-1a2b.1', 'wc-1a2b.2.sample')
    """
    return f"{run}.{step + 1}" + (".sample" if sampling else "")


def errand(run: str, term: int, number: int) -> str:
    """The name of a scheduler's job that is none of the run's steps.

    >>> name = errand("wc-1a2b", 7, 1)
    >>> run_of(name), is_errand(name), is_errand("my.errand-1a2b.1")
    ('wc-1a2b', True, False)
    """
    return f"{run}.errand-{term}-{number}"


def is_errand(subjob: str) -> bool:
    return subjob.rpartition(".")[2].startswith("errand-")


def whole(run: str) -> str:
    """Stands for a subjob in the keys of those that are reused as a whole."""
    return f"{run}.whole"


def split_points(run: str, step: int | None = None) -> str:
    """The key of the split points between the partitions of a total order."""
    return f"{JOBS}{run}:borders:" + ("" if step is None else f"{step + 1}")


def inline_output(run: str) -> str:
    return f"{run_keys(run)}output"


def output_digests(run: str) -> str:
    """The prefix of the digests of the pickled files in a run's output."""
    return f"{run_keys(run)}digests:output:"


def step_digests(run: str, step: int | None = None) -> str:
    """The prefix of the digests of the files that a step writes for the next one."""
    return f"{run_keys(run)}digests:step:" + ("" if step is None else f"{step + 1}:")


def is_within(name: str, run: str) -> bool:
    """True if a job called `name` would have keys that belong to `run`.

    >>> [is_within(name, "wc-1a2b") for name in ("wc-1a2b", "wc-1a2b.1", "wc-1a2b3")]
    [True, True, False]
    """
    return f"{name}.".startswith(f"{run}.")


def subjob_state(subjob: str, *term: int) -> str:
    """The key which says that the subjob has begun.

    >>> subjob_state("wc-1a2b.1", 7), subjob_state("wc-1a2b.1")
    ('job:wc-1a2b.1:begun:0000000007', 'job:wc-1a2b.1:begun:')
    """
    return f"{JOBS}{subjob}:begun:{_padded(term)}"


def subjob_result(subjob: str) -> str:
    return f"{JOBS}{subjob}:result"


def plan(subjob: str, *term_and_sequence: int) -> str:
    """The key of one part of the splits of a subjob."""
    return f"{JOBS}{subjob}:plan:{_padded(term_and_sequence)}"


def journal(subjob: str, *term_and_sequence: int) -> str:
    """The key of some entries of a subjob's journal.

    >>> journal("wc-1a2b.1", 7, 12)
    'job:wc-1a2b.1:journal:0000000007:0000000012'
    """
    return f"{JOBS}{subjob}:journal:{_padded(term_and_sequence)}"


def listing(run: str, subjob: str = "", *term_and_sequence: int) -> str:
    """The key of a part of the listings that a subjob has read."""
    return f"{JOBS}{run}.listing:" + (subjob and f"{subjob}:{_padded(term_and_sequence)}")


def _padded(numbers: Iterable[int]) -> str:
    return ":".join(f"{number:010d}" for number in numbers)


def run_keys(run: str) -> str:
    """The prefix of all keys about the subjobs of a run, such as plans and logs of attempts."""
    return f"{JOBS}{run}."


def logs(subjob: str) -> str:
    """The prefix of the logs of all attempts of a subjob."""
    return f"{JOBS}{subjob}:log:"


def log(attempt: AttemptId) -> str:
    """The key of what the user code of one attempt printed.

    >>> from mapreduce.engine.scheduling.events import TaskId
    >>> log(AttemptId(TaskId("wc-1a2b.1", "map", 3), 1))
    'job:wc-1a2b.1:log:map-00003.1'
    """
    return f"{logs(attempt.task.job)}{attempt}"


@functools.lru_cache(1000)
def run_of(subjob: str) -> str:
    """The run that a subjob belongs to.

    >>> run_of("my.job-1a2b.1"), run_of("wc-1a2b.2.sample")
    ('my.job-1a2b', 'wc-1a2b')
    """
    return subjob.removesuffix(".sample").rpartition(".")[0]


def status_for_log(log: str) -> str:
    """The status key of the job that a server log or the log of an attempt belongs to.

    >>> status_for_log("job:my-job-1a2b.servers:worker-w1:9f:0000000001")
    'job:my-job:status'
    >>> status_for_log("job:my-job-1a2b.2.sample:log:map-00003.1")
    'job:my-job:status'
    """
    run = run_of(log.split(":")[1])
    return status(run.rpartition("-")[0])


def server_log(run: str, server: str = "", incarnation: str = "", sequence: int = 0) -> str:
    """The key of some log lines of one incarnation of a server.

    >>> server_log("wc-1a2b", "worker-w1", "9f3c", 12)
    'job:wc-1a2b.servers:worker-w1:9f3c:0000000012'
    """
    prefix = f"{run_keys(run)}servers:"
    return f"{prefix}{server}:{incarnation}:{sequence:010d}" if server else prefix


def reducer_key(job: str, reducer: int, salt: int = 0) -> str:
    """Return a key that is stored on the same nodes as all pieces for this reducer.

    The salt selects these nodes: see `mapreduce.engine.runs.salts`.

    >>> reducer_key("wc", 2), reducer_key("wc", 2, salt=41)
    ('piece:{wc:00002}', 'piece:{wc:4100002}')
    """
    # With a separator, the scans and backups of release 0.5 would take pieces for a user's keys.
    return f"piece:{{{job}:{salt or ''}{reducer:05d}}}"


def pieces(run: str) -> str:
    """The prefix of all intermediate pieces of a run."""
    return f"piece:{{{run}."


def pieces_of_subjob(subjob: str) -> str:
    """The prefix of the pieces of one subjob."""
    return f"piece:{{{subjob}:"


def written_by_tasks(run: str) -> tuple[str, ...]:
    """The prefixes of all keys that tasks of a run write: pieces, split points, chunks of parts.

    >>> written_by_tasks("wc-1a2b")
    ('piece:{wc-1a2b.', 'job:wc-1a2b:borders:', 'file:{wc-1a2b/')
    """
    return pieces(run), split_points(run), chunks_prefix(run)


def block(
    job: str, partition: int, map_index: int, attempt: int, run: int, block: int, salt: int = 0
) -> str:
    """The key of one block of a piece.

    >>> block("wc", 2, 17, 1, 0, 3)
    'piece:{wc:00002}:00017.1.0:00003'
    """
    return f"{reducer_key(job, partition, salt)}:{map_index:05d}.{attempt}.{run}:{block:05d}"


def origin(job: str, map_index: int, attempt: int) -> str:
    """Names the map attempt that has stored a piece.

    >>> origin("wc.1", 17, 2), origin_of(block("wc.1", 0, 17, 2, 0, 3))
    ('wc.1:17:2', 'wc.1:17:2')
    """
    return f"{job}:{map_index}:{attempt}"


class BlockName(NamedTuple):
    """What the key of a block says."""

    origin: str
    partition: int
    run: int
    block: int


def block_name(key: str) -> BlockName | None:
    """None for any other key than that of a block.

    >>> block_name(block("wc.1", 5, 17, 2, 0, 3))
    BlockName(origin='wc.1:17:2', partition=5, run=0, block=3)
    """
    if not (match := _BLOCK.fullmatch(key)):
        return None
    partition, map_index, attempt, run, number = map(int, match.groups()[1:])
    return BlockName(origin(match[1], map_index, attempt), partition, run, number)


def origin_of(block_key: str) -> str:
    """The origin of the piece that has this block; "" for any other key."""
    name = block_name(block_key)
    return name.origin if name else ""


def block_key(job: str, piece: Piece, index: int) -> str:
    if piece.origin:
        job, map_index, attempt = piece.origin.split(":")
        return block(
            job, piece.partition, int(map_index), int(attempt), piece.run, index, piece.salt
        )
    return block(job, piece.partition, piece.map_index, piece.attempt, piece.run, index, piece.salt)


def block_keys(job: str, piece: Piece) -> list[str]:
    """The keys of all stored blocks of a piece, in order."""
    return [] if piece.attached else [block_key(job, piece, index) for index in range(piece.blocks)]


def own_block_keys(job: str, pieces: Iterable[Piece]) -> Iterator[str]:
    """The keys of the blocks that the subjob `job` has stored itself: not those from the cache."""
    return (key for piece in pieces if not piece.origin for key in block_keys(job, piece))
