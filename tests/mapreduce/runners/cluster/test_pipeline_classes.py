"""A pipeline's items may be objects of a package that the workers of a real cluster lack."""

import subprocess
import sys

import pytest

pytestmark = pytest.mark.slow

ORDERS = """
import dataclasses

@dataclasses.dataclass(frozen=True)
class Order:
    number: int
"""
PROGRAM = """
from mapreduce import Cluster, Dataset
from shop.sales.orders import Order

there = {"cluster": "../cluster.ini", "max_attempts": 1}
orders = Dataset.range(2, per_task=2).map(Order)
assert orders.count_by().collect(**there) == [(Order(0), 1), (Order(1), 1)]
assert orders.persist(**there).persist().collect() == [Order(0), Order(1)]
assert Dataset.from_items([Order(7)]).persist(**there).collect() == [Order(7)]
with Cluster("../cluster.ini") as cluster:
    assert list(cluster.submit(orders.to_job()).results()) == [Order(0), Order(1)]
"""


@pytest.mark.long
def test_objects_of_a_client_only_package_work_as_items_keys_and_persisted_data(
    common_cluster, tmp_path
):
    work, ini = tmp_path / "work", tmp_path / "cluster.ini"
    (work / "shop/sales").mkdir(parents=True)
    (work / "shop/__init__.py").touch()
    (work / "shop/sales/orders.py").write_text(ORDERS)
    (work / "program.py").write_text(PROGRAM)
    ini.write_text(common_cluster.path.read_text())
    done = subprocess.run(
        [sys.executable, "program.py"], cwd=work, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stderr
