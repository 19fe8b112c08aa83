"""Small clusters whose nodes run different releases, and checks of their hash trees."""

from contextlib import closing

from benchmarks.store import many_keys
from dynamo.disk.engines import disk_class, engine_of
from dynamo.disk.write_batch import WriteBatch
from dynamo.protocol.replica.saved_trees import SavedTrees
from dynamo.simulation.tree_checks import fresh_tree
from mapreduce.cluster.launch.loopback import write_config
from tests.support.waiting import wait_until

PARTITIONS = 8


def configure(folder, nodes=3, settings=""):
    settings += f"\npartitions = {PARTITIONS}"
    return write_config(folder, nodes=nodes, masters=0, workers=0, settings=settings)


def run(release, folder, line):
    ended = release.run(folder, *line.split())
    assert not ended.returncode, ended.stderr


def await_comparisons(store):
    wait_until(lambda: many_keys.have_compared(store), "the comparison of all pairs")


def loaded_trees(node):
    """Count a stopped node's saved hash trees, and check that each tree matches its index."""
    with closing(disk_class(engine_of(node.data))(node.data)) as disk:
        trees = SavedTrees(WriteBatch(disk)).load()
        assert all(tree.root == fresh_tree(disk, p).root for p, tree in trees.items())
    return len(trees)
