"""A PostgreSQL table or view that can't be loaded safely is refused before the job runs."""

import pytest

from mapreduce import Dataset
from mapreduce.errors import JobError
from tests.mapreduce.dataset.databases.support import INLINE, commit, numbers_in, rows

pytestmark = pytest.mark.slow

MUST_NOT_RUN = Dataset.range(1).map(lambda n: 1 / n)
CHILD = "create table child (n int references t on delete cascade); insert into child values (0)"


def trigger(event, statement):
    return f"""
        create function on_{event}() returns trigger language plpgsql as
            $$ begin {statement}; return coalesce(new, old); end $$;
        create trigger on_{event} instead of {event} on v for each row execute function on_{event}()
    """


def view(query="table t"):
    return f"create view v as {query}; " + trigger("insert", "insert into t values (new.n)")


@pytest.fixture
def db(connect_postgres):
    return commit(
        connect_postgres(),
        "create table t (n int primary key, is_shown bool default true)",
        "insert into t values (0)",
    )


@pytest.mark.max_cases(slow=2)
@pytest.mark.parametrize(
    "definitions",
    [
        [CHILD, view()],
        [CHILD.replace("cascade", "set null"), view()],
        [CHILD, "create view inner_view as table t", view("table inner_view")],
        [CHILD, view("select distinct n from t"), trigger("delete", "delete from t")],
        [
            "drop table t; create table t (n int primary key) partition by list (n)",
            "create table part partition of t default; insert into t values (0)",
            CHILD,
            view(),
        ],
    ],
)
def test_overwrite_of_a_view_is_refused_if_it_cascades(db, definitions):
    commit(db, *definitions)
    with pytest.raises(JobError, match="would cascade to child:"):
        MUST_NOT_RUN.write_database(db, "v", overwrite=True, **INLINE)
    assert (numbers_in(db), numbers_in(db, "child")) == ([0], [0])


def test_overwrite_of_a_view_is_refused_if_a_referring_row_appears_during_the_job(
    db, postgres_address
):
    def add_child(row):
        import psycopg

        with psycopg.connect(postgres_address) as other:
            other.execute("insert into child values (0)")
        return row

    commit(db, CHILD, "delete from child", view())
    with pytest.raises(JobError, match="would cascade to child:"):
        rows(1).map(add_child).write_database(db, "v", overwrite=True, **INLINE)
    assert (numbers_in(db), numbers_in(db, "child")) == ([0], [0])


@pytest.mark.parametrize(
    "definitions",
    [
        [view()],
        [CHILD, "delete from child", view()],
        [
            CHILD,
            view("select n from t where is_shown"),
            trigger("delete", "update t set is_shown = false"),
        ],
        [
            "create table other (n int primary key); insert into other values (0)",
            CHILD.replace("references t", "references other"),
            view("select n from t where exists (table other)"),
        ],
    ],
)
def test_view_is_overwritten_if_nothing_cascades(db, definitions):
    commit(db, *definitions)
    rows(1).write_database(db, "v", overwrite=True, **INLINE)
    assert numbers_in(db, "v") == [1]


def as_user(privileges):
    return f"""
        create table v (n int);
        grant usage on schema public to pg_monitor;
        grant {privileges} on v to pg_monitor;
        set role pg_monitor
    """


FOREIGN = """
    create extension file_fdw;
    create server files foreign data wrapper file_fdw;
    create foreign table v (n int) server files options (filename '/dev/null')
"""
SECURED = as_user("all").replace("set role", "alter table v enable row level security; set role")


@pytest.mark.parametrize(
    ("definition", "mode", "reason"),
    [
        ("create view v as table t", "append", "without an INSTEAD OF INSERT trigger"),
        (view("select distinct n from t"), "overwrite", "add an INSTEAD OF DELETE trigger"),
        ("create materialized view v as table t", "append", "name a table"),
        ("create sequence v", "overwrite", "name a table"),
        (FOREIGN, "append", "name a table"),
        (SECURED, "append", "row-level security"),
        ("create table v (n int); set default_transaction_read_only = on", "append", "read-only"),
        (as_user("select"), "append", "INSERT privilege"),
        (as_user("insert"), "append", "SELECT privilege"),
        (as_user("select, insert, update"), "overwrite", "DELETE privilege"),
        (as_user("select, insert"), None, "to lock it"),
    ],
    ids=lambda value: str(value).strip()[:24],
)
def test_target_that_cannot_be_loaded_is_refused_before_the_job(db, definition, mode, reason):
    commit(db, definition)
    with pytest.raises(JobError, match=f"can't be loaded: .*{reason}"):
        MUST_NOT_RUN.write_database(db, "v", **({mode: True} if mode else {}), **INLINE)


def test_privileges_on_columns_suffice_for_an_append(db):
    commit(db, as_user("select (n), insert (n)"))
    assert rows(1).write_database(db, "v", append=True, **INLINE) == 1


def test_temporary_table_can_be_loaded_in_a_read_only_transaction(db):
    commit(db, "create temporary table v (n int)", "set default_transaction_read_only = on")
    assert rows(1).write_database(db, "v", overwrite=True, **INLINE) == 1
