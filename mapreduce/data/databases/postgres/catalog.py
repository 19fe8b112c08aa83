"""Queries of PostgreSQL's catalog: column types, privileges and foreign keys."""

from typing import Any, NamedTuple

from mapreduce.data.databases.contract import Table


class ColumnType(NamedTuple):
    """The type of a column or of an array's elements. A domain is described by its base type."""

    oid: int
    name: str
    category: str
    """PostgreSQL's `typcategory`, such as "S" for strings and "E" for enums."""
    modifier: int
    """The encoded arguments of a type such as `numeric(9, 2)`, or -1."""
    labels: list[str]
    """The labels of an enum."""
    delimiter: str
    """The character that separates values of this type in an array."""
    element: "ColumnType | None"
    """The type of an array's elements."""


_COLUMNS = """
    select attname::text, atttypid, atttypmod from pg_attribute
    where attrelid = %s::regclass and attnum > 0 and not attisdropped
"""

_TYPE = """
    select typname::text, typcategory::text, typdelim::text, typbasetype, typtypmod,
        case when typinput = 'array_in'::regproc then typelem end,
        array(select enumlabel::text from pg_enum where enumtypid = pg_type.oid)
    from pg_type where oid = %s
"""


def column_types(cursor: Any, table: Table) -> dict[str, ColumnType]:
    """Return the type of each column of a table."""
    columns = cursor.execute(_COLUMNS, [str(table)]).fetchall()
    distinct = {(oid, modifier) for _, oid, modifier in columns}
    types = {key: _type_of(cursor, *key) for key in distinct}
    return {name: types[oid, modifier] for name, oid, modifier in columns}


def _type_of(cursor: Any, oid: int, modifier: int) -> ColumnType:
    row = cursor.execute(_TYPE, [oid]).fetchone()
    name, category, delimiter, base, base_modifier, element, labels = row
    if base:
        return _type_of(cursor, base, base_modifier)
    element_type = _type_of(cursor, element, modifier) if element else None
    return ColumnType(oid, name, category, modifier, labels, delimiter, element_type)


def kind_of(cursor: Any, table: Table) -> str:
    """Return a relation's `relkind`, such as "r" for a table and "v" for a view."""
    query = "select relkind::text from pg_class where oid = %s::regclass"
    return str(cursor.execute(query, [str(table)]).fetchone()[0])


# In `tgtype`, 69 is INSTEAD OF INSERT FOR EACH ROW. In the result of `pg_relation_is_updatable`,
# 8 is INSERT and 16 is DELETE.
_OBSTACLE = """
    select case
        when relkind not in ('r', 'p', 'v', 'f') then 'kind'
        when relkind = 'v' and not exists (
            select from pg_trigger where tgrelid = c.oid and tgtype & 69 = 69
        ) then 'view'
        when relkind = 'f' and pg_relation_is_updatable(oid, true) & 8 = 0 then 'kind'
        when relkind = 'f' and not %(append)s then 'foreign'
        when %(overwrite)s and pg_relation_is_updatable(oid, true) & 16 = 0 then 'no delete'
        when row_security_active(oid) then 'row security'
        when current_setting('transaction_read_only')::bool and relpersistence != 't'
            then 'read only'
        when not has_any_column_privilege(oid, 'insert') then 'INSERT'
        when exists (
            select from pg_attribute where attrelid = c.oid and attnum > 0 and not attisdropped
                and not has_column_privilege(c.oid, attnum, 'select')
        ) then 'SELECT'
        when %(overwrite)s and not has_table_privilege(oid, 'delete') then 'DELETE'
        when not %(append)s and not has_table_privilege(oid, %(locking)s) then 'lock'
    end
    from pg_class c where oid = %(table)s::regclass
"""

_OBSTACLES = {
    "kind": "PostgreSQL can't insert rows into such a relation, so name a table instead",
    "view": "it is a view without an INSTEAD OF INSERT trigger, so name its table instead",
    "foreign": "a foreign table can't be locked, so pass `append=True`",
    "no delete": "this view's rows can't be deleted, so add an INSTEAD OF DELETE trigger",
    "row security": "COPY does not support its row-level security, so load a temporary table, "
    "and insert from there",
    "read only": "the connection is read-only",
    "INSERT": "you need the INSERT privilege",
    "SELECT": "you need the SELECT privilege",
    "DELETE": "you need the DELETE privilege",
    "lock": "you need the UPDATE or DELETE privilege to lock it, unless you pass `append=True`",
}


def obstacle(cursor: Any, table: Table, *, overwrite: bool, append: bool) -> str:
    """Return why PostgreSQL would refuse to load a table, or ""."""
    locking = "update, delete, truncate"
    if cursor.connection.info.server_version >= 170_000:
        locking += ", maintain"
    values = {"table": str(table), "overwrite": overwrite, "append": append, "locking": locking}
    return _OBSTACLES.get(cursor.execute(_OBSTACLE, values).fetchone()[0], "")


_CASCADES = """
    with recursive family(oid) as (
        select %s::regclass::oid
        union select inhrelid from pg_inherits join family on inhparent = family.oid
    )
    select conrelid::regclass::text from pg_constraint
    where confrelid in (table family) and conrelid not in (table family)
        and confdeltype in ('c', 'n', 'd')
    union
    select inhrelid::regclass::text from pg_inherits join pg_class on pg_class.oid = inhrelid
    where inhparent in (table family) and not relispartition
"""


def dependent_tables(cursor: Any, table: Table) -> list[str]:
    """Return the tables to which a deletion from a table can cascade.

    These tables inherit from the table, or refer to it or its partitions with ON DELETE CASCADE,
    SET NULL or SET DEFAULT.
    """
    return [name for (name,) in cursor.execute(_CASCADES, [str(table)])]


_CHANGES = """
    select coalesce(pg_partition_root(relid), relid)::regclass::text,
        sum(n_tup_del)::bigint, sum(n_tup_upd)::bigint
    from pg_stat_xact_user_tables where n_tup_del + n_tup_upd > 0 group by 1
"""


def changed_rows(cursor: Any) -> dict[str, tuple[int, int]]:
    """Return running totals of the rows that this session has deleted and updated in each table.

    The totals are comparable only within one transaction. Partitions are included in their table.
    """
    return {name: (deleted, updated) for name, deleted, updated in cursor.execute(_CHANGES)}


_REFERRING = """
    select distinct referring::text from (
        select coalesce(pg_partition_root(conrelid), conrelid)::regclass as referring,
            coalesce(pg_partition_root(confrelid), confrelid)::regclass as referenced
        from pg_constraint where confdeltype in ('c', 'n', 'd')
    ) as foreign_keys
    where referenced::text = any(%s) and referring != referenced
"""


def referring_tables(cursor: Any, names: list[str]) -> list[str]:
    """Return the tables with a cascading foreign key to one of the tables from `changed_rows`."""
    return [name for (name,) in cursor.execute(_REFERRING, [names])]
