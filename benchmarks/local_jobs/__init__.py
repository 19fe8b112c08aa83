"""Benchmarks of jobs and pipelines on one machine. The results are in local-jobs.md."""
