"""Tests reading Delta tables, and the warnings for Iceberg and Hudi folders."""

import contextlib
import json
import os
import sys
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from dynamo import files
from dynamo.store import MemoryStore
from mapreduce import Cluster, Dataset
from mapreduce.data import inputs
from mapreduce.errors import JobError
from mapreduce.runners.cluster import input_copies, local_inputs
from tests.mapreduce.data.inputs import places

pytestmark = pytest.mark.slow

deltalake = pytest.importorskip("deltalake")

INLINE = {"runner": "inline"}
TOWNS = ["Zürich", "a b/c%20", "Rome", None]
IS_OLD = deltalake.__version__.startswith("1.0.")
if IS_OLD:  # deltalake 1.0 would percent-encode these town names twice
    TOWNS[:2] = "Bern", "Oslo"
ROWS = [{"id": number, "town": TOWNS[number % 4]} for number in range(8)]


def read(path, **options):
    return sorted(Dataset.read(path, **options).collect(**INLINE), key=lambda row: row["id"])


@pytest.fixture
def table(tmp_path):
    """A Delta table with two commits, each of which added four rows."""
    for rows in ROWS[:4], ROWS[4:]:
        new = pa.Table.from_pylist(rows)
        deltalake.write_deltalake(tmp_path / "lake/t", new, partition_by=["town"], mode="append")
    return tmp_path / "lake/t"


@pytest.fixture
def changed(table):
    """Delete two rows, compact the table, and return the remaining rows."""
    deltalake.DeltaTable(table).delete("id in (1, 2)")
    deltalake.DeltaTable(table).optimize.compact()
    return [row for row in ROWS if row["id"] not in (1, 2)]


@pytest.fixture(params=["with the package", "without"])
def with_or_without_deltalake(request, table, monkeypatch):
    if request.param == "without":
        monkeypatch.setitem(sys.modules, "deltalake", None)


def commit(table, *actions):
    version = len(list(table.glob("_delta_log/*.json")))
    text = "\n".join(map(json.dumps, actions))
    (table / f"_delta_log/{version:020}.json").write_text(text)


def first_action(table, kind):
    lines = (table / f"_delta_log/{0:020}.json").read_text().splitlines()
    return next(action[kind] for action in map(json.loads, lines) if kind in action)


def adding(table, path):
    return {"add": {**first_action(table, "add"), "path": path, "partitionValues": {"town": "a b"}}}


def needing(feature):
    versions = {"minReaderVersion": 3, "minWriterVersion": 7}
    return {"protocol": {**versions, "readerFeatures": [feature], "writerFeatures": [feature]}}


def test_every_path_form_reads_the_current_version_of_a_delta_table(table, changed, monkeypatch):
    for path in table, table.parent, f"{table}/*/*.parquet", f"file://{table}":
        assert read(path) == changed
    in_rome = [row for row in changed if row["town"] == "Rome"]
    assert read(table / "town=Rome") == read(table, partitions={"town": "Rome"}) == in_rome
    monkeypatch.chdir(table)
    assert read(".") == changed


@pytest.mark.parametrize("kind", [places.StorePlace, places.MemoryUrlPlace])
def test_delta_table_in_the_store_or_at_a_url_lists_its_current_files(kind, table, changed):
    place = kind()
    for path in filter(lambda path: path.is_file(), table.rglob("*")):
        place.put(str(path.relative_to(table)), path.read_bytes())
    spec = inputs.InputSpec(place.path(""), "parquet")
    splits = inputs.plan(place.plain, [spec], place.store, split_bytes=None)
    names = {part.path.rpartition("/")[2] for split in splits for part in split.slices}
    assert names == {uri.rpartition("/")[2] for uri in deltalake.DeltaTable(table).file_uris()}


@pytest.mark.parametrize("scheme", ["", "file://"])
def test_delta_table_folder_can_be_named_like_a_partition(table, changed, scheme):
    table = table.rename(table.with_name("shop=x"))
    rows = [row | {"shop": "x"} for row in changed]
    assert read(f"{scheme}{table}") == read(f"{scheme}{table.parent}") == rows
    assert read(f"{scheme}{table}/town=Rome") == [row for row in rows if row["town"] == "Rome"]


@pytest.mark.parametrize("cache", ["simplecache", "filecache"])
def test_delta_table_behind_a_cache_is_read_in_its_current_version(table, changed, cache):
    assert read(f"{cache}::file://{table}") == changed


@pytest.mark.parametrize("scheme", ["", "file://"])
@pytest.mark.parametrize("link", ["latest", "links/latest", "lake/t/town=latest"])
def test_link_to_a_partition_of_a_delta_table_reads_its_current_rows(
    table, changed, link, scheme, tmp_path
):
    (tmp_path / link).parent.mkdir(exist_ok=True)
    (tmp_path / link).symlink_to(table / "town=Rome")
    path = f"{scheme}{tmp_path}/{link.removesuffix('/latest')}"
    assert [row["id"] for row in read(path)] == [6]
    [current] = (uri for uri in deltalake.DeltaTable(table).file_uris() if "=Rome/" in uri)
    Path(current).unlink()
    with pytest.raises(JobError, match="missing or hidden"):
        read(path)


def test_delta_table_is_read_through_links_to_it_and_to_another_disk(table, changed, tmp_path):
    (table / "town=Rome").symlink_to((table / "town=Rome").rename(tmp_path / "disk"))
    (tmp_path / "link").symlink_to(table)
    assert read(tmp_path / "link") == read(f"{tmp_path}/link/../t") == changed


@pytest.mark.max_cases(slow=3)
@pytest.mark.parametrize("kind", ["local", "store", "memory", "file", "s3", "http", "ftp"])
@pytest.mark.parametrize("name", ["", "a/*/*/*.parquet"])
def test_delta_log_is_found_in_any_folder_between_the_input_and_a_file(kind, name, tmp_path):
    def names_in(path):
        spec = inputs.InputSpec(place.path(path), "parquet")
        return [file.name for file in inputs.find(place.plain, spec, place.store, None, False)]

    deltalake.write_deltalake(tmp_path / "t", pa.table({"id": [1]}))
    [data] = tmp_path.glob("t/*.parquet")
    log = (tmp_path / f"t/_delta_log/{0:020}.json").read_text()
    (tmp_path / "place").mkdir()
    with places.place_of(kind, tmp_path / "place") as place:
        place.put(f"a/t/_delta_log/{0:020}.json", log.replace(data.name, "f9/new.parquet").encode())
        for path in "a/t/f9/new.parquet", "a/t/07/old.parquet", "a/u/07/plain.parquet":
            place.put(path, data.read_bytes())
        names = [path.removeprefix("a/") for path in names_in(name)]
        assert names == ["t/f9/new.parquet", "u/07/plain.parquet"]
        assert names_in("a/t/07/") == ["old.parquet"]


def test_internal_columns_outside_the_delta_schema_are_hidden(tmp_path, monkeypatch):
    rows = [{"id": 1, "_own": "a"}]
    deltalake.write_deltalake(tmp_path, pa.Table.from_pylist(rows))
    [file] = tmp_path.glob("*.parquet")
    pq.write_table(pa.Table.from_pylist([rows[0] | {"_change_type": "insert"}]), file)
    assert read(tmp_path) == rows
    store = MemoryStore()
    input_copies.upload(store, copies := input_copies.find(store, [str(tmp_path)], False), False)
    [split] = inputs.plan("store", [inputs.InputSpec(*copies.paths)], store, split_bytes=None)
    assert split.slices[0].delta_columns == ("_own",)
    monkeypatch.setitem(sys.modules, "deltalake", None)
    assert read(tmp_path) == rows


def test_only_current_files_of_a_delta_table_are_uploaded(table, changed):
    uploaded = local_inputs.group(str(table)).files.values()
    ids = [number for path in uploaded for number in pq.ParquetFile(path).read()["id"].to_pylist()]
    assert sorted(ids) == [row["id"] for row in changed]


def test_delta_log_starting_at_a_checkpoint_is_readable_only_with_deltalake(
    table, changed, monkeypatch
):
    deltalake.DeltaTable(table).create_checkpoint()
    for path in sorted(table.glob("_delta_log/*.json"))[:-1]:
        path.unlink()
    deltalake.DeltaTable(table).delete("id = 0")
    assert read(table) == changed[1:]
    monkeypatch.setitem(sys.modules, "deltalake", None)
    with pytest.raises(JobError, match="pip install deltalake"):
        read(table)


def test_delta_table_with_all_rows_deleted_reads_as_empty(table):
    deltalake.DeltaTable(table).delete()
    assert read(table) == []


@pytest.fixture(params=["new", "emptied"])
def empty(request, table):
    if request.param == "emptied":
        deltalake.DeltaTable(table).delete()
        return table
    schema = pa.Table.from_pylist(ROWS).schema
    deltalake.DeltaTable.create(table.with_name("new"), schema, partition_by=["town"])
    return table.with_name("new")


@pytest.mark.parametrize("options", [{}, {"format": "parquet"}, {"partitions": {"town": "Rome"}}])
def test_empty_delta_table_keeps_its_column_types(empty, options, tmp_path):
    Dataset.read(empty, **options).sort("id").write(tmp_path / "out", format="parquet", **INLINE)
    assert pq.read_table(tmp_path / "out") == pa.Table.from_pylist(ROWS)[:0]


def test_date_and_boolean_partitions_keep_their_types_in_an_emptied_table(tmp_path):
    rows = pa.table({"id": [1], "day": pa.array([19_000], "date32"), "paid": [True]})
    deltalake.write_deltalake(tmp_path, rows, partition_by=["day", "paid"])
    assert Dataset.read(tmp_path).to_arrow(**INLINE) == rows
    deltalake.DeltaTable(tmp_path).delete()
    assert Dataset.read(tmp_path).to_arrow(**INLINE) == rows[:0]


@pytest.mark.max_cases(slow=1)
def test_empty_delta_table_behaves_like_an_empty_parquet_file(empty, tmp_path):
    def seen(path):
        whole = Dataset.read(path)
        yield whole.schema(**INLINE), list(whole.to_pandas(**INLINE).columns)
        for rows in whole.select("id"), Dataset.read(path, columns=["town"]):
            rows.write(tmp_path / "out", format="parquet", overwrite=True, **INLINE)
            yield pq.read_table(tmp_path / "out").schema

    pq.write_table(pa.Table.from_pylist(ROWS)[:0], tmp_path / "none.parquet")
    assert list(seen(empty)) == list(seen(tmp_path / "none.parquet"))


def test_empty_delta_table_yields_no_records_with_any_read_option(empty, monkeypatch):
    assert (
        read(f"file://{empty}") == read(empty, format="files") == read(empty, columns=["id"]) == []
    )
    monkeypatch.setitem(sys.modules, "deltalake", None)
    assert empty.name != "new" or read(empty) == []


@pytest.mark.long
def test_cluster_reads_an_empty_delta_table_from_local_disk_and_the_store(empty, common_cluster):
    with Cluster(common_cluster.path) as cluster:
        for path in filter(lambda path: path.is_file(), empty.rglob("*")):
            with path.open("rb") as file:
                files.write(cluster.store, f"/lake/{path.relative_to(empty.parent)}", file)
        for given in os.path.relpath(empty), f"/lake/{empty.name}":
            out = Dataset.read(given).write("/out.parquet", overwrite=True, cluster=cluster)
            content = b"".join(files.read(cluster.store, f"/out.parquet/{out.parts[0]}"))
            assert pq.read_table(pa.BufferReader(content)) == pa.Table.from_pylist(ROWS)[:0]


def test_delta_table_with_all_data_files_missing_is_an_error(table):
    for path in list(table.rglob("*.parquet")):
        path.unlink()
    with pytest.raises(JobError):
        read(table)


def test_uncommitted_files_in_a_delta_table_are_ignored(table, with_or_without_deltalake):
    pq.write_table(pa.table({"id": [9]}), table / "town=Rome/failed.parquet")
    assert read(table) == ROWS
    assert read(table / "town=Rome/failed.parquet") == [{"id": 9, "town": "Rome"}]


def test_delta_table_with_removed_files_requires_the_deltalake_package(table, changed, monkeypatch):
    monkeypatch.setitem(sys.modules, "deltalake", None)
    with pytest.raises(JobError, match=r"^'.*' is a Delta table.*pip install deltalake"):
        read(table)


def test_paths_in_the_delta_log_are_percent_decoded_once(table, with_or_without_deltalake):
    (table / "town=a%20b").mkdir()
    pq.write_table(pa.table({"id": [9]}), table / "town=a%20b/a.parquet")
    commit(table, adding(table, "town=a%2520b/a.parquet"))
    assert read(table) == [*ROWS, {"id": 9, "town": "a b"}]


def test_missing_data_file_of_a_delta_table_is_an_error(table, with_or_without_deltalake):
    next(table.glob("town=Rome/*")).unlink()
    with pytest.raises(JobError, match=r"Delta table has the file .*town=Rome.* missing"):
        read(table)


def test_glob_over_a_delta_table_fails_only_if_it_matches_a_missing_file(table):
    next(table.glob("town=Rome/*")).unlink()
    for pattern in "**/*.parquet", "town=R*/*":
        with pytest.raises(JobError, match=r"town=Rome.* missing"):
            read(f"{table}/{pattern}")
    assert read(f"{table}/town=[!R]*/*") == [row for row in ROWS if row["town"] != "Rome"]


def test_damaged_delta_log_is_an_error(table, with_or_without_deltalake):
    (table / f"_delta_log/{1:020}.json").write_text('{"add": {"pa')
    with pytest.raises(JobError, match="the log of the Delta table"):
        read(table)


KNOWS_FEATURES = pytest.mark.skipif(IS_OLD, reason="deltalake 1.0 refuses such a log itself")


@KNOWS_FEATURES
def test_delta_table_is_refused_only_when_a_file_has_a_deletion_vector(
    table, with_or_without_deltalake
):
    commit(table, needing("deletionVectors"))
    assert read(table) == ROWS
    vector = {"storageType": "u", "pathOrInlineDv": "a" * 20, "sizeInBytes": 40, "cardinality": 1}
    added = first_action(table, "add")
    commit(table, {"add": {**added, "deletionVector": vector}})
    with pytest.raises(JobError, match=r"has deletion vectors.*plain Parquet"):
        read(table)


@KNOWS_FEATURES
def test_delta_table_with_column_mapping_is_refused(table, with_or_without_deltalake):
    metadata = first_action(table, "metaData")
    schema = json.loads(metadata["schemaString"])
    for number, field in enumerate(schema["fields"], 1):
        mapping = {"id": number, "physicalName": field["name"]}
        field["metadata"] = {f"delta.columnMapping.{key}": one for key, one in mapping.items()}
    metadata["schemaString"] = json.dumps(schema)
    metadata["configuration"] = {"delta.columnMapping.mode": "name"}
    commit(table, needing("columnMapping"), {"metaData": metadata})
    with pytest.raises(JobError, match=r"has mapped columns.*plain Parquet"):
        read(table)


@pytest.mark.parametrize(
    ("path", "reason"),
    [
        ("file:///other/town=a%20b/a.parquet", "outside its folder"),
        ("x7/a.parquet", "lack their partition values"),
        ("town=a%252520b/a.parquet", "lack their partition values"),
    ],
)
def test_delta_files_outside_their_partition_folders_are_refused(
    path, reason, table, with_or_without_deltalake
):
    commit(table, adding(table, path))
    with pytest.raises(JobError, match=reason):
        read(table)


def test_unknown_delta_reader_feature_is_refused(table, with_or_without_deltalake):
    commit(table, needing("timeTravelForwards"))
    with pytest.raises(JobError, match=r"Delta table.*timeTravelForwards"):
        read(table)


@pytest.mark.parametrize(
    ("metadata", "named", "refusal"),
    [
        ("metadata/00001-a.metadata.json", "data", "Apache Iceberg"),
        (".hoodie/hoodie.properties", "", "Apache Hudi"),
        ("data/day=1/.hoodie_partition_metadata", "data", "Apache Hudi"),
        ("metadata/v1.metadata.json", "*", "Apache Iceberg"),
        ("metadata/v1.metadata.json", "data/day=1", "Apache Iceberg"),
        ("metadata/notes.json", "data", ""),
    ],
)
def test_reading_iceberg_or_hudi_folders_is_refused(metadata, named, refusal, tmp_path):
    for name in metadata, "data/day=1/a.parquet":
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
    (tmp_path / metadata).write_text("{}")
    pq.write_table(pa.table({"id": [1]}), tmp_path / "data/day=1/a.parquet")
    assert read(tmp_path / "data/day=1/a.parquet") == [{"id": 1, "day": 1}]
    for reader in read, local_inputs.group:
        with pytest.raises(JobError, match=refusal) if refusal else contextlib.nullcontext():
            reader(str(tmp_path / named))


@KNOWS_FEATURES
@pytest.mark.parametrize("kind", ["json", "parquet"])
@pytest.mark.parametrize("has_vector", [False, True])
def test_only_sidecars_of_the_latest_delta_checkpoint_are_read(table, kind, has_vector):
    """Sidecar files have arbitrary names, and older checkpoints' sidecars may still exist."""
    commits = sorted(table.glob("_delta_log/*.json"))
    actions = [json.loads(line) for one in commits for line in one.read_text().splitlines()]
    adds = [action["add"] for action in actions if "add" in action]
    vector = {"storageType": "u", "pathOrInlineDv": "ab^-aqEH.-t@S}K{vb[*k^", "offset": 4}
    vector |= {"sizeInBytes": 40, "cardinality": 1}
    of_vector = {"storageType": "string", "pathOrInlineDv": "string", "offset": "int32"}
    of_vector |= {"sizeInBytes": "int32", "cardinality": "int64"}
    of_add = {"path": "string", "size": "int64", "modificationTime": "int64", "dataChange": "bool"}
    of_add["partitionValues"] = pa.map_(pa.string(), pa.string())
    of_add["deletionVector"] = pa.struct(of_vector)

    (table / "_delta_log/_sidecars").mkdir()
    for name, with_vector in ("0", not has_vector), ("7", has_vector), ("f", not has_vector):
        rows = [{**add, "deletionVector": vector if with_vector else None} for add in adds]
        content = pa.table({"add": pa.array(rows, pa.struct(of_add))})
        pq.write_table(content, table / f"_delta_log/_sidecars/{name}.parquet")
    size = (table / "_delta_log/_sidecars/7.parquet").stat().st_size
    protocol = needing("v2Checkpoint")
    for features in "readerFeatures", "writerFeatures":
        protocol["protocol"][features].append("deletionVectors")
    checkpoint = [
        {"checkpointMetadata": {"version": 2}},
        protocol,
        {"metaData": first_action(table, "metaData")},
        {"sidecar": {"path": "7.parquet", "sizeInBytes": size, "modificationTime": 0}},
    ]
    commit(table, {"commitInfo": {}})
    path = table / f"_delta_log/{2:020}.checkpoint.80a083e8-7026-4e79-81be-64bd76c43a11.{kind}"
    if kind == "json":
        path.write_text("\n".join(map(json.dumps, checkpoint)))
    else:
        # Commit the protocol and metadata actions as JSON, because pyarrow can't infer their types.
        commit(table, *checkpoint[1:3])
        rows = pa.array([checkpoint[0], checkpoint[3]])
        pq.write_table(pa.Table.from_struct_array(rows), path)

    if has_vector:
        with pytest.raises(JobError, match="has deletion vectors"):
            read(table)
    else:
        assert read(table) == ROWS
