"""Runs a pipeline on a cluster: `python on_cluster.py NAME CLUSTER.INI OUTPUT INPUT...`."""

import importlib
import sys

if __name__ == "__main__":
    name, config, output, *inputs = sys.argv[1:]
    importlib.import_module(name).ours(inputs, output, cluster=config)
