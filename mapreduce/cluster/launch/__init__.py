"""Writes the cluster.ini and the keys of a new cluster, and starts and stops its servers.

Read `cluster_processes.py` first, which implements `mapreduce up` and `mapreduce down`.
"""
