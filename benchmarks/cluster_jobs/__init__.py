"""Benchmarks of jobs on a cluster. The results are in cluster-jobs.md."""
