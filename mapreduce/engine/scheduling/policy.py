"""The scheduler's time limits and bounds, with their defaults (docs/reference/scheduling.md)."""

import msgspec


class Policy(msgspec.Struct, frozen=True, kw_only=True):
    """Times are in seconds."""

    # Shares
    keep_place_s: float = 5.0
    """How long a job's last slot is kept for its next stage: enough for a commit, the planning of a
    step and both waits of its first task for a near worker."""
    preempt_after_s: float = 0.0
    """How long a task waits before it may take a slot from a person above their share; 0: never."""

    # Placement
    locality_wait_s: float = 1.0
    """How long a task waits for a worker at a node that has its data."""
    host_wait_s: float = 1.0
    """How long it then waits for a worker on a machine that has its data."""
    node_hosts: dict[str, str] = {}
    """Store node -> its machine. Reports tell that only for the nodes that have a worker."""

    # Loss
    worker_timeout_s: float = 5.0
    """A worker is lost after this time without a report."""
    strikes: int = 2
    """`worker_timeout_s` is divided into this many equal parts. A worker gets a strike for each
    part that passes without a report; with the last strike it is lost."""
    order_timeout_s: float = 3.0
    """An attempt is lost if its worker does not report it this long after it was assigned."""
    takeover_wait_s: float = 2.0
    """How long a new leader assigns no tasks of a job that was already running, so that workers can
    report the attempts they have."""
    max_losses: int = 20
    """A job fails when one of its tasks has been lost more often than this, with its worker or its
    output. Reduces may be lost two more times for each map, as map output may be lost too."""

    # Failure
    backoff_s: float = 1.0
    """The pause after a task's second failure. It doubles with each further failure; there is none
    after the first."""
    longest_backoff_s: float = 30.0
    other_worker_wait_s: float = 1.0
    """How long a failed task waits for a worker on which it has not failed."""
    last_attempt_wait_s: float = 3600.0
    """How long it waits for one before its last attempt."""
    unread_wait_s: float = 30.0
    """How long a reduce that could not read its pieces waits for another worker."""
    set_aside_after: int = 3
    """A worker is excluded from a job after this many different tasks of the job failed on it."""

    # Backups
    backup_after_medians: float = 1.5
    """A task gets no backup before it has run this many times the median duration of its stage."""
    backup_after_s: float = 7.5
    """A task gets no backup before this age. So a task of five seconds runs once if nothing fails,
    even on a busy machine: it may have side effects, and a backup would gain little."""
    backup_share: float = 0.1
    """The largest fraction of a stage's tasks that have backups at the same time; at least one task
    may."""
