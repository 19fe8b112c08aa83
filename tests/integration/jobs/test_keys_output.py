"""Jobs that change the keys of a real store: `overwrite`, and the guide's migration."""

import re
import time
from uuid import uuid4

import pytest

from dynamo.store import MemoryStore
from mapreduce import Cluster, Dataset
from mapreduce.errors import JobError
from tests.support.paths import ROOT

GUIDE = ROOT / "docs/guides/applications.md"


@pytest.fixture
def cluster(common_cluster):
    with Cluster(common_cluster.path) as cluster:
        yield cluster


@pytest.fixture
def prefix():
    return f"live-{uuid4().hex}:"


def migration():
    """Return the guide's migration example: its definitions, and the code that runs its job."""
    *_, definitions, job = re.findall(r"```python\n(.*?)```", GUIDE.read_text(), re.DOTALL)
    namespace = {"__name__": "__main__"}
    exec(definitions, namespace)
    return namespace, job


@pytest.mark.long
def test_only_overwrite_deletes_stale_keys(cluster, prefix):
    store = cluster.store
    store.multi_put(dict.fromkeys([f"{prefix}milk", f"{prefix}tea", prefix[:-1]], b"old"))
    results = Dataset.from_items([("tea", 3)])
    results.write(f"keys:{prefix}", cluster=cluster)
    assert store.get(f"{prefix}milk").values
    results.write(f"keys:{prefix}", overwrite=True, cluster=cluster)
    contents = {key: store.get(key).value for key in store.list(prefix[:-1])}
    assert contents == {f"{prefix}tea": b"3", prefix[:-1]: b"old"}


@pytest.mark.max_cases(slow=1)
@pytest.mark.slow
@pytest.mark.parametrize("loss", ["rejected", "skipped", None])
def test_overwrite_keeps_keys_if_items_were_lost_before_persist(cluster, prefix, capsys, loss):
    cluster.store.put(f"{prefix}0", b"old")
    policy = {"on_error": "reject"} if loss == "rejected" else {}
    numbers = Dataset.from_items([2, 0] if loss else [2], per_task=2)
    inverses = numbers.map(lambda n: (n, 1 / n), **policy)
    stored = inverses.persist(cluster=cluster, skip_bad_records=1, max_attempts=1)
    stored.map_values(str).persist().write(f"keys:{prefix}", overwrite=True)
    assert cluster.store.get(f"{prefix}2").value == b"0.5"
    assert cluster.store.get(f"{prefix}0").values == ((b"old",) if loss else ())
    assert capsys.readouterr().err.count("will delete no key") == bool(loss)
    with pytest.raises(JobError, match="end the prefix with a separator"):
        stored.write(f"keys:{prefix}user", overwrite=True)


@pytest.mark.max_cases(slow=1)
@pytest.mark.slow
@pytest.mark.parametrize("source", ["scan:{}", "keys:{}a"])
def test_keys_that_were_read_before_persist_are_not_overwritten(cluster, prefix, source):
    store = cluster.store
    store.multi_put({f"{prefix}ann": b"TEA", f"{prefix}bo": b"milk"})
    carts = Dataset.read(source.format(prefix)).persist(cluster=cluster)
    corrected = carts.map(lambda _: ("ann", "tea")).persist()
    with pytest.raises(JobError, match="overlaps the output"):
        corrected.write(f"keys:{prefix}")
    assert [store.get(key).value for key in store.list(prefix)] == [b"TEA", b"milk"]


@pytest.mark.slow
def test_overwrite_reports_the_number_of_deleted_keys(cluster, prefix, capsys):
    cluster.store.multi_put({prefix + name: b"old" for name in ("jam", "milk", "tea")})
    for count in (2, 0):
        Dataset.from_items([("tea", 3)]).write(f"keys:{prefix}", overwrite=True, cluster=cluster)
        assert f"deleted: {count} of the keys in keys:{prefix}" in capsys.readouterr().err


@pytest.mark.slow
def test_unsupported_options_for_keys_output_are_rejected_with_a_remedy(cluster, prefix):
    pairs = Dataset.read(f"scan:{prefix}")
    with pytest.raises(JobError, match=r"rejects=True .* is for files"):
        pairs.write(f"keys:new-{prefix}", rejects=True, cluster=cluster)
    with pytest.raises(JobError, match=r"don't overlap, or .*#change-keys-in-place"):
        pairs.write(f"keys:{prefix}", overwrite=True, cluster=cluster)


@pytest.mark.slow
def test_example_migration_merges_siblings_and_keeps_the_time_to_live(cluster, prefix):
    key = f"{prefix}ann"
    for sibling in (b'["Tea"]', b'["MILK"]'):
        cluster.store.put(key, sibling, context={}, ttl_s=3600)
    namespace, job = migration()
    namespace["cluster"] = cluster
    exec(job.replace("cart:", prefix), namespace)
    [version] = cluster.store.multi_get_versions([key])[key].versions
    assert version.value == b'["milk", "tea"]'
    assert version.expires_at == pytest.approx(time.time() + 3600, abs=1800)


def test_example_migration_respects_keys_changed_since_the_scan():
    now = 1.8e9

    def clock():
        nonlocal now
        now += 0.001
        return now

    store = MemoryStore(clock)
    store.multi_put(dict.fromkeys(["deleted", "siblings"], b'["Tea"]'), ttl_s=100)
    store.put("expired", b'["Tea"]', ttl_s=10)
    scanned = list(store.list(""))
    store.delete("deleted")
    store.put("siblings", b'["Jam"]', context={}, ttl_s=100)
    now += 50
    migrate = migration()[0]["migrate"]
    for _attempt in range(2):
        assert [migrate(store, key) for key in scanned] == ["vanished", "vanished", "migrated"]
        contents = {key: store.get(key).values for key in store.list("")}
        assert contents == {"siblings": (b'["jam", "tea"]',)}
    now += 51
    assert not list(store.list(""))
