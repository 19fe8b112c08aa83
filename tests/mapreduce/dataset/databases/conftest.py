import contextlib
import sqlite3
import sys

import pytest

from mapreduce.engine.usercode.shipping import staged_items
from tests.support import postgres
from tests.support.waiting import DEADLINE_S

SQLITE_MODES = {"sqlite": {}, "sqlite-no-isolation": {"isolation_level": None}}
if sys.version_info >= (3, 12):
    SQLITE_MODES["sqlite-autocommit"] = {"autocommit": True}
    SQLITE_MODES["sqlite-no-autocommit"] = {"autocommit": False}
POSTGRES_MODES = {"postgres": {}, "postgres-autocommit": {"autocommit": True}}


@pytest.fixture(scope="module")
def postgres_address():
    if not postgres.programs():
        pytest.skip("needs PostgreSQL")
    with postgres.server() as address:
        yield address


@pytest.fixture
def connect_postgres(postgres_address):
    """Yield a function that connects to an initially empty PostgreSQL database."""
    psycopg = pytest.importorskip("psycopg")
    with psycopg.connect(postgres_address) as connection:
        connection.execute("drop schema public cascade; create schema public")
    with contextlib.ExitStack() as stack:
        yield lambda **options: stack.enter_context(
            contextlib.closing(psycopg.connect(postgres_address, **options))
        )


@pytest.fixture
def connect_sqlite(tmp_path):
    """Yield a function that connects to an SQLite file, with foreign keys enforced."""

    def connect(autocommit=None, timeout=DEADLINE_S, **options):
        connection = sqlite3.connect(tmp_path / "test.db", timeout=timeout, **options)
        stack.callback(connection.close)
        connection.execute("pragma foreign_keys = on")  # SQLite ignores this in a transaction
        if autocommit is not None:
            connection.autocommit = autocommit
        return connection

    with contextlib.ExitStack() as stack:
        yield connect


@pytest.fixture(
    scope="module",
    params=[
        *SQLITE_MODES,
        *(pytest.param(mode, marks=pytest.mark.slow) for mode in POSTGRES_MODES),
    ],
)
def driver_mode(request):
    if request.param in POSTGRES_MODES:
        # Start the server now, because a server started during a test is reported as a leak.
        request.getfixturevalue("postgres_address")
    return request.param


@pytest.fixture
def connect(request, driver_mode):
    """Return a function that connects to SQLite or PostgreSQL, in each transaction mode."""
    connect = request.getfixturevalue(f"connect_{driver_mode.partition('-')[0]}")
    return lambda: connect(**(SQLITE_MODES | POSTGRES_MODES)[driver_mode])


@pytest.fixture
def low_staging_thresholds(monkeypatch):
    """Lower the memory thresholds, so that a few hundred query rows are staged on disk."""
    monkeypatch.setattr(staged_items, "MAX_HELD_BYTES", 20_000)
    monkeypatch.setattr(staged_items, "TASK_BYTES", 20_000)
