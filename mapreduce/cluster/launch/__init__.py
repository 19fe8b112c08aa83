"""Writes the cluster.ini and the keys of a new cluster, and starts and stops its servers."""
