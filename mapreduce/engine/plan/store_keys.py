"""The store keys of MapReduce.

    job:NAME:spec                    the job's `JobSpec` as msgpack
    job:NAME:code                    its source file or its pickled classes; job:RUN:code of a run
    job:NAME:spec:REVISION, job:NAME:code:REVISION
                                     the spec and code of a job that has replaced another job
    job:NAME:replaced                what is left of the old job: `cluster.master.calls.replacement`
    job:NAME:status                  the job's current record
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
    job:SUBJOB:unsupplied            marks a subjob for which the hooks have supplied no task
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
from mapreduce.engine.scheduling.events import AttemptId
from mapreduce.engine.shuffle.pieces import Piece

JOBS = "job:"
"""The prefix of all keys about jobs."""
WORKERS = f"{JOBS}.workers"
PENDING_DELETIONS = "piece:deleting:"
PENDING_DROPS = "piece:dropping:"

_BLOCK = re.compile(r"piece:\{([^:]+):[0-9]*([0-9]{5})\}:([0-9]+)\.([0-9]+)\.([0-9]+):([0-9]+)")
_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,99}")


def is_job_name(name: str) -> bool:
    return bool(_NAME.fullmatch(name))


def check_job_name(name: str) -> None:
    """Raise `RequestError` if `name` is not a valid job name.

    >>> check_job_name("wordcount-2")
    """
    if not is_job_name(name):
        raise RequestError(
            f"{name!r} is not a valid job name: use 1 to 100 letters, digits, '.', '_' or '-', "
            "and begin with a letter or digit"
        )


def of_job(job: str) -> str:
    """Return the prefix of all keys about a job, except for pieces."""
    return f"{JOBS}{job}:"


def spec(job: str, revision: str = "") -> str:
    """Return the key of a job's specification. `revision` comes from the job's record.

    >>> spec("wc"), spec("wc", "1a2b")
    ('job:wc:spec', 'job:wc:spec:1a2b')
    """
    return f"{JOBS}{job}:spec" + (f":{revision}" if revision else "")


def code(job: str, revision: str = "") -> str:
    """Return the key of a job's code. `job` may also be the name of a run."""
    return f"{JOBS}{job}:code" + (f":{revision}" if revision else "")


def replaced(job: str) -> str:
    return f"{JOBS}{job}:replaced"


def status(job: str) -> str:
    return f"{JOBS}{job}:status"


def past_run(job: str, run: str = "") -> str:
    return f"{JOBS}{job}:history:" + (f"{run}:record" if run else "")


def past_tasks(job: str, run: str, subjob: str = "") -> str:
    """Return the key prefix of a subjob's task times in the job's history.

    >>> past_tasks("wc", "wc-1a2b", "wc-1a2b.2.sample")
    'job:wc:history:wc-1a2b:tasks:2.sample:'
    """
    prefix = f"{past_run(job)}{run}:tasks:"
    return f"{prefix}{subjob.removeprefix(run + '.')}:" if subjob else prefix


def subjob(run: str, step: int, sampling: bool = False) -> str:
    """Return the name by which the scheduler knows a subjob. `step` counts from 0.

    >>> subjob("wc-1a2b", 0), subjob("wc-1a2b", 1, sampling=True)
    ('wc-1a2b.1', 'wc-1a2b.2.sample')
    """
    return f"{run}.{step + 1}" + (".sample" if sampling else "")


def errand(run: str, term: int, number: int) -> str:
    """Return the subjob name for a run's auxiliary tasks, which belong to none of its steps.

    >>> name = errand("wc-1a2b", 7, 1)
    >>> run_of(name), is_errand(name), is_errand("my.errand-1a2b.1")
    ('wc-1a2b', True, False)
    """
    return f"{run}.errand-{term}-{number}"


def is_errand(subjob: str) -> bool:
    return subjob.rpartition(".")[2].startswith("errand-")


def whole(run: str) -> str:
    """Return the pseudo subjob name under which a run's fully reused subjobs are stored."""
    return f"{run}.whole"


def split_points(run: str, step: int | None = None) -> str:
    """Return the key of the split points between the partitions of a total order."""
    return f"{JOBS}{run}:borders:" + ("" if step is None else f"{step + 1}")


def inline_output(run: str) -> str:
    return f"{run_keys(run)}output"


def output_digests(run: str) -> str:
    """Return the key prefix for the digests of a run's pickled output files."""
    return f"{run_keys(run)}digests:output:"


def step_digests(run: str, step: int | None = None) -> str:
    """Return the key prefix for the digests of a step's intermediate files."""
    return f"{run_keys(run)}digests:step:" + ("" if step is None else f"{step + 1}:")


def subjob_state(subjob: str, *term: int) -> str:
    """Return the key that records that a subjob has begun.

    >>> subjob_state("wc-1a2b.1", 7), subjob_state("wc-1a2b.1")
    ('job:wc-1a2b.1:begun:0000000007', 'job:wc-1a2b.1:begun:')
    """
    return f"{JOBS}{subjob}:begun:{_padded(term)}"


def unsupplied(subjob: str) -> str:
    """Return the key that records that the run's hooks have supplied none of a subjob's tasks."""
    return f"{JOBS}{subjob}:unsupplied"


def subjob_result(subjob: str) -> str:
    return f"{JOBS}{subjob}:result"


def plan(subjob: str, *term_and_sequence: int) -> str:
    """Return the key of one batch of a subjob's stored splits."""
    return f"{JOBS}{subjob}:plan:{_padded(term_and_sequence)}"


def journal(subjob: str, *term_and_sequence: int) -> str:
    """Return the key of one batch of a subjob's journal entries.

    >>> journal("wc-1a2b.1", 7, 12)
    'job:wc-1a2b.1:journal:0000000007:0000000012'
    """
    return f"{JOBS}{subjob}:journal:{_padded(term_and_sequence)}"


def listing(run: str, subjob: str = "", *term_and_sequence: int) -> str:
    """Return the key of one batch of a subjob's stored input file listings."""
    return f"{JOBS}{run}.listing:" + (subjob and f"{subjob}:{_padded(term_and_sequence)}")


def _padded(numbers: Iterable[int]) -> str:
    return ":".join(f"{number:010d}" for number in numbers)


def run_keys(run: str) -> str:
    """Return the prefix of all keys about a run's subjobs, such as splits and attempt logs."""
    return f"{JOBS}{run}."


def logs(subjob: str) -> str:
    """Return the key prefix of all attempt logs of a subjob."""
    return f"{JOBS}{subjob}:log:"


def log(attempt: AttemptId) -> str:
    """Return the key of an attempt's log, which holds what the user's code printed.

    >>> from mapreduce.engine.scheduling.events import TaskId
    >>> log(AttemptId(TaskId("wc-1a2b.1", "map", 3), 1))
    'job:wc-1a2b.1:log:map-00003.1'
    """
    return f"{logs(attempt.task.job)}{attempt}"


@functools.lru_cache(1000)
def run_of(subjob: str) -> str:
    """Return the name of the run that a subjob belongs to.

    >>> run_of("my.job-1a2b.1"), run_of("wc-1a2b.2.sample")
    ('my.job-1a2b', 'wc-1a2b')
    """
    return subjob.removesuffix(".sample").rpartition(".")[0]


def status_for_log(log: str) -> str:
    """Return the status key of the job that a server log or an attempt log belongs to.

    >>> status_for_log("job:my-job-1a2b.servers:worker-w1:9f:0000000001")
    'job:my-job:status'
    >>> status_for_log("job:my-job-1a2b.2.sample:log:map-00003.1")
    'job:my-job:status'
    """
    run = run_of(log.split(":")[1])
    return status(run.rpartition("-")[0])


def server_log(run: str, server: str = "", incarnation: str = "", sequence: int = 0) -> str:
    """Return the key of a batch of log lines from one incarnation (process) of a server.

    >>> server_log("wc-1a2b", "worker-w1", "9f3c", 12)
    'job:wc-1a2b.servers:worker-w1:9f3c:0000000012'
    """
    prefix = f"{run_keys(run)}servers:"
    return f"{prefix}{server}:{incarnation}:{sequence:010d}" if server else prefix


def reducer_key(job: str, reducer: int, salt: int = 0) -> str:
    """Return a key that is stored on the same nodes as all pieces for this reducer.

    The salt selects these nodes: see `mapreduce.engine.plan.salts`.

    >>> reducer_key("wc", 2), reducer_key("wc", 2, salt=41)
    ('piece:{wc:00002}', 'piece:{wc:4100002}')
    """
    return f"piece:{{{job}:{salt or ''}{reducer:05d}}}"


def pieces(run: str) -> str:
    """Return the key prefix of all pieces of a run."""
    return f"piece:{{{run}."


def pieces_of_subjob(subjob: str) -> str:
    """Return the key prefix of all pieces of a subjob."""
    return f"piece:{{{subjob}:"


def written_by_tasks(run: str) -> tuple[str, ...]:
    """Return the key prefixes of what a run's tasks write: pieces, split points and chunks.

    >>> written_by_tasks("wc-1a2b")
    ('piece:{wc-1a2b.', 'job:wc-1a2b:borders:', 'file:{wc-1a2b/')
    """
    from dynamo.files import chunks_prefix  # only a cluster needs it

    return pieces(run), split_points(run), chunks_prefix(run)


def block(
    job: str, partition: int, map_index: int, attempt: int, run: int, block: int, salt: int = 0
) -> str:
    """Return the key of one block of a piece.

    >>> block("wc", 2, 17, 1, 0, 3)
    'piece:{wc:00002}:00017.1.0:00003'
    """
    return f"{reducer_key(job, partition, salt)}:{map_index:05d}.{attempt}.{run}:{block:05d}"


def origin(job: str, map_index: int, attempt: int) -> str:
    """Return a piece's *origin*: a string that identifies the map attempt that stored it.

    >>> origin("wc.1", 17, 2), origin_of(block("wc.1", 0, 17, 2, 0, 3))
    ('wc.1:17:2', 'wc.1:17:2')
    """
    return f"{job}:{map_index}:{attempt}"


class BlockName(NamedTuple):
    """The fields parsed from the key of a piece's block."""

    origin: str
    partition: int
    run: int
    block: int


def block_name(key: str) -> BlockName | None:
    """Parse the key of a piece's block, or return None for any other key.

    >>> block_name(block("wc.1", 5, 17, 2, 0, 3))
    BlockName(origin='wc.1:17:2', partition=5, run=0, block=3)
    """
    if not (match := _BLOCK.fullmatch(key)):
        return None
    partition, map_index, attempt, run, number = map(int, match.groups()[1:])
    return BlockName(origin(match[1], map_index, attempt), partition, run, number)


def origin_of(block_key: str) -> str:
    """Return the `origin` (map attempt) named in a block's key, or "" for any other key."""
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
    """Return the keys of all stored blocks of a piece, in order."""
    return [] if piece.attached else [block_key(job, piece, index) for index in range(piece.blocks)]


def own_block_keys(job: str, pieces: Iterable[Piece]) -> Iterator[str]:
    """Return the block keys of the pieces that subjob `job` wrote, skipping reused pieces."""
    return (key for piece in pieces if not piece.origin for key in block_keys(job, piece))
