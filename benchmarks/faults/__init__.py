"""Benchmarks of failures and recovery. The results are in faults.md."""
