"""The scheduler's time limits and bounds, with their defaults (docs/reference/scheduling.md)."""

import msgspec


class Policy(msgspec.Struct, frozen=True, kw_only=True):
    """The scheduler's settings. Times are in seconds."""

    # Shares
    keep_place_s: float = 5.0
    """How long a job's last slot is held for its next stage.

    The default covers a commit, the planning of a step, and the locality wait of a task.
    """
    turn_tasks: float = 10.0
    """The length of a job's turn, as a multiple of its first attempt's duration.

    That attempt includes the start of a process, which the next job's turn has to repeat.
    """
    max_turn_s: float = 120.0
    preempt_after_s: float = 0.0
    """How long a task waits before preempting a user above their fair share; 0 means never."""

    # Placement
    locality_wait_s: float = 2.0
    """How long a task waits for a worker on a host that has its data."""
    node_hosts: dict[str, str] = {}
    """The host of each store node. Workers' reports only cover the nodes that have a worker."""
    node_domains: dict[str, tuple[str, str]] = {}
    """The zone and the host of each store node, as cluster.ini names them."""

    # Reservations
    reservation_wait_s: float = 60.0
    """How long a reservation remains on its first worker. The time doubles with each move."""

    # Loss
    worker_timeout_s: float = 5.0
    """A worker is lost after this time without a report."""
    strikes: int = 2
    """The number of missed heartbeats after which a worker is lost.

    A heartbeat is missed for each `worker_timeout_s / strikes` without a report.
    """
    order_timeout_s: float = 3.0
    """An attempt is lost if its worker does not report it this long after it was assigned."""
    takeover_wait_s: float = 2.0
    """How long a new leader waits for workers to report a job's attempts before assigning more."""
    max_losses: int = 20
    """How often a task may lose its worker or its output before the job fails.

    A reduce is allowed two more losses per map, because each map's output may be lost too.
    """

    # Failure
    backoff_s: float = 1.0
    """The delay before retrying a task after its second failure.

    The delay doubles with each further failure. The first retry is immediate.
    """
    longest_backoff_s: float = 30.0
    other_worker_wait_s: float = 1.0
    """How long a failed task waits for a worker on which it has not failed."""
    last_attempt_wait_s: float = 3600.0
    """How long a task's last attempt waits for a worker on which the task has not failed."""
    unread_wait_s: float = 30.0
    """How long a task that could not reach its pieces or the store waits for another worker."""
    set_aside_after: int = 3
    """A worker is excluded from a job after this many different tasks of the job failed on it."""

    # Outages of the store
    outage_wait_s: float = 600.0
    """How long the store may be unavailable before interrupted attempts count as failures."""
    full_store_wait_s: float = 60.0
    """The same limit for a full store. It is short because the waiting job may be what fills it."""
    pieces_wait_s: float = 60.0
    """How long the nodes that store a piece may be unreachable before its map runs again."""
    max_outage_pause_s: float = 10.0
    """The longest delay before an interrupted task is retried."""

    # Backups
    backup_after_medians: float = 1.5
    """A task gets no backup before it has run this many times the median duration of its stage."""
    backup_after_s: float = 7.5
    """How long a task must run before it can get a backup.

    By default a five-second task runs only once, even on a busy machine, because it may
    have side effects and a backup would gain little.
    """
    backup_share: float = 0.1
    """The maximum fraction of a stage's tasks with running backups. One is always allowed."""
